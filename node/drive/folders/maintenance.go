package folders

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/paging"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

const (
	// TrashRetention is how long deleted entries can be restored.
	TrashRetention = 30 * 24 * time.Hour
	// ChangeRetention is how long the change feed is kept. A client that is offline for longer must list the drive
	// again.
	ChangeRetention = drivetree.ChangeRetention

	// The leader pauses after it has placed attachments, and for longer during a burst. The next ones then share a
	// transaction, and a scan of the queue, which has to skip all recently deleted keys.
	placementDelayPerFile = 5 * time.Millisecond
	minPlacementDelay     = 50 * time.Millisecond
	maxPlacementDelay     = 250 * time.Millisecond

	maintenanceInterval = time.Hour
	batchSize           = 100 // files or changes in one transaction
)

// maintenanceJob places the attachments that are waiting when this node becomes leader, and then calls Maintain
// every hour.
func (f *Folders) maintenanceJob() lifecycle.Job {
	var attachmentsPlaced bool
	return lifecycle.Job{
		Name: "drive maintenance", Every: time.Second, Aligned: true, LeaderOnly: true,
		Retry:   backoff.Policy{First: time.Minute, Max: maintenanceInterval / 4},
		Failure: "drive maintenance failed; retrying", StuckAfter: 6 * time.Hour,
		OnFollower: func() {
			attachmentsPlaced = false
			f.lastMaintenance.Store(nil)
		},
		Run: func(ctx context.Context) error {
			last := f.lastMaintenance.Load()
			if attachmentsPlaced && last != nil && time.Since(*last) < maintenanceInterval {
				return nil
			}
			migrationErr := f.Cluster.Migrate(ctx, "attachments", f.PlaceAll)
			_, err := f.placeQueuedAttachments(ctx)
			err = errors.Join(migrationErr, err)
			if attachmentsPlaced {
				return errors.Join(err, f.Maintain(ctx))
			}
			attachmentsPlaced = err == nil
			return err
		},
	}
}

// PlaceAll places every mail attachment that is not yet in its owner's folder tree, that is, creates its tree entry.
func (f *Folders) PlaceAll(ctx context.Context) error {
	placed := 0
	var next []byte // where the next batch starts
	for {
		var files []authz.FileID
		err := f.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
			files, next, err = filerecords.AttachmentsWithoutEntry(tx, next, batchSize)
			return err
		})
		if err != nil {
			return err
		}
		if err := f.placeAttachments(ctx, files); err != nil {
			return err
		}
		lifecycle.Progress(ctx)
		placed += len(files)
		if next == nil {
			break
		}
	}

	if placed > 0 {
		f.Cluster.Log.InfoContext(ctx, "added existing attachments to drives", "files", placed)
	}
	return nil
}

func (f *Folders) placeAttachments(ctx context.Context, files []authz.FileID) error {
	if len(files) == 0 {
		return nil
	}
	now := f.Cluster.Now()
	return f.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		for _, id := range files {
			if err := filerecords.EnsureTreeEntry(tx, id, now); err != nil {
				return err
			}
		}
		return nil
	})
}

// watchAttachments creates tree entries for new attachments while this node is the leader. The maintenance job picks up
// any that it misses.
func (f *Folders) watchAttachments(ctx context.Context) error {
	for _, err := range f.Cluster.Ledger.Touched(ctx, drivetree.QueuePrefix()) {
		if err != nil {
			return cluster.WatchEnded(ctx, err)
		}
		placed := 0
		if f.Cluster.IsLeader() {
			placed, err = f.placeQueuedAttachments(ctx)
			if err != nil && ctx.Err() == nil {
				f.Cluster.Log.WarnContext(ctx, "adding new attachments to drives failed; retrying", "err", err)
			}
		}
		delay := max(time.Duration(placed)*placementDelayPerFile, minPlacementDelay)
		lifecycle.Sleep(ctx, min(delay, maxPlacementDelay))
	}
	return nil
}

// placeQueuedAttachments empties the queue of new attachments, and returns their number.
func (f *Folders) placeQueuedAttachments(ctx context.Context) (placed int, _ error) {
	const scanLimit = 10 * batchSize
	for {
		files, err := records.Read(f.Cluster.Ledger, func(tx *replication.Tx) ([]authz.FileID, error) {
			return drivetree.QueuedAttachments(tx, scanLimit), nil
		})
		if err != nil {
			return placed, err
		}
		for batch := range slices.Chunk(files, batchSize) {
			if err := f.placeAttachments(ctx, batch); err != nil {
				return placed, err
			}
			placed += len(batch)
		}
		if len(files) < scanLimit {
			return placed, nil
		}
	}
}

