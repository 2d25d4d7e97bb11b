package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/netio/objectstore"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/replication"
)

// This file fetches the evidence of damage that other processes have left in this node's targets.

const (
	watchInterval = time.Hour // providers bill for each listing
	targetTimeout = 10 * time.Second
)

// A conditionWatch holds the state of WatchConditions.
type conditionWatch struct {
	once     sync.Once
	requests chan chan struct{} // each is closed after the next reading

	fileSystems sync.Map // the vfs.FS that a caller passed for a location
	onNodeDisk  sync.Map // by location, the result of locateTarget
	searched    sync.Map // by folder ID, the bad blocks whose files were last looked up

	journals       sync.Map     // by location, the *backup.Journal that is being written continuously
	journalRepairs atomic.Int64 // each one makes the continuous writer open its journal again
	recoveries     atomic.Int64 // counts the signs that a target works again, which end the waits after a failure
}

func (w *conditionWatch) queue() chan chan struct{} {
	w.once.Do(func() { w.requests = make(chan chan struct{}) })
	return w.requests
}

// openTarget opens a target whose evidence of damage reaches this node even if the target cannot be written.
func (b *Backups) openTarget(ctx context.Context, fs vfs.FS, location string) (*backupformat.Target, error) {
	fs = cmp.Or(fs, vfs.Default)
	target, err := backupformat.OpenTarget(ctx, progressFS{fs, ctx}, location, b.s3For(location))
	if err != nil {
		return nil, err
	}
	target.ReportTo(b.Cluster.FS, b.Cluster.Dir)
	target.Passive = b.Cluster.File.Trial != nil
	b.watch.fileSystems.Store(location, fs)
	return target, nil
}

// reopenTarget is like openTarget, with the file system that was last used for the location.
func (b *Backups) reopenTarget(ctx context.Context, location string) (*backupformat.Target, error) {
	used, _ := b.watch.fileSystems.Load(location)
	fs, _ := used.(vfs.FS)
	if fs == nil {
		fs = b.Cluster.FS
	}
	return b.openTarget(ctx, fs, location)
}

// WatchConditions copies the condition of this node's targets to the ledger until ctx is done: soon after the start,
// every hour, and on request.
func (b *Backups) WatchConditions(ctx context.Context) error {
	delay := time.Minute
	var request chan struct{} // nil for a regular run
	b.Lifecycle.RunJob(ctx, lifecycle.Job{
		Name: "condition of backups",
		Wait: func(ctx context.Context) bool {
			select {
			case <-ctx.Done():
			case <-time.After(delay):
			case request = <-b.watch.queue():
			}
			delay = watchInterval
			return ctx.Err() == nil
		},
		Run: func(ctx context.Context) error {
			if request != nil {
				defer close(request)
				request = nil
			}
			b.importConditions(ctx)
			return nil // an unreachable target is no failure, because its disk may be stored elsewhere
		},
	})
	return nil
}

// RefreshConditions waits for WatchConditions to read the targets now. The wait is limited, because a network share
// can block for ever. An unreachable target keeps its last known condition.
func (b *Backups) RefreshConditions(ctx context.Context) {
	if len(b.watchedTargets()) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*targetTimeout)
	defer cancel()
	done := make(chan struct{})
	select {
	case b.watch.queue() <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// watchedTargets returns the folder ID of each location at which this node expects a backup.
func (b *Backups) watchedTargets() map[string]string {
	d, _ := b.loadDestinations() // Refusal reports the error
	maps.DeleteFunc(d.Folders, func(location, _ string) bool {
		expected, _ := b.expectsBackup(location)
		return !expected
	})
	return d.Folders
}

func (b *Backups) importConditions(ctx context.Context) {
	var imports sync.WaitGroup
	defer imports.Wait()
	for location, folder := range b.watchedTargets() {
		imports.Go(func() {
			err := lifecycle.Contain(ctx, b.Cluster.Log, "condition of backups", func() error { return b.importCondition(ctx, location, folder) })
			if err != nil {
				b.Cluster.Log.DebugContext(ctx, "cannot read the condition of a backup", "target", location, "err", err)
			}
		})
	}
}

// importCondition records the condition of the target at location. folder is the ID that it had at the last backup.
func (b *Backups) importCondition(ctx context.Context, location, folder string) error {
	limited, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	target, err := b.reopenTarget(limited, location)
	if err != nil {
		return err
	}
	defer target.Close()

	var newest backupformat.Header
	findErr := lifecycle.WatchCall(ctx, "access to "+location, func() (err error) {
		newest, err = target.Find(backupformat.Selector{})
		return err
	})
	if findErr == nil && newest.Folder == folder {
		b.checkJournalEnd(location)
		if b.Plan().isTarget(location) {
			b.checkChanges(ctx, target)
		}
	}
	found, err := target.Condition()
	switch {
	case err != nil:
		return err
	case findErr == nil && (newest.Folder == folder || isIntactHeader(target, newest)):
		folder = newest.Folder // disks may take turns at one mount point
	case len(found.Faults) > 0:
	case errors.Is(findErr, backupformat.ErrNone) && objectstore.IsURL(location): // unlike a disk, it cannot be unmounted
		found.Faults = []backupformat.Fault{{File: "every ledger file"}}
	default:
		return findErr
	}

	if outdated, err := b.isIntactOldCopy(newest, found); err != nil || outdated {
		return err
	}
	if findErr == nil {
		if err := b.importNodeDisk(limited, target, folder); err != nil {
			return err
		}
	}
	recorded, err := b.updateCondition(limited, folder, func(c *Condition) {
		if len(found.Faults) > 0 || cmp.Or(c.Location, location) == location { // an intact copy elsewhere repairs nothing
			c.Location = location
			c.set(found)
		}
	})
	if err != nil {
		return fmt.Errorf("record the condition: %w", err)
	}
	return b.nameAffected(ctx, folder, recorded)
}

// isIntactOldCopy reports whether a target without damage lacks the last generation of its folder ID. Its condition then
// says nothing about the copy that has received that generation.
func (b *Backups) isIntactOldCopy(newest backupformat.Header, found backupformat.Condition) (bool, error) {
	var r Record
	err := b.Cluster.Ledger.View(func(tx *replication.Tx) error {
		_, err := records.Get(tx, Key(newest.Folder), &r)
		return err
	})
	isLater := func(s State) bool {
		return s.State > newest.State && (s.Done || s.Incomplete) && !slices.Contains(found.GivenUp, s.State)
	}
	return len(found.Faults) == 0 && slices.ContainsFunc(r.States, isLater), err
}

// checkJournalEnd lets the continuous writer of a journal store the evidence if its last records have vanished. It reports
// false if the target lacks the records that such a writer expects, as another disk at the same mount point does.
func (b *Backups) checkJournalEnd(location string) bool {
	value, _ := b.watch.journals.Load(location)
	stored, ok := value.(*backupformat.Journal)
	return !ok || stored.Check() == nil
}

// journalNeedsRepair reports whether the journal in a target has known damage, or is not the one that is being written.
func (b *Backups) journalNeedsRepair(target *backupformat.Target, location string) bool {
	if !b.checkJournalEnd(location) {
		return true
	}
	known, _ := target.Condition() // the run fails on the same error
	return slices.ContainsFunc(known.Faults, func(f backupformat.Fault) bool { return f.File == "journal" })
}

// isIntactHeader reports whether a header that Find returned passes its checksum.
func isIntactHeader(target *backupformat.Target, h backupformat.Header) bool {
	inventory, err := target.Inventory()
	return err == nil && inventory.Newest().Folder == h.Folder
}
