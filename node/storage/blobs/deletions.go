package blobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/paging"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/replication/replicas"
)

// This file permanently deletes the records of files, drives and resumable uploads from the ledger (the replicated
// database). A grant is the access record behind a link. An orphan is stored content, identified by its root CID, that
// no record refers to any more; replicas.Forget leaves it to garbage collection.

// DeleteBatchSize is the number of grants or versions that one transaction deletes. Each reads several keys, and a
// transaction may read at most 1,000.
const DeleteBatchSize = 100

// An Updater runs ledger transactions, possibly after checking the caller's authorisation.
type Updater interface {
	Update(ctx context.Context, fn func(tx *replication.Tx) error) error
}

// A checkedUpdater is an Updater that first checks that the reason for a deletion still applies.
type checkedUpdater struct {
	ledger *replication.DB
	check  func(*replication.Tx) error
}

func (u checkedUpdater) Update(ctx context.Context, fn func(*replication.Tx) error) error {
	return u.ledger.Update(ctx, func(tx *replication.Tx) error {
		if err := u.check(tx); err != nil {
			return err
		}
		return fn(tx)
	})
}

// DeleteFile permanently deletes a file of an account, and records event in the same transaction.
func (svc *Service) DeleteFile(
	ctx context.Context, updater Updater, event adminlog.Event, account authz.AccountID, id authz.FileID, deletedBy string,
) (filerecords.Deletion, error) {
	now := svc.Cluster.Now()
	err := updater.Update(ctx, func(tx *replication.Tx) error {
		return BeginDeletion(tx, event, account, id, now, deletedBy)
	})
	if err != nil {
		return filerecords.Deletion{}, err
	}
	return svc.FinishDeletion(ctx, id)
}

// BeginDeletion makes a file inaccessible and records event. The rest is left to FinishDeletion or DeleteEach.
func BeginDeletion(
	tx *replication.Tx, event adminlog.Event, account authz.AccountID, id authz.FileID, now time.Time, deletedBy string,
) error {
	if err := filerecords.MayDelete(tx, account, id, now); err != nil {
		return err
	}
	adminlog.Record(tx, event.Of(account, id))
	_, err := filerecords.Delete(tx, account, id, now, deletedBy)
	return err
}

// sharedDeleteLimit is the number of a file's grants and versions that DeleteEach removes in a shared transaction.
const sharedDeleteLimit = 10

// DeleteEach permanently deletes files in shared transactions, and returns the first error. begin must start a file's
// deletion, or return filerecords.ErrNoFile to skip it.
func DeleteEach(
	ctx context.Context, ledger *replication.DB, files []authz.FileID, begin func(*replication.Tx, authz.FileID) error,
) error {
	// Two halves run concurrently, so that one transaction is built while the other is committed. Sorting makes
	// neighbouring files read the same blocks of the ledger.
	const minHalf = 100
	files = slices.Sorted(slices.Values(files))
	var halves errgroup.Group
	for half := range slices.Chunk(files, max(minHalf, (len(files)+1)/2)) {
		halves.Go(func() error { return deleteInOrder(ctx, ledger, half, begin) })
	}
	return halves.Wait()
}

func deleteInOrder(
	ctx context.Context, ledger *replication.DB, files []authz.FileID, begin func(*replication.Tx, authz.FileID) error,
) error {
	lifecycle.Progress(ctx)
	finished := make([]bool, len(files))
	errs := ledger.UpdateEach(ctx, len(files), func(tx *replication.Tx, i int) error {
		finished[i] = false
		if err := begin(tx, files[i]); err != nil {
			return err
		}
		more, err := eraseGrants(tx, files[i], sharedDeleteLimit)
		if err != nil || more {
			return err
		}
		deletion, err := clearVersions(tx, files[i], sharedDeleteLimit)
		finished[i] = deletion.Done
		return err
	})

	for i, err := range errs {
		switch {
		case errors.Is(err, filerecords.ErrNoFile):
			errs[i] = nil
		case err == nil && !finished[i]:
			_, errs[i] = FinishDeletion(ctx, ledger, files[i])
		}
	}
	return cmp.Or(errs...)
}

// FinishDeletion calls the function FinishDeletion with this node's ledger.
func (svc *Service) FinishDeletion(ctx context.Context, id authz.FileID) (filerecords.Deletion, error) {
	return FinishDeletion(ctx, svc.Cluster.Ledger, id)
}

