package linknotices

import (
	"context"
	"fmt"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/replication"
)

// This file passes a visitor's request for access to the owner of a link. Package linkaccess verifies the visitor.

// A request is not repeated in the same or the following period, so the visitor can ask again before its notice expires.
const requestPeriod = questionLifetime / 2

// AcceptsRequests reports whether the policy allows requests, and the link's owner could get one and grant it.
func (s *Notifier) AcceptsRequests(tx *replication.Tx, g *authz.Grant) bool {
	policy, err := orgsettings.LoadPolicy(tx)
	if err != nil || policy.NoAccessRequests {
		return false
	}
	q := requestTo(tx, g)
	decider, err := authz.LoadAccount(tx, q.Account)
	if err != nil || !decider.CanLogIn() || q.Address == "" || !s.Core.Mailboxes.HasRoute(tx, q.Account, q.Address) {
		return false
	}
	if mail := s.Core.Mailboxes; q.Account != g.Account && !mail.HasRoute(tx, g.Account, mail.PreferSystemSender(tx, g.Sender)) {
		return false // the visitor's codes come from the link's sender
	}
	_, _, err = s.forwardSharing(tx, g, &q)
	return err == nil
}

// requestTo returns a request for a link's owner or, if that user has left, for their successor.
func requestTo(tx authz.Reader, g *authz.Grant) question {
	account := drivetree.Successor(tx, g.Account)
	return question{Account: account, Address: currentAddress(tx, account, g.Sender), IsRequest: true}
}

// RequestAccess queues a request from a verified address, unless the owner has it already. It denies a person whose access
// was revoked.
func (s *Notifier) RequestAccess(ctx context.Context, g *authz.Grant, visitor authz.Address) error {
	c := s.Core.Cluster
	d := &draft{}
	err := c.Ledger.View(func(tx *replication.Tx) error {
		d.question = requestTo(tx, g)
		if revokedPeople(tx, g)[visitor] {
			return fmt.Errorf("%w: the visitor's access was revoked", authz.ErrAccessDenied)
		}
		granted := 0 // once granted access has ended, the next request is a new one
		for _, forward := range links.ForwardsOf(tx, g) {
			if forward.Names(visitor) {
				granted++
			}
		}
		if g.UploadsToFolder { // access is granted by extending it
			granted += int(g.Revision)
		}
		keys, err := sealingKeyName(tx)
		if err != nil {
			return err
		}
		topic := func(at time.Time) string {
			return fmt.Sprintf("request %d %d %s %s", granted, at.Truncate(requestPeriod).Unix(), keys, links.OwnerOfAddress(tx, visitor))
		}
		d.findings = []finding{{
			questionLink: questionLink{Grant: g.ID},
			people:       []authz.Address{visitor},
			topics:       []string{topic(c.Now()), topic(c.Now().Add(-requestPeriod))},
		}}
		if d.Account != g.Account { // the subject is only for its owner
			return nil
		}
		sent, err := authz.LoadSentMessage(tx, g.SentMessage)
		d.thread = thread{MessageID: sent.MessageID, Subject: s.Core.SubjectOf(tx, g.SentMessage)}
		return err
	})
	if err != nil {
		return err
	}
	notice, err := s.queueQuestion(ctx, d)
	if err != nil || notice == nil {
		return err
	}

	event := auditchain.Event{Action: adminlog.LinkRequested, Account: string(g.Account), Grant: g.ID[:], SentMessage: string(g.SentMessage)}
	s.Core.AuditLog.AddDetails(func(tx *replication.Tx) error {
		event.Persons = auditlog.PersonOf(tx, visitor)
		return nil
	})
	s.Core.AuditLog.Record(event)
	s.sendWhileUserWaits(ctx, *notice)
	return nil
}

// sealingKeyName changes when a key rotation or a restore ends all notices, so that their requests can be repeated.
func sealingKeyName(tx *replication.Tx) (string, error) {
	epochs, err := keyring.LoadEpochs(tx)
	if err != nil {
		return "", err
	}
	restored, err := links.LoadRestored(tx)
	return fmt.Sprint(epochs.Of(keyring.Cookie), restored.Origin().Unix()), err
}
