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
			space.Author = v.authorFinder(mayRead)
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

// authorFinder returns search.Space.Author. It reveals no more than a file's list of versions, and so needs the same right.
func (v view) authorFinder(mayRead bool) func(authz.FileID) string {
	names := map[authz.AccountID]string{}
	return func(id authz.FileID) string {
		file, newest, err := filerecords.Newest(v.Tx, id)
		if err != nil || !mayRead {
			return ""
		}
		author := cmp.Or(newest.By, file.Account)
		if _, isKnown := names[author]; !isKnown {
			names[author] = textmatch.FoldAll(driveview.NameAndAddress(v.Tx, author))
		}
		return names[author]
	}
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
