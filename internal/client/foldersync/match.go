package foldersync

import (
	"context"
	"errors"
	"io"
	"iter"
	"path"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/node/api"
)

// This file handles a start without a saved sync state. The folder may have been synced before, so a local file may be
// an old version of a file in the drive, or a copy of one that was deleted or moved there. Such a file must not be
// uploaded as new. Terms:
//   - An item is the record of a file or folder. At first, the local side (the disk) and the remote side (the drive)
//     have separate items. A lookup that finds nothing returns an item with ID 0.
//   - To join a local and a remote item is to merge them into one.
//   - To link a local file is to record which remote file, live or deleted, it is probably a copy of. The link stays
//     Unverified until the content has been compared.
//   - The planner is package reconcile, which later decides what to do with each item.
//
// Setting an item's Synced.Place records that both sides once had it there, so the planner treats its absence from the
// drive as a deletion.

// A matcher finds the counterparts of local items in the drive or its trash, by their folded (case-insensitive) names,
// sizes and dates. It changes no files: the planner first compares the content, in a Verify step.
type matcher struct {
	*engine
	ctx  context.Context
	only map[itemID]bool // if set, the other local items are known to be matched correctly
}

func (m matcher) covers(id itemID) bool { return (m.only == nil || m.only[id]) && !m.isPostponed(id) }

// match runs once, when both trees of a new state are complete. It can be repeated after a failure or a crash.
func (e *engine) match(ctx context.Context) error {
	e.changeAll(func(item *syncItem) { item.Unverified = !item.Folder && item.Has(local) })
	m := matcher{engine: e, ctx: ctx}
	if err := m.matchTree(reconcile.Root); err != nil {
		return err
	}
	if err := m.matchMovedShared(); err != nil {
		return err
	}
	if err := m.matchMoved(); err != nil {
		return err
	}
	e.Unmatched = false
	e.unsaved++
	return nil
}

// A trashView shows what was deleted from one folder of the drive.
type trashView struct {
	byFolder         map[string][]api.DriveEntry // the whole trash, by the folded path of the former parent
	path             string                      // of this folder, folded
	deletedFolderIDs []string                    // ids of deleted folders that had this path
}

func (m matcher) foldPath(name string) string {
	names := strings.Split(path.Clean("/"+name), "/")
	for i := range names {
		names[i] = filename.Fold(m.traits.Substitute(names[i]))
	}
	return strings.Join(names, "/")
}

// subfolder returns the view of a subfolder, given the deleted entries that had its name.
func (v trashView) subfolder(name string, deleted []api.DriveEntry) trashView {
	sub := trashView{byFolder: v.byFolder, path: path.Join(v.path, filename.Fold(name))}
	for _, entry := range deleted {
		if entry.Folder {
			sub.deletedFolderIDs = append(sub.deletedFolderIDs, entry.ID)
		}
	}
	return sub
}

// trashOf reads the trash that applies to a folder: that of the shared folder it is in, or else the user's own.
func (m matcher) trashOf(folder itemID) (trashView, error) {
	driveID := m.Get(folder).Drive.ID
	folderEntry, err := m.feed.client.Stat(m.ctx, driveID, "")
	if err != nil {
		return trashView{}, err
	}

	v := trashView{byFolder: map[string][]api.DriveEntry{}, path: m.foldPath(folderEntry.Path)}
	for entry, err := range m.feed.client.Trash(m.ctx, driveID) {
		if err != nil {
			return v, err
		}
		parentPath := path.Dir(m.foldPath(entry.Path))
		v.byFolder[parentPath] = append(v.byFolder[parentPath], entry)
	}
	return v, nil
}

// deletedFrom returns the deleted entries of a folder by folded name.
func (m matcher) deletedFrom(v trashView) (map[string][]api.DriveEntry, error) {
	entries := slices.Clone(v.byFolder[v.path])
	for _, id := range v.deletedFolderIDs {
		for entry, err := range m.feed.client.List(m.ctx, id) {
			if err != nil {
				return nil, err
			}
			entries = append(entries, entry)
		}
	}

	byName := map[string][]api.DriveEntry{}
	for _, entry := range entries {
		name := filename.Fold(m.traits.Substitute(entry.Name))
		byName[name] = append(byName[name], entry)
	}
	return byName, nil
}

