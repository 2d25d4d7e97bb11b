package foldersync

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/node/api"
)

// This file lists folders one batch at a time, so that a large tree does not delay a mount's request for a folder.

// maxBatchLists is the number of folders in one batch of lookups. The server adds their subfolders.
const maxBatchLists = 1000

// readAllChanges reads the change feed to its end.
func (f *feed) readAllChanges(ctx context.Context) error {
	for f.err == nil && (f.hasUnreadChanges || f.aheadOfCursor) {
		if err := f.readChanges(ctx); err != nil {
			return err
		}
		f.checkpoint()
	}
	return f.err
}

// listNextPages fetches one batch of listings, in which the requested folders come first. A folder stays unlisted until
// its last page.
func (f *feed) listNextPages(ctx context.Context, requested, others []itemID) error {
	starts := map[itemID]string{}
	folders := slices.Concat(requested, others)
	var lookups []api.Lookup
	for _, folder := range folders {
		starts[folder] = f.nextPage[folder]
		// The root is listed on its own, so that it can be shown at once.
		lookups = append(lookups, api.Lookup{In: f.Get(folder).Drive.ID, After: starts[folder], Recursive: folder != reconcile.Root})
	}

	var pages api.Listings
	var errs []error // by lookup, if they were made one by one
	began := time.Now()
	f.await(ctx, func() {
		batchCtx, cancel := context.WithTimeout(ctx, requestTimeout/2)
		defer cancel()
		request := driveapi.Request{Method: http.MethodPost, Path: "batch/lookup"}
		err := f.client.Call(batchCtx, request, api.LookupBatch{Lookups: lookups, Fresh: true}, &pages)
		// One folder can fail the batch. Its own request returns the error.
		if err != nil || len(pages.Results) == 0 || pages.Results[0].Listing == nil {
			pages.Results, errs = f.lookUpEach(ctx, lookups[:min(cmp.Or(len(requested), len(others)), maxConcurrentLists)])
		}
	})
	f.aheadOfCursor = true // also after an error, because a folder may be gone

	var continued []itemID
	for _, page := range pages.Results {
		if page.Listing == nil {
			continue
		}
		folder := f.byDriveID(page.Listing.Entry.ID)
		if !folder.Has(remote) || !folder.Drive.Unlisted || f.nextPage[folder.ID] != starts[folder.ID] {
			continue // it is ignored or known, or its listing was reset meanwhile
		}
		f.applyPage(folder.ID, *page.Listing)
		switch {
		case page.Listing.Next != "":
		case starts[folder.ID] != "":
			continued = append(continued, folder.ID)
		default:
			f.markListed(folder.ID)
		}
		f.checkpoint()
	}
	// These lack the names that have moved to an earlier page, so they must not be saved before the feed is read.
	for _, folder := range continued {
		f.markListed(folder)
	}
	for i, err := range errs {
		if err == nil {
			continue
		}
		if err := f.postponeListing(ctx, folders[i], began, err); err != nil {
			return err
		}
	}
	return nil
}

// lookUpEach answers lookups with concurrent requests. It returns a result or an error for each.
func (f *feed) lookUpEach(ctx context.Context, lookups []api.Lookup) ([]api.LookupResult, []error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout/2)
	defer cancel()
	results := make([]api.LookupResult, len(lookups))
	errs := make([]error, len(lookups))
	var wg sync.WaitGroup
	for i, lookup := range lookups {
		wg.Go(func() {
			var page api.Listing
			if page, errs[i] = f.client.Lookup(ctx, lookup.In, "", lookup.After); errs[i] == nil {
				results[i].Listing = &page
			}
		})
	}
	wg.Wait()
	return results, errs
}

// applyPage adds the entries of a folder's next page to the remote tree.
func (f *feed) applyPage(folder itemID, page api.Listing) {
	if f.nextPage[folder] == "" {
		f.change(folder, func(item *syncItem) { item.Drive.HasIgnored = false })
	}
	for _, entry := range page.Entries {
		f.applyEntry(entry, false /* isChange */)
	}
	f.nextPage[folder] = page.Next
}

func (f *feed) markListed(folder itemID) {
	delete(f.nextPage, folder)
	delete(f.failedLists, folder)
	f.change(folder, func(item *syncItem) { item.Drive.Unlisted = false })
}
