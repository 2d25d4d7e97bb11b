// Package publisher connects the mail gateway to the links: it stores attachments, grants their links, and decides what
// happens to mail if that is impossible. See ../DESIGN.md.
package publisher

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/recipientlist"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/mailhooks"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/links/linknotices"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// Publisher implements mailgw.Publisher: it stores attachments and creates their links. For each message (a
// mailgw.SentMessage), the mail gateway calls Put for every attachment and then Grant. After the delivery attempt it calls
// Ended, or Undo if the message was not sent.
type Publisher struct {
	Core    *links.Links
	Notices *linknotices.Notifier

	hasPendingUndo atomic.Bool
}

// A mailUpload is the ID of a mailgw.StoredAttachment.
type mailUpload struct {
	content      *blobs.PlacedContent
	deduplicated bool // set by Grant
}

// WasDeduplicated reports whether the account already stored the content of the granted attachment with this ID.
func WasDeduplicated(id any) bool {
	upload, ok := id.(*mailUpload)
	return ok && upload.deduplicated
}

// Put stores an attachment, or the rest of an original message. It returns before the content is replicated; the
// result's Durable function waits for that.
func (p *Publisher) Put(ctx context.Context, m mailgw.Attachment, r io.Reader) (mailgw.StoredAttachment, error) {
	if !authz.May(authz.Sender, authz.Put, authz.Attachments) {
		return mailgw.StoredAttachment{}, errkind.ErrDenied
	}

	ctx, cancel := p.Core.Lifecycle.UntilAbandoned(ctx)
	// The scope selects the encryption key. The rest of a message has its own, and is not scanned for viruses.
	scope, scanner := m.Sender.Account, p.Core.Blobs.Scanner
	if m.Original {
		scope = blobs.MessageScope(authz.AccountID(m.Sender.Account), m.SentMessage)
		scanner = nil
	}

	withinQuota, err := p.Core.Blobs.LimitToQuota(authz.AccountID(m.Sender.Account), r)
	if err != nil {
		cancel()
		return mailgw.StoredAttachment{}, mailbox.MailError(err)
	}
	uploaded, waitUntilDurable, err := p.Core.Blobs.StoreAhead(ctx, scope, m.MediaType, withinQuota, scanner)
	if err != nil {
		cancel()
		return mailgw.StoredAttachment{}, mailbox.MailError(err)
	}

	context.AfterFunc(ctx, cancel) // Durable is never called if the message fails
	return mailgw.StoredAttachment{
		Name: authz.CleanName(m.Name),
		Size: uploaded.Content.Size,
		ID:   &mailUpload{content: uploaded},
		Durable: func() error {
			defer cancel()
			return mailbox.MailError(waitUntilDurable())
		},
	}, nil
}

