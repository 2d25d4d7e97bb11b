package filerecords

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// This file decides which old versions of a file to drop (delete). There are two policies:
//
//   - Pruning thins out versions as they age.
//   - Expiry drops the versions that were replaced before a given time.
//
// Both keep a version that was sent, which means that its root, the CID of its content, appears in a link. They also
// keep the versions that a recent restore has brought back.

// pruneStages is the schedule for thinning out old versions. After a day, only the last version of each hour is kept;
// after a week, the last of each day; and after 30 days, the last of each week. Versions that are named or were sent
// are never pruned, nor are first versions, those created by "valise put --replace" or before drives had folders, and
// those passed to ExemptFromPruning.
var pruneStages = []struct{ after, interval time.Duration }{
	{24 * time.Hour, time.Hour},
	{7 * 24 * time.Hour, 24 * time.Hour},
	{lastStageAfter, 7 * 24 * time.Hour},
}

const lastStageAfter = 30 * 24 * time.Hour

// SelectPrunable returns the numbers of the versions to prune, oldest first, and the time of the next check, which is
// zero if none is needed. wasSent reports whether a link refers to a root.
func SelectPrunable(versions []Version, now time.Time, wasSent func(cid.Cid) bool) (drop []uint32, nextCheck time.Time) {
	// The newest version is always kept. Passing marks the versions that may be pruned.
	for i, v := range versions[:max(0, len(versions)-1)] {
		if !v.Passing || v.Name != "" || wasSent(v.Root) {
			continue
		}

		interval, nextStage := pruneStageAt(v.Created, now)
		nextCheck = earliest(nextCheck, nextStage)

		// Drop the version if its successor is in the same interval.
		successor := versions[i+1]
		if interval > 0 && v.Created.Truncate(interval).Equal(successor.Created.Truncate(interval)) {
			drop = append(drop, v.Number)
		}
	}
	return drop, nextCheck
}

// pruneStageAt returns the interval of the last stage that a version has reached, and the time at which it reaches
// the next. Each is zero if there is no such stage.
func pruneStageAt(created, now time.Time) (interval time.Duration, nextStage time.Time) {
	for _, stage := range pruneStages {
		if start := created.Add(stage.after); now.Before(start) {
			return interval, start
		}
		interval = stage.interval
	}
	return interval, time.Time{}
}

