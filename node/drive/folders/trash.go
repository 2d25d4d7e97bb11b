package folders

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// emptyTrash permanently deletes the entries that have been in a drive's trash for the retention period.
func (f *Folders) emptyTrash(ctx context.Context, driveID authz.AccountID, now time.Time) error {
	kept := map[authz.FileID]bool{} // for slimmed or retained messages
	for {
		var old []drivetree.Entry
		err := f.Cluster.Ledger.View(func(tx *replication.Tx) error {
			if filerecords.Held(tx, driveID) {
				return nil // the drive is under a legal hold
			}
			retention, err := trashRetention(tx)
			if err != nil {
				return err
			}
			for e, err := range drivetree.ExpiredTrash(tx, driveID, retention, now) {
				if err != nil {
					return err
				}
				if kept[e.ID] {
					continue
				}
				expirable, isKept, err := expirableIn(tx, e, now)
				if err != nil {
					return err
				}
				if isKept {
					kept[e.ID] = true
				}
				old = append(old, expirable...)
				if len(old) >= batchSize {
					break
				}
			}
			return nil
		})
		if err != nil || len(old) == 0 {
			return err
		}

		if err := f.PurgeExpired(ctx, driveID, old, now); err != nil {
			return err
		}
	}
}

// PurgeExpired permanently deletes entries of a drive's trash, except those that are no longer expired.
func (f *Folders) PurgeExpired(ctx context.Context, driveID authz.AccountID, entries []drivetree.Entry, now time.Time) error {
	const deletedBy = "trash"
	system := purger{Operator: operator.Operator{Cluster: f.Cluster}, expiredAt: now}
	files := map[authz.AccountID][]authz.FileID{} // some may be in a nested folder
	for _, e := range entries {
		if !e.Folder {
			owner := cmp.Or(e.Drive, driveID)
			files[owner] = append(files[owner], e.ID)
		} else if err := f.purge(ctx, system, e, deletedBy, nil); err != nil && !errors.Is(err, errRestored) {
			return err
		}
	}
	for owner, ids := range files {
		if err := f.purgeFiles(ctx, system, owner, ids, deletedBy); err != nil && !errors.Is(err, errRestored) {
			return err
		}
	}
	return nil
}

// Purge permanently deletes an entry in the trash. Given the ID of the trash or of a shared folder, it empties that
// trash. If slimmed messages depend on any of the files, it deletes nothing and returns an *api.OnlyCopyError.
func (f *Folders) Purge(ctx context.Context, caller authtypes.Caller, id string) error {
	return f.purgeIf(ctx, caller, id, func(tx authz.Reader, files []authz.FileID) error {
		return f.checkNotOnlyCopy(tx, mailReader(caller), files)
	})
}

// ForcePurge is like Purge, and ignores slimmed messages.
func (f *Folders) ForcePurge(ctx context.Context, caller authtypes.Caller, id string) error {
	return f.purgeIf(ctx, caller, id, nil)
}

// A purgeCheck may reject the deletion of files. It gets a read-only transaction. nil accepts all files.
type purgeCheck func(authz.Reader, []authz.FileID) error

func (f *Folders) purgeIf(ctx context.Context, caller authtypes.Caller, id string, check purgeCheck) error {
	updater := operator.ForCaller(f.Cluster, caller)
	var e drivetree.Entry
	var parts []drivetree.Entry
	err := drivetx.View(ctx, f.Cluster, func(tx *replication.Tx) (err error) {
		e, err = findPurgeable(tx, caller, authz.FileID(id))
		if err == nil {
			parts, err = purgeableParts(tx, caller.Account, e)
		}
		if err != nil || check == nil {
			return err
		}
		var ids []authz.FileID
		for _, part := range parts {
			files, err := subtreeFiles(tx, part)
			if err != nil {
				return err
			}
			for _, file := range files {
				ids = append(ids, file.ID)
			}
		}
		return check(tx, ids)
	})
	if err != nil {
		return records.WithHint(err)
	}

	deletedBy := updater.Title()
	if e.Drive != caller.Account {
		deletedBy = "a manager of its shared folder"
	}
	for _, part := range parts {
		if err := f.purge(ctx, purger{Operator: updater}, part, deletedBy, check); err != nil {
			return records.WithHint(err)
		}
	}
	return nil
}

