package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/format/shelltext"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/backup/journal"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/replication"
)

// The ledger records each generation and each append to the journal before a target gets it. A target that has more
// than the ledger knows thus proves that the whole cluster was rolled back. This file compares the two, and treats a
// rollback as a restore.

// abandonedJournalName is the file in the data directory with the journal that revealed the last rollback.
const abandonedJournalName = "revocations-before-rollback"

// A verdict is an operator's decision about a target to which another copy of the cluster has written.
type verdict int

const (
	undecided  verdict = iota
	rolledBack         // this cluster replaces the copy, and repeats its revocations
	original           // the copy was a trial, whose changes do not count
)

// A comparison holds what was read from a target or the journal file before the ledger is consulted.
type comparison struct {
	verdict verdict
	gate    *cluster.RollbackGate // receives the progress; may be nil
	// isManual means that the target has no schedule, so that its journal ends with its newest generation.
	isManual bool
	// byRestoredCopy means that the verdict concerns a cluster that was restored from this one's backup.
	byRestoredCopy bool

	target  *backupformat.Target // nil for the journal file
	newest  backupformat.Header  // zero if it is unreadable
	latest  backupformat.Header  // newest, or a later change set if a rollback has yet to be ruled out
	saved   *links.SavedState    // set if the ledger lacks that state
	journal *backupformat.Journal
	tail    journal.Tail

	journalErr error
}

func (c comparison) report(state cluster.Comparison) {
	if c.gate != nil {
		c.gate.SetProgress(state, nil)
	}
}

func (b *Backups) loadRestored() (links.RestoredRecord, error) {
	return records.Read(b.Cluster.Ledger, links.LoadRestored)
}

// errJournalUnread means that the generations show no rollback, and that the journal could not be checked.
var errJournalUnread = errors.New("cannot read the revocation journal")

// prepareHistory checks that the cluster may continue the target, and describes its history in cfg.
func (b *Backups) prepareHistory(ctx context.Context, cfg *backupformat.Config, startOver bool) error {
	c := comparison{target: cfg.Target}
	if startOver {
		c.verdict = original
	}
	// A fault of the journal does not prevent a backup. The append repeats the check, and reports it.
	if err := b.compareTarget(ctx, c); err != nil && !errors.Is(err, errJournalUnread) {
		return err
	}
	marker, err := b.loadRestored()
	cfg.Restored = marker.At
	cfg.RestoredFrom = marker.Backup
	cfg.RolledBack = marker.Rollback != nil
	cfg.ClockJumped = !b.Cluster.ClockIsSteady()
	cfg.IsKnown = b.isRecorded
	return err
}

func (b *Backups) isRecorded(h backupformat.Header) bool {
	return records.ViewOr(b.Cluster.Ledger, false, func(tx *replication.Tx) (bool, error) {
		var r Record
		_, err := records.Get(tx, Key(h.Folder), &r)
		return slices.ContainsFunc(r.States, func(s State) bool { return s.State == h.State && s.At.Unix() == h.At.Unix() }), err
	})
}

// checkHistory handles a rollback that a target reveals. It must precede every write to the target. declared means that
// the operator vouches for this cluster, even if a copy of it has written to the target.
func (b *Backups) checkHistory(ctx context.Context, target *backupformat.Target, declared bool) error {
	c := comparison{target: target}
	if declared {
		c.verdict = rolledBack
	}
	return b.compareTarget(ctx, c)
}

