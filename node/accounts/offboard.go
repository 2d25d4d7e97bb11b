package accounts

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/paging"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// Offboarding disables the account of a user who has left, revokes or keeps its links, and gives its files to a
// colleague. A drivetree.Offboarding, o, records it:
//   - o.Account is the user who has left.
//   - o.To is the colleague.
//   - o.Folder is the new shared folder that receives the files, and that the colleague manages.
//
// A handover moves directory entries from a user's drive to a shared folder: they are first queued, and then moved in
// batches. Offboarding therefore takes many transactions of the ledger, the replicated metadata database. Its steps are
// methods of departure (departure.go).

// handoverBatchSize is how many entries and versions one transaction moves. Each scans about a dozen keys.
const handoverBatchSize = 30

func offboardingEvent(event adminlog.Event, o drivetree.Offboarding) adminlog.Event {
	linkOutcome := "revoked"
	if o.KeepLinks {
		linkOutcome = "kept"
	}
	colleague := string(o.To)
	if colleague == event.By {
		colleague += " (the administrator's own)"
	}
	return event.Of(o.Account, authz.FileID(o.Folder)).WithDetail("to account %s, links %s", colleague, linkOutcome)
}

// beginOffboarding records an offboarding, disables the account, and returns the record. If the record already exists,
// the only possible change is to revoke links that were kept.
func beginOffboarding(tx authz.ReadWriter, o drivetree.Offboarding) (drivetree.Offboarding, error) {
	stored, err := drivetree.LoadOffboarding(tx, o.Account, o.Folder)
	switch {
	case errors.Is(err, drivetree.ErrNotFound):
		stored = o
	case err != nil:
		return stored, err
	case stored.KeepLinks && !o.KeepLinks:
		stored.KeepLinks = false
	default:
		return stored, nil
	}

	stored.Done = false
	if err := authz.Offboard(tx, o.Account, stored.KeepLinks); err != nil {
		return stored, err
	}
	return stored, drivetree.PutOffboarding(tx, stored)
}

// CheckNotOffboarding refuses to enable or delete an account while part of its files is still to be handed over.
func CheckNotOffboarding(tx authz.Reader, id authz.AccountID) error {
	if drivetree.IsMerging(tx, id) {
		return drivetree.ErrMerging
	}
	unfinished, err := drivetree.UnfinishedOffboardings(tx, id)
	if len(unfinished) > 0 {
		return errhint.Add(errkind.Errorf(errkind.Unavailable, "the offboarding of account %s is not complete", id),
			`run the same "valise account offboard" command again to complete it`)
	}
	return err
}

// finishOffboarding does the steps that follow beginOffboarding. Each can be repeated, also by two nodes at once.
func (d departure) finishOffboarding(ctx context.Context, o drivetree.Offboarding) error {
	if o.Done {
		return nil
	}

	steps := []struct {
		name string
		run  func(context.Context, drivetree.Offboarding) error
	}{
		{"revoke logins", d.revokeLogins},
		{"revoke links", d.revokeLinks},
		{"finish sharing a folder", d.finishSharing},
		{"hand over managed folders", d.transferManagerRights},
		{"pass on the links to managed folders", d.passOnLinks},
		{"remove memberships", func(ctx context.Context, _ drivetree.Offboarding) error {
			return d.removeMemberships(ctx, drivetree.RemoveLeaver)
		}},
		{"prepare the shared folder", d.beginHandover},
		{"hand over files", d.handOverFiles},
	}

	for _, step := range steps {
		err := step.run(ctx, o)
		if errors.Is(err, errAlreadyFinished) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("offboard account %s: %s: %w", o.Account, step.name, err)
		}
	}
	return nil
}

// errAlreadyFinished stops a run if a concurrent one has completed the offboarding. The account may be in use again by
// then.
var errAlreadyFinished = errkind.Invalidf("the offboarding is complete")

// checkUnfinished returns errAlreadyFinished if the ledger records the offboarding as complete.
func checkUnfinished(tx authz.Reader, o drivetree.Offboarding) error {
	stored, err := drivetree.LoadOffboarding(tx, o.Account, o.Folder)
	if err == nil && stored.Done {
		return errAlreadyFinished
	}
	return err
}

// updateInBatches runs transactions of an offboarding until step reports that nothing is left.
func (d departure) updateInBatches(
	ctx context.Context, o drivetree.Offboarding, step func(*replication.Tx) (more bool, err error),
) error {
	update := func(ctx context.Context, fn func(*replication.Tx) error) error { return d.updateOnce(ctx, o, fn) }
	return paging.UpdateUntilDone(ctx, update, step)
}