// findPurgeable returns the trash, or an entry in it, if the caller may permanently delete it.
func findPurgeable(tx authz.Reader, caller authtypes.Caller, id authz.FileID) (drivetree.Entry, error) {
	target, err := viewOf(tx, caller).Find(id)
	if err != nil {
		return drivetree.Entry{}, err
	}
	if err := target.Require(drivetree.Manage); err != nil { // write access does not permit permanent deletion
		return drivetree.Entry{}, err
	}
	if target.ID == drivetree.Trash {
		return target.Entry, nil
	}

	live, err := drivetree.IsLive(tx, target.ID)
	if err != nil {
		return drivetree.Entry{}, err
	}
	if target.Shared != "" && (live || target.Drive == caller.Account) {
		return drivetree.Find(tx, target.Shared, drivetree.Trash)
	}
	if target.Shared != "" && drivetree.RightOf(tx, caller.Account, target.Drive) < drivetree.Manage {
		return drivetree.Entry{}, driveview.ErrNotManager
	}
	if live {
		err := errhint.As(fmt.Errorf("%q is not in the trash", target.Name), api.ErrInvalidLocation)
		return drivetree.Entry{}, errhint.Add(err, "move it to the trash first")
	}
	return target.Entry, nil
}

// errRestored means that an entry was restored from the trash while it was being permanently deleted.
var errRestored = errkind.Invalidf("the entry is no longer in the trash")

// A purger permanently deletes entries from the trash.
type purger struct {
	operator.Operator
	expiredAt time.Time // if set, it may delete only the entries whose retention period has ended by then
}

// checkStillTrashed fails unless the operator is still logged in and the entry is in the trash. It returns
// filerecords.ErrNoFile if the entry has been deleted already.
func checkStillTrashed(tx *replication.Tx, by purger, id authz.FileID) error {
	if err := by.Session.Check(tx); err != nil {
		return err
	}
	live, err := drivetree.IsLive(tx, id)
	switch {
	case errors.Is(err, drivetree.ErrNotFound):
		return filerecords.ErrNoFile
	case err == nil && live:
		return errRestored
	case err != nil || by.expiredAt.IsZero():
		return err
	}

	retention, err := trashRetention(tx)
	if err != nil {
		return err
	}
	expired, err := drivetree.IsExpiredTrash(tx, id, retention, by.expiredAt)
	if err == nil && !expired { // it was restored and deleted again, or the period was extended
		return errRestored
	}
	return err
}

// checkPurgeable is checkStillTrashed for an entry that was listed in a drive. If it has moved to another one with its trash, the
// rest of that listing is outdated, and the purger may have no right there.
func checkPurgeable(tx *replication.Tx, by purger, drive authz.AccountID, id authz.FileID) error {
	if e, err := drivetree.FindAny(tx, id); err == nil && e.Drive != drive {
		return drivetree.ErrHandover
	}
	return checkStillTrashed(tx, by, id)
}

// purgeBatchSize is the number of entries that purge lists at a time.
const purgeBatchSize = 1000

// purge permanently deletes an entry in the trash and its descendants. Repeating an interrupted call resumes it. It
// checks each batch, because more files may arrive in the trash meanwhile.
func (f *Folders) purge(ctx context.Context, by purger, e drivetree.Entry, deletedBy string, check purgeCheck) error {
	if err := f.purgeNested(ctx, by, e, deletedBy, check); err != nil {
		return err
	}
	return f.purgeInDrive(ctx, by, e, deletedBy, check)
}

// purgeInDrive is purge without the nested folders.
func (f *Folders) purgeInDrive(ctx context.Context, by purger, e drivetree.Entry, deletedBy string, check purgeCheck) error {
	for complete := false; !complete; {
		var files, folders []authz.FileID
		err := f.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
			files, folders, complete, err = drivetree.CollectSubtree(tx, e, purgeBatchSize)
			if err != nil || check == nil {
				return err
			}
			return check(tx, files)
		})
		if err != nil {
			return err
		}
		if err := f.purgeFiles(ctx, by, e.Drive, files, deletedBy); err != nil {
			return err
		}
		done, err := f.purgeFolders(ctx, by, e.Drive, folders)
		if err != nil {
			return err
		}
		complete = complete && done
	}
	return nil
}