// localChildren yields the readable local entries of a folder.
func (m matcher) localChildren(folder itemID) iter.Seq[syncItem] {
	return func(yield func(syncItem) bool) {
		for _, id := range m.allChildren(local, folder) {
			if localItem := m.Get(id); localItem.Disk.Problem == "" && !yield(localItem) {
				return
			}
		}
	}
}

// findRemoteByName returns the entry of the same kind and name in a folder of the drive, or the zero item.
func (m matcher) findRemoteByName(localItem syncItem, folder itemID) syncItem {
	if folder == 0 {
		return syncItem{}
	}
	for _, id := range m.Children(remote, folder, localItem.On[local].Name) {
		if other := m.Get(id); other.Folder == localItem.Folder && (!other.Has(local) || other.ID == localItem.ID) {
			return other
		}
	}
	return syncItem{}
}

// matchTree matches below the root or a shared folder. Each has its own trash.
func (m matcher) matchTree(top itemID) error {
	if m.allChildren(local, top) == nil {
		return nil
	}
	trash, err := m.trashOf(top)
	if err != nil {
		return err
	}
	return m.matchFolder(top, trash)
}

// matchFolder matches each entry of a local folder with the live or deleted entry of the same name, recursively.
func (m matcher) matchFolder(folder itemID, trash trashView) error {
	deleted, err := m.deletedFrom(trash)
	if err != nil {
		return err
	}

	for localItem := range m.localChildren(folder) {
		if !m.covers(localItem.ID) {
			continue
		}
		name := localItem.On[local].Name
		remoteItem := m.findRemoteByName(localItem, folder)
		deletedWithName := deleted[filename.Fold(name)]
		if localItem.Folder {
			err = m.orPostpone(localItem, func() error {
				return m.matchSubfolder(localItem, remoteItem, trash.subfolder(name, deletedWithName))
			})
		} else {
			m.matchFile(localItem, remoteItem, deletedWithName)
		}
		if err != nil {
			return err
		}
		m.checkpoint()
	}
	return nil
}

// matchSubfolder matches a local folder. It is joined with a shared folder only if it is known to be a copy of it.
func (m matcher) matchSubfolder(localItem, remoteItem syncItem, trash trashView) error {
	if m.postponeIfUnlisted(localItem, remoteItem) {
		return nil
	}
	// The local copy of a shared folder has a marker file, from which sharedID reads the folder's ID.
	if m.only != nil && remoteItem.Drive.Shared && !remoteItem.WasSynced() { // another folder may have got its excluded name
		remoteItem.Drive.NewShare = true
		m.Put(remoteItem)
	}
	isUnjoinedShare := remoteItem.Drive.NewShare && remoteItem.ID != localItem.ID
	if isUnjoinedShare && m.sharedID(localItem.ID) != remoteItem.Drive.ID {
		isCopy, err := m.matchUnmarked(localItem.ID, remoteItem.ID)
		if !isCopy {
			return err
		}
	}

	if remoteItem.ID == 0 {
		if len(trash.deletedFolderIDs) > 0 {
			m.markDeletedInDrive(localItem.ID)
		}
		return m.matchFolder(localItem.ID, trash)
	}
	return m.joinFolders(localItem, remoteItem, trash)
}

// joinFolders merges a local and a remote folder into one item, and matches their children.
func (m matcher) joinFolders(localItem, remoteItem syncItem, trash trashView) error {
	if remoteItem.ID != localItem.ID {
		// Without a synced state on the local item, Join keeps the ID of the remote one.
		m.change(localItem.ID, func(item *syncItem) { item.Synced = reconcile.State{} })
		m.record(reconcile.Step{Kind: reconcile.Join, Item: localItem.ID, Partner: remoteItem.ID})
		m.markShared(remoteItem.ID)
		if m.scanner.pendingScans[localItem.ID] != nil {
			m.scanner.scheduleFolderScan(remoteItem.ID)
		}
	}
	if remoteItem.Drive.Shared {
		return m.matchTree(remoteItem.ID)
	}
	return m.matchFolder(remoteItem.ID, trash)
}

// hasSizeAndDate reports whether a local file has the given size and modification time.
func hasSizeAndDate(localItem syncItem, size, modified int64) bool {
	return localItem.Disk.Size == size && sameDate(localItem.Disk.Stamp, modified)
}

// resemblesRemote reports whether remoteItem exists, and has the size and date of a local file.
func resemblesRemote(localItem, remoteItem syncItem) bool {
	return remoteItem.ID != 0 && hasSizeAndDate(localItem, remoteItem.On[remote].Size, remoteItem.Drive.Modified)
}

