package folders

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/replication"
)

// DeleteFile permanently deletes one of a drive's files. When it returns, the file, its grants and the keys of its
// versions are gone. Garbage collection removes the blocks later, as the receipt reports. The leader completes an
// interrupted deletion, and repeating the call is safe.
func (f *Folders) DeleteFile(ctx context.Context, actor operator.Operator, owner authz.AccountID, id authz.FileID) error {
	err := f.Cluster.Ledger.View(func(tx *replication.Tx) error { return checkNotClosed(tx, actor, id, drivetree.Manage) })
	if err != nil {
		return err
	}
	if _, err := f.withoutRetained(ctx, owner, id); err != nil {
		return err
	}
	_, err = f.Blobs.DeleteFile(ctx, actor, actor.NewEvent(adminlog.FileDeleted), owner, id, actor.Title())
	return err
}

// Delete permanently deletes a file and returns its deletion receipt. With r.Everywhere, it also deletes the other
// files in which the same content was sent.
func (a Admin) Delete(ctx context.Context, r api.DeleteRequest) (api.ReceiptResponse, error) {
	owner, target, err := a.resolveDeletion(ctx, r)
	if err == nil {
		err = a.deleteTarget(ctx, owner, target, r)
	}
	if errors.Is(err, filerecords.ErrHeld) && a.By == "" { // users cannot run these commands
		err = errhint.Add(err,
			`"valise hold" lists the legal holds, and "valise cluster retention" shows the retention period`)
	}
	if err != nil {
		return api.ReceiptResponse{}, records.WithHint(links.WithNoFileHint(err, a.Operator, r.Account, target.File))
	}

	result, err := a.Receipt(ctx, api.ReceiptRequest{File: string(target.File)})
	if !r.Everywhere {
		result.Others = target.OtherSendCount
	}
	for _, other := range target.SameContentFiles {
		result.Also = append(result.Also, string(other))
	}
	return result, err
}

func (a Admin) deleteTarget(ctx context.Context, owner authz.AccountID, target links.ChangeTarget, r api.DeleteRequest) error {
	if !r.Force {
		files := []authz.FileID{target.File}
		if r.Everywhere {
			files = append(files, target.SameContentFiles...)
		}
		a.Folders.catchUp(ctx)
		err := a.Cluster.Ledger.View(func(tx *replication.Tx) error {
			if file, _, err := filerecords.NewestIncludingTrash(tx, target.File); err == nil && file.Account != owner {
				return fmt.Errorf("file %s: %w", target.File, filerecords.ErrNoFile)
			}
			return a.Folders.checkNotOnlyCopy(tx, a.mailReader, files)
		})
		if err != nil {
			return err
		}
	}
	conditional, err := withCondition(ctx, a.Operator, owner, target.File, r.If)
	if err != nil {
		return err
	}
	deleteAs := func(actor operator.Operator, file authz.FileID) error {
		if !r.Force {
			actor = unlessOnlyCopy(actor, file)
		}
		if r.Force && a.By == "" {
			return a.Folders.deleteDespiteLock(ctx, actor, owner, file)
		}
		return a.Folders.DeleteFile(ctx, unlessLocked(actor, file, a.Cluster.Now()), owner, file)
	}
	if err := deleteAs(conditional, target.File); err != nil || !r.Everywhere {
		return err
	}
	for _, other := range target.SameContentFiles {
		if err := deleteAs(a.Operator, other); err != nil && !errors.Is(err, filerecords.ErrNoFile) {
			return err
		}
	}
	return nil
}

// unlessLocked returns an actor whose transactions fail while someone else has a file locked.
func unlessLocked(actor operator.Operator, file authz.FileID, now time.Time) operator.Operator {
	session := actor.Session
	actor.Session = func(tx authz.Reader) error {
		if err := session.Check(tx); err != nil {
			return err
		}
		return requireUnlockedFor(tx, actor, file, now)
	}
	return actor
}

