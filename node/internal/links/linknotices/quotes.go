package linknotices

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/types/linktoken"
	"github.com/valise-mail/valise/internal/types/mailhooks"
	"github.com/valise-mail/valise/node/internal/cluster/operator"
	"github.com/valise-mail/valise/node/internal/compliance/auditlog"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/internal/links/linkstate"
	"github.com/valise-mail/valise/node/internal/mail/mailbox/notices"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

// This file notices when a message quotes a link to new people. It never changes who has access; see forwards.go.

const (
	maxQueuedQuotes    = 4096
	quoteRetryInterval = 5 * time.Second
	maxQuotesPerLink   = 2000 // keeps the grant small
	maxQuotePersons    = 50   // in one notice, whose URL lists them
)

// A quote is the subject of one notice. It is stored with the pending notice, and sealed into the URL of its page.
type quote struct {
	Grant   authz.GrantID   `cbor:"1,keyasint"`
	Exposed bool            `cbor:"2,keyasint,omitempty"`
	Account authz.AccountID `cbor:"3,keyasint"` // the user to notify
	Address authz.Address   `cbor:"4,keyasint"` // of that user
	Persons [][]byte        `cbor:"5,keyasint"` // the pseudonyms of the new people
	Millis  int64           `cbor:"6,keyasint"` // Unix time
	// Derived means that the message had a reshared token, which may allow less than the grant.
	Derived bool          `cbor:"7,keyasint,omitempty"`
	By      authz.Address `cbor:"8,keyasint,omitempty"` // the sender of the quoting message, if Exposed
	replication.Unknown
}

// QueueQuotes is like NoticeQuotes, but returns at once, so that mail never waits for a quorum because of it.
func (s *Notifier) QueueQuotes(message mailhooks.Quote) {
	select {
	case s.quotes <- message:
	default:
		s.Core.Cluster.Log.Warn("too many messages with quoted links are waiting; sending no notice", "account", message.Account)
	}
}

// Run examines the queued quotes until ctx is done.
func (s *Notifier) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case message := <-s.quotes:
			notice := func() error {
				return lifecycle.Contain(ctx, s.Core.Cluster.Log, "quoted links", func() error { return s.NoticeQuotes(ctx, message) })
			}
			err := notice()
			for links.LacksQuorum(err) && lifecycle.Sleep(ctx, quoteRetryInterval) {
				err = notice()
			}
			if err != nil && ctx.Err() == nil {
				s.Core.Cluster.Log.WarnContext(ctx, "sending a notice about a quoted link failed", "err", err)
			}
		}
	}
}

// NoticeQuotes sends the notices that a message calls for, unless they were sent before.
func (s *Notifier) NoticeQuotes(ctx context.Context, message mailhooks.Quote) error {
	var errs []error
	seen := map[authz.Token]bool{}
	for _, link := range message.Links {
		token, err := linktoken.Of(link)
		if err != nil || seen[token] {
			continue
		}
		seen[token] = true

		var q quote
		var people []authz.Address
		err = s.Core.Cluster.Ledger.View(func(tx *replication.Tx) error {
			q, people = s.examineQuote(tx, token, message)
			return nil
		})
		if err != nil {
			return err
		}
		for batch := range slices.Chunk(people, maxQuotePersons) {
			errs = append(errs, s.noticeQuote(ctx, q, batch))
		}
	}
	return errors.Join(errs...)
}

// examineQuote returns the new people, if any, about whom a notice is due.
func (s *Notifier) examineQuote(tx *replication.Tx, token authz.Token, message mailhooks.Quote) (quote, []authz.Address) {
	now := s.Core.Cluster.LinkTime()
	open := func(verified ...authz.Address) error {
		r := authz.Request{Token: token, Proven: verified, KnowsPassword: authz.IgnorePassword}
		_, err := authz.DecideListing(tx, s.Core.Cluster.SigningKeys, r, now)
		return err
	}
	g, err := s.Core.GrantOf(tx, token)
	if err != nil {
		return quote{}, nil
	}
	if state, err := linkstate.Of(tx, &g, now); err != nil || state.Name != linkstate.Open {
		return quote{}, nil
	}

	q := quote{Grant: g.ID, Millis: s.Core.Cluster.Clock().UnixMilli(), Derived: sha256.Sum256([]byte(token)) != g.TokenHash}
	var isAffected func(authz.Address) bool
	domains := s.Core.InternalDomains()
	switch err := open(); {
	case errors.Is(err, authz.ErrNotVerified) && message.Account != "":
		q.Account = authz.AccountID(message.Account)
		q.Address = authz.Address(auditlog.PersonAddress(message.From))
		isAffected = func(a authz.Address) bool { return open(a) != nil && links.OwnerOfAddress(tx, a) != q.Account }
	case err == nil && g.Password == "" && wasInternalMail(tx, domains, &g):
		q.Exposed = true
		q.By = authz.Address(auditlog.PersonAddress(message.From))
		q.Account = g.Account
		q.Address = currentAddress(tx, g.Account, g.Sender)
		isAffected = func(a authz.Address) bool { return !authz.IsColleague(tx, domains, a) }
	default:
		return q, nil
	}

	var affected []authz.Address
	for _, text := range message.Recipients {
		if a, err := authz.ParseAddress(text); err == nil && isAffected(a) {
			affected = append(affected, a)
		}
	}
	return q, q.notYetNoticed(&g, newPeople(tx, &g, affected))
}

