package links

import (
	"context"
	"errors"
	"fmt"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/replication"
)

// resolveDeletion resolves a request to the files to delete, and the drive that owns them.
//
// Users can delete only their own files. An operator can also delete a file in a shared folder, by naming the folder,
// one of its members, the sender of the link, or the offboarded account that the file came from.
func (a Admin) resolveDeletion(
	ctx context.Context, r apitypes.DeleteRequest,
) (owner authz.AccountID, target changeTarget, err error) {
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
		return "", changeTarget{}, err
	}

	if folder == "" {
		target, err = a.fileToChange(ctx, requestedDrive, r.File, r.Everywhere)
		return requestedDrive, target, err
	}
	// A private file can be split, so that the recipients of other links keep a copy. A file in a shared folder cannot,
	// so it is deleted for everyone or not at all.
	target, err = a.fileToChange(ctx, sender, r.File, true /* everywhere */)
	if err == nil && target.otherSendCount > 0 && !r.Everywhere {
		err = errhint.Add(fmt.Errorf("file %s is in a shared folder, and others were sent it too", target.file),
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
	id, link, err := a.fileAndLink(ctx, text)
	if err != nil {
		return "", "", err
	}

	err = a.Core.Cluster.ViewFresh(ctx, drive.ErrNoFile, func(tx *replication.Tx) error {
		f, _, err := drive.NewestIncludingTrash(tx, id)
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