// FinishDeletion removes the remaining records of a deleted file in batches: first its grants, so that no link works,
// and then its versions with their keys.
func FinishDeletion(ctx context.Context, ledger *replication.DB, id authz.FileID) (deletion filerecords.Deletion, err error) {
	err = paging.UpdateUntilDone(ctx, ledger.Update, func(tx *replication.Tx) (more bool, err error) {
		return eraseGrants(tx, id, DeleteBatchSize)
	})
	if err != nil {
		return deletion, fmt.Errorf("erase grants of %s: %w", id, err)
	}

	err = paging.UpdateUntilDone(ctx, ledger.Update, func(tx *replication.Tx) (more bool, err error) {
		deletion, err = clearVersions(tx, id, DeleteBatchSize)
		return !deletion.Done, err
	})
	if err != nil {
		return deletion, fmt.Errorf("clear versions of %s: %w", id, err)
	}
	return deletion, nil
}

// eraseGrants removes a deleted file from up to limit grants.
func eraseGrants(tx *replication.Tx, id authz.FileID, limit int) (more bool, err error) {
	deleted, err := filerecords.LoadDeletion(tx, id)
	if err != nil {
		return false, err
	}
	if err := releaseMessagesOf(tx, id, limit); err != nil {
		return false, err
	}
	erased, err := authz.EraseFile(tx, id, limit, deleted.At)
	return erased == limit, err
}

// clearVersions removes up to limit versions of a deleted file.
func clearVersions(tx *replication.Tx, id authz.FileID, limit int) (filerecords.Deletion, error) {
	deletion, orphans, err := filerecords.Clear(tx, id, limit)
	for _, root := range orphans {
		err = errors.Join(err, replicas.Forget(tx, root))
	}
	return deletion, err
}

const (
	fileBatchSize   = 100 // files listed per view
	folderBatchSize = 500 // folders and change records deleted per transaction
)

// DeleteDrive permanently deletes all files and folders of an account or a shared folder. It calls onEmpty in the
// transaction that finds the drive empty.
func DeleteDrive(
	ctx context.Context,
	ledger *replication.DB,
	owner authz.AccountID,
	at time.Time,
	deletedBy string,
	onEmpty func(tx *replication.Tx) error,
) error {
	return DeleteDriveIf(ctx, ledger, owner, at, deletedBy, func(*replication.Tx) error { return nil }, onEmpty)
}

// DeleteDriveIf is like DeleteDrive, but calls check in each transaction that deletes entries, and stops if it fails.
func DeleteDriveIf(
	ctx context.Context, ledger *replication.DB, owner authz.AccountID, at time.Time, deletedBy string,
	check, onEmpty func(tx *replication.Tx) error,
) error {
	checked := checkedUpdater{ledger, check}
	for {
		files, err := nextFiles(ledger, owner)
		if err != nil {
			return err
		}
		if err := deleteDriveFiles(ctx, checked, owner, files, at, deletedBy); err != nil {
			return fmt.Errorf("delete files of %s: %w", owner, err)
		}
		if len(files) > 0 {
			continue
		}

		if err := deleteFolders(ctx, checked, owner, at); err != nil {
			return err
		}
		err = paging.UpdateUntilDone(ctx, checked.Update, func(tx *replication.Tx) (more bool, err error) {
			return drivetree.DropGroupMembers(tx, owner, DeleteBatchSize)
		})
		if err != nil {
			return err
		}

		err = checked.Update(ctx, func(tx *replication.Tx) error {
			for range filerecords.Files(tx, owner) { // a file was added meanwhile
				return errFilesLeft
			}
			filerecords.RefundNested(tx, owner)
			tx.Delete(filerecords.SpaceKey(owner))
			if _, isAccount := tx.Get(authz.AccountKey(owner)); !isAccount {
				filerecords.NoteFolderDeleted(tx, drivetree.SharedTop(owner), at)
			}
			return onEmpty(tx)
		})
		if !errors.Is(err, errFilesLeft) {
			return err
		}
	}
}

var errFilesLeft = errors.New("the drive still has files")

// deleteDriveFiles permanently deletes files, unless their drive is under a legal hold.
func deleteDriveFiles(
	ctx context.Context, checked checkedUpdater, owner authz.AccountID, files []authz.FileID, at time.Time, deletedBy string,
) error {
	return DeleteEach(ctx, checked.ledger, files, func(tx *replication.Tx, file authz.FileID) error {
		if err := checked.check(tx); err != nil {
			return err
		}
		if err := filerecords.CheckNotHeld(tx, owner); err != nil {
			return err
		}
		_, err := filerecords.Delete(tx, owner, file, at, deletedBy)
		if !errors.Is(err, filerecords.ErrNoFile) {
			return err
		}
		// Another request has begun the deletion. It must be finished before the drive counts as empty.
		if _, err := filerecords.LoadDeletion(tx, file); err != nil {
			return fmt.Errorf("file %s is listed, but has no record", file)
		}
		return nil
	})
}