func wasInternalMail(tx authz.Reader, domains []string, g *authz.Grant) bool {
	sent, err := authz.LoadSending(tx, g.Sending)
	return err == nil && sent.OfMessage() && links.OnlyColleagues(tx, domains, g.Sender, links.SentTo(tx, g))
}

// currentAddress returns preferred if the account still has it, and otherwise the account's first address or "".
func currentAddress(tx authz.Reader, account authz.AccountID, preferred authz.Address) authz.Address {
	if links.OwnerOfAddress(tx, preferred) == account {
		return preferred
	}
	for box := range authz.Mailboxes(tx, account) {
		return box.Address
	}
	return ""
}

// newPeople returns the distinct addresses to which a link's files were neither sent nor passed on, and from which they
// did not come. People whose access was revoked are not new.
func newPeople(tx *replication.Tx, g *authz.Grant, addresses []authz.Address) (people []authz.Address) {
	personOf := func(a authz.Address) string { return cmp.Or(string(links.OwnerOfAddress(tx, a)), string(a)) }
	author, _ := links.AuthorOf(tx, g)
	known := map[string]bool{string(g.Account): true, author: true}
	for _, grant := range append(links.ForwardsOf(tx, g), *g) {
		for _, a := range append(links.SentTo(tx, &grant), authz.Address(author)) {
			if authz.SentToCurrentOwner(tx, a, grant.Created) {
				known[personOf(a)] = true
			}
		}
	}
	for _, a := range addresses {
		if person := personOf(a); !known[person] {
			known[person] = true
			people = append(people, a)
		}
	}
	return people
}

// hashFor returns the element of authz.Grant.Quotes for one of the new people.
func (q *quote) hashFor(a authz.Address) uint64 {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %q %q", q.Grant, q.Account, a))
	return binary.BigEndian.Uint64(sum[:])
}

func (q *quote) notYetNoticed(g *authz.Grant, people []authz.Address) []authz.Address {
	if len(g.Quotes) >= maxQuotesPerLink {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(people), func(a authz.Address) bool { return slices.Contains(g.Quotes, q.hashFor(a)) })
}

// noticeQuote records a notice and sends it. If sending fails, the leader retries it like any other.
func (s *Notifier) noticeQuote(ctx context.Context, q quote, people []authz.Address) error {
	persons, err := s.Core.AuditLog.Recipients(operator.AddressStrings(people))
	if err != nil {
		return err
	}
	now := s.Core.Cluster.Now()
	n := newDirectNotice(now)
	n.Quote = &q
	var key []byte
	var isDue bool
	err = s.Core.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		g, err := authz.LoadGrant(tx, q.Grant)
		if err != nil {
			return err
		}
		var hashes []uint64
		for _, a := range q.notYetNoticed(&g, people) { // another node may have seen another reply
			hashes = append(hashes, q.hashFor(a))
		}
		isDue = len(hashes) > 0
		if !isDue {
			return nil
		}
		persons.Record(tx)
		q.Persons = persons.IDs()
		key = binary.BigEndian.AppendUint64(noticeKey(quoteNotice, q.Grant), hashes[0])
		records.Put(tx, key, n)
		return authz.RecordQuotes(tx, g.ID, hashes)
	})
	if err != nil || !isDue {
		return err
	}
	return notices.SendNow(ctx, s.Core.Cluster.Ledger.Update, s.queued(key, n, now))
}
