package folders

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/textmatch"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/search"
	"github.com/valise-mail/valise/replication"
)

// searchContent is Search for a request with Content.
func (f *Folders) searchContent(ctx context.Context, r api.SearchRequest, q drivetree.Query) (api.SearchResult, error) {
	mayRead := r.By.May(authz.Get, authz.Drive)
	result, err := f.Searcher.Search(ctx, search.Request{
		Words: r.Words, Filter: q, Person: r.Person, Unread: r.Unread, Limit: cmp.Or(r.Limit, defaultSearchLimit),
		Contents: mayRead, Mail: mailReader(r.By),
		Space: func(tx *replication.Tx) (search.Space, error) {
			v := viewOf(tx, r.By)
			drives, singles, err := v.searchSpace(r, f.Cluster.Now())
			space := v.spaceOf(drives, singles)
			space.IsAuthor = v.authorMatcher(mayRead)
			return space, err
		},
	})
	if err == nil && r.Outsiders {
		err = f.markEntries(r.By, result.Entries)
	}
	return result, err
}

func (v view) spaceOf(drives []authz.AccountID, singles []drivetree.Entry) search.Space {
	space := search.Space{Drives: drives, Open: v.openFound}
	seen := map[authz.FileID]bool{}
	for _, e := range singles {
		if inside, err := v.InScope(e); err == nil && inside && !seen[e.ID] && !slices.Contains(drives, e.Drive) {
			seen[e.ID] = true
			space.Singles = append(space.Singles, e)
		}
	}
	if v.Scope == "" {
		return space
	}

	included := map[authz.FileID]bool{}
	space.Includes = func(drive authz.AccountID, folder authz.FileID) bool {
		if _, isKnown := included[folder]; !isKnown {
			inside, err := v.InScope(drivetree.Entry{Drive: drive, Parent: folder})
			included[folder] = err == nil && inside
		}
		return included[folder]
	}
	return space
}

// authorMatcher returns search.Space.IsAuthor. It reveals no more than a file's list of versions, and so needs the same right.
func (v view) authorMatcher(mayRead bool) func(authz.FileID, *search.AuthorCache, textmatch.Query) bool {
	const manyFiles = 1000
	matches := map[authz.AccountID]bool{}
	isPossible, files := mayRead, 0
	return func(id authz.FileID, cache *search.AuthorCache, person textmatch.Query) bool {
		if files++; files == manyFiles { // most people in a search are correspondents, who have no account
			isPossible = isPossible && v.mayBeUser(person)
		}
		if !isPossible {
			return false
		}
		author, err := v.authorOf(id, cmp.Or(cache, new(search.AuthorCache)))
		if _, isKnown := matches[author]; !isKnown {
			matches[author] = v.isNamed(author, person)
		}
		return err == nil && matches[author]
	}
}

func (v view) authorOf(id authz.FileID, cache *search.AuthorCache) (authz.AccountID, error) {
	if author := cache.Load(); author != nil {
		return *author, nil
	}
	file, newest, err := filerecords.NewestIncludingTrash(v.Tx, id)
	author := cmp.Or(newest.By, file.Account)
	if err == nil {
		cache.Store(&author)
	}
	return author, err
}

func (v view) isNamed(id authz.AccountID, person textmatch.Query) bool {
	return person.MatchesFolded(textmatch.FoldAll(driveview.NameAndAddress(v.Tx, id)))
}

// mayBeUser reports whether any author can match. It assumes so if there are too many accounts to check quickly.
func (v view) mayBeUser(person textmatch.Query) bool {
	remaining := 5000
	for account, err := range authz.Accounts(v.Tx) {
		if remaining--; err != nil || remaining == 0 || v.isNamed(account.ID, person) {
			return true
		}
	}
	return person.MatchesFolded(driveview.OperatorName) || person.MatchesFolded(driveview.FormerUserName)
}

func (v view) openFound(id authz.FileID) (drivetree.Entry, api.DriveEntry, error) {
	e, err := v.FindLive(id)
	if errors.Is(err, drivetree.ErrHandover) || e.Withheld {
		err = drivetree.ErrNotFound
	}
	if err != nil {
		return e.Entry, api.DriveEntry{}, err
	}
	found, err := v.EntryWithPath(e.Entry)
	return e.Entry, found, err
}

// Searchability reports whether a search finds a file by its contents.
func (f *Folders) Searchability(ctx context.Context, caller authtypes.Caller, file string) (result api.Searchability, err error) {
	err = drivetx.View(ctx, f.Cluster, func(tx *replication.Tx) error {
		e, err := viewOf(tx, caller).Find(authz.FileID(file))
		if err == nil {
			result = f.Searcher.StateOf(e.Entry)
		}
		return err
	})
	return result, err
}
