package foldersync

import (
	"context"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/client/placeholder"
)

// minIndexSize is the number of missing entries from which a folder gets an index. Creating fewer takes only a few
// hundredths of a second, and a complete folder can also be changed offline.
const minIndexSize = 100

// A FolderIndex holds the entries that an incomplete folder is about to receive, sorted by name. It is taken from the
// saved state, and is never modified. Some of its entries may have been created since. The mount may change any name that
// the folder's current index lacks.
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

// want returns a channel that is closed when a name has left its folder's index, or nil if the index lacks it already.
func (l *firstListing) want(r *folderRequest, name string) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, isIndexed := l.indexes[r.folder].Find(name); !isIndexed {
		return nil
	}
	if r.wanted[name] == nil {
		r.wanted[name] = make(chan struct{})
		r.wantsMore.Store(true)
	}
	return r.wanted[name]
}

func (l *firstListing) wantedNames(r *folderRequest) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(r.wanted))
}

// unindex replaces a folder's index with one that lacks some wanted names.
func (l *firstListing) unindex(r *folderRequest, names []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if index := l.indexes[r.folder]; index != nil {
		l.indexes[r.folder] = slices.DeleteFunc(slices.Clone(index), func(e IndexEntry) bool { return slices.Contains(names, e.Name) })
	}
	for _, name := range names {
		close(r.wanted[name])
		delete(r.wanted, name)
	}
}

// addWantedEntries starts to create the entries that programs are waiting for, and hands over those that exist.
func (e *engine) addWantedEntries(ctx context.Context, r *folderRequest, folder itemID) error {
	var created []string
	for _, name := range e.Virtual.listing.wantedNames(r) {
		entries := e.Children(remote, folder, name)
		if i := slices.IndexFunc(entries, e.isMissing); i >= 0 {
			e.addEntry(ctx, entries[i])
		} else {
			created = append(created, name)
		}
	}
	if len(created) == 0 {
		return nil
	}
	// Save first. After a crash, a change to an entry that the state lacks would look like a conflict.
	if err := e.saveIfChanged(); err != nil {
		return err
	}
	e.Virtual.listing.unindex(r, created)
	return nil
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
