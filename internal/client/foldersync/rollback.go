package foldersync

import (
	"errors"
	"hash/fnv"
	"maps"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/placeholder"
	"github.com/valise-mail/valise/node/api"
)

// This file handles a server that has lost part of its history, because it was restored from a backup or rolled back to
// a snapshot. The client keeps its sync state, because the IDs in it still identify most files. But the state no longer
// proves that the drive has what was synced, so the drive is listed again, and items (files and folders) are flagged:
//   - Stale: what is recorded about the item in the drive may be from the lost history.
//   - Unsure: its absence from the drive must be confirmed before it counts as a deletion.
//   - Unverified: the local file must not be replaced or deleted until its content is found in the drive.

var errRolledBack = errors.New("the server was restored to an earlier state: " +
	"both sides are compared, and newer files are uploaded again")

// handleRollback flags all items, and continues the change feed from a cursor of the new history. It returns
// errRolledBack, which restarts the engine and so abandons the running transfers.
func (f *feed) handleRollback(cursor string) error {
	f.changeAll(func(item *syncItem) {
		item.Drive.Stale = item.Drive.ID != ""
		item.Drive.Unsure = item.Drive.Stale && item.WasSynced() && !item.Has(remote)
		item.Unverified = !item.Folder && item.Has(local)
	})
	f.relist()
	f.Cursor = cursor // set last, so that after a crash the server rejects the old cursor again
	if err := f.save(); err != nil {
		return err
	}
	return errRolledBack
}

// relist empties the remote tree, the client's record of the drive, so that the drive is listed again. Items that were
// deleted locally would then be on neither side, so they are parked in a separate bucket until the listing is complete.
func (f *feed) relist() {
	for _, request := range f.unconfirmed.requests { // the feed can no longer show their effects
		f.forgetSyncedContent(request)
	}
	f.changeAll(func(item *syncItem) {
		if item.DeletedLocally() {
			f.park(item)
		}
	})
	f.change(reconcile.Root, func(item *syncItem) { item.Drive.Unlisted = true })
	for _, id := range f.allChildren(remote, reconcile.Root) {
		f.drop(id, true /* unsure */)
	}
	f.clearBucket(ignoredRemote)
	clear(f.nextPage)
	clear(f.Expected)
}

// park stores an item outside the trees, until a listing mentions its drive ID again.
func (t *trees) park(item *syncItem) {
	value := append(encodeItem(item), encodeUint64(item.ID)...)
	t.setError(t.bucket[parked].Put([]byte(item.Drive.ID), value))
	t.unsaved++
}

// unpark removes and returns the parked item with the given drive ID. It returns the zero item if there is none.
func (f *feed) unpark(driveID string) syncItem {
	data := f.bucket[parked].Get([]byte(driveID))
	if data == nil {
		return syncItem{}
	}
	item := syncItem{ID: trailingID(data)}
	f.setError(decodeItem(data[:max(len(data)-8, 0)], &item))
	f.setError(f.bucket[parked].Delete([]byte(driveID)))
	item.On[remote].Place = place{}
	return item
}

// rebase updates a Stale item from its entry in the new listing. It works out which changes the server has lost, and
// makes those count as local changes, so that they are sent again.
func (f *feed) rebase(item *syncItem, entry api.DriveEntry) {
	previous := item.Drive
	wasInSync := item.Synced.HasHash() && item.On[remote].Content == item.Synced.Content
	item.Drive.Version = 0 // updateMetadata would skip a lower version
	f.updateMetadata(item, entry)

	// If the entry is back where it was before its last move, the server has lost that move.
	backAtOldPlace := previous.OldPlaceDigest == placeDigest(item.On[remote].Place)
	if backAtOldPlace && item.WasSynced() && (item.Folder || item.Unverified) {
		item.Synced.Place = item.On[remote].Place
	}
	if item.Folder {
		return
	}

	// Within one history, different content always has a higher version number.
	if entry.Version <= previous.Version && entry.CID != previous.CID {
		item.Unverified = item.Has(local)
	}
	if !wasInSync {
		return
	}

	lastChanged := previous.Changed
	if lastChanged == 0 { // state format 1 did not record it
		lastChanged = previous.Modified / int64(time.Second)
	}
	switch {
	case entry.Version == previous.Version && entry.CID == previous.CID: // the synced version has survived
		item.On[remote].Hash = item.Synced.Hash
		item.Unverified = false
		if entry.Changed.Unix() < previous.Changed { // the server lost a change of date
			// unknownDate makes the local date count as changed, so that it is sent again.
			item.Dates = [2]int64{local: unknownDate, remote: item.Drive.Modified}
		}
	case entry.Version < previous.Version && entry.Changed.Unix() <= lastChanged:
		// The drive has an older version. The time is checked too, because numbers are reused after a rollback.
		item.Drive.OlderThanSynced = true
		if !item.Has(local) {
			treatRemoteAsSynced(item)
		}
	}
}

// treatRemoteAsSynced makes the drive's version the base of an item, so that the local side counts as the only change.
func treatRemoteAsSynced(item *syncItem) {
	if !item.On[remote].HasHash() { // any hash that no local file has will do
		item.On[remote].Hash = reconcile.Hash(placeholder.DigestOf(item.Drive.CID))
	}
	item.Synced.Content = item.On[remote].Content
}

// noteMove remembers an item's place in the drive before it gets another one.
func noteMove(item *syncItem, to place) {
	if item.Has(remote) && item.On[remote].Place != to {
		item.Drive.OldPlaceDigest = placeDigest(item.On[remote].Place)
	}
}

func placeDigest(where place) uint64 {
	h := fnv.New64a()
	h.Write(append(encodeUint64(where.Parent), where.Name...))
	return h.Sum64()
}

// The cursor, the client's position in the server's change feed, covers this client's writes only once the feed has
// reported them. If the server is rolled back before that, it may accept the cursor although it has lost a write. So
// each write is recorded in f.Expected, which maps drive IDs to content hashes (CIDs), until it appears in the feed.

// expectGone is the value in f.Expected for a deletion.
const expectGone = "gone"

// expectWrite records a write that the change feed has yet to report.
func (f *feed) expectWrite(entry api.DriveEntry, deleted bool) {
	if deleted {
		entry.CID = expectGone
	}
	f.Expected[entry.ID] = entry.CID
}

// confirmWrite removes the expected write, if any, that a change from the feed reports.
func (f *feed) confirmWrite(entry api.DriveEntry) {
	if cid := f.Expected[entry.ID]; cid == entry.CID || cid == expectGone {
		delete(f.Expected, entry.ID)
	}
}

// forgetExpectedDeletions is called when a folder is out of reach. The feed will never report the deletions that were in it, and
// those cannot be told from the others.
func (f *feed) forgetExpectedDeletions() {
	maps.DeleteFunc(f.Expected, func(_, cid string) bool { return cid == expectGone })
}

// finishCatchUp is called when the drive is listed and the feed is read to its end. A write that the feed has still not
// reported was lost in a rollback.
func (f *feed) finishCatchUp() error {
	if key, _ := f.bucket[parked].Cursor().First(); key != nil && f.Count[unlisted] == 0 {
		f.clearBucket(parked)
	}
	for id, cid := range f.Expected {
		// An item that is no longer in the drive proves nothing: the feed omits shared folders that were unshared.
		if item := f.byDriveID(id); item.Has(remote) || cid == expectGone {
			return f.handleRollback(f.Cursor)
		}
	}
	clear(f.Expected)
	return nil
}
