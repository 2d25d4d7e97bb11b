package foldersync

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"net/http"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/node/api"
)

const (
	requestTimeout     = time.Minute // for requests that transfer no content
	maxConcurrentLists = 16
)

// A feed maintains the remote tree, which is the client's record of the files and folders in the drive. An entry is a
// file or folder as the server reports it, with a string ID. An item is the client's record of it. The item has a
// numeric ID of its own, which is 0 if a lookup found nothing, and keeps the entry's ID in Drive.ID.
//
// The feed has two sources: folder listings, and the server's list of changes, which it reads from a saved cursor.
// Listings only add entries; a deletion has to be reported by a change.
type feed struct {
	*trees
	client   *driveapi.Client
	virtual  bool                          // the folder backs a mount, so its files are placeholders without content
	await    func(context.Context, func()) // runs a request, which must not access the trees
	onChange func(syncItem)

	polled           *pollResult          // see takePolled
	hasUnreadChanges bool                 // there may be unread changes
	aheadOfCursor    bool                 // a listing or response has put the tree ahead of the cursor
	goneAt           map[string]time.Time // when each ID was reported gone, for upload responses that arrive later
	unconfirmed      *unconfirmedRequests

	failedLists     failures // see failedfolders.go
	maxListingDelay time.Duration
	movedAway       []itemID // the items that have left the tree during this catch-up; see doubtMoves

	// localCopies holds, by path, the drive versions of which local files seem to be copies. It is used to repair an
	// outdated state after a start, and is nil after the first catch-up.
	localCopies map[string]reconcile.Drive
}

// isConsistent reports whether all folders are listed that can be, and nothing in the remote tree is ahead of the cursor.
func (f *feed) isConsistent() bool { return !f.aheadOfCursor && !f.hasFoldersToList() }

// catchUp reads listings and changes until the remote tree is a consistent snapshot of the drive. Until then, the tree
// must not be used for planning.
func (f *feed) catchUp(ctx context.Context) error {
	for f.hasUnreadChanges || !f.isConsistent() {
		var err error
		if f.Cursor != "" && f.hasFoldersToList() && !f.hasUnreadChanges {
			err = f.listBatch(ctx)
		} else {
			err = f.readChanges(ctx)
		}
		f.checkpoint()
		if f.err != nil { // a failure of the state database takes precedence
			return f.err
		}
		if err != nil {
			return err
		}
	}
	f.forgetListed()
	f.doubtMoves()
	return f.finishCatchUp()
}

// readChanges applies one page of the change feed. If the server cannot continue from the cursor, Anew gives the
// reason: "old" if the cursor has expired, or "restored" if the server was rolled back.
func (f *feed) readChanges(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	client := *f.client
	client.Fresh = f.aheadOfCursor
	resp, ok := f.takePolled()
	if !ok {
		var err error
		cursor := f.Cursor
		f.await(ctx, func() { resp, err = client.Changes(ctx, cursor, 0) })
		if err != nil {
			return err
		}
	}

	folderGone := slices.ContainsFunc(resp.Changes, func(c api.DriveChange) bool {
		return c.Folder && c.What == "gone"
	})
	if resp.Anew != "" || f.Cursor == "" || folderGone {
		if err := f.checkRoot(ctx, &resp); err != nil {
			return err
		}
	}
	switch {
	case resp.Anew == "old":
		// With an expired cursor, a rollback cannot be ruled out, so no file's recorded version is trusted.
		f.changeAll(func(item *syncItem) {
			if !item.Folder && item.Drive.ID != "" {
				item.Drive.Stale = true
			}
		})
		f.relist()
	case resp.Anew != "":
		return f.handleRollback(resp.Cursor)
	}

	for _, change := range resp.Changes {
		f.applyChange(change)
	}
	f.Cursor = resp.Cursor
	f.hasUnreadChanges = resp.More
	if !resp.More {
		f.aheadOfCursor = false
	}
	return nil
}

// applyChange updates the remote tree with one change from the feed.
func (f *feed) applyChange(change api.DriveChange) {
	f.confirmWrite(change.DriveEntry)
	mayBeOurs := f.claimChange(change)
	if f.localCopies != nil && !mayBeOurs {
		f.noteCopies(f.byDriveID(change.ID).ID)
	}
	if change.What == "gone" {
		// An unknown entry may have been the folder's last ignored one, so list the folder again.
		parent := f.byDriveID(change.Parent)
		if parent.Drive.HasIgnored && f.byDriveID(change.ID).ID == 0 {
			f.change(parent.ID, func(item *syncItem) { item.Drive.Unlisted = true })
		}
		if isOutOfReach := change.Folder && change.Name == ""; isOutOfReach || change.Shared {
			f.forgetExpectedDeletions()
		}
		// A folder that was shared without this user must not be created again for its unsent files.
		if folder := f.byDriveID(change.ID); change.Shared && folder.ID > reconcile.Root {
			f.change(folder.ID, func(item *syncItem) { item.Drive.Shared = true })
			f.markShared(folder.ID)
		}
		change.Parent = "" // applyEntry removes an entry that has no parent
	}
	f.applyEntry(change.DriveEntry, true /* isChange */)
}

