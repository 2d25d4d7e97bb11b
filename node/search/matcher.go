package search

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/textmatch"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/search/extract"
	"github.com/valise-mail/valise/node/search/indexer"
	"github.com/valise-mail/valise/node/search/textindex"
	"github.com/valise-mail/valise/replication"
)

// A matcher runs one search. The catalogs only propose candidates; each result is matched again against the ledger.
type matcher struct {
	Request
	service *Service
	tx      *replication.Tx
	query   textmatch.Query
	person  textmatch.Query
	text    *textindex.Lookup
	mail    mailCatalog
	space   Space

	abilities    indexer.Abilities
	folderScores map[authz.FileID]int32

	coverage api.SearchCoverage
	best     []candidate
	cutoff   *candidate // the best one that was dropped
}

type candidate struct {
	id    authz.FileID
	score int32
	date  int64
}

func compareCandidates(a, b candidate) int {
	if order := cmp.Or(cmp.Compare(b.score, a.score), cmp.Compare(b.date, a.date)); order != 0 {
		return order
	}
	return cmp.Compare(a.id, b.id)
}

func (m *matcher) run(ctx context.Context) (api.SearchResult, error) {
	result := api.SearchResult{Entries: []api.DriveEntry{}, Coverage: &m.coverage}
	m.coverage.Contents = m.Contents
	space, err := m.Space(m.tx)
	if err != nil {
		return result, err
	}
	m.space = space
	for _, e := range space.Singles {
		if err := m.consider("", new(itemOf(e))); err != nil {
			return result, err
		}
	}
	for _, drive := range space.Drives {
		err := m.service.eachItem(m.tx, drive, func(it *item) error {
			if ctx.Err() != nil || space.Includes != nil && !space.Includes(drive, it.parent) {
				return ctx.Err()
			}
			return m.consider(drive, it)
		})
		if err != nil {
			return result, err
		}
	}

	slices.SortFunc(m.best, compareCandidates)
	result.More = m.cutoff != nil
	for _, c := range m.best {
		e, found, err := space.Open(c.id)
		if err == nil {
			found.Match, err = m.confirm(itemOf(e))
		}
		switch {
		case err != nil && !errors.Is(err, drivetree.ErrNotFound):
			return result, err
		case found.Match == nil:
		case len(result.Entries) == m.Limit:
			result.More = true
			return result, nil
		default:
			result.Entries = append(result.Entries, found)
		}
	}
	return result, nil
}

// consider counts an item that is not searchable, and keeps one that is among the best matches so far.
func (m *matcher) consider(drive authz.AccountID, it *item) error {
	if !m.hasKind(it) {
		return nil
	}
	inName := m.hitIn(it.name, pointsInName)
	inText, outcome := m.hitInText(it)
	switch {
	case outcome == extract.Complete && m.Unread:
		return nil
	case outcome == extract.Complete:
	case m.stateOf(it, outcome).State == statePending:
		m.coverage.Pending++
	default:
		m.coverage.Unreadable++
	}

	messages, err := m.messagesOf(it.id)
	if err != nil || len(messages) == 0 && !m.isAll(inName.Terms|inText.Terms) { // most files end here
		return err
	}
	best, date, matches := m.match(it, inName.Terms|inText.Terms, messages)
	if !matches {
		return nil
	}
	c := candidate{id: it.id, date: date, score: inName.Score + inText.Score + m.folderScore(drive, it.parent)}
	if best != nil {
		c.score += m.hitIn(best.text, pointsInMessage).Score
	}
	if m.cutoff != nil && compareCandidates(c, *m.cutoff) > 0 {
		return nil
	}
	keep := m.Limit + 200 // the ledger may reject some
	if m.best = append(m.best, c); len(m.best) == 2*keep {
		slices.SortFunc(m.best, compareCandidates)
		m.best, m.cutoff = m.best[:keep], new(m.best[keep])
	}
	return nil
}

func (m *matcher) messagesOf(file authz.FileID) ([]*message, error) {
	if m.mail.isTooLarge {
		return m.service.messagesOf(m.tx, m.Mail, file)
	}
	return m.mail.byFile[file], nil
}

func (m *matcher) hasKind(it *item) bool {
	if m.Filter.Extensions != nil {
		return !it.isFolder && m.Filter.Extensions[strings.TrimPrefix(path.Ext(it.name), ".")]
	}
	return it.isFolder || !m.Filter.Folders
}