// deleteDespiteLock is DeleteFile, and then tells the holder of the file's lock, if it had one.
func (f *Folders) deleteDespiteLock(ctx context.Context, actor operator.Operator, owner authz.AccountID, id authz.FileID) error {
	now := f.Cluster.Now()
	var file drivetree.Entry
	var locks []drivetree.Lock
	f.catchUp(ctx)
	err := f.Cluster.Ledger.View(func(tx *replication.Tx) error {
		file, _ = drivetree.FindAny(tx, id) // without an entry it has no locks
		locks = drivetree.FileLocks(tx, file.Resource(), now)
		return nil
	})
	if err != nil {
		return err
	}
	if err := f.DeleteFile(ctx, actor, owner, id); err != nil || len(locks) == 0 {
		return err
	}
	return f.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		return drivetree.TellLockEnded(tx, locks[0].Account, file, now)
	})
}

// resolveDeletion resolves a request to the files to delete, and the drive that owns them.
//
// Users can delete only their own files. An operator can also delete a file in a shared folder, by naming the folder,
// one of its members, the sender of the link, or the offboarded account that the file came from.
func (a Admin) resolveDeletion(
	ctx context.Context, r api.DeleteRequest,
) (owner authz.AccountID, target links.ChangeTarget, err error) {
	var requestedDrive, folder, sender authz.AccountID
	if a.By == "" { // the caller is an operator, not a user
		requestedDrive, err = a.Drive(ctx, r.Account)
		if err == nil {
			folder, sender, err = a.sharedFolderOf(ctx, requestedDrive, r.File)
		}
	} else {
		requestedDrive, err = a.ActingFor(ctx, r.Account, authz.Change, authz.Attachments)
	}
	if err != nil {
		return "", links.ChangeTarget{}, err
	}

	if folder == "" {
		target, err = a.Folders.Links.FileToChange(ctx, requestedDrive, r.File, r.Everywhere)
		return requestedDrive, target, err
	}
	// A private file can be split, so that the recipients of other links keep a copy. A file in a shared folder cannot,
	// so it is deleted for everyone or not at all.
	target, err = a.Folders.Links.FileToChange(ctx, sender, r.File, true /* everywhere */)
	if err == nil && target.OtherSendCount > 0 && !r.Everywhere {
		err = errhint.Add(errkind.Invalidf("file %s is in a shared folder, and others were sent it too", target.File),
			`--everywhere deletes it for all of them; "valise revoke LINK" revokes only this link`)
	}
	return folder, target, err
}

// sharedFolderOf returns the shared folder that contains a file, which text identifies by its ID or by a link. For a
// link, it also returns the sender. The folder is "" if the file is private, or if requestedDrive is unrelated to it in
// the ways that resolveDeletion lists.
func (a Admin) sharedFolderOf(
	ctx context.Context, requestedDrive authz.AccountID, text string,
) (folder, sender authz.AccountID, err error) {
	id, link, err := a.Folders.Links.FileAndLink(ctx, text)
	if err != nil {
		return "", "", err
	}

	err = a.Cluster.ViewFresh(ctx, filerecords.ErrNoFile, func(tx *replication.Tx) error {
		if e, err := drivetree.FindAny(tx, id); err == nil {
			if err := drivetree.CheckNotInHandover(tx, e.Drive, e); err != nil {
				return err
			}
		}
		f, _, err := filerecords.NewestIncludingTrash(tx, id)
		if err != nil {
			return err
		}
		if _, err := drivetree.LoadShared(tx, f.Account); errors.Is(err, drivetree.ErrNotFound) {
			return nil
		}
		if link != (authz.GrantID{}) {
			g, err := authz.LoadGrant(tx, link)
			if err != nil {
				return err
			}
			sender = g.Account
		}

		_, err = drivetree.LoadOffboarding(tx, requestedDrive, f.Account)
		inherited := err == nil
		if drivetree.RightOf(tx, requestedDrive, f.Account) > 0 || requestedDrive == sender || inherited {
			folder = f.Account
		}
		return nil
	})
	return folder, sender, err
}