// purgeFolders permanently deletes folders without files, listed deepest first. It stops after one that is not done,
// which its parent must outlast.
func (f *Folders) purgeFolders(
	ctx context.Context, by purger, owner authz.AccountID, folders []authz.FileID,
) (done bool, err error) {
	event := by.NewEvent(adminlog.FileDeleted)
	unfinished := len(folders) // index of the first folder that is not done
	errs := f.Cluster.Ledger.UpdateEach(ctx, len(folders), func(tx *replication.Tx, i int) error {
		if i > unfinished {
			return nil
		}
		err := checkPurgeable(tx, by, owner, folders[i])
		if errors.Is(err, filerecords.ErrNoFile) {
			return nil
		}
		deleted := false
		if err == nil {
			deleted, err = f.purgeFolder(tx, event.WithNewKey(), owner, folders[i])
		}
		if err != nil || !deleted {
			unfinished = i
		}
		return err
	})
	return unfinished == len(folders), cmp.Or(errs...)
}

// purgeFiles permanently deletes files in a drive's trash.
func (f *Folders) purgeFiles(
	ctx context.Context, by purger, owner authz.AccountID, files []authz.FileID, deletedBy string,
) error {
	event, now := by.NewEvent(adminlog.FileDeleted), f.Cluster.Now()
	if err := f.Cluster.PublishClockJumps(ctx); err != nil {
		return err
	}
	files, refusal := f.withoutRetained(ctx, owner, files...)
	err := blobs.DeleteEach(ctx, f.Cluster.Ledger, files, func(tx *replication.Tx, id authz.FileID) error {
		if err := checkPurgeable(tx, by, owner, id); err != nil {
			return err
		}
		return blobs.BeginDeletion(tx, event.WithNewKey(), owner, id, now, deletedBy)
	})
	return cmp.Or(err, refusal)
}

// purgeFolder permanently deletes a folder whose contents are gone. It first erases the folder from its links, one
// batch in each call, and is not done while more links may remain.
func (f *Folders) purgeFolder(
	tx *replication.Tx, event adminlog.Event, owner authz.AccountID, id authz.FileID,
) (done bool, err error) {
	if err := filerecords.CheckNotHeld(tx, owner); err != nil {
		return true, err
	}
	actor := drivetree.Actor{Account: owner, At: f.Cluster.Now()}
	erasedLinks, err := authz.EraseFile(tx, id, batchSize, actor.At)
	if err != nil || erasedLinks == batchSize {
		return false, err
	}

	// For a shared folder, only end the membership. Its other members keep it.
	if mount, err := drivetree.Find(tx, owner, id); err == nil && mount.Shared != "" {
		if folder, _ := drivetree.Nested(tx, mount.Shared); folder.Entry == id { // it was deleted after purgeNested
			return false, errRestored
		}
		return true, auditlog.RecordMembers(tx, event.Of(owner), func(tx authz.ReadWriter) error {
			return drivetree.RemoveMember(tx, mount.Shared, owner, actor)
		})
	}
	filerecords.NoteFolderDeleted(tx, id, actor.At)
	return true, drivetree.Remove(tx, id, actor)
}

// trashRetention returns how long entries stay in the trash before they are deleted automatically.
func trashRetention(tx authz.Reader) (time.Duration, error) {
	retention, err := filerecords.DeletedRetention(tx)
	return max(retention, TrashRetention), err
}

// TrashDays returns for how many whole days entries stay in the trash.
func (f *Folders) TrashDays() (days int, err error) {
	err = f.Cluster.Ledger.View(func(tx *replication.Tx) error {
		retention, err := trashRetention(tx)
		days = int(retention / (24 * time.Hour))
		return err
	})
	return days, err
}

// checkSharedNotTrashed rejects a transaction that has moved an ancestor of one of the account's shared folders to the
// trash.
func (v view) checkSharedNotTrashed() error {
	for _, id := range drivetree.MountedBelow(v.Tx, drivetree.Resource{Drive: v.Account, ID: drivetree.Trash}) {
		mount, err := v.ByID(drivetree.SharedTop(id))
		if err != nil || mount.Drive != v.Account {
			continue // the account has just lost access to it, or it is nested
		}
		err = errkind.Errorf(errkind.Blocked, "the shared folder %q is inside a folder that would be deleted", mount.Name)
		return errhint.Add(err, "move the shared folder elsewhere, or leave it first")
	}
	return nil
}
