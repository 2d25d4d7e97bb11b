package linknotices

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// This file finds out what a user can still do about a question. The notice and its page both show the result.

const (
	// QuestionPath, followed by a sealed question, is the page's path on the app server.
	QuestionPath     = "/quoted/"
	questionPurpose  = "quote"
	questionLifetime = 30 * 24 * time.Hour
)

// Errors of the page.
var (
	ErrNoticeExpired = errkind.Errorf(errkind.NotFound, "the notice has expired")
	ErrLinkEnded     = errkind.Invalidf("the link no longer works")
)

// A Decision lists the choices that a notified user has now.
type Decision struct {
	Account    authz.AccountID // the notified user
	NeedsLogin bool            // otherwise the account has no login, and its user needs an emailed code
	IsRequest  bool

	Exposed Choices // outsiders can open these links, and the user can revoke them
	Closed  Choices // the people cannot open these links, and the user can pass them on
	Denied  Choices // likewise, but the user cannot pass them on, and may have no right to know their files

	question question
}

// A Choice is one link of a Decision.
type Choice struct {
	ID           string
	Files        []string
	People       []authz.Address
	Subject      string        // of its message, if the user owns the link
	Owner        authz.Address // otherwise
	WasRecipient bool          // the message went to the person who is requesting access
	Expired      bool
	Until        time.Time // when the new access would expire, if Expired
	HasPassword  bool
	ExtendedFor  authz.Address // if Expired: the person who gets this link back instead of a new one

	grant authz.GrantID
}

// Choices are the links of a Decision that have the same remedy.
type Choices []Choice

// People returns the distinct people of all links.
func (choices Choices) People() (people []authz.Address) {
	for _, c := range choices {
		people = append(people, c.People...)
	}
	slices.Sort(people)
	return slices.Compact(people)
}

func (choices Choices) files() (files []string) {
	for _, c := range choices {
		files = append(files, c.Files...)
	}
	return files
}

// IsSettled reports whether nothing is left to decide or to explain.
func (d Decision) IsSettled() bool { return len(d.Exposed)+len(d.Closed)+len(d.Denied) == 0 }

// Decision returns the choices behind the notice whose URL ends with sealed.
func (s *Notifier) Decision(ctx context.Context, sealed string) (Decision, error) {
	var q question
	if s.Core.Cluster.Sealer().Read(questionPurpose, sealed, &q) != nil {
		return Decision{}, ErrNoticeExpired
	}
	if err := s.Core.Cluster.CatchUp(ctx); err != nil { // another node may have just recorded the people
		return Decision{}, err
	}
	return s.decisionFor(q)
}

func (s *Notifier) decisionFor(q question) (d Decision, err error) {
	err = s.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
		d = Decision{Account: q.Account, NeedsLogin: !links.LacksLogin(tx, q.Account), IsRequest: q.IsRequest, question: q}
		account, err := authz.LoadAccount(tx, q.Account)
		if err != nil && !errors.Is(err, authz.ErrNotFound) {
			return err
		}
		// A login proves more than the notice, so setting a password, which revokes verifications, does not end the notice.
		asked := time.UnixMilli(q.Millis)
		isVerified := d.NeedsLogin || authz.VerificationValid(tx, q.Address, asked)
		if !account.CanLogIn() || links.OwnerOfAddress(tx, q.Address) != q.Account || !isVerified {
			return ErrNoticeExpired
		}

		hasChangedHands := func(a authz.Address) bool { return !authz.SentToCurrentOwner(tx, a, asked) }
		people := slices.DeleteFunc(links.AddressesOfPersons(tx, q.Persons), hasChangedHands)
		result := ErrLinkEnded
		for _, link := range q.links() {
			switch err := s.addChoice(tx, &d, link, people); {
			case err == nil:
				result = nil
			case !errors.Is(err, ErrLinkEnded):
				return err
			}
		}
		return result
	})
	return d, err
}

// addChoice adds a link to d, if it still concerns any of the people.
func (s *Notifier) addChoice(tx *replication.Tx, d *Decision, link questionLink, people []authz.Address) error {
	now := s.Core.Cluster.LinkTime()
	g, err := authz.LoadGrant(tx, link.Grant)
	c := Choice{ID: g.ID.String(), Expired: !g.Ended(now).IsZero(), HasPassword: g.Password != "", grant: g.ID}
	if errors.Is(err, authz.ErrNotFound) || linkstate.IsRevoked(&g) || c.Expired && (link.Exposed || drivetree.Successor(tx, g.Account) != d.Account) {
		return ErrLinkEnded
	}
	if err != nil {
		return err
	}
	if g.Account == d.Account {
		c.Subject = i18n.Printable(s.Core.SubjectOf(tx, g.SentMessage))
	} else {
		c.Owner = g.Sender
	}
	c.WasRecipient = d.IsRequest && len(people) == 1 && slices.Contains(links.SentTo(tx, &g), people[0]) &&
		authz.SentToCurrentOwner(tx, people[0], g.Created)
	if !d.IsRequest && !c.Expired {
		people = newPeople(tx, &g, people)
	}

	list := &d.Denied
	switch {
	case link.Exposed:
		list = &d.Exposed
		c.People = outsiders(tx, s.Core.InternalDomains(), people)
		for _, f := range linkstate.RemainingFiles(&g) {
			c.Files = append(c.Files, i18n.Printable(f.Name))
		}
	case link.Derived:
		c.People = people
	default:
		c.People = withoutAccess(tx, &g, people, now)
		sharing, _, err := s.forwardSharing(tx, &g, &d.question)
		if errors.Is(err, ErrCannotForward) {
			break
		}
		if err != nil {
			return err
		}
		list = &d.Closed
		c.Until = sharing.Terms.Expires
		c.ExtendedFor = uploaderAmong(tx, &g, c.People, now)
		for _, f := range sharing.Files {
			c.Files = append(c.Files, i18n.Printable(f.Name))
		}
	}
	if len(c.People) > 0 {
		*list = append(*list, c)
	}
	return nil
}

// RevokeExposed revokes one of d.Exposed. It returns the nodes that may not know of that yet.
func (s *Notifier) RevokeExposed(ctx context.Context, d Decision, id string, check operator.SessionCheck) ([]string, error) {
	if !slices.ContainsFunc(d.Exposed, func(c Choice) bool { return c.ID == id }) {
		return nil, ErrLinkEnded
	}
	owner := links.Admin{Operator: operator.Operator{Cluster: s.Core.Cluster, By: d.Account, Session: check}, Core: s.Core}
	result, err := owner.Revoke(ctx, api.RevokeRequest{Account: string(d.Account), Link: id})
	return result.Unconfirmed, err
}
