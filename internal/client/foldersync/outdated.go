package foldersync

import (
	"context"
	"strings"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// The saved sync state can be older than its folder: it is saved with a delay, and it may have been restored from a
// backup. Files that were synced after it was saved would look like local changes.
//
// This file recognises them. After a start, the server's change feed replays everything since the state was saved.
// Before a change replaces, moves or deletes a version, noteCopies checks whether the local file has that version's
// size and date. Afterwards, matchOutdated links each such file with its counterpart in the drive. The link is marked
// Guessed and Unverified, so that the content is compared before the local file is touched.

// noteCopies is called before a change is applied to an item, the state's record of a file or folder. For each file
// that the change affects, it checks whether the local file has the size and date of the drive's version, and if so
// adds it to localCopies. Files that the state already records as synced are skipped.
func (f *feed) noteCopies(id itemID) {
	item := f.Get(id)
	isSyncedFile := !item.Folder && item.On[remote].Content == item.Synced.Content
	if id == reconcile.Root || isSyncedFile {
		return
	}
	relPath := f.path(remote, id)
	if relPath == "" { // it is not in the drive, or half-applied moves have formed a cycle
		return
	}
	if item.Folder {
		for _, child := range f.allChildren(remote, id) {
			f.noteCopies(child)
		}
		return
	}

	info, err := f.rootDir.Lstat(relPath)
	if err != nil || info.Size() != item.On[remote].Size {
		return
	}
	if sameDate(localfs.Stamp{Modified: info.ModTime().UnixNano()}, item.Drive.Modified) {
		f.localCopies[relPath] = item.Drive
	}
}

// matchOutdated links the local entries that an outdated state lacks with their counterparts in the drive.
func (e *engine) matchOutdated(ctx context.Context) error {
	m := matcher{engine: e, ctx: ctx}
	if err := m.matchRecreated(); err != nil {
		return err
	}

	for _, id := range e.listAll(unsettled) {
		item := e.Get(id)
		if item.Synced.HasHash() && !item.On[remote].HasHash() {
			e.changedBeforeStart[id] = true
		}
		if err := m.matchNewShared(item); err != nil {
			return err
		}
	}
	for relPath, version := range e.feed.localCopies {
		m.linkCopy(relPath, version)
	}
	return nil
}

// recordRemoteHash stores the hash of a file's version in the drive. That may be the synced content again, after someone
// has undone an edit. If the edit preceded the start, the local file may be based on it, so both sides count as edited.
func (e *engine) recordRemoteHash(item *syncItem, hash reconcile.Hash) {
	item.On[remote].Hash = hash
	if e.changedBeforeStart[item.ID] && hash == item.Synced.Hash {
		item.Synced.Content = reconcile.Content{}
	}
}

// matchNewShared joins a new local folder with a new shared folder, if it has that folder's marker file.
func (m matcher) matchNewShared(localItem syncItem) error {
	if !localItem.Folder || !isNewLocally(localItem) {
		return nil
	}
	remoteItem := m.byDriveID(m.sharedID(localItem.ID))
	if !remoteItem.Drive.Shared || remoteItem.Has(local) || remoteItem.WasSynced() {
		return nil
	}
	m.changeSubtree(local, localItem.ID, func(localItem *syncItem) { localItem.Unverified = !localItem.Folder })
	return m.joinShared(localItem, remoteItem)
}

// linkCopy links the local file at a path with the file of the drive that it resembled. A Verify step follows.
func (m matcher) linkCopy(relPath string, version reconcile.Drive) {
	localItem, remoteItem := m.localByPath(relPath), m.byDriveID(version.ID)
	if localItem.ID == 0 || localItem.Folder || localItem.Disk.Problem != "" {
		return
	}

	// The two are one item already.
	if localItem.ID == remoteItem.ID {
		localItem.Unverified = true
		localItem.Drive.Guessed = true
		m.Put(localItem)
		return
	}

	// Give up if either item already has another counterpart.
	if localItem.Has(remote) || remoteItem.Has(local) {
		return
	}
	localItem.Synced = reconcile.State{}
	if remoteItem.Has(remote) {
		m.Put(localItem)
		m.link(localItem, remoteItem)
	} else {
		// The drive's file has been deleted since.
		localItem.Synced.Place = localItem.On[local].Place
		localItem.Drive = version
		localItem.Drive.Guessed = true
		localItem.Unverified = true
		m.Put(localItem)
	}
	m.markPathDeletedInDrive(localItem.On[local].Parent)
}

// localByPath returns the item at a local path, or the zero item.
func (t *trees) localByPath(relPath string) syncItem {
	localItem := t.Get(reconcile.Root)
	for name := range strings.SplitSeq(relPath, "/") {
		localItem = t.localAt(place{Parent: localItem.ID, Name: name})
	}
	return localItem
}
