package folders

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/replication"
)

// Entries per response.
const (
	defaultPageSize   = 1000
	batchPageSize     = 10_000
	pastBatchPageSize = 50_000 // each request must first undo all later changes
)

// afterAttachments is the page cursor that follows the Attachments folder, which is listed first in the root folder. It
// is not a valid entry name.
const afterAttachments = "/"

// Lookup returns the entry at r.Path, relative to the folder r.In, as the caller r.By sees it. For a folder, it also
// returns one page of its children. r.At selects a past state, and r.Fresh makes this node catch up with the cluster
// first.
func (f *Folders) Lookup(ctx context.Context, r api.LookupRequest) (result api.Listing, err error) {
	batch := api.LookupBatch{Lookups: []api.Lookup{{In: r.In}}, At: r.At, Fresh: r.Fresh, Outsiders: r.Outsiders}
	err = f.withLookup(ctx, r.By, batch, func(lookup lookupFunc) (err error) {
		result, err = lookup(r)
		return err
	})
	return result, err
}

// LookupBatch is Lookup for many entries, in one snapshot. It ends when the response is full, or before a lookup that
// fails. It fails itself if that is the first one. A missing entry is no failure.
func (f *Folders) LookupBatch(ctx context.Context, caller authtypes.Caller, batch api.LookupBatch) (result api.Listings, err error) {
	attempts := 0
	err = f.withLookup(ctx, caller, batch, func(lookup lookupFunc) error {
		attempts++
		result = api.Listings{Results: []api.LookupResult{}, Remaining: slices.Clone(batch.Lookups)}
		space := batchPageSize
		if !batch.At.IsZero() {
			space = pastBatchPageSize
		}
		for space > 0 && len(result.Remaining) > 0 && ctx.Err() == nil {
			next := result.Remaining[0]
			r := api.LookupRequest{In: next.In, Path: next.Path, After: next.After, Trash: next.Trash, Limit: space}
			if next.EntryOnly {
				r.Limit = 1
			}
			page, err := lookup(r)
			isMissing := errors.Is(err, drivetree.ErrNotFound)
			switch {
			case err == nil:
				result.Add(&page)
			case isMissing && attempts > 1: // this node has caught up since the first attempt
				result.Add(nil)
			case isMissing || len(result.Results) == 0:
				return err
			default:
				return nil
			}
			space -= 1 + len(page.Entries)
		}
		return ctx.Err()
	})
	return result, err
}

// A lookupFunc uses only the fields of a request that select the entry and the page.
type lookupFunc func(api.LookupRequest) (api.Listing, error)

// withLookup calls fn with a function that lists the state that a batch selects. fn may run twice, as in drivetx.View.
func (f *Folders) withLookup(ctx context.Context, caller authtypes.Caller, batch api.LookupBatch, fn func(lookupFunc) error) error {
	if batch.Fresh && !f.catchUp(ctx) {
		return replication.ErrNoQuorum
	}
	startsAtRoot := func(l api.Lookup) bool {
		in := driveview.FolderID(l.In)
		return in == drivetree.Top || in == driveview.SharedWithMeID
	}
	if batch.At.IsZero() && slices.ContainsFunc(batch.Lookups, startsAtRoot) {
		f.Members.AcceptInvitations(ctx, caller.Account)
	}

	now := f.Cluster.Now()
	return drivetx.View(ctx, f.Cluster, func(tx *replication.Tx) error {
		v := viewOf(tx, caller)
		if !batch.At.IsZero() {
			past, err := v.at(tx, batch.At, now)
			if err != nil {
				return err
			}
			return fn(past.listing)
		}
		var m marker // the zero value marks nothing
		if batch.Outsiders {
			m = f.newMarker(tx, caller, now)
		}
		return fn(func(r api.LookupRequest) (api.Listing, error) { return v.listing(r, m) })
	})
}