// matchFile links a local file with a deleted one that had its path. remoteItem is the file that has this path in
// the drive now, if any. If that is the better match, nothing is done, because the planner joins the two by name.
func (m matcher) matchFile(localItem, remoteItem syncItem, deleted []api.DriveEntry) {
	if localItem.Has(remote) || resemblesRemote(localItem, remoteItem) {
		return
	}

	deletedFiles := slices.DeleteFunc(slices.Clone(deleted), func(e api.DriveEntry) bool { return e.Folder })
	if len(deletedFiles) == 0 {
		return
	}
	best := m.indexOfOriginal(localItem, deletedFiles)
	if best < 0 {
		if remoteItem.ID != 0 {
			return
		}
		best = 0 // the local file may be an older version of this one
	}

	m.feed.updateMetadata(&localItem, deletedFiles[best])
	localItem.Synced.Place = localItem.On[local].Place
	// Guessed makes the Verify step require a matching date too. That protects local originals of files that were
	// uploaded by other means and then deleted. It is not set if this is a copy of a synced folder, because copying may
	// change dates.
	localItem.Drive.Guessed = !m.Copied
	m.Put(localItem)
}

// indexOfOriginal finds the file that has a local file's size and date, or returns -1. Among several, the content decides.
func (m matcher) indexOfOriginal(localItem syncItem, files []api.DriveEntry) int {
	resembles := func(e api.DriveEntry) bool { return hasSizeAndDate(localItem, e.Size, modifiedOf(e)) }
	first := slices.IndexFunc(files, resembles)
	if first < 0 || m.Virtual != nil || !slices.ContainsFunc(files[first+1:], resembles) {
		return first
	}
	f, err := m.root.File(m.path(local, localItem.ID), localItem.Disk.Stamp)
	if err != nil {
		return first // a wrong guess keeps the file
	}
	defer f.Close()
	return max(first, slices.IndexFunc(files, func(e api.DriveEntry) bool {
		return resembles(e) && m.feed.client.Get(m.ctx, e, &comparer{want: io.NewSectionReader(f, 0, e.Size)}, f) == nil
	}))
}

// matchUnmarked handles a local folder that has a shared folder's name, but no marker file. It reports whether all its
// files came from the shared folder, so that joining the two discloses nothing. If not, it links the files that did, so
// that only the others are uploaded to the private drive.
func (m matcher) matchUnmarked(folder, shared itemID) (bool, error) {
	trash, err := m.trashOf(shared)
	if err != nil {
		return false, err
	}
	isCopy, err := m.allCameFromDrive(folder, shared, trash, false /* link */)
	if isCopy || err != nil {
		return isCopy, err
	}
	return m.allCameFromDrive(folder, shared, trash, true /* link */)
}

// allCameFromDrive reports whether each file below a local folder has the size and date of a version of the file at the
// same path below counterpart. With shouldLink, it also links the files that do.
func (m matcher) allCameFromDrive(folder, counterpart itemID, trash trashView, shouldLink bool) (bool, error) {
	if f, hasFailed := m.feed.failedLists[counterpart]; hasFailed {
		return false, errors.New(f.reason)
	}
	deleted, err := m.deletedFrom(trash)
	if err != nil {
		return false, err
	}

	allCame := true
	for _, id := range m.allChildren(local, folder) {
		localItem := m.Get(id)
		name := localItem.On[local].Name
		remoteItem := m.findRemoteByName(localItem, counterpart)
		deletedWithName := deleted[filename.Fold(name)]
		var cameFromDrive bool
		switch {
		case localItem.Disk.Problem != "":
			cameFromDrive = localItem.Disk.Problem == problemLink || localItem.Disk.Problem == problemSpecial // never uploaded
		case localItem.Folder:
			cameFromDrive, err = m.allCameFromDrive(id, remoteItem.ID, trash.subfolder(name, deletedWithName), shouldLink)
		default:
			cameFromDrive, err = m.resemblesAnyVersion(localItem, remoteItem, deletedWithName)
		}

		switch {
		case err != nil:
			return false, err
		case !cameFromDrive && !shouldLink:
			return false, nil
		case !cameFromDrive:
			allCame = false
		case shouldLink:
			m.linkToShared(localItem, remoteItem, deletedWithName)
		}
	}
	return allCame, nil
}

