package linknotices

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/internal/cluster/operator"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/internal/links/linkstate"
	"github.com/valise-mail/valise/node/internal/mail/mailbox"
	"github.com/valise-mail/valise/replication"
)

// This file writes the notice about a quoted link, and implements the page to which it leads.

const (
	// QuotePath, followed by a sealed quote, is the page's path on the app server.
	QuotePath     = "/quoted/"
	quotePurpose  = "quote"
	quoteLifetime = 30 * 24 * time.Hour
)

// Errors of the page.
var (
	ErrQuoteExpired = errkind.Errorf(errkind.NotFound, "the notice has expired")
	ErrLinkEnded    = errkind.Invalidf("the link no longer works")
)

// A QuotedLink is a link that a message has quoted to new people.
type QuotedLink struct {
	Account    authz.AccountID // the notified user
	NeedsLogin bool            // otherwise the account has no login, and the notice stands in for an emailed code
	Exposed    bool            // the new people can open the link, and the user can revoke it
	Files      []string
	To         []authz.Address // empty once the files have been passed on

	quote quote
	grant authz.Grant
}

func (s *Notifier) loadQuotedLink(tx *replication.Tx, q quote) (QuotedLink, error) {
	link := QuotedLink{Account: q.Account, NeedsLogin: !links.LacksLogin(tx, q.Account), Exposed: q.Exposed, quote: q}
	account, err := authz.LoadAccount(tx, q.Account)
	if err != nil && !errors.Is(err, authz.ErrNotFound) {
		return link, err
	}
	// A login proves more than the notice, so setting a password, which revokes verifications, does not end the notice.
	isVerified := link.NeedsLogin || authz.VerificationValid(tx, q.Address, time.UnixMilli(q.Millis))
	if !account.CanLogIn() || links.OwnerOfAddress(tx, q.Address) != q.Account || !isVerified {
		return link, ErrQuoteExpired
	}

	link.grant, err = authz.LoadGrant(tx, q.Grant)
	if errors.Is(err, authz.ErrNotFound) || !link.grant.Ended(s.Core.Cluster.LinkTime()).IsZero() {
		return link, ErrLinkEnded
	}
	if err != nil {
		return link, err
	}
	link.To = newPeople(tx, &link.grant, links.AddressesOfPersons(tx, q.Persons))
	if q.Exposed {
		for _, f := range linkstate.RemainingFiles(&link.grant) {
			link.Files = append(link.Files, i18n.Printable(f.Name))
		}
		return link, nil
	}

	sharing, err := s.forwardSharing(tx, &link)
	for _, f := range sharing.Files {
		link.Files = append(link.Files, i18n.Printable(f.Name))
	}
	return link, err
}

// sendQuoteNotice does nothing if the notice has become pointless.
func (s *Notifier) sendQuoteNotice(ctx context.Context, q quote) error {
	var link QuotedLink
	err := s.Core.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		link, err = s.loadQuotedLink(tx, q)
		return err
	})
	cannotForward := errors.Is(err, ErrCannotForward)
	switch {
	case errors.Is(err, ErrQuoteExpired), errors.Is(err, ErrLinkEnded):
		return nil
	case err != nil && !cannotForward:
		return err
	case len(link.To) == 0:
		return nil
	}
	sealed, err := s.Core.Cluster.Sealer().Write(quotePurpose, s.Core.Cluster.Clock().Add(quoteLifetime), q)
	if err != nil {
		return err
	}

	page := s.Core.App().JoinPath(QuotePath, sealed)
	people, files := indented(link.To), indented(link.Files)
	compose := func(lang i18n.Lang) (subject, text string) {
		switch {
		case cannotForward: // the sender may have no right to know the names of the files
			return lang.T("quoted.mail.blocked.subject"), lang.T("quoted.mail.denied.body", "people", people)
		case q.Exposed:
			return lang.T("quoted.mail.exposed.subject"),
				lang.T("quoted.mail.exposed.body", "sender", cmp.Or(q.By, "<>"), "people", people, "files", files, "link", page)
		}
		return lang.T("quoted.mail.blocked.subject"), lang.T("quoted.mail.blocked.body", "people", people, "files", files, "link", page)
	}
	return s.Core.Mailboxes.Notify(ctx, mailbox.Notice{
		Account: q.Account, Sender: q.Address, To: q.Address, Lang: s.Core.Config.Language, Compose: compose,
	})
}

// indented formats a list for a notice, with one item on each line.
func indented[T ~string](items []T) string {
	var list strings.Builder
	for _, item := range items {
		fmt.Fprintf(&list, "    %s\n", item)
	}
	return list.String()
}

// QuotedLink returns the subject of the notice whose URL ends with sealed.
func (s *Notifier) QuotedLink(ctx context.Context, sealed string) (link QuotedLink, err error) {
	var q quote
	if s.Core.Cluster.Sealer().Read(quotePurpose, sealed, &q) != nil {
		return link, ErrQuoteExpired
	}
	if err := s.Core.Cluster.CatchUp(ctx); err != nil { // another node may have just recorded the people
		return link, err
	}
	err = s.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		link, err = s.loadQuotedLink(tx, q)
		return err
	})
	return link, err
}

// RevokeQuoted revokes an exposed link for its owner. It returns the nodes that may not know of that yet.
func (s *Notifier) RevokeQuoted(ctx context.Context, link QuotedLink, check operator.SessionCheck) ([]string, error) {
	owner := links.Admin{Operator: operator.Operator{Cluster: s.Core.Cluster, By: link.Account, Session: check}, Core: s.Core}
	result, err := owner.Revoke(ctx, apitypes.RevokeRequest{Account: string(link.Account), Link: link.grant.ID.String()})
	return result.Unheard, err
}