// listing is a lookupFunc for the present.
func (v view) listing(r api.LookupRequest, m marker) (api.Listing, error) {
	result := api.Listing{Entries: []api.DriveEntry{}}
	entry, err := v.Lookup(driveview.FolderID(r.In), r.Path)
	if errors.Is(err, drivetree.ErrNotFound) && v.permanentlyDeleted(authz.FileID(r.In)) {
		return result, api.ErrGone
	}
	if err != nil {
		return result, err
	}

	if entry.ID == driveview.SharedWithMeID {
		result.Entry = driveview.APIEntry(entry.Entry)
		result.Entry.Path = entry.Name
		err = fillPage(&result, r, v.SharedFiles(r.After), func(e drivetree.Entry) (api.DriveEntry, error) {
			return v.DescribeSharedFile(e), nil
		})
		return result, err
	}

	entry.Deleted, err = drivetree.DeletedAt(v.Tx, entry.ID) // also set if an ancestor is in the trash
	if err != nil {
		return result, err
	}
	result.Entry, err = m.marking(v.EntryWithPath)(entry.Entry)
	if err != nil || !entry.Folder {
		return result, err
	}

	drive, folder := entry.ChildLocation()
	if r.Trash || folder == drivetree.Trash {
		err = fillPage(&result, r, v.trash(drive, r.After), m.marking(v.EntryWithPath))
		return result, err
	}
	err = v.fillFolderPage(&result, r, entry, v.Children, m.marking(withoutPath))
	return result, err
}

// A converter describes an entry for the API.
type converter func(drivetree.Entry) (api.DriveEntry, error)

func withoutPath(e drivetree.Entry) (api.DriveEntry, error) { return driveview.APIEntry(e), nil }

// permanentlyDeleted distinguishes a file that was deleted from one of the account's drives from one that is merely
// unknown, for example after a restore.
func (v view) permanentlyDeleted(id authz.FileID) bool {
	d, err := filerecords.LoadDeletion(v.Tx, id)
	return err == nil && drivetree.RightOf(v.Tx, v.Account, d.Account) > 0
}

// trash yields the entries in a drive's trash that are within the view.
func (v view) trash(drive authz.AccountID, after string) iter.Seq2[drivetree.Entry, error] {
	return func(yield func(drivetree.Entry, error) bool) {
		for e, err := range v.Filter(drivetree.List(v.Tx, drive, drivetree.Trash, after)) {
			inside := false
			if err == nil && !drivetree.IsHiddenInTrash(v.Tx, v.Account, e.ID) {
				inside, err = v.InScope(e)
			}
			if err == nil && !inside {
				continue
			}
			if !yield(e, err) {
				return
			}
		}
	}
}

// fillFolderPage is fillPage for a folder's children. It adds Attachments to the first page of the root folder.
func (v view) fillFolderPage(
	result *api.Listing,
	r api.LookupRequest,
	folder driveview.Entry,
	list func(folder driveview.Entry, after string) iter.Seq2[drivetree.Entry, error],
	convert converter,
) error {
	if folder.ID == drivetree.Top && r.After == "" {
		attachments, findErr := drivetree.Find(v.Tx, v.Account, drivetree.Attachments)
		entry, err := convert(attachments)
		if err := cmp.Or(findErr, err); err != nil {
			return err
		}
		result.Entries = append(result.Entries, entry)
	}
	return fillPage(result, r, list(folder, strings.TrimPrefix(r.After, afterAttachments)), convert)
}

// fillPage adds up to r.Limit entries to result, and sets the cursor of the next page.
func fillPage(result *api.Listing, r api.LookupRequest, entries iter.Seq2[drivetree.Entry, error], convert converter) error {
	limit := cmp.Or(r.Limit, defaultPageSize)
	next := afterAttachments
	for e, err := range entries {
		if err != nil {
			return err
		}
		if len(result.Entries) >= limit {
			result.Next = next
			break
		}

		entry, err := convert(e)
		if err != nil {
			return err
		}
		// Quadruple a full slice, up to the limit. append alone would copy a long list some twenty times.
		if n := len(result.Entries); n == cap(result.Entries) {
			result.Entries = slices.Grow(result.Entries, min(3*n, limit-n))
		}
		result.Entries = append(result.Entries, entry)
		next = e.Cursor()
	}
	return nil
}
