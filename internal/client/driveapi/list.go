package driveapi

import (
	"context"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/valise-mail/valise/node/api"
)

// List yields the children of a folder.
func (c *Client) List(ctx context.Context, folder string) iter.Seq2[api.DriveEntry, error] {
	return c.entries(ctx, api.Lookup{In: folder})
}

// Trash yields the trash of the drive that contains folder: the account's own drive, or a shared folder.
func (c *Client) Trash(ctx context.Context, folder string) iter.Seq2[api.DriveEntry, error] {
	return c.entries(ctx, api.Lookup{In: folder, Trash: true})
}

func (c *Client) entries(ctx context.Context, lookup api.Lookup) iter.Seq2[api.DriveEntry, error] {
	return func(yield func(api.DriveEntry, error) bool) {
		for listing, err := range c.ListAll(ctx, lookup) {
			if err != nil {
				yield(api.DriveEntry{}, err)
			}
			for _, e := range listing.Entries {
				if !yield(e, nil) {
					return
				}
			}
		}
	}
}

// ListAll yields the complete listing or the error of each lookup, with as few requests as possible. It keeps their
// order, unless they are recursive. A subfolder then follows its parent at some distance.
func (c *Client) ListAll(ctx context.Context, lookups ...api.Lookup) iter.Seq2[api.Listing, error] {
	return (&lister{Client: c, retry: func(op func() error) error { return op() }}).all(ctx, lookups)
}

// ListAll is like Client.ListAll, and retries each request.
func (c *Copier) ListAll(ctx context.Context, lookups ...api.Lookup) iter.Seq2[api.Listing, error] {
	retry := func(op func() error) error { return c.retry(ctx, func() (int64, error) { return 0, op() }) }
	return (&lister{Client: c.Client, retry: retry}).all(ctx, lookups)
}

// A lister works through a queue of lookups.
type lister struct {
	*Client
	retry     func(op func() error) error
	noBatches bool // one has failed, but not because of its first lookup
}

func (l *lister) all(ctx context.Context, lookups []api.Lookup) iter.Seq2[api.Listing, error] {
	return func(yield func(api.Listing, error) bool) {
		var earlier []api.DriveEntry // on the previous pages of the current listing
		for queue := slices.Clone(lookups); len(queue) > 0; {
			var result api.Listings
			err := l.retry(func() (err error) {
				result, err = l.next(ctx, queue)
				return err
			})
			if err != nil {
				result = api.Listings{Results: []api.LookupResult{{}}, Remaining: queue[1:]}
			} else {
				err = &api.Problem{Status: http.StatusNotFound, Detail: "no such file or folder"}
			}
			queue = result.Remaining

			for _, r := range result.Results {
				var more bool
				switch page := r.Listing; {
				case page == nil:
					more = yield(api.Listing{}, err)
				case page.Next != "":
					earlier = append(earlier, page.Entries...)
					continue
				default:
					more = yield(api.Listing{Entry: page.Entry, Entries: append(earlier, page.Entries...)}, nil)
				}
				if !more {
					return
				}
				earlier = nil
			}
		}
	}
}

// next answers one or more lookups at the start of the queue. An error belongs to the first. The result has all
// remaining lookups.
func (l *lister) next(ctx context.Context, queue []api.Lookup) (result api.Listings, err error) {
	first := queue[0]
	n := l.batchSize(queue)
	triesBatch := n > 1 || n == 1 && (first.Recursive || first.After != "")
	if triesBatch {
		batch := api.LookupBatch{Lookups: queue[:n], At: l.At.Truncate(time.Second), Fresh: l.Fresh, Outsiders: l.Outsiders}
		if l.Call(ctx, Request{Method: http.MethodPost, Path: "batch/lookup"}, batch, &result) == nil {
			result.Remaining = append(result.Remaining, queue[n:]...)
			return result, nil
		}
	}

	q := url.Values{"path": {first.Path}, "after": {first.After}}
	if first.Trash {
		q.Set("trash", "1")
	}
	if first.EntryOnly {
		q.Set("limit", "1")
	}
	page, err := l.lookup(ctx, first.In, q)
	if triesBatch && (err == nil || Status(err) == http.StatusNotFound) {
		l.noBatches = true
	}
	if err == nil {
		result = api.Listings{Remaining: queue}
		result.Add(&page)
	}
	return result, err
}

// batchSize returns how many lookups at the start of the queue fit into a batch.
func (l *lister) batchSize(queue []api.Lookup) int {
	const overhead, maxEscapeLength = 80, 6 // bytes of JSON, for each lookup and for each byte of a name
	size := overhead
	for n, lookup := range queue {
		size += overhead + len(lookup.In) + maxEscapeLength*(len(lookup.Path)+len(lookup.After))
		if l.noBatches || size > api.MaxRequest || !utf8.ValidString(lookup.Path) { // JSON would alter that path
			return n
		}
	}
	return len(queue)
}

// StatAll returns the entry of each lookup. A missing one has no ID.
func (c *Client) StatAll(ctx context.Context, lookups []api.Lookup) (entries []api.DriveEntry, _ error) {
	for i := range lookups {
		lookups[i].EntryOnly = true
	}
	for found, err := range c.ListAll(ctx, lookups...) {
		if err != nil && Status(err) != http.StatusNotFound {
			return nil, err
		}
		entries = append(entries, found.Entry)
	}
	return entries, nil
}
