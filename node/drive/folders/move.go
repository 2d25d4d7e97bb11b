package folders

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// This file moves entries to another drive, and onto other files.

// transfer moves an entry into a folder of another drive. The caller has checked the user's rights. id must be unused.
func (tx *Tx) transfer(e drivetree.Entry, to drivetree.Resource, name string, id authz.FileID) (drivetree.Entry, error) {
	if err := checkNoClosedWithin(tx.Tx, e); err != nil {
		return e, err
	}
	if err := tx.checkQuotaFor(e, to.Drive); err != nil {
		return e, err
	}
	moved, done, err := filerecords.BeginTransfer(tx.Tx, id, e, to, name, tx.transferLimit, drivetx.ActorOf(tx, tx.caller, tx.Now))
	if err != nil {
		return e, err
	}
	if !done {
		tx.unfinished = append(tx.unfinished, id)
	}
	tx.transferred = append(tx.transferred, string(moved.Resource().ID))
	return moved, nil
}

// checkQuotaFor fails unless all of an entry fits into a drive. The rest of a transfer is never refused.
func (tx *Tx) checkQuotaFor(e drivetree.Entry, drive authz.AccountID) error {
	quota, err := blobs.QuotaOf(tx.Tx, drive)
	if err != nil || quota <= 0 || drivetree.QuotaHolder(tx, e.Drive) == drivetree.QuotaHolder(tx, drive) {
		return err
	}
	// The commit enforces the quota for what moves in this transaction. The rest of a large folder can exceed it by as much as
	// others store until that has arrived.
	var size, used int64
	err = tx.WithoutConflictDetection(func() (err error) {
		used = filerecords.Space(tx, drive)
		size, err = filerecords.TransferSize(tx, e, drive)
		return err
	})
	if err != nil || size == 0 {
		return err
	}
	if used+size > quota {
		return blobs.QuotaErrorFor(tx, drive, replication.ErrBound)
	}
	tx.quotaDrives = append(tx.quotaDrives, drive)
	return blobs.EnforceQuota(tx.Tx, drive)
}

// finishTransfers completes moves between drives. Small ones share a transaction, unless that has failed.
func (f *Folders) finishTransfers(ctx context.Context, ids []authz.FileID) error {
	for limit := len(ids); len(ids) > 0; {
		lifecycle.Progress(ctx)
		var finished int
		f.transferMu.Lock()
		err := f.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
			for finished = 0; finished < min(limit, len(ids)) && tx.HasCapacity(); finished++ {
				if done, err := filerecords.ContinueTransfer(tx, ids[finished]); err != nil || !done {
					return err
				}
			}
			return nil
		})
		f.transferMu.Unlock()
		switch {
		case err == nil:
			ids = ids[finished:]
		case min(limit, len(ids)) > 1:
			limit = 1
		default:
			return fmt.Errorf("the move will be completed in a moment: %w", err)
		}
	}
	return nil
}

// transferJob lets the leader complete the transfers whose request or node has ended.
func (f *Folders) transferJob() lifecycle.Job {
	return lifecycle.Job{
		Name: "moves between drives", Every: time.Second, Aligned: true, LeaderOnly: true,
		Failure: "moving a folder failed; retrying", Level: slog.LevelInfo,
		Run: func(ctx context.Context) error {
			var running []authz.FileID
			err := f.Cluster.Ledger.View(func(tx *replication.Tx) error {
				running = drivetree.Transfers(tx, "")
				return nil
			})
			if err != nil {
				return err
			}
			return f.finishTransfers(ctx, running)
		},
	}
}

// move implements Copy with r.Move. A file may replace another, as in a copy.
func (f *Folders) move(ctx context.Context, caller authtypes.Caller, id string, r api.CopyRequest) (result api.BatchResult, _ error) {
	f.catchUp(ctx)
	err := f.Update(ctx, caller, func(tx *Tx) error {
		moved, err := tx.moveOrReplace(authz.FileID(id), r)
		if err != nil {
			return err
		}
		entry, err := tx.view.EntryWithPath(moved)
		result.Entries = []api.DriveEntry{entry}
		return err
	})
	return result, err
}

