// Package search finds files by their names, their contents and the messages that carried them. See DESIGN.md.
package search

import (
	"context"
	"sync/atomic"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/textmatch"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/search/indexer"
	"github.com/valise-mail/valise/node/search/textindex"
	"github.com/valise-mail/valise/replication"
)

const (
	maxQueryLength = 1000 // bytes
	maxConcurrent  = 4
)

// A Service answers searches.
type Service struct {
	Indexer *indexer.Indexer

	links    *links.Links
	slots    chan struct{}
	catalogs cache[catalog]
	mail     cache[mailCatalog]
	grants   grantWatch
}

// New returns a Service that caches up to cacheSize bytes.
func New(x *indexer.Indexer, l *links.Links, cacheSize int) *Service {
	return &Service{
		Indexer: x, links: l, slots: make(chan struct{}, maxConcurrent),
		catalogs: cache[catalog]{maxSize: cacheSize / 2}, mail: cache[mailCatalog]{maxSize: cacheSize / 2},
	}
}

// Start starts the background work.
func (s *Service) Start(ctx context.Context) error {
	c := s.Indexer.Cluster
	c.Lifecycle.Start("watch links for searches", func(ctx context.Context) error { return s.grants.run(ctx, c.Ledger) })
	return s.Indexer.Start(ctx)
}

// A Request is a search for one caller.
type Request struct {
	Words    string
	Filter   drivetree.Query // its Words are ignored
	Person   string          // a correspondent of one of the messages, or the author
	Unread   bool            // only the documents that Coverage counts
	Limit    int
	Contents bool            // the caller may read files
	Mail     authz.AccountID // whose messages the caller may see, if any
	Space    func(*replication.Tx) (Space, error)
}

// An AuthorCache remembers who saved one version, because that takes several reads. It may be nil.
type AuthorCache = atomic.Pointer[authz.AccountID]

// A Space is what a caller may find, according to one transaction.
type Space struct {
	Drives  []authz.AccountID
	Singles []drivetree.Entry // outside those drives
	// Includes reports whether the caller may see a folder's children. It is nil if there is no restriction.
	Includes func(drive authz.AccountID, folder authz.FileID) bool
	// IsAuthor reports whether the user who saved a file's newest version matches Request.Person, which is passed to it.
	IsAuthor func(authz.FileID, *AuthorCache, textmatch.Query) bool
	// Open returns an entry, or drivetree.ErrNotFound if the caller cannot see it.
	Open func(authz.FileID) (drivetree.Entry, api.DriveEntry, error)
}

// Search returns the best matches, and among equal ones the newest first.
func (s *Service) Search(ctx context.Context, r Request) (result api.SearchResult, err error) {
	query := parseStart(r.Words)
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	case <-ctx.Done():
		return result, ctx.Err()
	}

	r.Contents = r.Contents && s.Indexer.IsEnabled()
	log, abilities := s.grants.current(), s.Indexer.Abilities()
	err = s.Indexer.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		m := matcher{
			Request: r, service: s, tx: tx, query: query, person: parseStart(r.Person),
			text: s.Indexer.Index.Lookup(query), abilities: abilities, folderScores: map[authz.FileID]int32{},
		}
		if r.Mail != "" {
			if m.mail, err = s.mailOf(ctx, tx, r.Mail, log); err != nil {
				return err
			}
		}
		result, err = m.run(ctx)
		return err
	})
	return result, err
}

// parseStart parses as much of a search as the limits allow, so that a pasted paragraph still finds its document.
func parseStart(words string) textmatch.Query {
	if len(words) > maxQueryLength {
		end := maxQueryLength // for a single endless word
		for word := range textmatch.Words(words) {
			if word.End > maxQueryLength {
				break
			}
			end = word.End
		}
		words = words[:end]
	}
	query := textmatch.Parse(words)
	return query[:min(len(query), textindex.MaxTerms)]
}
