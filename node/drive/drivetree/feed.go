package drivetree

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/replication"
)

// This file implements each drive's change feed, which sync clients follow. Changes are ordered by the index of the
// Raft log entry that committed them. Old changes are pruned, and lastPrunedKey records how far that has gone.

// Kind is the type of a Change. Its values are stored, and must never be renumbered.
type Kind uint8

// The kinds of change.
//
// A client that mirrors a drive must list each folder that is new to it, because the contents of a restored folder have
// no changes of their own. It must ignore changes inside folders that it does not know, because such a folder either
// appears later or is gone.
const (
	Changed Kind = 1 // created, restored, renamed, moved or updated
	Gone    Kind = 2 // deleted, with its descendants
)

// String returns the kind's name in the API.
func (k Kind) String() string {
	switch k {
	case Changed:
		return "changed"
	case Gone:
		return "gone"
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// A Change is an entry of a drive's change feed.
type Change struct {
	Entry          // the state at the time of the change
	Kind           Kind
	By             Actor
	Position       Position     // just after the change
	MovedFrom      authz.FileID // the previous parent, if it differs
	MovedFromName  string       // its name in MovedFrom
	PreviousParent authz.FileID // its folder before the change, even if that is the same; "" if new, restored or deleted
	PreviousName   string       // its name in PreviousParent

	OnlyAccess bool // the entry itself is unchanged, but has other members
	Restricted bool // it is in the feed of a nested folder's parent, and that folder was restricted

	// OtherDrive is the drive to which the entry has moved if it is Gone, and otherwise the one from which it has come.
	OtherDrive authz.AccountID
}

// An appender writes records under keys that are numbered in commit order.
type appender interface {
	Append(prefix, value []byte)
}

var _ appender = (*replication.Tx)(nil)

// appendChange adds a change to the drive's feed.
func appendChange(tx authz.ReadWriter, e Entry, kind Kind, actor Actor, before *prevState) {
	rec := recordOf(e)
	rec.Parent = string(e.Parent)
	rec.Kind = kind
	rec.By = string(actor.Account)
	rec.At = actor.At
	rec.Was = before
	rec.OnlyAccess = actor.changesAccess
	rec.OtherDrive = string(actor.otherDrive)
	if e.Shared != "" && isShared(tx, e.Drive) {
		// A folder that is arriving does not have its new parent yet. It will keep its members, unless it inherits them.
		folder, err := LoadShared(tx, e.Shared)
		rec.Restricted = err == nil && !folder.Inherits()
	}
	if before != nil && before.Parent != "" && before.Parent != string(e.Parent) {
		tx.Put(lastMoveKey(e.Drive), nil)
	}
	change := encode(rec)
	tx.(appender).Append(drivePrefix(changeKeys, e.Drive), change)
	markHistory(tx, change, actor.At)
}

// ChangePrefix returns the key prefix of all drives' changes, for watching them.
func ChangePrefix() []byte { return slices.Clone(changeKeys) }

// ChangedDrive returns the drive in a change's key.
func ChangedDrive(key []byte) authz.AccountID {
	key = key[len(changeKeys):]
	return authz.AccountID(key[:max(0, slices.Index(key, 0))])
}

// A Position is a point between two changes, given by the number of the earlier one: an 8-byte log index and a 4-byte
// sequence number within that log entry.
type Position [12]byte

// Index returns the index of the log entry that contains or precedes the position.
func (p Position) Index() uint64 { return binary.BigEndian.Uint64(p[:]) }

// PositionAfter returns the position after all changes up to and including a log index.
func PositionAfter(index uint64) (p Position) {
	binary.BigEndian.PutUint64(p[:], index)
	copy(p[8:], "\xff\xff\xff\xff")
	return p
}

// ErrChangesPruned means that some changes after a position are no longer stored.
var ErrChangesPruned = errkind.Invalidf("the changes since then are no longer available")

// Changes returns up to limit changes of a drive after a position, and the position to continue from. index is the last
// log entry that tx includes. After ErrChangesPruned, the client must list the drive again.
func Changes(
	tx authz.Reader, drive authz.AccountID, since Position, index uint64, limit int,
) (changes []Change, next Position, err error) {
	if lastPruned, ok := tx.Get(lastPrunedKey(drive)); ok && string(since[:]) < string(lastPruned) {
		return nil, since, ErrChangesPruned
	}

	prefix := drivePrefix(changeKeys, drive)
	from := slices.Concat(prefix, since[:], []byte{0}) // the smallest key after since
	for k, data := range tx.Scan(from, replication.PrefixEnd(prefix)) {
		if len(changes) == limit {
			return changes, next, nil
		}
		var rec record
		if err := replication.Unmarshal(data, &rec); err != nil {
			return nil, since, fmt.Errorf("change %x: %w", k, err)
		}

		copy(next[:], k[len(prefix):])
		changes = append(changes, rec.change(drive, next))
	}

	if end := PositionAfter(index); string(end[:]) > string(since[:]) {
		return changes, end, nil
	}
	return changes, since, nil // this node is behind the one that issued the position
}

// LatestChanges yields the retained changes of a drive after a position, newest first. index is the last log entry that tx
// includes.
func LatestChanges(tx authz.Reader, drive authz.AccountID, since Position, index uint64) iter.Seq2[Change, error] {
	const minWindow, maxWindow = 64, 1024 // log entries; scans only go forwards
	prefix := drivePrefix(changeKeys, drive)
	keyAfter := func(p Position) []byte { return slices.Concat(prefix, p[:], []byte{0}) }
	return func(yield func(Change, error) bool) {
		window := uint64(minWindow)
		for high := LastChange(tx, drive, index); high > 0; {
			low := high - min(high, window)
			var changes []Change
			for k, data := range tx.Scan(keyAfter(PositionAfter(low)), keyAfter(PositionAfter(high))) {
				var rec record
				if err := replication.Unmarshal(data, &rec); err != nil {
					yield(Change{}, fmt.Errorf("change %x: %w", k, err))
					return
				}
				changes = append(changes, rec.change(drive, Position(k[len(prefix):])))
			}
			for _, c := range slices.Backward(changes) {
				if bytes.Compare(c.Position[:], since[:]) <= 0 || !yield(c, nil) {
					return
				}
			}
			high = LastChange(tx, drive, low)
			window = min(2*window, maxWindow) // each costs a binary search
			if len(changes) > minWindow {
				window = minWindow
			}
		}
	}
}

// change converts the stored form of a change.
func (r *record) change(drive authz.AccountID, position Position) Change {
	c := Change{
		Entry:    r.entry(drive, authz.FileID(r.Parent)),
		Kind:     r.Kind,
		By:       Actor{Account: authz.AccountID(r.By), At: r.At.UTC()},
		Position: position,

		OnlyAccess: r.OnlyAccess,
		Restricted: r.Restricted,
		OtherDrive: authz.AccountID(r.OtherDrive),
	}
	previous := r.Was
	if previous == nil {
		return c
	}
	if previous.Parent != r.Parent {
		c.MovedFrom = authz.FileID(previous.Parent)
		c.MovedFromName = previous.Name
	}
	if previous.Parent != string(Trash) {
		c.PreviousParent = authz.FileID(previous.Parent)
		c.PreviousName = previous.Name
	}
	return c
}

// PositionBefore returns a position from which Changes yields every retained change of a drive since the time at.
// Because clocks differ, a few earlier changes may be included. index is the last log entry that tx includes.
func PositionBefore(tx authz.Reader, drive authz.AccountID, at time.Time, index uint64) (Position, error) {
	prefix := drivePrefix(changeKeys, drive)
	first, err := changeKeyAtTime(tx, prefix, at.Add(-maxClockSkew), index)
	if err != nil {
		return Position{}, err
	}

	var p Position
	if firstIndex := binary.BigEndian.Uint64(first[len(prefix):]); firstIndex > 0 {
		p = PositionAfter(firstIndex - 1)
	}
	if lastPruned, ok := tx.Get(lastPrunedKey(drive)); ok && bytes.Compare(lastPruned, p[:]) > 0 {
		copy(p[:], lastPruned)
	}
	return p, nil
}

// LastChange returns the log index of a drive's latest change up to index, or 0 if none is stored.
func LastChange(tx authz.Reader, drive authz.AccountID, index uint64) (last uint64) {
	prefix := drivePrefix(changeKeys, drive)
	// Binary search between last and high, because scans only go forwards.
	end := binary.BigEndian.AppendUint64(slices.Clone(prefix), min(index, math.MaxUint64-1)+1)
	high := index
	for last < high {
		middle := last + (high-last+1)/2
		from := binary.BigEndian.AppendUint64(slices.Clone(prefix), middle)
		if key, _, found := firstInRange(tx, from, end); found {
			last = binary.BigEndian.Uint64(key[len(prefix):])
		} else {
			high = middle - 1
		}
	}
	return last
}

func lastPrunedKey(drive authz.AccountID) []byte {
	return append(slices.Clone(lastPrunedKeys), drive...)
}

// ChangeRetention is how long the change feed and the history marks are kept.
const ChangeRetention = 180 * 24 * time.Hour

func wasMadeBefore(clocks timeline.Timeline, dated, cutoff time.Time) bool {
	now := cutoff.Add(ChangeRetention)
	return clocks.AgeFrom(dated, now).Before(cutoff)
}

// HasChangesBefore reports whether PruneChanges would delete anything.
func HasChangesBefore(tx authz.Reader, drive authz.AccountID, before time.Time) (bool, error) {
	prefix := drivePrefix(changeKeys, drive)
	for _, data := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		var oldest record
		err := replication.Unmarshal(data, &oldest)
		return wasMadeBefore(timeline.Load(tx), oldest.At, before), err
	}
	return false, nil
}

// PruneChanges deletes up to limit changes of a drive from before the given time, and reports whether more may remain.
func PruneChanges(tx authz.ReadWriter, drive authz.AccountID, before time.Time, limit int) (more bool, err error) {
	prefix := drivePrefix(changeKeys, drive)
	clocks := timeline.Load(tx)
	var old [][]byte
	for k, data := range tx.Scan(prefix, replication.PrefixEnd(prefix)) {
		var rec record
		if err := replication.Unmarshal(data, &rec); err != nil {
			return false, fmt.Errorf("change %x: %w", k, err)
		}
		more = len(old) == limit
		if more || !wasMadeBefore(clocks, rec.At, before) {
			break
		}
		old = append(old, k)
	}

	for _, k := range old {
		tx.Delete(k)
	}
	if len(old) > 0 {
		lastPruned := old[len(old)-1]
		tx.Put(lastPrunedKey(drive), lastPruned[len(prefix):])
	}
	return more, nil
}

// Drives returns the drives that have entries or changes.
func Drives(tx authz.Reader) (drives []authz.AccountID) {
	for _, kind := range [][]byte{entryKeys, changeKeys} {
		// Read one key of each drive, and then skip past that drive's other keys.
		from := kind
		for {
			key, _, found := firstInRange(tx, from, replication.PrefixEnd(kind))
			if !found {
				break
			}
			drive, _, _ := bytes.Cut(key[len(kind):], []byte{0})
			drives = append(drives, authz.AccountID(drive))
			from = replication.PrefixEnd(drivePrefix(kind, authz.AccountID(drive)))
		}
	}
	slices.Sort(drives)
	return slices.Compact(drives)
}