// checkRoot fails if the synced folder no longer exists in the drive. That must not delete the local files. If the feed
// has a gap, checkRoot alters resp to say that the cursor has expired.
func (f *feed) checkRoot(ctx context.Context, resp *api.DriveChanges) error {
	var entry api.DriveEntry
	var err error
	rootID := f.Get(reconcile.Root).Drive.ID
	f.await(ctx, func() { entry, err = f.client.Stat(ctx, rootID, "") })
	if resp.Anew == "restored" && driveapi.Status(err) == http.StatusNotFound {
		err := errors.New(`the server was restored to a state without this folder; all local files are kept, ` +
			`and "valise unsync" followed by "valise sync" uploads them again`)
		return causedError{err, NotInDrive}
	}
	if entry.Deleted != nil || driveapi.Status(err) == http.StatusNotFound {
		err := errors.New("the folder in the drive was deleted, or is no longer shared with you; all local files are kept")
		return causedError{err, NotInDrive}
	}
	if err == nil {
		f.notePrivacy(entry)
	}
	wasUnshared := slices.ContainsFunc(resp.Changes, func(c api.DriveChange) bool {
		return c.What == "gone" && c.ID == driveapi.DriveIn(entry)
	})
	if wasUnshared {
		resp.Anew = "old" // unshared and shared again: the feed omits the changes in between
	}
	return err
}

// notePrivacy records whether the synced folder is private. A change's entry has no path if its drive is unknown.
func (f *feed) notePrivacy(root api.DriveEntry) {
	isPrivate := driveapi.DriveIn(root) == "" && (root.Path != "" || root.ID == api.DriveTop)
	if f.Get(reconcile.Root).Drive.IsPrivate != isPrivate {
		f.change(reconcile.Root, func(item *syncItem) { item.Drive.IsPrivate = isPrivate })
	}
}

// listBatch lists some of the folders whose children are not known yet. A recursive listing would include ignored folders.
func (f *feed) listBatch(ctx context.Context) error {
	folders := f.nextToList(planBatchSize)
	lookups := make([]api.Lookup, len(folders))
	for i, folder := range folders {
		lookups[i].In = f.Get(folder).Drive.ID
	}
	next, stop := iter.Pull2(f.client.ListAll(ctx, lookups...))
	defer stop()

	for _, folder := range folders {
		var listing api.Listing
		var err error
		began := time.Now()
		f.await(ctx, func() { listing, err, _ = next() })
		f.aheadOfCursor = true
		if err != nil {
			return f.postponeListing(ctx, folder, began, err)
		}
		f.change(folder, func(item *syncItem) { item.Drive.HasIgnored = false })
		for _, entry := range listing.Entries {
			f.claimChange(api.DriveChange{DriveEntry: entry}) // the listing may be ahead of the feed
			f.applyEntry(entry, false /* isChange */)
			f.checkpoint()
		}
		f.markListed(folder)
	}
	return nil
}

// applyEntry puts an entry into the remote tree, or removes it if it is ignored or outside the synced folder. isChange
// is set if the entry comes from the change feed.
func (f *feed) applyEntry(entry api.DriveEntry, isChange bool) {
	item, parent := f.byDriveID(entry.ID), f.byDriveID(entry.Parent)
	if item.ID == reconcile.Root {
		f.notePrivacy(entry)
		return
	}

	realName := entry.Name
	entryPlace := f.placeOfEntry(item, parent.ID, realName)
	entry.Name = entryPlace.Name
	f.followRemoteEntry(entry, item, parent)
	ignored := parent.Has(remote) &&
		(filename.Check(realName) != nil || f.rules.Match(f.displayPath(parent.ID), entry.Name, entry.Folder))
	if ignored && !ignore.IsJunk(entry.Name) {
		f.addIgnoredRemote(entry.ID, entryPlace)
	} else {
		f.removeIgnoredRemote(entry.ID)
	}
	if ignored || !parent.Has(remote) {
		f.goneAt[entry.ID] = time.Now()
		if item.Has(remote) && entry.Parent != "" && entryPlace != item.On[remote].Place {
			f.change(item.ID, func(item *syncItem) { item.Drive.MovedAway = true })
			if isChange && !ignored {
				f.movedAway = append(f.movedAway, item.ID)
			}
		}
		f.drop(item.ID, false /* unsure */)
		return
	}

	if item.ID == 0 {
		item = f.unpark(entry.ID) // a locally deleted item is set aside while the drive is listed again
	}
	if item.ID == 0 {
		item = syncItem{ID: f.NewID(), Folder: entry.Folder}
		// NewShare keeps a private local folder from being merged into a shared folder of the same name.
		item.Drive.NewShare = entry.Shared && (isChange || !f.hadShared(entry.ID))
	}

	if entry.Folder && !item.Has(remote) {
		item.Drive.Unlisted = true
		delete(f.nextPage, item.ID)
	}
	noteMove(&item, entryPlace)
	f.setRemotePlace(&item, entryPlace, realName)
	if item.Drive.Stale { // the server may have been rolled back since the item was last seen
		f.rebase(&item, entry)
	} else {
		f.updateMetadata(&item, entry)
	}
	f.Put(item)
	f.markShared(item.ID)
	if isChange {
		f.onChange(item)
	}
}