func (tx *Tx) moveOrReplace(id authz.FileID, r api.CopyRequest) (drivetree.Entry, error) {
	if !r.At.IsZero() || r.Version > 0 {
		return drivetree.Entry{}, errkind.Invalidf("a past state or an older version can be copied, but not moved")
	}
	source, sourceErr := tx.view.Find(id)
	existing, err := tx.view.Lookup(driveview.FolderID(r.In), cmp.Or(r.Name, source.Name))
	areFiles := sourceErr == nil && err == nil && !source.Folder && !existing.Folder && existing.ID != source.ID
	if !areFiles || !r.Replace && string(existing.Root) != string(source.Root) {
		step := api.DriveStep{Move: string(id), In: string(driveview.FolderID(r.In)), Name: r.Name}
		return tx.step(step, []authz.FileID{tx.newID})
	}
	from, to := tx.itemOf(source), tx.itemOf(existing)
	if err := tx.CopyOver(from, to); err != nil {
		return drivetree.Entry{}, err
	}
	if err := tx.MoveOver(from, to); err != nil {
		return drivetree.Entry{}, err
	}
	return drivetree.FindAny(tx, existing.ID)
}

// MoveOver completes the move of a file whose content CopyOver has added to another.
func (tx *Tx) MoveOver(from, to Item) error {
	if err := tx.checkStep(api.DriveStep{Delete: from.ID}, from.entry); err != nil {
		return err
	}
	return tx.retire(from.entry.Entry, to.Resource, [2]authz.FileID{tx.newID, tx.copyID})
}

// deleteWithSuccessor is MoveOver for a sync client, which has uploaded the content itself. It returns the deleted file.
func (tx *Tx) deleteWithSuccessor(s api.DriveStep, ids []authz.FileID) (drivetree.Entry, error) {
	if s.Delete == "" || s.Delete == s.Successor || cmp.Or(s.Make, s.Move, s.Copy, s.Undelete, s.Touch) != "" {
		return drivetree.Entry{}, errkind.Invalidf("successor requires a step that deletes another file")
	}
	source, sourceErr := tx.view.FindLive(authz.FileID(s.Delete))
	successor, err := tx.view.FindLive(authz.FileID(s.Successor))
	if err := cmp.Or(sourceErr, err); err != nil {
		return drivetree.Entry{}, err
	}
	if source.Folder || successor.Folder {
		return drivetree.Entry{}, errkind.Invalidf("successor applies only to files")
	}
	if err := tx.checkStep(s, source); err != nil {
		return drivetree.Entry{}, err
	}
	if err := successor.Require(drivetree.Write); err != nil {
		return drivetree.Entry{}, err
	}
	deleted := source.Entry
	deleted.Parent, deleted.DeletedFrom, deleted.Deleted = drivetree.Trash, source.Parent, tx.Now
	return deleted, tx.retire(source.Entry, successor.Resource(), [2]authz.FileID(ids))
}

// retire puts a file that was moved onto another into the trash of that one's drive. If it has links, it goes to the user's
// Attachments instead, so that they keep working.
func (tx *Tx) retire(e drivetree.Entry, successor drivetree.Resource, ids [2]authz.FileID) (err error) {
	account, actor := tx.caller.Account, drivetx.ActorOf(tx, tx.caller, tx.Now)
	moveTo := func(to drivetree.Resource, id authz.FileID) (drivetree.Entry, error) {
		name := drivetree.FreeName(tx, to.Drive, to.ID, e.Name)
		if to.Drive == e.Drive {
			return filerecords.PutBack(tx, e.Drive, e.ID, to.ID, e.Name, actor)
		}
		return tx.transfer(e, to, name, id)
	}
	if e.Drive != successor.Drive && e.Drive != account && drivetree.RightOf(tx, account, successor.Drive) >= drivetree.Write {
		if e, err = moveTo(successor.Ancestors(tx)[0], ids[0]); err != nil {
			return err
		}
	}
	hasLinks, err := drivetree.ReadAll(tx, func(tx authz.Reader) (bool, error) {
		for g, err := range authz.GrantsOfFile(tx, e.ID) {
			if err != nil || linkstate.Includes(&g, e.ID) {
				return true, err
			}
		}
		return false, nil
	})
	if err != nil {
		return err
	}
	if !hasLinks || e.Parent == drivetree.Attachments { // a sync client waits for the deletion
		if e, err = filerecords.Trash(tx, e.Drive, e.ID, actor); err != nil {
			return err
		}
	}
	if !hasLinks {
		tx.deleted = append(tx.deleted, e)
		return nil
	}
	_, err = moveTo(drivetree.Resource{Drive: account, ID: drivetree.Attachments}, ids[1])
	return err
}

// afterUnfinished replaces the error of a step that depends on an earlier move in the same transaction. A retry would not help.
func (tx *Tx) afterUnfinished(err error) error {
	if len(tx.unfinished) > 0 && errors.Is(err, drivetree.ErrHandover) {
		return errAfterUnfinished
	}
	return err
}

var errAfterUnfinished = errkind.Invalidf("this step concerns a large folder that an earlier one moves; send it in a request of its own")