// updateOnce runs a single transaction of an offboarding, unless the offboarding is already complete.
func (d departure) updateOnce(ctx context.Context, o drivetree.Offboarding, step func(*replication.Tx) error) error {
	return d.ledger.Update(ctx, func(tx *replication.Tx) error {
		if err := checkUnfinished(tx, o); err != nil {
			return err
		}
		return step(tx)
	})
}

func (d departure) revokeLogins(ctx context.Context, o drivetree.Offboarding) error {
	return d.updateInBatches(ctx, o, func(tx *replication.Tx) (bool, error) {
		done, err := authz.RevokeSecrets(tx, o.Account, blobs.DeleteBatchSize)
		return !done, err
	})
}

// revokeLinks revokes all of the account's links in batches, unless they are to be kept.
func (d departure) revokeLinks(ctx context.Context, o drivetree.Offboarding) error {
	if o.KeepLinks {
		return nil
	}

	var unrevoked []authz.GrantID // a grant is the permission record behind a link
	err := d.ledger.View(func(tx *replication.Tx) error {
		for g, err := range authz.ListGrants(tx, o.Account) {
			if err != nil {
				return err
			}
			if !linkstate.IsRevoked(&g) {
				unrevoked = append(unrevoked, g.ID)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}

	for batch := range slices.Chunk(unrevoked, blobs.DeleteBatchSize) {
		err := d.updateOnce(ctx, o, func(tx *replication.Tx) error {
			for _, id := range batch {
				err := authz.RevokeGrant(tx, id, d.at, "sender was offboarded")
				if err != nil && !errors.Is(err, authz.ErrNotFound) {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// finishSharing completes the handover of a folder that the user had begun to share.
func (d departure) finishSharing(ctx context.Context, o drivetree.Offboarding) error {
	return d.updateInBatches(ctx, o, d.continueSharing)
}

func (d departure) continueSharing(tx *replication.Tx) (more bool, err error) {
	for _, h := range drivetree.Handovers(tx) {
		if h.From == d.account {
			return filerecords.HandOver(tx, h, handoverBatchSize, d.actor())
		}
	}
	return false, nil
}

// managedFolders returns the shared folders that pass to the colleague: those that the user was named to manage, and
// those that the user manages through a group if no other active manager is left. It needs a read-only transaction.
func managedFolders(tx authz.Reader, id authz.AccountID) ([]authz.AccountID, error) {
	var folders []authz.AccountID
	for _, folder := range drivetree.SharedWith(tx, id) {
		member, err := drivetree.MemberOf(tx, folder, id)
		if err != nil {
			return nil, err
		}
		// May is the member's effective right. Own is the right that was given directly, without groups.
		if member.Permission != drivetree.Manage {
			continue
		}

		managers, err := drivetree.ActiveManagers(tx, folder)
		if err != nil {
			return nil, err
		}
		hasOtherManager := slices.ContainsFunc(managers, func(other authz.AccountID) bool { return other != id })
		if member.Own == drivetree.Manage || !hasOtherManager {
			folders = append(folders, folder)
		}
	}
	return folders, nil
}

// transferManagerRights makes the colleague a manager of each of the user's managedFolders.
func (d departure) transferManagerRights(ctx context.Context, o drivetree.Offboarding) error {
	folders, err := records.Load(d.ledger, managedFolders, o.Account)
	if err != nil {
		return err
	}

	for _, folder := range folders {
		entryID := filerecords.NewFileID()
		err := d.changeMembersIfLeft(ctx, func(tx authz.ReadWriter) error {
			if drivetree.RightOf(tx, o.Account, folder) != drivetree.Manage {
				return nil
			}
			return d.admitColleague(tx, o, folder, entryID)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// admitColleague makes the colleague a manager of a shared folder and tells them, unless the colleague is missing or has left too.
// entryID is the ID for the folder's entry in the colleague's drive.
func (d departure) admitColleague(
	tx authz.ReadWriter, o drivetree.Offboarding, folder authz.AccountID, entryID authz.FileID,
) error {
	left, err := authz.HasLeft(tx, o.To)
	if left || errors.Is(err, authz.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}

	address, err := firstAddress(tx, o.To)
	if err != nil {
		return err
	}
	m := drivetree.Member{Account: o.To, Address: address, Permission: drivetree.Manage, Since: d.at, Entry: entryID}
	if d.audit != nil && d.audit.By != string(o.To) && address != "" {
		by := authz.AccountID(d.audit.By)
		drivetree.QueueNotice(tx, drivetree.Notice{Drive: folder, To: address, Topic: drivetree.TopicHandover, About: o.Account, By: by, At: d.at})
	}
	return drivetree.AddMember(tx, folder, m, d.actor())
}

// firstAddress returns the address by which an account is known, or was last known; "" if it never had one.
func firstAddress(tx authz.Reader, id authz.AccountID) (authz.Address, error) {
	// Return the first mailbox's address, if the account has a mailbox.
	for mailbox, err := range authz.Mailboxes(tx, id) {
		return mailbox.Address, err
	}
	account, err := authz.LoadAccount(tx, id)
	if err != nil || len(account.LostAddresses()) == 0 {
		return "", err
	}
	return account.LostAddresses()[0], nil
}

// folderName returns the name of the shared folder that receives the files of an account.
func folderName(tx authz.Reader, id authz.AccountID) (string, error) {
	address, err := firstAddress(tx, id)
	if address == "" {
		address = authz.Address(id)
	}
	return authz.CleanName("Files of " + string(address)), err
}

// wholeDriveHandover describes the move of all of the user's files to the offboarding's shared folder.
func wholeDriveHandover(o drivetree.Offboarding) drivetree.Handover {
	return drivetree.Handover{From: o.Account, To: o.Folder, WholeDrive: true}
}

// beginHandover creates the offboarding's shared folder and queues the whole drive, unless the drive is empty.
func (d departure) beginHandover(ctx context.Context, o drivetree.Offboarding) error {
	if err := d.createAttachmentEntries(ctx); err != nil {
		return err
	}
	return d.updateOnce(ctx, o, func(tx *replication.Tx) error {
		if !drivetree.HasEntries(tx, o.Account) {
			return nil
		}
		wholeDriveHandover(o).BeginWhole(tx)
		_, err := drivetree.LoadShared(tx, o.Folder)
		if errors.Is(err, drivetree.ErrNotFound) {
			return createFolder(tx, o)
		}
		return err
	})
}

// handOverFiles moves the queued entries, and completes the offboarding in the transaction that finds the queue empty.
// The shared folder has no members until then.
func (d departure) handOverFiles(ctx context.Context, o drivetree.Offboarding) error {
	entryID := filerecords.NewFileID()
	return d.updateInBatches(ctx, o, func(tx *replication.Tx) (bool, error) {
		if drivetree.IsReceivingEntries(tx, o.Folder) {
			_, err := filerecords.HandOver(tx, wholeDriveHandover(o), handoverBatchSize, d.actor())
			return true, err
		}
		return false, d.runAudited(tx, func(tx authz.ReadWriter) error { return d.markComplete(tx, o, entryID) })
	})
}

// createAttachmentEntries creates a directory entry for each attachment that has none yet, because a handover moves entries.
func (d departure) createAttachmentEntries(ctx context.Context) error {
	var withoutEntry []authz.FileID
	err := d.ledger.View(func(tx *replication.Tx) error {
		for f, err := range filerecords.List(tx, d.account, filerecords.Attachments) {
			if err != nil {
				return err
			}
			if _, err := drivetree.FindAny(tx, f.ID); errors.Is(err, drivetree.ErrNotFound) {
				withoutEntry = append(withoutEntry, f.ID)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}

	for batch := range slices.Chunk(withoutEntry, blobs.DeleteBatchSize) {
		err := d.ledger.Update(ctx, func(tx *replication.Tx) error {
			for _, id := range batch {
				if err := filerecords.EnsureTreeEntry(tx, id, d.at); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// createFolder creates the shared folder of an offboarding, with the account's quota.
func createFolder(tx authz.ReadWriter, o drivetree.Offboarding) error {
	account, err := authz.LoadAccount(tx, o.Account)
	if err != nil {
		return err
	}
	name, err := folderName(tx, o.Account)
	if err != nil {
		return err
	}
	drivetree.PutShared(tx, drivetree.SharedFolder{Drive: o.Folder, Name: name, Created: o.At, Quota: account.Quota})
	return nil
}

// markComplete gives the colleague the folder with the files, and marks the offboarding as done.
func (d departure) markComplete(tx authz.ReadWriter, o drivetree.Offboarding, entryID authz.FileID) error {
	stored, err := drivetree.LoadOffboarding(tx, o.Account, o.Folder)
	if err != nil {
		return err
	}
	if stored.KeepLinks != o.KeepLinks {
		return nil // a later request chose to revoke the links, and its run completes the offboarding
	}
	stored.Done = true
	if err := drivetree.PutOffboarding(tx, stored); err != nil {
		return err
	}

	_, err = drivetree.LoadShared(tx, o.Folder)
	if errors.Is(err, drivetree.ErrNotFound) { // the account had no files
		return nil
	}
	if err != nil {
		return err
	}
	// If the folder has any member, an earlier run or an operator has already given it to a user.
	for _, err := range drivetree.Members(tx, o.Folder) {
		return err
	}
	return d.admitColleague(tx, o, o.Folder, entryID)
}