// Grant commits a message's stored attachments to the sender's drive, and returns the links that replace them.
func (p *Publisher) Grant(ctx context.Context, s mailgw.SentMessage, files []mailgw.StoredAttachment) (mailgw.Links, error) {
	if !authz.May(authz.Sender, authz.Choose, authz.Attachments) {
		return mailgw.Links{}, errkind.ErrDenied
	}
	ctx, cancel := p.Core.Lifecycle.UntilAbandoned(ctx)
	defer cancel()

	if !s.Incoming { // after a rollback, the sender may lose the right to share
		if err := p.Core.Cluster.CheckCurrent(ctx); err != nil {
			return mailgw.Links{}, GrantError(err)
		}
	}
	sharing, err := p.newSharing(s)
	if err != nil {
		return mailgw.Links{}, err
	}

	for _, f := range files {
		uploaded, ok := f.ID.(*mailUpload)
		if !ok {
			return mailgw.Links{}, errkind.Errorf(errkind.Internal, "stored file of type %T", f.ID)
		}
		sharing.Files = append(sharing.Files, links.File{Name: f.Name, PlacedContent: *uploaded.content})
	}
	if o := s.Original; o != nil {
		uploaded, ok := o.ID.(*mailUpload)
		if !ok {
			return mailgw.Links{}, errkind.Errorf(errkind.Internal, "stored message of type %T", o.ID)
		}
		sharing.Message = &links.SentMessage{
			PlacedContent: *uploaded.content, Octets: o.Octets, Private: o.Private, TraceBytes: o.Trace,
		}
	}

	shared, err := p.Core.Share(ctx, sharing)
	if errors.Is(err, replication.ErrTooLarge) && !s.Each {
		err = fmt.Errorf("%w: %w", mailgw.ErrTooManyFiles, err)
	}
	if err != nil {
		return mailgw.Links{}, GrantError(err)
	}
	p.syncAudit(ctx)
	for i, f := range files {
		f.ID.(*mailUpload).deduplicated = shared.Deduplicated[i]
	}

	if !s.Incoming {
		if err := p.Core.RouteThroughPartners(shared.All, s.Recipients); err != nil {
			return mailgw.Links{}, mailbox.MailError(err)
		}
	}

	language := p.Core.Mailboxes.LanguageOf(sharing.SentMessage.Account)
	accent := orgsettings.Source{Ledger: p.Core.Cluster.Ledger}.Brand().Accent
	toMailLinks := func(l links.Issued) mailgw.Links {
		return mailgw.Links{
			Landing: l.Landing,
			Files:   l.Files,
			Grant:   l.Grant,
			Lang:    language,
			Expires: l.Expires,
			Accent:  accent,

			NeedsCode: l.RequiresVerification && !s.Incoming, // the user logs in to open incoming mail
		}
	}
	if !s.Each {
		return toMailLinks(shared.All[0]), nil
	}
	var perRecipient mailgw.Links
	for _, link := range shared.All {
		perRecipient.Each = append(perRecipient.Each, toMailLinks(link))
	}
	return perRecipient, nil
}

// newSharing converts the sender, the recipients and the link options of a message. The result has no files yet.
func (p *Publisher) newSharing(s mailgw.SentMessage) (links.Sharing, error) {
	from := p.Core.Mailboxes.OwnAddress(s.Sender, cmp.Or(s.From, s.HeaderFrom))
	sender, err := authz.ParseAddress(from)
	if err != nil {
		return links.Sharing{}, fmt.Errorf("sender %q: %w", from, err)
	}
	to, err := p.Core.AuditLog.Recipients(s.Recipients)
	if err != nil {
		return links.Sharing{}, err
	}

	account := authz.AccountID(s.Sender.Account)
	sharing := links.Sharing{Mode: authz.Following, To: to, Terms: links.Terms{Origin: links.OutgoingMail}}
	if s.Pinned { // the links serve the version that was sent, not the newest
		sharing.Mode = authz.Pinned
	}
	if s.Incoming {
		sharing.Author, err = p.Core.AuditLog.Recipients([]string{s.HeaderFrom})
		if err != nil {
			return links.Sharing{}, err
		}
		// Restrict the links, because a reply would quote them to outsiders.
		sharing.Terms = links.Terms{
			Origin:       links.IncomingMail,
			To:           []authz.Address{sender},
			Verification: true,
			ViaLogin:     !p.Core.HasNoLogin(account),
		}
	}

	sharing.SentMessage = authz.SentMessage{
		ID:        s.ID,
		Account:   account,
		MessageID: s.MessageID,
		Message:   s.Message,
		Subject:   p.Core.SealSubject(s.ID, s.Subject),
		Names:     p.Core.SealNames(s.ID, s.Correspondents),
		From:      sender,
		SentAs:    p.sentAs(s),
		Created:   p.Core.Cluster.Now(),
	}
	sharing.Terms.Expires = s.Expires
	sharing.Terms.Each = s.Each // each recipient gets their own link
	if s.Each || !s.Incoming {
		for _, text := range s.Recipients {
			sharing.Terms.To = append(sharing.Terms.To, authz.Address(auditlog.PersonAddress(text)))
		}
	}
	return sharing, nil
}

// Openable implements mailgw.Config.Openable.
func (p *Publisher) Openable(ctx context.Context, s mailgw.SentMessage) (bool, error) {
	sharing, err := p.newSharing(s)
	if err != nil {
		return false, err
	}
	locked, err := p.Core.LocksOut(ctx, sharing.SentMessage, sharing.Terms)
	return !locked, mailbox.MailError(err)
}

