package foldersync

import (
	"context"
	"io/fs"
	"maps"
	"slices"

	"github.com/fxamacker/cbor/v2"
	"go.etcd.io/bbolt"

	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/client/placeholder"
)

// A FolderIndex holds the entries that an incomplete folder is about to receive, by name. It is taken from the saved
// state, so some of them may have been created since. The mount may change any name that the folder's current index lacks.
type FolderIndex map[string]IndexEntry

// An IndexEntry describes a file or folder as the engine will create it.
type IndexEntry struct {
	ID       uint64 // unique within the state
	Name     string
	Mode     fs.FileMode
	Size     int64
	Modified int64               // Unix nanoseconds
	Version  placeholder.Version // of a folder, only File is set
}

// Index returns a folder's index, limited to one name if that is set. It returns nil if the folder is complete, or if its
// names are not known yet. A folder that has not been created needs its driveID. Index does not wait for the engine, and
// also works while none is running.
func (v *Virtual) Index(folder localfs.Identity, driveID, name string) (index FolderIndex) {
	if v.IsComplete(folder) {
		return nil
	}
	err := v.folder.db.View(func(tx *bbolt.Tx) error {
		s := &state{db: v.folder.db, tx: tx}
		for _, i := range []int{metaBucket, itemBucket, remoteNames, inodes, driveIDs} {
			if s.bucket[i] = tx.Bucket([]byte{byte(i)}); s.bucket[i] == nil {
				return nil
			}
		}
		index = v.readIndex(s, folder, driveID, name)
		return s.err
	})
	if err != nil { // the caller waits for the engine, which reports the cause
		return nil
	}
	return index
}

// IndexVersion changes whenever an index may have changed.
func (v *Virtual) IndexVersion() int {
	tx, err := v.folder.db.Begin(false /* writable */)
	if err != nil { // the sync has ended
		return -1
	}
	defer tx.Rollback()
	return tx.ID()
}

func (v *Virtual) readIndex(s *state, identity localfs.Identity, driveID, name string) FolderIndex {
	var saved struct {
		Format    int
		Unmatched bool
	}
	if cbor.Unmarshal(s.bucket[metaBucket].Get([]byte("meta")), &saved) != nil || saved.Format != stateFormat || saved.Unmatched {
		return nil
	}
	folder := s.byIdentity(identity)
	if folder.ID == 0 {
		folder = s.byDriveID(driveID)
		if folder.Drive.Shared { // the mount needs its identity to find out whether it is read-only
			return nil
		}
	}
	if !folder.Has(remote) || folder.Drive.Unlisted {
		return nil
	}

	index := FolderIndex{}
	for _, id := range s.Children(remote, folder.ID, name) {
		if item := s.Get(id); isUncreated(item) {
			index[item.On[remote].Name] = indexEntry(item, v.folder.Umask)
		}
	}
	return index
}

// want makes the engine create an entry before the rest of its folder. It reports whether the name is new.
func (l *firstListing) want(r *folderRequest, name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := r.wanted[name]; known {
		return false
	}
	r.wanted[name] = true
	r.wantsMore.Store(true)
	return true
}

func (l *firstListing) wantedNames(r *folderRequest) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Keys(r.wanted)), func(name string) bool { return !r.wanted[name] })
}

func (l *firstListing) unwant(r *folderRequest, name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.wanted[name] = false
}

// addWantedEntries starts to create the entries that programs are waiting for, and hands over those that exist.
func (e *engine) addWantedEntries(ctx context.Context, r *folderRequest, folder itemID) error {
	created := false
	for _, name := range e.Virtual.listing.wantedNames(r) {
		entries := e.Children(remote, folder, name)
		if i := slices.IndexFunc(entries, e.isMissing); i >= 0 {
			e.addEntry(ctx, entries[i])
		} else {
			e.Virtual.listing.unwant(r, name)
			created = true
		}
	}
	if !created {
		return nil
	}
	return e.saveIfChanged() // removes them from the index
}

func indexEntry(item syncItem, umask fs.FileMode) IndexEntry {
	entry := IndexEntry{ID: uint64(item.ID), Name: item.On[remote].Name, Modified: item.Drive.Modified}
	if item.Folder {
		entry.Mode = fs.ModeDir | 0o777&^umask
		entry.Version.File = item.Drive.ID
		return entry
	}
	entry.Mode = withExecutable(0o666&^umask, item.Drive.Executable)
	entry.Size = item.On[remote].Size
	entry.Version = remoteVersion(item)
	return entry
}