// linkToShared records that a local entry belongs to a shared folder with which its parent is not joined.
func (m matcher) linkToShared(localItem, remoteItem syncItem, deleted []api.DriveEntry) {
	switch {
	case localItem.Disk.Problem != "" || localItem.Has(remote): // unreadable, or linked already
	case localItem.Folder:
		m.markDeletedInDrive(localItem.ID)
	case remoteItem.ID != 0:
		m.link(localItem, remoteItem)
	default:
		m.matchFile(localItem, remoteItem, deleted)
	}
}

// markDeletedInDrive makes a folder that exists only locally count as deleted in the drive. The planner keeps it if
// anything in it is kept.
func (t *trees) markDeletedInDrive(folder itemID) {
	t.change(folder, func(localItem *syncItem) { localItem.Synced.Place = localItem.On[local].Place })
}

// resemblesAnyVersion reports whether a local file has the size and date of a version of a live or deleted file with
// the same name.
func (m matcher) resemblesAnyVersion(localItem, remoteItem syncItem, deleted []api.DriveEntry) (bool, error) {
	if resemblesRemote(localItem, remoteItem) {
		return true, nil
	}

	candidates := append(slices.Clone(deleted), api.DriveEntry{ID: remoteItem.Drive.ID})
	for _, candidate := range candidates {
		if candidate.ID == "" || candidate.Folder {
			continue
		}
		resp, err := m.feed.client.Versions(m.ctx, candidate.ID)
		if err != nil && !driveapi.IsGone(err) {
			return false, err
		}
		for _, v := range resp.Versions {
			if v.Size == localItem.Disk.Size && hasDateOf(localItem, v) {
				return true, nil
			}
		}
	}
	return false, nil
}

// localOnly yields the items that are still without a counterpart.
func (m matcher) localOnly() iter.Seq[syncItem] {
	return func(yield func(syncItem) bool) {
		for localItem := range m.all() {
			if !isNewLocally(localItem) || localItem.Disk.Problem != "" || !m.covers(localItem.ID) {
				continue
			}
			where := localItem.On[local].Place
			nameInDrive := m.Children(remote, where.Parent, where.Name) != nil
			if !nameInDrive && !yield(localItem) {
				return
			}
		}
	}
}

// isNewLocally reports whether an item exists only on the disk, and has never been synced.
func isNewLocally(item syncItem) bool {
	return item.Has(local) && !item.Has(remote) && !item.WasSynced()
}

// matchMovedShared finds the copies of shared folders that were renamed, or that the user has lost. They must not be
// uploaded to the private drive.
func (m matcher) matchMovedShared() error {
	for localItem := range m.localOnly() {
		if !localItem.Folder {
			continue
		}
		driveID := m.sharedID(localItem.ID)
		remoteItem := m.byDriveID(driveID)
		switch {
		case driveID == "" || remoteItem.Has(local): // not the copy of a shared folder, or that has another copy
		case remoteItem.ID == 0: // the user has lost access
			localItem.Drive = reconcile.Drive{ID: driveID, Shared: true}
			m.Put(localItem)
		case remoteItem.Drive.Shared:
			if err := m.joinShared(localItem, remoteItem); err != nil {
				return err
			}
		}
	}
	return nil
}

// joinShared joins a shared folder with its marked copy.
func (m matcher) joinShared(localItem, remoteItem syncItem) error {
	if m.postponeIfUnlisted(localItem, remoteItem) {
		return nil
	}
	return m.orPostpone(localItem, func() error { return m.joinFolders(localItem, remoteItem, trashView{}) })
}

// link merges a local file and a drive file into one item, which counts as moved if their places differ.
func (t *trees) link(localItem, remoteItem syncItem) {
	t.record(reconcile.Step{Kind: reconcile.Join, Item: localItem.ID, Partner: remoteItem.ID})
	t.change(remoteItem.ID, func(joined *syncItem) {
		joined.Synced.Place = localItem.On[local].Place
		joined.Drive.Guessed = true
		joined.Unverified = true
	})
	t.checkpoint()
}

// markPathDeletedInDrive calls markDeletedInDrive for a folder and its ancestors, up to the first that the drive has.
func (t *trees) markPathDeletedInDrive(folder itemID) {
	item := t.Get(folder)
	for !item.Has(remote) && !item.Drive.Shared {
		t.markDeletedInDrive(item.ID)
		item = t.Get(item.On[local].Parent)
	}
}