func (b *Backups) compareTarget(ctx context.Context, c comparison) (err error) {
	if closed, err := b.Links.ReadClosed(); err != nil || closed { // no journal is written meanwhile, so the evidence remains
		return err
	}
	c.newest, err = c.target.Find(backupformat.Selector{})
	switch {
	case errors.Is(err, backupformat.ErrNone) || errors.Is(err, backupformat.ErrDamaged): // the journal may still be there
	case err != nil:
		return err
	case c.newest.Cluster != b.Cluster.File.Cluster:
		return nil
	}
	isAhead := func(tx *replication.Tx) (bool, error) { return hasAbandoned(tx, c.newest) }
	if !c.isManual || records.ViewOr(b.Cluster.Ledger, true, isAhead) {
		c.report(cluster.ComparisonReading)
	}
	c.journal, c.journalErr = c.target.Journal(b.exportKeys())
	if c.journalErr == nil {
		c.tail, c.journalErr = journal.ReadTail(c.journal)
	}
	c.latest = c.newest
	if b.Cluster.RollbackGate().IsVerified() && c.verdict != rolledBack {
		c.tail = c.tail.WithoutDamage()
	} else if c.newest.State > 0 && c.verdict != original {
		c.latest, err = c.target.LatestAfter(c.newest)
		if err != nil {
			return err
		}
	}
	c.saved = b.findSaved(c)

	if c.verdict == original {
		marker, err := b.loadRestored()
		if err != nil {
			return err
		}
		if c.tail.IsFromRestoreAfter(marker.At) || c.newest.Restored.After(marker.At) && c.tail.IsFromHistory(marker.At) {
			return b.reclaimFromRestoredCopy(ctx, c)
		}
	}

	// The newest journal comes first, because it covers the others.
	if file := b.readFile(c); file.journalErr == nil && file.tail.IsNewerThan(c.tail) {
		if err := b.resolve(ctx, file); err != nil {
			return err
		}
	}
	return b.resolve(ctx, c)
}

// reclaimFromRestoredCopy begins a history that follows that of a restore drill, so that the target accepts it.
func (b *Backups) reclaimFromRestoredCopy(ctx context.Context, c comparison) error {
	if err := errors.Join(c.journalErr, b.Cluster.Ledger.ReadIndex(ctx)); err != nil {
		return err
	}
	b.rollback.Lock()
	defer b.rollback.Unlock()
	c.byRestoredCopy = true
	c.tail = c.tail.WithRestoredCopies()
	return b.recordRollback(ctx, c)
}

// readFile returns the comparison for the journal file.
func (b *Backups) readFile(base comparison) comparison {
	c := comparison{gate: base.gate, saved: base.saved}
	if base.verdict == rolledBack { // the other verdict concerns one target
		c.verdict = rolledBack
	}
	if b.Journal.File == "" {
		return c
	}
	c.tail, c.journalErr = b.Journal.ReadFileTail()
	if errors.Is(c.journalErr, os.ErrNotExist) { // it is new, unless its disk is missing
		_, c.journalErr = os.Stat(filepath.Dir(b.Journal.File))
	}
	return c
}

// resolve records and handles the rollback that a comparison shows, if any.
func (b *Backups) resolve(ctx context.Context, c comparison) error {
	if behind, err := b.isBehind(c); err != nil || !behind {
		return err
	}
	if err := b.confirmRollback(ctx, c); err != nil {
		return errhint.As(err, errUnresolved)
	}
	return nil
}

// errUnresolved marks an error that followed signs of a rollback.
var errUnresolved = errors.New("the cluster may have been rolled back")

func (b *Backups) confirmRollback(ctx context.Context, c comparison) error {
	if err := b.Cluster.Ledger.ReadIndex(ctx); err != nil { // perhaps only this node is behind
		return err
	}
	b.rollback.Lock()
	defer b.rollback.Unlock()
	if behind, err := b.isBehind(c); err != nil || !behind {
		return err
	}
	if closed, err := b.Links.ReadClosed(); err != nil || closed {
		return err
	}
	b.rollbackFound.Store(true)
	c.report(cluster.ComparisonBehind)
	if err := b.recordRollback(ctx, c); err != nil {
		return err
	}
	err := b.applyAbandonedJournal(b.Lifecycle.Context()) // links must not stay closed because a command was interrupted
	if err == nil && c.target != nil && !c.isManual && !b.Links.AreClosed() {
		b.beginJournal(ctx, c.target)
	}
	return err
}

