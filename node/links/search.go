package links

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/errfield"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/links/linkindex"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/replication"
)

// An OrgAdmin acts on the links of all accounts. It is separate from Admin, to which UserService forwards.
type OrgAdmin Admin

const (
	maxSearchReads = 5000            // records after which a page ends early
	indexTimeout   = 2 * time.Second // how long a search waits for the index to be built
)

// IndexJob builds the index for SearchLinks, and then follows the ledger. A read error stops only searches, not the node.
func (l *Links) IndexJob() lifecycle.Job {
	return lifecycle.Job{
		Name: "link index", AtStart: true, Retry: backoff.Policy{First: time.Minute}, StuckAfter: lifecycle.Never,
		Failure: "indexing links failed; retrying",
		Run:     func(ctx context.Context) error { return l.index.Run(ctx, l.Cluster.Ledger) },
	}
}

// SearchLinks returns one page of the links that match r. It needs no quorum. It returns api.ErrIndexingLinks for a
// while after the node starts, unless r names one link.
func (a OrgAdmin) SearchLinks(ctx context.Context, r api.LinkSearch) (api.FoundLinks, error) {
	if r.Link != "" {
		return a.findLink(ctx, r.Link)
	}
	found := api.FoundLinks{Links: []api.FoundLink{}, Stale: a.Cluster.Ledger.Status().Leader == ""}
	query, err := a.parseSearch(ctx, r)
	if err != nil {
		return found, err
	}
	if r.Limit <= 0 {
		r.Limit = PageSize
	}
	candidates, unreadable, err := a.Core.searchCandidates(ctx, &query, r.Before)
	if err != nil {
		return found, err
	}
	found.Unreadable = unreadable

	err = a.Cluster.Ledger.View(func(tx *replication.Tx) error {
		s := newSearch(tx, query)
		for i, candidate := range candidates {
			link, matches, err := s.check(candidate.ID)
			if err != nil {
				return err
			}
			isFull := matches && len(found.Links) == r.Limit
			if isFull || i > 0 && s.tx.reads > maxSearchReads {
				last := candidates[i-1]
				found.Next = cursorAfter(authz.Grant{ID: last.ID, Created: time.Unix(last.Created, 0)})
				return nil
			}
			if matches {
				found.Links = append(found.Links, link)
			}
		}
		return nil
	})
	return found, err
}

// searchCandidates returns all candidates after a cursor, or more of them than one page can read.
func (l *Links) searchCandidates(
	ctx context.Context, query *linkindex.Query, cursor string,
) (candidates []linkindex.Position, unreadable int, err error) {
	var after *linkindex.Position
	if cursor != "" {
		last, err := parseCursor(cursor)
		if err != nil {
			return nil, 0, err
		}
		after = &linkindex.Position{Created: last.Created.Unix(), ID: last.ID}
	}

	ctx, cancel := context.WithTimeout(ctx, indexTimeout)
	defer cancel()
	for {
		candidates, unreadable, err = l.index.Candidates(query, after, maxSearchReads+1)
		if err == nil {
			return candidates, unreadable, nil
		}
		if !lifecycle.Sleep(ctx, indexTimeout/100) {
			return nil, 0, errhint.Add(err, "try again in a minute")
		}
	}
}

// findLink looks up a link by its URL or ID.
func (a OrgAdmin) findLink(ctx context.Context, text string) (found api.FoundLinks, err error) {
	id, err := a.GrantNamed(text)
	if err != nil {
		return found, errfield.Add(errkind.InInput(err), "link")
	}
	err = a.Cluster.ViewFresh(ctx, authz.ErrNotFound, func(tx *replication.Tx) error {
		if _, err := authz.LoadGrant(tx, id); err != nil {
			return err
		}
		link, _, err := newSearch(tx, linkindex.Query{Now: a.Cluster.Now()}).check(id)
		found.Links = []api.FoundLink{link}
		return err
	})
	if _, isStale := errors.AsType[*records.StaleReadError](err); isStale || errors.Is(err, authz.ErrNotFound) {
		return api.FoundLinks{Links: []api.FoundLink{}, Stale: isStale}, nil
	}
	return found, err
}

