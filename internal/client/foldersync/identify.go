package foldersync

import (
	"errors"
	"io/fs"
	"strings"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// This file decides whether an entry that the scanner finds on the disk is an item (a tracked file or folder) that is
// already known, so that a move is not synced as a deletion and a new upload. A place is a parent folder and a name. An
// item's On[local] is where it was last seen on the disk, and Synced is where it was when it was last in sync.

// maxDisplaced bounds the memory for a scan in which all files have new inodes.
const maxDisplaced = 10_000

// identify returns the item for a directory entry, or a new item. existing is the item that was at its place.
//
// A folder is identified by its inode. A file is identified by its name first, because editors save by putting a new
// inode under the name, and keep the old one as a backup. The exception is a file that was filed elsewhere.
func (s *scanner) identify(where place, existing syncItem, info localfs.Info) syncItem {
	isFolder := info.Mode.IsDir()
	sameKind := existing.ID != 0 && existing.Folder == isFolder
	if sameKind && (!isFolder || existing.Disk.Identity == info.Identity) {
		return existing
	}

	// Look for a file that was last synced under this name.
	for _, id := range s.Children(remote, where.Parent, where.Name) {
		item := s.Get(id)
		if isFolder || item.Folder || item.Synced.Place != where || s.isFiling(where, item.On[local].Place) {
			continue
		}
		if item.Has(local) { // the file that was renamed away becomes a new item
			s.scheduleScan(item.On[local].Parent, item.On[local].Name)
		}
		return item
	}

	if moved := s.movedHere(where, info); moved.ID != 0 {
		return moved
	}

	if old, ok := s.displaced[info.Identity]; ok && !isFolder && isSameInode(old, info) && s.isFiling(old.On[local].Place, where) {
		delete(s.displaced, info.Identity)
		s.scheduleScan(old.On[local].Parent, old.On[local].Name) // the file that is there now becomes a new item
		return s.Get(old.ID)
	}

	// For a new hard link, the first link's folder gets no event.
	if linked := s.byIdentity(info.Identity); linked.Has(local) && !isFolder {
		s.scheduleScan(linked.On[local].Parent, linked.On[local].Name)
	}
	return syncItem{ID: s.NewID(), Folder: isFolder}
}

// isFiling reports whether a file's move is the user's. An editor's backup stays in its folder or gets a suffix, and never
// crosses the boundary of a shared folder. The links of a filed file must not serve the next file that gets its old name.
func (s *scanner) isFiling(from, to place) bool {
	if from.Parent == to.Parent || !s.reachable(from.Parent) || !s.reachable(to.Parent) {
		return false
	}
	hasBackupName := to.Name != from.Name && strings.HasPrefix(to.Name, from.Name)
	return !hasBackupName || reconcile.ShareOf(s, local, from.Parent) != reconcile.ShareOf(s, local, to.Parent)
}

// isSameInode checks an item that has the identity of info, which is an inode and a birth time (Born). Without a birth time, a
// new file may have reused the inode, so the size and modification time must match too.
func isSameInode(item syncItem, info localfs.Info) bool {
	return info.Born != 0 || !item.Folder && item.Disk.WithoutCtime() == info.WithoutCtime()
}

// movedHere returns the item that was moved to a place, or the zero item.
func (s *scanner) movedHere(where place, info localfs.Info) syncItem {
	isFolder := info.Mode.IsDir()
	item := s.byIdentity(info.Identity)
	// The lookup must have found an item (its ID is 0 otherwise) that is not the root.
	isCandidate := item.ID > reconcile.Root && item.Folder == isFolder
	switch {
	case isCandidate && isSameInode(item, info) && s.hasMoved(item, where):
		return item
	case isFolder:
		return syncItem{}
	}
	return s.renamedFrom(where)
}

// noteReplacement is called with the item that identify has returned, in case another inode has taken its name. The old inode
// may still turn up elsewhere. The new one may be that of another item, whose links must survive its deletion.
func (s *scanner) noteReplacement(item syncItem, where place, info localfs.Info) {
	isKnown := item.Has(local) || item.Has(remote)
	if item.Folder || !isKnown || item.Disk.Identity == info.Identity {
		return
	}
	if item.On[local].Place == where && item.WasSynced() && len(s.displaced) < maxDisplaced {
		s.displaced[item.Disk.Identity] = item
	}
	if moved := s.movedHere(where, info); moved.ID != 0 && moved.ID != item.ID {
		moved.Disk.MovedOnto = item.ID
		s.Put(moved)
	}
}

// renamedFrom returns the file that was renamed to a place, as the watcher reports it. The inode does not identify
// a file that was also saved through a temporary one since the last scan.
func (s *scanner) renamedFrom(where place) syncItem {
	destination := localfs.Event{Folder: s.Get(where.Parent).Disk.Identity, Name: where.Name}
	for _, from := range s.renames[destination] {
		oldPlace := place{Parent: s.byIdentity(from.Folder).ID, Name: from.Name}
		if oldPlace.Parent == 0 {
			continue
		}
		for _, id := range s.Children(remote, oldPlace.Parent, oldPlace.Name) {
			item := s.Get(id)
			current := item.On[local].Place
			// limbo is the parent of items that have left their place and have not been found again.
			notElsewhere := current == oldPlace || current.Parent == limbo || !item.Has(local)
			if !item.Folder && item.Synced.Place == oldPlace && notElsewhere && s.isFree(oldPlace) {
				return item
			}
		}
	}
	return syncItem{}
}

// isFree reports whether nothing exists at a place on the disk.
func (s *scanner) isFree(where place) bool {
	dir, err := s.open(where.Parent)
	if err != nil {
		return false
	}
	defer dir.Close()
	_, err = dir.Lookup(where.Name)
	return errors.Is(err, fs.ErrNotExist)
}

// hasMoved reports whether an item whose inode was found at newPlace has really moved there. The alternatives are a
// hard link and an editor's backup.
func (s *scanner) hasMoved(item syncItem, newPlace place) bool {
	if item.Folder {
		// A folder cannot have moved into itself.
		for id := newPlace.Parent; id != 0; id = s.Get(id).On[local].Parent {
			if id == item.ID {
				return false
			}
		}
		return true
	}

	// A file has moved only if no file has its old name, or if it was filed.
	dir, err := s.open(item.On[local].Parent)
	if err != nil {
		s.scheduleScan(item.On[local].Parent, item.On[local].Name) // check again once the old folder is found
		return true
	}
	defer dir.Close()
	info, err := dir.Lookup(item.On[local].Name)
	if err == nil && info.Identity != item.Disk.Identity && s.isFiling(item.On[local].Place, newPlace) {
		s.scheduleScan(item.On[local].Parent, item.On[local].Name)
		return true
	}
	return errors.Is(err, fs.ErrNotExist) || err == nil && info.Mode.IsDir()
}