// Maintain runs the leader's maintenance tasks once. A task that fails does not stop the others.
func (f *Folders) Maintain(ctx context.Context) error {
	f.maintenanceMu.Lock()
	defer f.maintenanceMu.Unlock()

	now, err := f.Cluster.VerifiedNow(ctx)
	if errors.Is(err, cluster.ErrClockJumped) { // for up to a day, which "valise check" reports
		if err := f.maintainWithoutAges(ctx); err != nil {
			return err
		}
		f.lastMaintenance.Store(new(time.Now()))
		return nil
	}
	if err != nil {
		return err
	}
	drives, err := records.Read(f.Cluster.Ledger, func(tx *replication.Tx) ([]authz.AccountID, error) {
		return drivetree.Drives(tx), nil
	})
	if err != nil {
		return err
	}
	err = errors.Join(
		f.maintainWithoutAges(ctx),
		f.Uploads.DropExpired(ctx, now),
		f.deleteAbandonedFolders(ctx, now),
		f.pruneVersions(ctx, now),
		f.expire(ctx, now),
		f.deleteExpiredOpenMarks(ctx, now),
	)
	err = errors.Join(err, f.pruneHistory(ctx, now.Add(-ChangeRetention)))

	for _, d := range drives {
		if ctx.Err() != nil || !f.Cluster.IsLeader() {
			break
		}
		lifecycle.Progress(ctx)
		trashErr := f.emptyTrash(ctx, d, now)
		pruneErr := f.pruneChanges(ctx, d, now.Add(-ChangeRetention))
		if err == nil { // keep the first error
			err = trashErr
		}
		if err == nil {
			err = pruneErr
		}
	}
	if err == nil {
		f.lastMaintenance.Store(new(time.Now()))
	}
	return err
}

// maintainWithoutAges runs the tasks to which a wrong clock does no harm.
func (f *Folders) maintainWithoutAges(ctx context.Context) error {
	return errors.Join(
		f.Members.SyncAllGroups(ctx),
		f.Cluster.Migrate(ctx, "uploads", f.markOldUploads),
		f.Cluster.Migrate(ctx, "trash", f.hideMovedOriginals),
		f.Cluster.Migrate(ctx, "links", f.Links.DecideOldLinks),
	)
}

func (f *Folders) pruneChanges(ctx context.Context, owner authz.AccountID, before time.Time) error {
	// Even an Update that writes nothing waits for a quorum, and most drives have nothing to prune.
	var due bool
	err := f.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		due, err = drivetree.HasChangesBefore(tx, owner, before)
		return err
	})
	if err != nil || !due {
		return err
	}
	return paging.UpdateUntilDone(ctx, f.Cluster.Ledger.Update, func(tx *replication.Tx) (more bool, err error) {
		return drivetree.PruneChanges(tx, owner, before, batchSize)
	})
}

// deleteAbandonedFolders deletes the shared folders that have had no members for the trash's retention period.
func (f *Folders) deleteAbandonedFolders(ctx context.Context, now time.Time) error {
	var abandoned []drivetree.SharedFolder
	err := f.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for s, err := range drivetree.SharedFolders(tx) {
			if err != nil {
				return err
			}
			if err := checkAbandoned(tx, s.Drive, now); errors.Is(err, errNotAbandoned) {
				continue
			} else if err != nil {
				return err
			}
			exempt, err := hasExemptFile(tx, s.Drive, now)
			if err != nil {
				return err
			}
			if !exempt {
				abandoned = append(abandoned, s)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}

	for _, s := range abandoned {
		if err := f.DeleteIfAbandoned(ctx, s.Drive, now); err != nil {
			return err
		}
	}
	return nil
}

var errNotAbandoned = errkind.Invalidf("the shared folder is not due for deletion")

func checkAbandoned(tx *replication.Tx, id authz.AccountID, now time.Time) error {
	folder, folderErr := drivetree.LoadShared(tx, id)
	retention, err := trashRetention(tx)
	if err := cmp.Or(folderErr, err); err != nil {
		return err
	}
	age := now.Sub(timeline.Load(tx).AgeFrom(folder.AbandonedAt, now))
	if folder.AbandonedAt.IsZero() || age <= retention || filerecords.Held(tx, id) || !timeline.RecentRestore(tx, now).IsZero() {
		return errNotAbandoned
	}
	if drivetree.HasNested(tx, id) { // those may have members; "valise check" lists the folder
		return errNotAbandoned
	}
	return nil
}

// DeleteIfAbandoned deletes a shared folder. It stops as soon as the folder gains a member or must be kept longer.
func (f *Folders) DeleteIfAbandoned(ctx context.Context, id authz.AccountID, now time.Time) error {
	const reason = "nobody has it"
	check := func(tx *replication.Tx) error { return checkAbandoned(tx, id, now) }
	dropRecord := func(tx *replication.Tx) error { return drivetree.DropShared(tx, id) }
	err := blobs.DeleteDriveIf(ctx, f.Cluster.Ledger, id, now, reason, check, dropRecord)
	if errors.Is(err, errNotAbandoned) || errors.Is(err, drivetree.ErrNotFound) {
		return nil
	}
	return err
}

// pruneHistory deletes the history marks, from which tags are computed, that are older than a time.
func (f *Folders) pruneHistory(ctx context.Context, before time.Time) error {
	return paging.UpdateUntilDone(ctx, f.Cluster.Ledger.Update, func(tx *replication.Tx) (more bool, err error) {
		return drivetree.PruneHistory(tx, before, batchSize)
	})
}