// beginJournal writes the start of the new history before users change anything. A restore that undoes the rollback can then tell
// their changes from the lost work. After a failure, that restore only closes more, and the next write reports the error.
func (b *Backups) beginJournal(ctx context.Context, target *backupformat.Target) {
	if stored, err := target.Journal(b.exportKeys()); err == nil {
		_ = b.Journal.UpdateTarget(ctx, stored, false)
	}
}

// isBehind reports whether the target has a generation or journal segments that this node's ledger should know.
func (b *Backups) isBehind(c comparison) (behind bool, err error) {
	err = b.Cluster.Ledger.View(func(tx *replication.Tx) error {
		lines, linesErr := c.tail.IsAbandoned(tx)
		generation, err := hasAbandoned(tx, c.newest)
		changes, changesErr := hasAbandonedChanges(tx, c.latest)
		behind = lines || generation || changes
		return errors.Join(linesErr, err, changesErr)
	})
	if behind && c.tail.Index() > b.Cluster.Ledger.Status().Last { // a crash alone does not shorten the log
		c.report(cluster.ComparisonBehind)
	}
	if err == nil && !behind && c.journalErr != nil {
		return false, fmt.Errorf("%w: %w", errJournalUnread, c.journalErr)
	}
	return behind, errors.Join(err, c.journalErr)
}

// hasAbandoned reports whether one of the generations is of the current history, but newer than all recorded ones. A
// target without a record proves nothing, because "valise backup forget" removes the record.
func hasAbandoned(tx *replication.Tx, generations ...backupformat.Header) (bool, error) {
	restored, err := links.Restored(tx)
	if err != nil {
		return false, err
	}
	for _, h := range generations {
		var r Record
		if _, err := records.Get(tx, Key(h.Folder), &r); err != nil {
			return false, err
		}
		recorded := slices.ContainsFunc(r.States, func(s State) bool { return s.State >= h.State })
		if len(r.States) > 0 && !recorded && !h.Rescued && h.Restored.Equal(restored) {
			return true, nil
		}
	}
	return false, nil
}

// recordRollback saves the journal in the data directory, and begins a new history.
func (b *Backups) recordRollback(ctx context.Context, c comparison) (err error) {
	cl := b.Cluster
	var inventory backupformat.Inventory
	if c.target != nil {
		inventory, err = c.target.Inventory()
	}
	if err != nil && !errors.Is(err, backupformat.ErrNone) && !errors.Is(err, backupformat.ErrDamaged) {
		return err
	}
	if len(inventory.Generations) > 0 {
		c.newest = inventory.Newest() // the newest that is readable
	}
	fork, err := b.saveAbandonedJournal(c)
	if err != nil {
		return fmt.Errorf("copy the revocation journal after a rollback: %w", err)
	}
	if c.latest.Changes == nil {
		c.latest = c.newest
	}
	marker := fork.Marker(cl.Now(), b.starts, c.latest)
	marker.Rollback.Saved = c.saved
	if c.saved != nil && c.target != nil && c.latest.Restored.Equal(marker.BackupRestored) { // a start adds entries of its own
		marker.BackupIndex = min(marker.BackupIndex, c.latest.Index-1)
	}
	marker.Rollback.Node = cl.Name
	marker.Rollback.Journal = b.abandonedJournalPath()
	source := "the journal file"
	if c.target != nil {
		source = "backup " + c.newest.Folder
	}
	event := cl.NewEvent(adminlog.ClusterRestored)
	gate := cl.RollbackGate()
	ranMeanwhile := gate.IsVerified() && fork.IsWithin(gate.Since, cl.Clock().Add(cluster.MaxSkew))

	return cl.Ledger.Update(ctx, func(tx *replication.Tx) error {
		lostGeneration, err := hasAbandoned(tx, inventory.Generations...)
		lostNoLines := fork.IsTakenOver() || c.byRestoredCopy && !fork.HasLostMarks()
		byCopy := ranMeanwhile || lostNoLines && !lostGeneration
		switch {
		case err != nil:
		case byCopy && c.verdict == undecided:
			err = b.takenOverError(c)
		case byCopy && c.verdict == original:
			adminlog.Record(tx, event.WithDetail("took %s back from a copy of the cluster; no data was changed", source))
			err = fork.Begin(tx, reclaimed(marker))
		case fork.IsCompared() && !lostGeneration:
			err = fork.Acknowledge(tx)
		default:
			auditlog.RecordGap(tx, event.WithDetail("rolled back to a snapshot, according to %s", source), marker.Backup)
			err = fork.Begin(tx, marker)
		}
		if err != nil || len(inventory.Generations) == 0 {
			return err
		}
		return RecordInventory(tx, inventory) // deletion receipts must list the abandoned generations
	})
}