// deleteFolders deletes a drive's folders and change records in batches. It writes tombstones, because a backup may have
// these folders in another drive, or below a folder that has since been shared.
func deleteFolders(ctx context.Context, ledger Updater, owner authz.AccountID, at time.Time) error {
	err := paging.UpdateUntilDone(ctx, ledger.Update, func(tx *replication.Tx) (more bool, err error) {
		folders, more := drivetree.Erase(tx, owner, folderBatchSize)
		for _, id := range folders {
			filerecords.NoteFolderDeleted(tx, id, at)
		}
		return more, nil
	})
	if err != nil {
		return fmt.Errorf("delete folders of %s: %w", owner, err)
	}
	return nil
}

// nextFiles returns up to fileBatchSize files of a drive.
func nextFiles(ledger *replication.DB, owner authz.AccountID) (files []authz.FileID, err error) {
	err = ledger.View(func(tx *replication.Tx) error {
		for f, err := range filerecords.Files(tx, owner) {
			if err != nil {
				return err
			}
			files = append(files, f.ID)
			if len(files) == fileBatchSize {
				break
			}
		}
		return nil
	})
	return files, err
}

// DropPieces deletes the pieces of a resumable upload.
func DropPieces(ctx context.Context, ledger *replication.DB, id authz.FileID) error {
	err := paging.UpdateUntilDone(ctx, ledger.Update, func(tx *replication.Tx) (more bool, err error) {
		orphans, more, err := filerecords.DropPieces(tx, id, DeleteBatchSize)
		for _, root := range orphans {
			err = errors.Join(err, replicas.Forget(tx, root))
		}
		return more, err
	})
	if err != nil {
		return fmt.Errorf("drop pieces of %s: %w", id, err)
	}
	return nil
}

// DropUpload aborts a resumable upload (a filerecords.Incoming), or cleans up a completed one. It marks the upload as ended,
// deletes its pieces, and then deletes its record. If it is interrupted, calling it again resumes.
func DropUpload(
	ctx context.Context, updater Updater, ledger *replication.DB, account authz.AccountID, id authz.FileID,
) error {
	var upload filerecords.Incoming
	err := updater.Update(ctx, func(tx *replication.Tx) (err error) {
		upload, err = filerecords.LoadIncoming(tx, account, id)
		if err == nil {
			filerecords.EndIncoming(tx, upload)
		}
		return err
	})
	if err != nil {
		return err
	}

	if err := DropPieces(ctx, ledger, id); err != nil {
		return err
	}
	return ledger.Update(ctx, func(tx *replication.Tx) error {
		filerecords.DropIncoming(tx, upload)
		return nil
	})
}

// DropUploads drops an account's uploads for which expired returns true. An empty account means all accounts.
func DropUploads(
	ctx context.Context, ledger *replication.DB, account authz.AccountID, expired func(filerecords.Incoming) bool,
) error {
	var expiredUploads []filerecords.Incoming
	err := ledger.View(func(tx *replication.Tx) error {
		for upload, err := range filerecords.AllIncoming(tx, account) {
			if err != nil {
				return err
			}
			if expired(upload) {
				expiredUploads = append(expiredUploads, upload)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}

	for _, upload := range expiredUploads {
		stillExpired := func(tx *replication.Tx) error {
			current, err := filerecords.LoadIncoming(tx, upload.Account, upload.ID)
			if err == nil && !expired(current) {
				return filerecords.ErrNoFile
			}
			return err
		}
		err := DropUpload(ctx, checkedUpdater{ledger, stillExpired}, ledger, upload.Account, upload.ID)
		if err != nil && !errors.Is(err, filerecords.ErrNoFile) { // ErrNoFile means that it was dropped or resumed concurrently
			return err
		}
	}
	return nil
}

// FinishDeletions resumes interrupted file deletions. It does nothing unless this node is the leader.
func (c *Collector) FinishDeletions(ctx context.Context) error {
	svc := c.service
	if !svc.Cluster.IsLeader() {
		return nil
	}
	return FinishDeletions(ctx, svc.Cluster.Ledger)
}

// FinishDeletions calls FinishDeletion for each file whose deletion was interrupted.
func FinishDeletions(ctx context.Context, ledger *replication.DB) error {
	var pending []authz.FileID
	err := ledger.View(func(tx *replication.Tx) error {
		for deletion, err := range filerecords.Deletions(tx) {
			if err != nil {
				return err
			}
			if !deletion.Done {
				pending = append(pending, deletion.File)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}

	for _, id := range pending {
		if _, err := FinishDeletion(ctx, ledger, id); err != nil {
			return err
		}
	}
	return nil
}