// earliest returns the earlier of two times, where the zero time means never.
func earliest(a, b time.Time) time.Time {
	if b.IsZero() {
		return a
	}
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

// ExemptFromPruning keeps a version as it ages. Expiry still applies to it.
func ExemptFromPruning(tx authz.ReadWriter, id authz.FileID, number uint32) error {
	return changeVersion(tx, id, number, func(r *versionRecord) { r.Passing = false })
}

func pruneKey(id authz.FileID) []byte { return append(slices.Clone(pruneKeys), id...) }

// schedulePruneIfUnset is like SchedulePrune, but keeps an existing schedule.
func schedulePruneIfUnset(tx authz.ReadWriter, id authz.FileID, at time.Time) {
	if _, scheduled := tx.Get(pruneKey(id)); !scheduled {
		SchedulePrune(tx, id, at)
	}
}

// SchedulePrune sets when a file's versions are next checked for pruning. The zero time cancels the check.
func SchedulePrune(tx authz.Writer, id authz.FileID, at time.Time) {
	if at.IsZero() {
		tx.Delete(pruneKey(id))
		return
	}
	tx.Put(pruneKey(id), binary.BigEndian.AppendUint64(nil, uint64(at.Unix())))
}

// DueForPruning returns up to limit files whose pruning check is due.
func DueForPruning(tx authz.Reader, now time.Time, limit int) (files []authz.FileID) {
	for k, v := range tx.Scan(pruneKeys, replication.PrefixEnd(pruneKeys)) {
		if len(v) == 8 && timeline.IsDue(time.Unix(int64(binary.BigEndian.Uint64(v)), 0), now, lastStageAfter) {
			files = append(files, authz.FileID(k[len(pruneKeys):]))
			if len(files) == limit {
				break
			}
		}
	}
	return files
}

// SentRoots returns a function that reports whether a root of the file was sent in any link, active or not, or is
// what a link is pinned to.
func SentRoots(tx authz.Reader, id authz.FileID) (func(cid.Cid) bool, error) {
	sent := map[string]bool{}
	snapshots, err := drivetree.Snapshots(tx, id)
	if err != nil {
		return nil, err
	}
	for _, root := range snapshots {
		sent[string(root)] = true
	}
	e, _ := drivetree.FindAny(tx, id) // Snapshots has reported any error
	for _, root := range e.Withheld {
		sent[string(root)] = true
	}
	// A grant is the stored record of a link.
	for grant, err := range authz.GrantsOfFile(tx, id) {
		if err != nil {
			return nil, err
		}
		for _, f := range grant.Files {
			if f.File == id {
				sent[string(f.Root)] = true
				sent[string(f.Kept)] = true
			}
		}
	}
	return func(root cid.Cid) bool { return sent[string(root.Bytes())] }, nil
}

// PlanPruning returns the versions of a file to prune now, and the time of the next check.
func PlanPruning(tx authz.Reader, id authz.FileID, now time.Time) (drop []DropPlan, nextCheck time.Time, err error) {
	clocks := timeline.Load(tx)
	selectPrunable := func(versions []Version, _ time.Time, wasSent func(cid.Cid) bool) ([]uint32, time.Time) {
		numbers, next := SelectPrunable(versions, now, wasSent)
		for _, v := range versions {
			// The stage of a version with a doubtful date is unknown until it has certainly reached the last.
			start := clocks.AgeFrom(v.Created, now)
			if i := slices.Index(numbers, v.Number); i >= 0 && start.After(v.Created) && now.Sub(start) < lastStageAfter {
				numbers = slices.Delete(numbers, i, i+1)
				next = earliest(next, start.Add(lastStageAfter))
			}
		}
		if next.Sub(now) > lastStageAfter {
			next = now.Add(lastStageAfter)
		}
		return numbers, next
	}
	return planDrops(tx, id, now, selectPrunable)
}

// PlanExpiry returns the versions of a file that were replaced before the given time, except those that are named or
// were sent.
func PlanExpiry(tx authz.Reader, id authz.FileID, before, now time.Time) ([]DropPlan, error) {
	clocks := timeline.Load(tx)
	selectExpired := func(versions []Version, _ time.Time, wasSent func(cid.Cid) bool) ([]uint32, time.Time) {
		var expired []uint32
		for i, v := range versions[:len(versions)-1] {
			replacedAt := clocks.AgeFrom(versions[i+1].Created, now)
			if replacedAt.Before(before) && v.Name == "" && !wasSent(v.Root) {
				expired = append(expired, v.Number)
			}
		}
		return expired, time.Time{}
	}
	drop, _, err := planDrops(tx, id, now, selectExpired)
	return drop, err
}

// A Replaced is a version of a file that is not its newest.
type Replaced struct {
	File authz.FileID
	Size int64
	At   time.Time // when it was replaced
}

// AllReplaced yields the replaced versions of all files, grouped by file and including upload pieces. scan must yield
// the records under a prefix.
func AllReplaced(scan func(prefix []byte) iter.Seq2[[]byte, []byte]) iter.Seq2[Replaced, error] {
	return func(yield func(Replaced, error) bool) {
		var currentFile authz.FileID
		var previousData []byte
		for key, data := range scan(versionKeys) {
			// Each version is yielded when its successor is read, so the first record of a file yields nothing yet.
			if id := fileIDOfVersionKey(key); id != currentFile {
				currentFile, previousData = id, data
				continue
			}
			replaced, err := DecodeContent(previousData)
			successor, successorErr := DecodeContent(data)
			previousData = data
			if !yield(Replaced{File: currentFile, Size: replaced.Size, At: successor.Created}, errors.Join(err, successorErr)) {
				return
			}
		}
	}
}

// A versionSelector picks the versions to delete, and the time of the next check. SelectPrunable is one.
type versionSelector func(versions []Version, now time.Time, wasSent func(cid.Cid) bool) ([]uint32, time.Time)

// planDrops plans the removal of the versions that choose selects. It skips those under a legal hold or a retention
// period, and schedules another check for them in a day.
func planDrops(
	tx authz.Reader,
	id authz.FileID,
	now time.Time,
	choose versionSelector,
) (plans []DropPlan, nextCheck time.Time, err error) {
	var versions []Version
	for v, err := range Versions(tx, id) {
		if err != nil {
			return nil, nextCheck, err
		}
		versions = append(versions, v)
	}

	f, err := loadFile(tx, id)
	if errors.Is(err, ErrNoFile) || len(versions) == 0 || f.Container == Uploads {
		return nil, nextCheck, nil
	}
	if err != nil {
		return nil, nextCheck, err
	}
	wasSent, err := SentRoots(tx, id)
	if err != nil {
		return nil, nextCheck, err
	}

	selectedNumbers, nextCheck := choose(versions, now, wasSent)
	restoredAt := timeline.RecentRestore(tx, now)
	var toDrop []Version
	latestKept := map[cid.Cid]uint32{} // for each root, the latest version that is kept
	for _, v := range versions {
		_, selected := slices.BinarySearch(selectedNumbers, v.Number)
		isRestored := !restoredAt.IsZero() && !v.Created.After(restoredAt)
		if selected && !isRestored && MayDeleteVersion(tx, authz.AccountID(f.Account), v, now) == nil {
			toDrop = append(toDrop, v)
			continue
		}
		if selected {
			nextCheck = earliest(nextCheck, now.Add(24*time.Hour))
		}
		latestKept[v.Root] = v.Number
	}

	// Each plan names a kept version with the same content, or 0 if there is none.
	for _, v := range toDrop {
		plans = append(plans, DropPlan{Number: v.Number, duplicate: latestKept[v.Root]})
	}
	return plans, nextCheck, nil
}

// CheckStillPrunable fails if a planned version has been named, or the drive placed on hold, since the plan was made.
// Call it in the transaction that drops the versions.
func CheckStillPrunable(tx authz.Reader, id authz.FileID, planned []DropPlan, now time.Time) error {
	f, err := loadFile(tx, id)
	if err != nil {
		return err
	}
	for _, d := range planned {
		v, err := loadVersion(tx, id, d.Number)
		if err != nil {
			return err
		}
		if v.Name != "" {
			return fmt.Errorf("file %s, version %d: the version was named in the meantime", id, d.Number)
		}
		if err := MayDeleteVersion(tx, authz.AccountID(f.Account), v, now); err != nil {
			return err
		}
	}
	return nil
}