func (a OrgAdmin) parseSearch(ctx context.Context, r api.LinkSearch) (q linkindex.Query, err error) {
	q = linkindex.Query{Protection: r.Protection, State: r.State, Now: a.Cluster.Now()}
	err = checkChoice("state", r.State, api.LinksActive, api.LinksExpired, api.LinksRevoked)
	if err == nil {
		err = checkChoice("protection", r.Protection, api.LinksUnprotected, api.LinksWithPassword,
			api.LinksWithVerification, api.LinksWithoutExpiry)
	}
	if err != nil {
		return q, err
	}
	if r.MaxAge != 0 {
		q.From = q.Now.Add(-r.MaxAge)
	}
	if r.MinAge != 0 {
		q.Until = q.Now.Add(-r.MinAge)
	}
	if r.Owner != "" {
		q.Owner, err = a.Account(ctx, r.Owner)
		if err != nil {
			return q, errfield.Add(err, "owner")
		}
	}

	recipient := strings.TrimPrefix(strings.TrimPrefix(r.Recipient, "*@"), "@")
	switch {
	case strings.Contains(recipient, "@"):
		q.Address, err = authz.ParseTypedAddress(recipient)
	case strings.Contains(recipient, "."):
		q.Domain, err = authz.ParseDomain(recipient)
	case r.Recipient != "": // probably part of a name, for which an empty result would mislead
		err = errkind.Invalidf("recipient %q is neither a whole address nor a domain", r.Recipient)
	}
	if err != nil || q.Address == "" {
		return q, errfield.Add(err, "recipient")
	}
	err = a.Cluster.Ledger.View(func(tx *replication.Tx) error {
		q.Person, _ = tx.Get(auditlog.AddressKey(string(q.Address)))
		return nil
	})
	return q, err
}

// checkChoice accepts one of the choices, or no value.
func checkChoice(field, value string, choices ...string) error {
	if value == "" || slices.Contains(choices, value) {
		return nil
	}
	return errfield.Add(errkind.Invalidf("%s must be one of: %s", field, strings.Join(choices, ", ")), field)
}

// A search checks candidates against one snapshot of the ledger.
type search struct {
	tx     *countingReader
	query  linkindex.Query
	sentTo map[authz.SentMessageID][]string // a cache, because a message can have a link for each recipient
}

func newSearch(tx *replication.Tx, query linkindex.Query) *search {
	return &search{tx: &countingReader{Tx: tx}, query: query, sentTo: map[authz.SentMessageID][]string{}}
}

// check describes a link if it exists and matches the query.
func (s *search) check(id authz.GrantID) (link api.FoundLink, matches bool, err error) {
	g, err := authz.LoadGrant(s.tx, id)
	if errors.Is(err, authz.ErrNotFound) {
		return link, false, nil
	}
	if err != nil || !s.query.Matches(&g) {
		return link, false, err
	}
	to, matches, err := s.recipients(&g)
	if err != nil || !matches {
		return link, false, err
	}
	state, err := linkstate.Of(s.tx, &g, s.query.Now)
	if err != nil {
		return link, false, err
	}

	link = api.FoundLink{
		ID: id.String(), Account: string(g.Account), Sender: string(g.Sender), To: to,
		Created: g.Created, Expires: g.Expires, State: state.Name, Cause: state.Cause,
		Files: len(g.Files), FileRequest: g.UploadOnly, Password: g.Password != "", Verification: len(g.Recipients) > 0,
	}
	for _, f := range g.Files {
		link.Bytes += f.Size
		link.Folder = link.Folder || linkstate.IsFolder(f)
	}
	return link, true, nil
}

// recipients returns a link's current recipients if they match the query. The matching ones come first.
func (s *search) recipients(g *authz.Grant) (to []string, matches bool, err error) {
	sentTo, isCached := s.sentTo[g.SentMessage]
	if !isCached {
		sent, err := authz.LoadSentMessage(s.tx, g.SentMessage)
		if err != nil && !errors.Is(err, authz.ErrNotFound) {
			return nil, false, err
		}
		sentTo, err = addressesOf(s.tx, sent)
		if err != nil {
			return nil, false, err
		}
		s.sentTo[g.SentMessage] = sentTo
	}

	var status api.LinkStatus
	addRecipients(g, sentTo, &status)
	quotedTo, err := addressesOf(s.tx, authz.SentMessage{To: g.QuotedTo})
	var others []string
	for _, text := range append(status.To, quotedTo...) {
		if address := authz.Address(text); address == s.query.Address || address.Domain() == s.query.Domain {
			to = append(to, text)
		} else {
			others = append(others, text)
		}
	}
	return append(to, others...), len(to) > 0 || s.query.Address == "" && s.query.Domain == "", err
}

// HoldersIn returns a function that lists the people to whom a link was sent or forwarded, in one snapshot of the ledger.
func HoldersIn(tx *replication.Tx) func(*authz.Grant) ([]string, error) {
	s := newSearch(tx, linkindex.Query{})
	return func(g *authz.Grant) ([]string, error) {
		to, _, err := s.recipients(g)
		return to, err
	}
}

type countingReader struct {
	*replication.Tx
	reads int
}

func (r *countingReader) Get(key []byte) ([]byte, bool) {
	r.reads++
	return r.Tx.Get(key)
}