func (m *matcher) isAll(terms textindex.Terms) bool { return uint64(terms) == 1<<len(m.query)-1 }

// hitInText also returns how much of the text was read. That is extract.Complete if the search has no use for any.
func (m *matcher) hitInText(it *item) (textindex.Hit, extract.Outcome) {
	if !m.Contents || !it.isDocument || len(m.query) == 0 && !m.Unread {
		return textindex.Hit{}, extract.Complete
	}
	hit, outcome := m.text.Match(it.document, it.hint)
	for i := 0; i < len(m.query) && hit.Terms != 0; i++ {
		if len(m.query[i].Words) == 0 { // the index has no symbols, so the text may contain this one
			hit.Terms |= 1 << i
		}
	}
	return hit, outcome
}

func (m *matcher) stateOf(it *item, outcome extract.Outcome) api.Searchability {
	return stateOf(extract.Progress{Format: it.format, Outcome: outcome}, m.abilities)
}

// match reports whether a file's own terms and those of one message satisfy the request. It prefers the message that
// matches best, and then the newest.
func (m *matcher) match(it *item, own textindex.Terms, messages []*message) (best *message, date int64, matches bool) {
	isInPeriod := func(date int64) bool {
		at := time.Unix(date, 0)
		return !at.Before(m.Filter.Since) && (m.Filter.Until.IsZero() || !at.After(m.Filter.Until))
	}
	isByPerson := func() bool {
		return len(m.person) == 0 || !it.isFolder && m.space.IsAuthor(it.id, it.author, m.person)
	}
	if len(messages) == 0 {
		return nil, it.changed, m.isAll(own) && isInPeriod(it.changed) && isByPerson()
	}
	var bestHit textindex.Hit
	for _, msg := range messages {
		hit, at := m.hitIn(msg.text, pointsInMessage), it.changed
		if msg.isSlimmed && !it.isEdited {
			at = msg.date
		}
		if !m.isAll(own|hit.Terms) || !isInPeriod(at) || !m.person.MatchesFolded(msg.people) && !isByPerson() {
			continue
		}
		order := cmp.Or(cmp.Compare(hit.Score, bestHit.Score), cmp.Compare(min(hit.Terms, 1), min(bestHit.Terms, 1)))
		if best == nil || cmp.Or(order, cmp.Compare(msg.date, best.date)) > 0 {
			best, bestHit, date = msg, hit, at
		}
	}
	return best, date, best != nil
}

// confirm describes the match of an entry that was read from the ledger, or returns nil.
func (m *matcher) confirm(it item) (*api.SearchMatch, error) {
	inText, outcome := m.hitInText(&it)
	own := m.hitIn(it.name, pointsInName).Terms | inText.Terms
	messages, err := m.messagesOf(it.id)
	if err != nil {
		return nil, err
	}
	messages = slices.Clone(messages)
	described := map[*message]*api.FoundMessage{}
	for {
		best, date, matches := m.match(&it, own, messages)
		if !matches || !m.hasKind(&it) {
			return nil, nil
		}
		if best == nil || described[best] != nil {
			match := &api.SearchMatch{Date: time.Unix(date, 0).UTC(), Message: described[best]}
			if m.Unread {
				state := m.stateOf(&it, outcome)
				match.State, match.Reason = state.State, state.Reason
			}
			if inText.Terms != 0 {
				match.Passage, match.Marks = m.text.Passage(it.document)
			}
			return match, nil
		}

		// Replace the cached message with what the ledger has now, and choose again.
		messages = slices.DeleteFunc(messages, func(other *message) bool { return other == best })
		g, err := authz.LoadGrant(m.tx, best.grant)
		if err != nil && !errors.Is(err, authz.ErrNotFound) {
			return nil, err
		}
		if g.Account != m.Mail || !slices.ContainsFunc(g.Files, func(f authz.GrantFile) bool { return f.File == it.id }) {
			continue
		}
		found, isMail, err := m.service.links.MessageOf(m.tx, &g)
		if err != nil {
			return nil, err
		}
		if isMail {
			current := messageOf(&g, found)
			messages, described[current] = append(messages, current), &found
		}
	}
}
