package accounts

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// A departure removes a leaver, a user who has left the organisation (see authz.HasLeft), from all groups and shared
// folders. Each group and each folder has its own transaction of the ledger, the replicated metadata database. Every
// step can be repeated.
type departure struct {
	ledger  *replication.DB
	account authz.AccountID
	at      time.Time
	audit   *adminlog.Event // template for audit events; nil records none, as when a restore repeats a deletion
}

// departure returns a departure whose changes are audited with the given event's node and requester.
func (a *Accounts) departure(id authz.AccountID, template adminlog.Event, reason string) departure {
	template = template.Of(id).WithDetail("%s", reason)
	return departure{ledger: a.Cluster.Ledger, account: id, at: a.Cluster.Now(), audit: &template}
}

func (d departure) actor() drivetree.Actor { return drivetree.Actor{Account: d.account, At: d.at} }

// changeMembers runs one transaction that changes memberships, and audits what it changed.
func (d departure) changeMembers(ctx context.Context, change func(tx authz.ReadWriter) error) error {
	return d.ledger.Update(ctx, func(tx *replication.Tx) error { return d.runAudited(tx, change) })
}

func (d departure) runAudited(tx *replication.Tx, change func(tx authz.ReadWriter) error) error {
	if d.audit == nil {
		return change(tx)
	}
	return auditlog.RecordMembers(tx, *d.audit, change)
}

// changeMembersIfLeft is changeMembers, but does nothing if the account has been put back into use.
func (d departure) changeMembersIfLeft(ctx context.Context, change func(tx authz.ReadWriter) error) error {
	return d.changeMembers(ctx, func(tx authz.ReadWriter) error {
		left, err := authz.HasLeft(tx, d.account)
		if err != nil || !left {
			return err
		}
		return change(tx)
	})
}

// A removeFunc removes an account from a shared folder: drivetree.RemoveMember or drivetree.RemoveLeaver.
type removeFunc func(tx authz.ReadWriter, folder, account authz.AccountID, actor drivetree.Actor) error

// removeMemberships cancels the account's invitations and unfinished uploads, and takes it out of its groups and
// shared folders.
func (d departure) removeMemberships(ctx context.Context, remove removeFunc) error {
	var addresses []authz.Address
	var groups []string
	err := d.ledger.View(func(tx *replication.Tx) (err error) {
		for mailbox, err := range authz.Mailboxes(tx, d.account) {
			if err != nil {
				return err
			}
			addresses = append(addresses, mailbox.Address)
			addresses = append(addresses, mailbox.Aliases...)
		}
		groups = drivetree.GroupRefsOf(tx, d.account)
		return nil
	})
	if err != nil {
		return err
	}

	for _, address := range addresses {
		if err := d.cancelInvitations(ctx, address); err != nil {
			return err
		}
	}
	everyUpload := func(filerecords.Incoming) bool { return true }
	if err := blobs.DropUploads(ctx, d.ledger, d.account, everyUpload); err != nil {
		return fmt.Errorf("delete uploads of account %s: %w", d.account, err)
	}

	// Groups come first, because the cluster's leader node would otherwise add the account back to the folders that are
	// shared with its groups.
	if err := d.leaveGroups(ctx, groups); err != nil {
		return err
	}
	if err := d.leaveSharedFiles(ctx, drivetree.Grantee{Account: d.account}, d.changeMembersIfLeft); err != nil {
		return err
	}
	return d.leaveSharedFolders(ctx, remove)
}

