package linknotices

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/internal/mail/mailbox"
	"github.com/valise-mail/valise/node/internal/mail/mailbox/notices"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

// This file emails a forward to the people to whom a link was passed on.

func (s *Notifier) queueForwardNotices(
	tx *replication.Tx, id authz.GrantID, from authz.Address, to []authz.Address, now time.Time,
) (queued []notices.Notice) {
	for _, a := range to {
		n := newDirectNotice(now)
		n.Forwarder = from
		n.Recipient = authz.RecipientHash(id, a)
		key := append(noticeKey(forwardNotice, id), n.Recipient[:8]...)
		records.Put(tx, key, n)
		queued = append(queued, s.queued(key, n, now))
	}
	return queued
}

// announceForward only logs a failure, because the link that the people already have works now.
func (s *Notifier) announceForward(ctx context.Context, queued []notices.Notice) {
	const timeout = 20 * time.Second // the user is waiting
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for _, n := range queued {
		if err := notices.SendNow(ctx, s.Core.Cluster.Ledger.Update, n); err != nil {
			s.Core.Cluster.Log.WarnContext(ctx, "cannot email a link that was passed on", "err", err)
		}
	}
}

// sendForwardNotice does nothing if the forward no longer works for its recipient.
func (s *Notifier) sendForwardNotice(ctx context.Context, id authz.GrantID, n notice) error {
	mail := mailbox.Notice{Sender: n.Forwarder}
	var url string
	var names []string
	err := s.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		g, err := authz.LoadGrant(tx, id)
		if err != nil || !g.Ended(s.Core.Cluster.LinkTime()).IsZero() {
			return err
		}
		status, err := links.StatusOf(tx, &g, s.Core.Cluster.LinkTime())
		i := slices.IndexFunc(status.To, func(a string) bool { return authz.RecipientHash(id, authz.Address(a)) == n.Recipient })
		if err != nil || i < 0 || !g.Names(authz.Address(status.To[i])) {
			return err
		}
		mail.Account = g.ForwardedBy
		mail.To = authz.Address(status.To[i])
		url = s.Core.URLOf(&g)
		for _, f := range g.Files {
			names = append(names, i18n.Printable(f.Name))
		}
		return nil
	})
	if errors.Is(err, authz.ErrNotFound) {
		return nil
	}
	if err != nil || url == "" {
		return err
	}

	mail.Lang = cmp.Or(i18n.Lang(s.Core.Mailboxes.LanguageOf(mail.Account)), s.Core.Config.Language)
	mail.Compose = func(lang i18n.Lang) (subject, text string) {
		subject = lang.T("mail.forwarded.subject", "sender", n.Forwarder)
		return subject, subject + "\n\n" + indented(names) + "\n" + url + "\n"
	}
	return s.Core.Mailboxes.Notify(ctx, mail)
}
