package links

import (
	"context"
	"errors"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/replication"
)

// This file restricts the links of mail that goes only to colleagues, so that a reply reveals them to nobody else.

// protectInternal applies orgsettings.Policy.ProtectsInternal. It yields to a sender who chose verification, a password or
// resharing.
func (t *Terms) protectInternal(tx *replication.Tx, l *Links, s authz.SentMessage) error {
	stored, err := orgsettings.LoadPolicy(tx)
	isMail := s.OfMessage() || t.ofDraft
	if err != nil || !stored.ProtectsInternal() || !isMail || t.Verification || t.Reshare || t.password != "" {
		return err
	}
	domains := l.InternalDomains()
	if !OnlyColleagues(tx, domains, s.From, t.To) {
		return nil
	}

	t.ViaLogin = t.allCanLogIn(tx, s)

	t.Verification = true
	if t.hasList || slices.ContainsFunc(t.recipients(s), func(a authz.Address) bool { return OwnerOfAddress(tx, a) == "" }) {
		t.internal = domains // an address without an account may be a list, and stands for all colleagues
	}
	return nil
}

// recipients returns To without the address that only stands for the link in the sender's Sent folder.
func (t *Terms) recipients(s authz.SentMessage) []authz.Address {
	last := len(t.To) - 1
	if t.Each && t.Origin == OutgoingMail && last > 0 && (t.To[last] == s.From || t.To[last] == s.SentAs) {
		return t.To[:last]
	}
	return t.To
}

// allCanLogIn reports whether every recipient has an account with a login.
func (t *Terms) allCanLogIn(tx authz.Reader, s authz.SentMessage) bool {
	return !slices.ContainsFunc(t.recipients(s), func(a authz.Address) bool { return LacksLogin(tx, OwnerOfAddress(tx, a)) })
}

// LocksOut reports whether the files of a message should stay attached: its links would be restricted because it is
// internal or incoming, and a recipient could neither log in nor be sent a code. It is false if the sharing policy
// requires protection, since such a message must be refused instead.
func (l *Links) LocksOut(ctx context.Context, s authz.SentMessage, t Terms) (bool, error) {
	needsCodes := t.Origin == IncomingMail && !t.ViaLogin
	err := l.Cluster.Ledger.View(func(tx *replication.Tx) error {
		policy, err := PolicyFor(tx, s.Account)
		if err != nil || t.Verification || MailNeedsVerification(policy) {
			return err
		}
		err = t.protectInternal(tx, l, s)
		needsCodes = t.Verification && !t.ViaLogin
		return err
	})
	if err != nil || !needsCodes {
		return false, err
	}

	err = l.Mailboxes.CheckCanSend(ctx, s.Account, s.From, t.To...)
	if cannotSendCodes(err) {
		return true, nil
	}
	return false, err
}

func cannotSendCodes(err error) bool {
	return errors.Is(err, mailbox.ErrNoSystemRoute) || errors.Is(err, mailbox.ErrCannotSend)
}

// MessageLocksOut is LocksOut for the message and the options that ForMessage would get.
func (l *Links) MessageLocksOut(ctx context.Context, s authz.SentMessage, options api.Terms) (bool, error) {
	terms, _, err := l.parseTerms(options)
	if err != nil {
		return false, err
	}
	return l.LocksOut(ctx, s, terms)
}

// reachesColleague reports whether an address is a colleague's, even if it is an alias or a mailbox in another domain.
func reachesColleague(tx authz.Reader, domains []string, a authz.Address) bool {
	if authz.IsColleague(tx, domains, a) {
		return true
	}
	owner := OwnerOfAddress(tx, a)
	if owner == "" {
		return false
	}
	for box, err := range authz.Mailboxes(tx, owner) {
		if err != nil || authz.IsColleague(tx, domains, box.Address) { // an error must not result in a public link
			return true
		}
	}
	return false
}

// OnlyColleagues reports whether a message has recipients, and none of them is an outsider.
func OnlyColleagues(tx authz.Reader, domains []string, from authz.Address, to []authz.Address) bool {
	isOutsider := func(a authz.Address) bool { return a != from && !reachesColleague(tx, domains, a) }
	return len(to) > 0 && !slices.ContainsFunc(to, isOutsider)
}
