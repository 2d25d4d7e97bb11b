package foldersync

import (
	"path"
	"slices"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// This file decides which tracked folder an entry on the disk is. identify.go does that for files.

// movedFolder returns the folder that was moved to a place, or the zero item.
func (s *scanner) movedFolder(parent scanDir, where place, info localfs.Info) syncItem {
	item := s.byIdentity(info.Identity)
	if item.ID <= reconcile.Root || !item.Folder {
		return syncItem{}
	}
	for id := where.Parent; id != 0; id = s.Get(id).On[local].Parent {
		if id == item.ID { // a folder cannot have moved into itself
			return syncItem{}
		}
	}
	if !s.diskTraits.WeakIdentities {
		return item
	}

	// A new folder may have reused the inode.
	wasRenamed := slices.ContainsFunc(s.renames, func(r localfs.Rename) bool {
		return r.From.Name == item.On[local].Name && r.To == eventOf(parent.Dir, where.Name)
	})
	if wasRenamed || s.holdsFileOf(parent.Dir, where.Name, item) {
		return item
	}
	return syncItem{}
}

// holdsFileOf reports whether a path leads to a file, or to a folder that has one of a folder's files.
func (s *scanner) holdsFileOf(dir *localfs.Dir, relPath string, item syncItem) bool {
	info, err := dir.Lookup(relPath)
	if err != nil || !item.Folder {
		return err == nil && s.isSameFile(item, info)
	}
	return slices.ContainsFunc(s.allChildren(local, item.ID), func(id itemID) bool {
		child := s.Get(id)
		return s.holdsFileOf(dir, path.Join(relPath, child.On[local].Name), child)
	})
}