// updateMetadata copies everything except the parent and name from the entry to the item, unless the item already has a
// later version.
func (f *feed) updateMetadata(item *syncItem, entry api.DriveEntry) {
	drive, content := &item.Drive, &item.On[remote].Content
	drive.Unsure, drive.MovedAway = false, false
	if drive.ID == entry.ID && drive.Version > entry.Version {
		return
	}

	contentChanged := drive.CID != entry.CID
	versionChanged := drive.ID != entry.ID || drive.Version != entry.Version
	// A placeholder refers to a version number, which may be pruned, so it is replaced even if the content is the same.
	if contentChanged || (f.virtual && versionChanged) {
		wasSynced := content.Hash == item.Synced.Hash || !content.HasHash() && drive.Renumbered
		drive.Renumbered = !contentChanged && wasSynced && item.Synced.HasHash() && !item.Unverified
		content.Hash = reconcile.Hash{}
	}
	if contentChanged || versionChanged {
		drive.OlderThanSynced = false
	}

	drive.Changed = entry.Changed.Unix()
	drive.Stale = false
	drive.Purged = false
	drive.Duplicate = false
	content.Size = entry.Size
	content.Executable = entry.Executable && f.diskTraits.KeepsModes
	drive.ID = entry.ID
	drive.CID = entry.CID
	drive.Version = entry.Version
	drive.Executable = entry.Executable
	drive.FromOutside = entry.FromOutside
	drive.Modified = modifiedOf(entry)
	drive.Shared = entry.Shared
	drive.Immovable = entry.ID == api.DriveAttachments
}

// modifiedOf returns the modification time that a synced copy of an entry has, in Unix nanoseconds.
func modifiedOf(entry api.DriveEntry) int64 {
	return cmp.Or(entry.Modified, entry.Changed).UnixNano()
}

// drop removes a subtree from the remote tree. With unsure, its items are looked up before they count as deleted.
func (f *feed) drop(id itemID, unsure bool) {
	if item := f.Get(id); !item.Has(remote) {
		return
	}
	// Detach the subtree first, by moving it to the pseudo-folder limbo. That breaks any cycle.
	f.change(id, func(item *syncItem) { item.On[remote].Parent = limbo })
	f.changeSubtree(remote, id, func(item *syncItem) {
		item.On[remote].Place = place{}
		item.Drive.Unsure = unsure
		if f.Expected[item.Drive.ID] != expectGone { // the feed omits what happened while it was out of reach
			delete(f.Expected, item.Drive.ID)
		}
		item.Disk.Ambiguous = item.Disk.Ambiguous && unsure // a deleted file has no links to protect
		if f.diskTraits.HidesEdits {                        // read the file again before it is removed
			item.On[local].Hash = reconcile.Hash{}
		}
	})
}

// resolveUnsure looks up, by ID, an item that was missing from a listing. A file that the server does not know at all
// is uploaded again.
func (f *feed) resolveUnsure(ctx context.Context, item syncItem) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	entry, err := f.client.Stat(ctx, item.Drive.ID, "")
	if err != nil && !driveapi.IsGone(err) {
		return err
	}
	if err == nil && entry.Deleted == nil {
		f.aheadOfCursor = true
		if err := f.addAncestors(ctx, entry.Parent); err != nil {
			return err
		}
	}

	item.Drive.Unsure = false
	item.Drive.Purged = driveapi.Status(err) == http.StatusGone
	// The drive keeps no record of a purged folder, so an unknown one counts as deleted unless history was lost.
	if driveapi.Status(err) == http.StatusNotFound && (!item.Folder || item.Drive.Stale) {
		item.Synced = reconcile.State{}
	}
	f.Put(item)
	if err == nil && entry.Deleted == nil {
		f.applyEntry(entry, false /* isChange */)
	}
	return nil
}