func (b *Backups) takenOverError(c comparison) error {
	remedy := "move " + b.Journal.File + " away and restart the node"
	if c.target != nil {
		remedy = fmt.Sprintf(`run "valise backup --start-over %s", which keeps the generations`, shelltext.Argument(c.target.String()))
	}
	return errhint.Add(fmt.Errorf("%w: another snapshot of this cluster has written to it", backupformat.ErrDiverged),
		"stop that copy. If it was a trial, "+remedy+`. If it was in real use, run "valise cluster rolled-back"`)
}

// reclaimed turns the marker of a rollback into that of a history which needs no comparison.
func reclaimed(marker links.RestoredRecord) links.RestoredRecord {
	marker.Opened = marker.At
	marker.Rollback = new(*marker.Rollback)
	marker.Rollback.Reclaimed = true
	marker.Rollback.Saved = nil
	return marker
}

func (b *Backups) abandonedJournalPath() string {
	return b.Cluster.FS.PathJoin(b.Cluster.Dir, abandonedJournalName)
}

func (b *Backups) saveAbandonedJournal(c comparison) (journal.Fork, error) {
	f, err := b.Cluster.FS.Create(b.abandonedJournalPath(), vfs.WriteCategoryUnspecified)
	if err != nil {
		return journal.Fork{}, err
	}
	var fork journal.Fork
	if c.target == nil {
		fork, err = b.Journal.ReadFileFork(c.tail, copyingWriter{f})
	} else {
		fork, err = b.Journal.ReadFork(c.journal, c.tail, copyingWriter{f})
	}
	return fork, errors.Join(err, f.Sync(), f.Close(), atomicfile.SyncDir(b.Cluster.FS, b.Cluster.Dir))
}

// A copyingWriter makes a vfs.File, which may modify the buffer that it writes, an io.Writer, which must not.
type copyingWriter struct{ file vfs.File }

// Write implements io.Writer.
func (w copyingWriter) Write(p []byte) (int, error) { return w.file.Write(slices.Clone(p)) }

// applyAbandonedJournal compares the ledger with the saved journal, if this node has recorded a rollback and not done so yet. b.rollback must be
// held.
func (b *Backups) applyAbandonedJournal(ctx context.Context) error {
	marker, err := b.loadRestored()
	rollback := marker.Rollback
	if err != nil || rollback == nil || !marker.AwaitsJournal() || rollback.Compared || rollback.Node != b.Cluster.Name {
		return err
	}
	b.rollbackFound.Store(true)
	if err := b.Cluster.Ledger.ReadIndex(ctx); err != nil {
		return err
	}
	f, err := b.Cluster.FS.Open(b.abandonedJournalPath())
	if err != nil {
		return err
	}
	defer f.Close()
	result, err := b.Journal.CompareRollback(ctx, io.NewSectionReader(f, 0, math.MaxInt64), b.hasContinuousJournal())
	if err != nil {
		return fmt.Errorf("repeat the revocations after a rollback: %w", err)
	}
	b.Cluster.Log.WarnContext(ctx, "the cluster was rolled back; the revocations in the journal apply again",
		"until", rollback.Until, "links", len(result.Revoked), "logins_and_rights", len(result.Removed),
		"closed", len(result.Closed), "links_closed", b.Links.AreClosed(), "hint", `run "valise check"`)
	return nil
}