// leaveSharedFiles removes a grantee from all single files, in transactions that update runs.
func (d departure) leaveSharedFiles(
	ctx context.Context, g drivetree.Grantee, update func(context.Context, func(authz.ReadWriter) error) error,
) error {
	const batchSize = 25
	files, err := records.Read(d.ledger, func(tx *replication.Tx) ([]authz.FileID, error) {
		return slices.Collect(drivetree.FilesOfGrantee(tx, g)), nil
	})
	if err != nil {
		return err
	}
	for batch := range slices.Chunk(files, batchSize) {
		err := update(ctx, func(tx authz.ReadWriter) (err error) {
			for _, file := range batch {
				err = errors.Join(err, drivetree.SetFileGrantee(tx, file, g))
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("remove account %s from shared files: %w", d.account, err)
		}
	}
	return nil
}

func (d departure) leaveGroups(ctx context.Context, groups []string) error {
	for _, group := range groups {
		err := d.changeMembersIfLeft(ctx, func(tx authz.ReadWriter) error {
			drivetree.RemoveFromGroup(tx, group, d.account)
			drivetree.DropUnusedGroup(tx, group)
			return nil
		})
		if err != nil {
			return fmt.Errorf("remove account %s from group %q: %w", d.account, group, err)
		}
	}
	return nil
}

func (d departure) leaveSharedFolders(ctx context.Context, remove removeFunc) error {
	var folders []authz.AccountID // shared folders have the same kind of ID as accounts
	err := d.ledger.View(func(tx *replication.Tx) error {
		folders = drivetree.SharedWith(tx, d.account)
		return nil
	})
	if err != nil {
		return err
	}

	for _, folder := range folders {
		err := d.changeMembersIfLeft(ctx, func(tx authz.ReadWriter) error {
			return remove(tx, folder, d.account, d.actor())
		})
		if err != nil {
			return fmt.Errorf("remove account %s from shared folder %s: %w", d.account, folder, err)
		}
	}
	return nil
}

// cancelInvitations cancels the invitations to folders and files for one of the account's addresses. They were meant
// for this user, and would otherwise go to the next owner of the address.
func (d departure) cancelInvitations(ctx context.Context, address authz.Address) error {
	invitations, err := records.Read(d.ledger, func(tx *replication.Tx) (map[authz.AccountID]drivetree.Right, error) {
		return drivetree.AddressInvitations(tx, address), nil
	})
	if err != nil {
		return err
	}

	for folder := range invitations {
		err := d.changeMembers(ctx, func(tx authz.ReadWriter) error {
			// An invitation without a right cancels the existing one.
			drivetree.Invite(tx, folder, drivetree.Invitation{Address: address})
			return nil
		})
		if err != nil {
			return fmt.Errorf("cancel the invitation to shared folder %s: %w", folder, err)
		}
	}
	return d.leaveSharedFiles(ctx, drivetree.Grantee{Name: string(address)}, d.changeMembers)
}

// departureDue reports whether an account's memberships are to be removed now: its user has left, and no offboarding
// still has to hand the managed folders to a colleague. A merge moves the memberships itself.
func departureDue(tx authz.Reader, id authz.AccountID) (bool, error) {
	left, err := authz.HasLeft(tx, id)
	if err != nil || !left {
		return false, err
	}
	unfinished, err := drivetree.UnfinishedOffboardings(tx, id)
	if err != nil {
		return false, err
	}
	return len(unfinished) == 0 && !drivetree.IsMerging(tx, id), nil
}

// finishDepartures removes the memberships that leavers still have: after a crash, in old data, or because
// a folder was shared with them later.
func (a *Accounts) finishDepartures(ctx context.Context) error {
	var leavers []authz.AccountID
	err := a.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for account, err := range authz.Accounts(tx) {
			if err != nil {
				return err
			}
			due, err := departureDue(tx, account.ID)
			if err != nil {
				return err
			}
			// Leaving means that the account is being deleted, which removes its memberships
			if !due || account.Status == authz.Leaving {
				continue
			}

			groups, err := drivetree.GroupsOf(tx, account.ID)
			if err != nil {
				return err
			}
			hasFiles := drivetree.HasSharedFiles(tx, drivetree.Grantee{Account: account.ID})
			if hasFiles || len(groups) > 0 || len(drivetree.SharedWith(tx, account.ID)) > 0 {
				leavers = append(leavers, account.ID)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}

	for _, id := range leavers {
		d := a.departure(id, a.Cluster.NewEvent(adminlog.FolderShared), reasonLeft)
		err = errors.Join(err, d.removeMemberships(ctx, drivetree.RemoveLeaver))
	}
	return err
}

// Remarks in the audit events of a departure.
const (
	reasonLeft       = "the user has left"
	reasonOffboarded = "the user was offboarded"
	reasonMerged     = "the account was merged"
	reasonDeleted    = "the account was deleted"
)
