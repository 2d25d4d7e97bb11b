package folders

import (
	"context"
	"errors"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/internal/compliance/auditlog"
	"github.com/valise-mail/valise/node/internal/state/adminlog"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/replication"
)

// When a folder is shared with a group, each user in the group gets a member record in that folder. This file keeps
// those records up to date. A shared folder is identified by an account ID.

// memberSyncBatch is the number of members that one transaction adds or removes.
const memberSyncBatch = 100

// maxNotified is the largest number of new members who get an email about a share with a group. The emails are sent
// from the sharing user's mailbox, whose server would block a mass mailing.
const maxNotified = 500

// outliveRequest returns a context that ends only when the node stops. Syncing a large group can take longer than a
// client waits, and removed members must lose their access regardless.
func (f *Folders) outliveRequest(ctx context.Context) (context.Context, context.CancelFunc) {
	return f.Links.Lifecycle.UntilStopped(context.WithoutCancel(ctx))
}

// syncGroupMembers updates a shared folder's member records to match the current members of its groups.
func (f *Folders) syncGroupMembers(ctx context.Context, folder authz.AccountID, actor drivetree.Actor) error {
	return f.syncMembers(ctx, folder, actor, maxNotified)
}

// syncMembers is like syncGroupMembers. It notifies nobody if more than maxNotices members change.
func (f *Folders) syncMembers(ctx context.Context, folder authz.AccountID, actor drivetree.Actor, maxNotices int) error {
	var accounts []authz.AccountID
	err := f.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		accounts, err = drivetree.UnsyncedMembers(tx, folder)
		return err
	})
	if err != nil {
		return err
	}

	for batch := range slices.Chunk(accounts, memberSyncBatch) {
		if err := f.syncMemberBatch(ctx, folder, batch, actor, len(accounts) <= maxNotices); err != nil {
			return err
		}
	}
	return nil
}

// syncMemberBatch syncs the accounts in one transaction, and splits the batch in two if that would scan too many keys.
func (f *Folders) syncMemberBatch(
	ctx context.Context, folder authz.AccountID, accounts []authz.AccountID, actor drivetree.Actor, notify bool,
) error {
	entries := newIDs(len(accounts))
	event := f.Cluster.NewEvent(adminlog.FolderShared).WithDetail("through a group")
	event.By = string(actor.Account)
	err := f.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		return auditlog.RecordMembers(tx, event, func(tx authz.ReadWriter) error {
			for i, account := range accounts {
				if err := syncMember(tx, folder, account, entries[i], actor, notify); err != nil {
					return err
				}
			}
			return nil
		})
	})

	if errors.Is(err, replication.ErrTooManyScanned) && len(accounts) > 1 { // the folder has many groups
		half := len(accounts) / 2
		firstErr := f.syncMemberBatch(ctx, folder, accounts[:half], actor, notify)
		secondErr := f.syncMemberBatch(ctx, folder, accounts[half:], actor, notify)
		return errors.Join(firstErr, secondErr)
	}
	if err != nil {
		return err
	}

	for _, account := range accounts {
		f.cancelDeniedUploads(ctx, account)
	}
	return nil
}

// syncMember updates one member record, and queues an email to a new member if notify is set and the actor is known.
// entryID is an unused ID under which the folder appears in a new member's drive.
func syncMember(
	tx authz.ReadWriter, folder, account authz.AccountID, entryID authz.FileID, actor drivetree.Actor, notify bool,
) error {
	address, err := primaryAddress(tx, account)
	if err != nil {
		return err
	}
	admitted, err := drivetree.SyncMember(tx, folder, account, address, entryID, actor)
	if err == nil && admitted && notify && actor.Account != "" {
		drivetree.QueueNotice(tx, drivetree.Notice{Drive: folder, To: address, By: actor.Account, At: actor.At})
	}
	return err
}

// syncAllGroupMembers syncs every shared folder, in case a node stopped in the middle of a group change.
func (f *Folders) syncAllGroupMembers(ctx context.Context) error {
	var folders []authz.AccountID
	err := f.Cluster.Ledger.View(func(tx *replication.Tx) error {
		folders = nil
		for s, err := range drivetree.SharedFolders(tx) {
			if err != nil {
				return err
			}
			folders = append(folders, s.Drive)
		}
		return nil
	})
	if err != nil {
		return err
	}

	for _, id := range folders {
		if err := f.syncGroupMembers(ctx, id, drivetree.Actor{At: f.Cluster.Now()}); err != nil {
			return err
		}
	}
	return nil
}
