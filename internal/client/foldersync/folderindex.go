package foldersync

import (
	"io/fs"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/client/placeholder"
)

// minIndexSize is the number of missing entries from which a folder gets an index. Creating fewer takes only a few
// hundredths of a second, and a complete folder can also be changed offline.
const minIndexSize = 100

// A FolderIndex holds the entries that an incomplete folder is about to receive, sorted by name. It is taken from the
// saved state, and is never modified. Some of its entries may have been created since.
type FolderIndex []IndexEntry

// An IndexEntry describes a file or folder as the engine will create it.
type IndexEntry struct {
	ID       uint64 // unique within the state
	Name     string
	Mode     fs.FileMode
	Size     int64
	Modified int64               // Unix nanoseconds
	Version  placeholder.Version // of a file
}

// Find returns the entry with a name.
func (index FolderIndex) Find(name string) (IndexEntry, bool) {
	i, found := slices.BinarySearchFunc(index, name, func(entry IndexEntry, name string) int {
		return strings.Compare(entry.Name, name)
	})
	if !found {
		return IndexEntry{}, false
	}
	return index[i], true
}

// Index returns a folder's index. It returns nil if the folder is complete, or if its names are not known yet.
func (v *Virtual) Index(folder localfs.Identity) FolderIndex {
	if !v.inFirstListing() {
		return nil
	}
	v.listing.mu.Lock()
	defer v.listing.mu.Unlock()
	return v.listing.indexes[folder]
}

// publishIndex lets the mount show a folder's missing entries before they are created. The state must be saved, so
// that the same names can be shown after a crash.
func (e *engine) publishIndex(r *folderRequest, missing []itemID) {
	if len(missing) == 0 || len(missing) < minIndexSize && e.isOnline() {
		return
	}
	index := make(FolderIndex, len(missing))
	for i, id := range missing {
		index[i] = e.indexEntry(e.Get(id))
	}
	slices.SortFunc(index, func(a, b IndexEntry) int { return strings.Compare(a.Name, b.Name) })
	index = slices.CompactFunc(index, func(a, b IndexEntry) bool { return a.Name == b.Name })

	listing := &e.Virtual.listing
	listing.mu.Lock()
	defer listing.mu.Unlock()
	if listing.indexes == nil {
		listing.indexes = map[localfs.Identity]FolderIndex{}
	}
	listing.indexes[r.folder] = index
	select {
	case <-r.indexed:
	default:
		close(r.indexed)
	}
}

func (e *engine) indexEntry(item syncItem) IndexEntry {
	entry := IndexEntry{ID: uint64(item.ID), Name: item.On[remote].Name, Modified: item.Drive.Modified}
	if item.Folder {
		entry.Mode = fs.ModeDir | 0o777&^e.Umask
		return entry
	}
	entry.Mode = withExecutable(0o666&^e.Umask, item.Drive.Executable)
	entry.Size = item.On[remote].Size
	entry.Version = remoteVersion(item)
	return entry
}
