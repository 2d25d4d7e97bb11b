package mailbox

import (
	"cmp"
	"context"
	"crypto/rand"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/internal/state/orgsettings"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

// A Notice is a notification mail about a user's action.
type Notice struct {
	Account   authz.AccountID // the acting user
	Sender    authz.Address   // the address by which the recipient knows that user
	To        authz.Address
	ReplyTo   authz.Address // optional
	Lang      i18n.Lang     // used unless the recipient has a preferred language
	InReplyTo string        // a Message-ID without brackets; optional
	Compose   func(i18n.Lang) (subject, text string)
	// Send, if set, submits the notice from Sender. The usual mailboxes are used only if it fails.
	Send func(ctx context.Context, message []byte) error
}

// Notify sends a notice from the user's address or, if that fails, from the system sender.
func (m *Mailboxes) Notify(ctx context.Context, n Notice) error {
	render := m.renderer(n)
	var sendErr error
	if n.Send != nil {
		sendErr = n.Send(ctx, render(n.Sender))
		if sendErr == nil {
			return nil
		}
	}
	routes, err := m.currentRoutes(ctx, n.Account, n.Sender)
	if err != nil {
		return cmp.Or(sendErr, err)
	}
	return m.sendSystemMail(ctx, routes, n.To, render)
}

// renderer returns a function that writes a notice as a message.
func (m *Mailboxes) renderer(n Notice) func(from authz.Address) []byte {
	// Prefer the recipient's language. The lookup fails if the recipient has no account, and n.Lang then stays.
	n.Lang = records.ViewOr(m.Cluster.Ledger, n.Lang, func(tx *replication.Tx) (i18n.Lang, error) {
		box, err := authz.FindMailbox(tx, n.To)
		if err != nil {
			return "", err
		}
		recipient, err := authz.LoadAccount(tx, box.Account)
		if err != nil || recipient.Language == "" {
			return n.Lang, err
		}
		return i18n.ParseLang(recipient.Language)
	})

	// A notice has no code, but uses the same headers and encoding as a CodeMail.
	mail := CodeMail{To: n.To, Lang: n.Lang, At: m.Cluster.Now(), Host: m.Config.Hostname, inReplyTo: n.InReplyTo, replyTo: n.ReplyTo}
	rand.Read(mail.ID[:])
	subject, text := n.Compose(n.Lang)
	return func(from authz.Address) []byte {
		mail.From = from
		return mail.render(subject, text)
	}
}

// OrganisationName returns the name that mail uses for the organisation.
func (m *Mailboxes) OrganisationName() string {
	return cmp.Or(orgsettings.Source{Ledger: m.Cluster.Ledger}.Brand().Name, m.Config.Organisation)
}
