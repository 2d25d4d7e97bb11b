package foldersync

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/format/filename"
)

// Files and folders that match the ignore rules are not synced. This file tracks them on both sides, local (the disk)
// and remote (the drive), so that "valise status" can list them.
//
// A synced folder has three identifiers:
//   - Its item ID, item.ID, is its key in the sync state.
//   - Its drive ID, item.Drive.ID, is assigned by the server.
//   - Its localfs.Identity is based on its inode.

const (
	reasonIgnoredLocal  = "it is not uploaded, because its name is ignored on this computer"
	reasonIgnoredRemote = "it is only in the drive, because its name is ignored on this computer"
)

// addIgnoredRemote records an ignored remote entry. where holds its name and its parent's item ID.
func (t *trees) addIgnoredRemote(driveID string, where place) {
	t.change(where.Parent, func(item *syncItem) { item.Drive.HasIgnored = true })
	// The value is the parent's drive ID and the name, separated by a zero byte.
	value := t.Get(where.Parent).Drive.ID + "\x00" + where.Name
	t.setError(t.bucket[ignoredRemote].Put([]byte(driveID), []byte(value)))
}

// ignoredPlace returns the place of an ignored remote entry.
func (t *trees) ignoredPlace(driveID string) (where place, isIgnored bool) {
	parentDriveID, name, isIgnored := strings.Cut(string(t.bucket[ignoredRemote].Get([]byte(driveID))), "\x00")
	return place{Parent: t.byDriveID(parentDriveID).ID, Name: name}, isIgnored
}

func (t *trees) removeIgnoredRemote(driveID string) {
	t.setError(t.bucket[ignoredRemote].Delete([]byte(driveID)))
}

// listIgnoredRemote returns up to maxListed ignored remote entries. It forgets those whose parent is gone.
func (t *trees) listIgnoredRemote() (notes []Note) {
	var orphanDriveIDs []string
	for driveID, value := range t.rows(ignoredRemote, nil, nil) {
		parentDriveID, name, _ := strings.Cut(string(value), "\x00")
		parentPath := t.path(remote, t.byDriveID(parentDriveID).ID)
		if parentPath == "" {
			orphanDriveIDs = append(orphanDriveIDs, string(driveID))
			continue
		}
		notes = append(notes, Note{path.Join(parentPath, name), reasonIgnoredRemote})
		if len(notes) == maxListed {
			break
		}
	}

	for _, driveID := range orphanDriveIDs {
		t.removeIgnoredRemote(driveID)
	}
	slices.SortFunc(notes, byPath)
	return notes
}

func byPath(a, b Note) int { return strings.Compare(a.Path, b.Path) }

// listIgnoredLocal returns up to maxListed ignored local entries. Only their folders are remembered, so that memory
// does not grow with the number of ignored files.
func (s *scanner) listIgnoredLocal() (notes []Note) {
	byInode := func(a, b localfs.Identity) int { return cmp.Compare(a.Inode, b.Inode) }
	for _, identity := range slices.SortedFunc(maps.Keys(s.foldersWithIgnored), byInode) {
		if len(notes) >= maxListed {
			break
		}
		folderItemID := s.byIdentity(identity).ID
		found, err := s.ignoredIn(folderItemID, maxListed-len(notes))
		// Forget a folder that has no ignored entries left, or can no longer be reached from the root. Any other read
		// error may be temporary, so the folder is then tried again next time.
		if len(found) == 0 && (err == nil || !s.reachable(folderItemID)) {
			delete(s.foldersWithIgnored, identity)
		}
		notes = append(notes, found...)
	}
	slices.SortFunc(notes, byPath)
	return notes
}

// ignoredIn lists up to limit ignored entries of one folder, except Valise's own files and those of file managers.
func (s *scanner) ignoredIn(folder itemID, limit int) (notes []Note, err error) {
	dir, err := s.open(folder)
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	names, err := dir.Names()
	dirPath := s.path(local, folder)
	for _, name := range names {
		// NotepadName is the ignore file's name with the ".txt" that Windows Notepad appends.
		isIgnoreFile := filename.Same(name, ignore.FileName) || filename.Same(name, ignore.NotepadName)
		isOwnFile := folder == reconcile.Root && (name == metaDirName || isIgnoreFile)
		if isOwnFile || ignore.IsJunk(name) {
			continue
		}
		// Avoid the system call unless the name is ignored as a file or as a folder.
		const asFile, asFolder = false, true
		if !s.rules.Match(dirPath, name, asFile) && !s.rules.Match(dirPath, name, asFolder) {
			continue
		}
		info, err := dir.Lookup(name)
		if err == nil && s.rules.Match(dirPath, name, info.Mode.IsDir()) {
			notes = append(notes, Note{path.Join(dirPath, name), reasonIgnoredLocal})
		}
		if len(notes) == limit {
			break
		}
	}
	return notes, err
}
