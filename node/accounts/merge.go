package accounts

import (
	"context"
	"errors"
	"fmt"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/paging"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// A merger performs the steps that follow beginMerge. Its departure is that of the second account, Merge.From. Each
// step can be repeated, also by two nodes at once.
type merger struct {
	departure
	drivetree.Merge
}

// A mergeStep runs in one transaction, and reports whether it must run again.
type mergeStep func(*replication.Tx) (more bool, err error)

func (m merger) finish(ctx context.Context) error {
	steps := []struct {
		name string
		run  func(context.Context) error
	}{
		{"move groups", m.repeat(m.moveGroup)},
		{"move memberships of folders", m.moveFolderMemberships},
		{"move memberships of files", m.repeat(m.moveFileMembership)},
		{"move links", m.repeat(m.moveLinks)},
		{"finish sharing a folder", m.repeat(m.continueSharing)},
		{"list attachments", m.createAttachmentEntries},
		{"queue files", m.repeat(m.queueFiles)},
		{"move files", m.repeat(m.moveFiles)},
		{"move inherited holds", m.moveInheritedHolds},
		{"close the account", m.repeat(m.closeAccount)},
		{"delete the account", func(ctx context.Context) error { return m.deleteAccount(ctx, reasonMerged) }},
	}
	for _, step := range steps {
		if err := step.run(ctx); err != nil {
			return fmt.Errorf("merge account %s into %s: %s: %w", m.From, m.Into, step.name, err)
		}
	}
	return m.ledger.Update(ctx, func(tx *replication.Tx) error {
		m.End(tx)
		return nil
	})
}

// repeat returns a function that runs a step until it is complete, or until another run has closed the account.
func (m merger) repeat(step mergeStep) func(context.Context) error {
	return func(ctx context.Context) error {
		return paging.UpdateUntilDone(ctx, m.ledger.Update, func(tx *replication.Tx) (bool, error) {
			from, err := authz.LoadAccount(tx, m.From)
			if err != nil || !from.Deleted.IsZero() {
				return false, err
			}
			return step(tx)
		})
	}
}

func (m merger) actor() drivetree.Actor { return drivetree.Actor{Account: m.Into, At: m.at} }

func (m merger) moveGroup(tx *replication.Tx) (bool, error) {
	groups := drivetree.GroupRefsOf(tx, m.From)
	if len(groups) == 0 {
		return false, nil
	}
	return true, m.runAudited(tx, func(tx authz.ReadWriter) error {
		drivetree.AddToGroup(tx, groups[0], m.Into)
		drivetree.RemoveFromGroup(tx, groups[0], m.From)
		return nil
	})
}

func (m merger) moveFolderMemberships(ctx context.Context) error {
	folders, err := records.Read(m.ledger, func(tx *replication.Tx) ([]authz.AccountID, error) {
		return drivetree.SharedWith(tx, m.From), nil
	})
	if err != nil {
		return err
	}
	for _, folder := range folders {
		entryID := filerecords.NewFileID()
		err := m.changeMembers(ctx, func(tx authz.ReadWriter) error { return m.moveFolderMembership(tx, folder, entryID) })
		if err != nil {
			return err
		}
	}
	return nil
}

// moveFolderMembership gives the main account the higher of the two accounts' rights.
func (m merger) moveFolderMembership(tx authz.ReadWriter, folder authz.AccountID, entryID authz.FileID) error {
	old, err := drivetree.MemberOf(tx, folder, m.From)
	if errors.Is(err, drivetree.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	current, err := drivetree.MemberOf(tx, folder, m.Into)
	if err != nil && !errors.Is(err, drivetree.ErrNotFound) {
		return err
	}

	if old.Own > current.Own {
		member := drivetree.Member{Account: m.Into, Address: old.Address, Permission: old.Own, Since: old.Since, Entry: entryID}
		err = drivetree.AddMember(tx, folder, member, m.actor())
	} else {
		_, err = drivetree.SyncMember(tx, folder, m.Into, old.Address, entryID, m.actor())
	}
	if err != nil {
		return err
	}
	return drivetree.RemoveLeaver(tx, folder, m.From, m.actor())
}

func (m merger) moveFileMembership(tx *replication.Tx) (bool, error) {
	for file := range drivetree.FilesOfGrantee(tx, drivetree.Grantee{Account: m.From}) {
		grantees, err := drivetree.FileGrantees(tx, file)
		if err != nil {
			return false, err
		}
		byAccount := map[authz.AccountID]drivetree.Grantee{}
		for _, g := range grantees {
			byAccount[g.Account] = g
		}
		g, listed := byAccount[m.From]
		if !listed {
			continue // an index key without a record gives no access
		}
		entry, err := drivetree.FindAny(tx, file)
		if err != nil {
			return false, err
		}
		g.Account = m.Into
		g.Right = max(g.Right, byAccount[m.Into].Right)
		if entry.Drive == m.Into {
			g.Right = 0
		}
		return true, m.runAudited(tx, func(tx authz.ReadWriter) error {
			removed := drivetree.Grantee{Account: m.From}
			return errors.Join(drivetree.SetFileGrantee(tx, file, g), drivetree.SetFileGrantee(tx, file, removed))
		})
	}
	return false, nil
}

// moveLinks moves a batch of grants, together with their sent messages and stored originals.
func (m merger) moveLinks(tx *replication.Tx) (bool, error) {
	var batch []authz.Grant
	files := 0
	for g, err := range authz.ListGrants(tx, m.From) {
		if err != nil {
			return false, err
		}
		batch = append(batch, g)
		files += len(g.Files)
		if files >= blobs.DeleteBatchSize {
			break
		}
	}
	for _, g := range batch {
		if err := authz.TransferGrant(tx, g.ID, m.Into); err != nil {
			return false, err
		}
		if err := blobs.TransferMessage(tx, g.SentMessage, m.From, m.Into); err != nil {
			return false, err
		}
	}
	return len(batch) > 0, nil
}

func (m merger) handover() drivetree.Handover {
	return drivetree.Handover{From: m.From, To: m.Into, Merge: true}
}

func (m merger) queueFiles(tx *replication.Tx) (bool, error) {
	if !drivetree.IsReceivingEntries(tx, m.Into) {
		m.handover().BeginWhole(tx)
	}
	return false, nil
}

func (m merger) moveFiles(tx *replication.Tx) (bool, error) {
	return filerecords.HandOver(tx, m.handover(), handoverBatchSize, m.actor())
}

// moveInheritedHolds makes the main account the origin of the holds that shared folders inherited from the second one.
func (m merger) moveInheritedHolds(ctx context.Context) error {
	holds, err := records.Load(m.ledger, filerecords.InheritedHolds, m.From)
	if err != nil {
		return err
	}
	for _, inherited := range holds {
		err := m.ledger.Update(ctx, func(tx *replication.Tx) error {
			h, held, err := filerecords.LoadHold(tx, inherited.Drive)
			if held && h.Origin == inherited.Origin && err == nil {
				h.Origin = m.Into
				filerecords.PutHold(tx, h)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// closeAccount begins the deletion of the second account, in a transaction that finds it empty.
func (m merger) closeAccount(tx *replication.Tx) (bool, error) {
	if drivetree.IsReceivingEntries(tx, m.Into) { // a concurrent run has queued the drive again
		_, err := m.moveFiles(tx)
		return true, err
	}
	for range filerecords.Files(tx, m.From) {
		return false, drivetree.ErrMerging // a late upload, which the next run moves
	}
	if err := extendHold(tx, m.Merge); err != nil {
		return false, err
	}
	filerecords.ReleaseHold(tx, m.From)
	return false, authz.BeginDeletion(tx, m.From, m.at)
}