// sentAs returns the address that recipients see, unless it is the sender's own.
func (p *Publisher) sentAs(s mailgw.SentMessage) authz.Address {
	shown := cmp.Or(s.HeaderFrom, s.From)
	address, err := authz.ParseAddress(shown)
	if err != nil || s.Incoming || p.Core.Mailboxes.OwnAddress(s.Sender, shown) == shown {
		return ""
	}
	return address
}

// GrantError is like mailbox.MailError, for errors of Grant. It adds mailgw.ErrNotGranted if the grant was certainly
// not committed: a scanner or the quota rejected it, or there was no quorum to propose it to. The gateway then
// skips Undo, which would make the sender wait for a quorum again.
func GrantError(err error) error {
	_, isRejected := errors.AsType[*errkind.FileError](err)
	notProposed := errors.Is(err, replication.ErrNoQuorum) && !errors.Is(err, replication.ErrUnknown)
	isUnscanned := errors.Is(err, errkind.ErrNotScanned) || errors.Is(err, errkind.ErrNotChecked)
	if isRejected || isUnscanned || errors.Is(err, errkind.ErrQuota) || notProposed {
		err = fmt.Errorf("%w: %w", mailgw.ErrNotGranted, err)
	}
	return mailbox.MailError(err)
}

// Undo removes the links and files of a message that was not sent. Without a quorum, it schedules that for later.
func (p *Publisher) Undo(ctx context.Context, id mailgw.SentMessageID) error {
	ctx, cancel := p.Core.Lifecycle.UntilAbandoned(ctx)
	defer cancel()
	err := p.undoAndAudit(ctx, id)
	if links.LacksQuorum(err) {
		err = p.undoLater(id)
	}
	return mailbox.MailError(err)
}

// Ended writes the audit event for a delivery that succeeded or has an unknown outcome. It is used as
// mailgw.Config.Ended.
func (p *Publisher) Ended(s mailgw.SentMessage, sent bool) {
	action := adminlog.MailSent
	if !sent {
		action = adminlog.MailUnknown
	}
	if !s.Each {
		p.Core.AuditLog.Record(p.Core.AuditLog.MessageEvent(action, s.ID))
		return
	}

	// Each recipient has their own delivery and their own link. Find the grant (the record of the link) for this one.
	first := authz.Address(auditlog.PersonAddress(s.Recipients[0]))
	id := records.ViewOr(p.Core.Cluster.Ledger, authz.GrantID{}, func(tx *replication.Tx) (authz.GrantID, error) {
		for g, err := range authz.GrantsOfSentMessage(tx, s.ID) {
			if err != nil || g.Names(first) {
				return g.ID, err
			}
		}
		return authz.GrantID{}, nil
	})
	p.Core.AuditLog.RecordDelivery(action, id)
}

// LinksQuoted implements mailgw.Publisher.
func (p *Publisher) LinksQuoted(message mailhooks.Quote) { p.Notices.QueueQuotes(message) }

var _ mailgw.Publisher = (*Publisher)(nil)

// Attaching implements mailgw.Config.Attaching. If the policy cannot be read, attachments are not allowed.
func (p *Publisher) Attaching(s mailgw.SentMessage) (listed, allowed bool) {
	id := authz.AccountID(s.Sender.Account)
	err := p.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		account, _ := authz.LoadAccount(tx, id) // a forecast may have no account yet
		listed = recipientlist.MatchesAny(account.AttachFor, s.Recipients)
		policy, err := links.PolicyFor(tx, id)
		allowed = allowsAttachments(policy)
		return err
	})
	return listed, allowed && err == nil
}

// Protects implements mailgw.Config.Protects. If the policy cannot be read, protection is required.
func (p *Publisher) Protects(s mailgw.Sender) bool {
	policy, err := p.Core.Policy(authz.AccountID(s.Account))
	return err != nil || links.MailNeedsVerification(policy)
}

// auditSyncTimeout limits how long a slow disk under the audit log delays a message.
const auditSyncTimeout = 5 * time.Second

// syncAudit waits until the recorded events are on disk, so that a crash leaves no mailed link without its event.
func (p *Publisher) syncAudit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, auditSyncTimeout)
	defer cancel()
	_ = p.Core.AuditLog.Local.Sync(ctx) // the log reports and retries a failed write, which must not stop mail
}
