package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/slim/imapslim"
	"github.com/valise-mail/valise/node/slim/slimowner"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// This file records on which stored messages the mailbox depends. In doubt, a message stays marked as slimmed.

// markSlimmed skips the messages of which anything has been deleted since they were verified.
func (a *Archive) markSlimmed(ctx context.Context, items []*item) error {
	now := a.links.Cluster.Now()
	errs := a.links.Cluster.Ledger.UpdateEach(ctx, len(items), func(tx *replication.Tx, i int) error {
		it := items[i]
		m, err := a.load(tx, it.id)
		if err != nil {
			return err
		}
		if err := a.checkAllowed(tx, it.copyOnly); err != nil {
			return err
		}
		if len(m.Rest) == 0 {
			return fmt.Errorf("the stored message was deleted: %w", filerecords.ErrNoFile)
		}
		if files, err := links.ReusableFiles(tx, m); len(files) < len(m.Files) {
			return cmp.Or(err, fmt.Errorf("an attachment was deleted from the drive: %w", filerecords.ErrNoFile))
		}

		if !slices.Contains(m.Archived.Replacements, it.replacementSum) {
			m.Archived.Replacements = append(m.Archived.Replacements, it.replacementSum)
		}
		m.Archived.Issue(it.copies, now)
		it.result.Reused = m.Archived.Issued > 1
		records.Put(tx, blobs.MessageKey(m.Account, m.ID), m.MessageRecord)
		return nil
	})
	for i, err := range errs {
		if err := items[i].absorb(err); err != nil {
			return err
		}
	}
	if len(remaining(items)) == 0 {
		return nil
	}
	return a.noteBatch(ctx)
}

// noteBatch tells the revocation journal that earlier backups lack some marks.
func (a *Archive) noteBatch(ctx context.Context) error {
	batch := authz.NewID()
	now := a.links.Cluster.Now()
	index := a.links.Cluster.Ledger.Status().Applied
	key := slimowner.Key(a.config.Address)
	return a.links.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		var owner slimowner.Record
		if _, err := records.Get(tx, key, &owner); err != nil {
			return err
		}
		owner.Account = cmp.Or(owner.Account, a.config.Account)
		owner.Batch = batch
		owner.BatchAt = now
		owner.BatchIndex = index
		records.Put(tx, key, owner)
		return nil
	})
}

// Release implements imapslim.Archive. It deletes nothing: unused files stay in the drive, and the next run reuses them.
func (a *Archive) Release(ctx context.Context, unused, restored []string) error {
	err := a.change(ctx, unused, func(m *blobs.Archived) {
		if m.Issued == 1 { // otherwise a twin may use it
			m.Issued = 0
		}
	})
	if err != nil {
		return err
	}
	return a.change(ctx, restored, func(m *blobs.Archived) { m.Restored = true })
}

// Settle unmarks the restored messages after an Unslim run that has covered the whole mailbox. It does nothing if the
// report shows that copies of their replacements may remain.
func (a *Archive) Settle(ctx context.Context, report imapslim.Report) error {
	if slices.ContainsFunc(report.Folders, func(f imapslim.FolderReport) bool { return f.Skip == imapslim.Unreadable }) ||
		slices.ContainsFunc(report.Problems, func(p imapslim.Problem) bool { return p.Reason == imapslim.Unreadable }) {
		return nil
	}
	// With these reasons, Original has noted which stored messages are affected.
	noted := []imapslim.Reason{imapslim.OriginalIsGone, imapslim.OtherLinks, Modified, NoAccess}
	for reason, count := range report.Skipped {
		if count > 0 && !slices.Contains(noted, reason) {
			return nil
		}
	}
	var restored []string
	err := a.eachSlimmed(func(m blobs.StoredMessage) {
		if _, hasLink := a.unrestored.Load(m.ID); m.Archived.Restored && !hasLink {
			restored = append(restored, string(m.ID))
		}
	})
	if err != nil {
		return err
	}
	return a.change(ctx, restored, func(m *blobs.Archived) {
		if m.Restored {
			m.Issued = 0
			m.Restored = false
		}
	})
}

// change edits archived messages. It skips those from another mailbox of the account, which may still depend on them.
func (a *Archive) change(ctx context.Context, ids []string, edit func(*blobs.Archived)) error {
	errs := a.links.Cluster.Ledger.UpdateEach(ctx, len(ids), func(tx *replication.Tx, i int) error {
		m, err := a.load(tx, authz.SentMessageID(ids[i]))
		if err != nil || m.Archived == nil {
			return err
		}
		if here, err := a.isFromMailbox(tx, m); !here {
			return err
		}
		edit(m.Archived)
		records.Put(tx, blobs.MessageKey(m.Account, m.ID), m.MessageRecord)
		return nil
	})
	return cmp.Or(errs...)
}

// isFromMailbox reports whether a message was slimmed in this mailbox. One from an address that the account no longer
// has is assumed to have been migrated here.
func (a *Archive) isFromMailbox(tx authz.Reader, m blobs.StoredMessage) (bool, error) {
	sent, err := authz.LoadSentMessage(tx, m.ID)
	if errors.Is(err, authz.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if sent.From == a.config.Address || slices.Contains(a.config.Inherited, sent.From) {
		return true, nil
	}
	source, err := authz.MailboxOf(tx, m.Account, sent.From)
	return m.Account == a.config.Account && (err != nil || source.Has(a.config.Address)), nil
}

// eachSlimmed visits the messages on which the mailbox may depend.
func (a *Archive) eachSlimmed(visit func(blobs.StoredMessage)) error {
	accounts := []authz.AccountID{a.config.Account}
	for account := range a.predecessors.Range {
		accounts = append(accounts, account.(authz.AccountID))
	}
	return a.links.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for _, account := range accounts {
			for m, err := range blobs.ArchivedMessages(tx, account, "") {
				if err != nil {
					return err
				}
				here, err := a.isFromMailbox(tx, m)
				if err != nil {
					return err
				}
				if here && m.IsSlimmed() {
					visit(m)
				}
			}
		}
		return nil
	})
}

// Protected counts the mailbox's messages that are still marked as slimmed.
func (a *Archive) Protected() (count int, err error) {
	err = a.eachSlimmed(func(blobs.StoredMessage) { count++ })
	return count, err
}
