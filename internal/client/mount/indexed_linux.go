package mount

import (
	"context"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// During the first listing, a folder is listed from its index in the sync state until its placeholders have
// been created. The node of an indexed entry has no backing file at first, and can only be read. It
// adopts that file later, and keeps its inode number, because programs such as cp fail if that changes between a stat
// and an open.

// indexedInodeBase is above the inode numbers of local file systems, and below those that go-fuse assigns.
const indexedInodeBase = 1 << 62

func fileTypeOf(entry foldersync.IndexEntry) uint32 {
	if entry.Mode.IsDir() {
		return unix.S_IFDIR
	}
	return unix.S_IFREG
}

func indexedAttr(entry *foldersync.IndexEntry) fuse.Attr {
	attr := fuse.Attr{
		Size:    uint64(entry.Size),
		Blocks:  (uint64(entry.Size) + 511) / 512,
		Blksize: blockSize,
		Mode:    fileTypeOf(*entry) | uint32(entry.Mode.Perm()),
		Nlink:   1,
		Owner:   processOwner,
	}
	modified := time.Unix(0, entry.Modified)
	attr.SetTimes(&modified, &modified, &modified)
	return attr
}

var processOwner = fuse.Owner{Uid: uint32(os.Geteuid()), Gid: uint32(os.Getegid())}

// lookupIndexed returns the inode of an entry in this folder's index.
func (n *node) lookupIndexed(ctx context.Context, entry foldersync.IndexEntry, out *fuse.EntryOut) *fs.Inode {
	child := &node{fileSystem: n.fileSystem, indexed: &entry}
	out.Attr = indexedAttr(&entry)
	child.firstTimes = newFirstTimes(&out.Attr)
	n.showAccess(n.identity(), &out.Attr)

	// go-fuse returns the existing node if it has one with the same ID. The generation differs if the entry has been
	// moved since, or is a file that has been changed.
	generation := n.StableAttr().Ino
	if !entry.Mode.IsDir() {
		generation += uint64(entry.Modified + entry.Size)
	}
	id := fs.StableAttr{Mode: fileTypeOf(entry), Ino: indexedInodeBase + entry.ID, Gen: generation}
	return n.NewInode(ctx, child, id)
}

// index returns this folder's index, as foldersync.Virtual.Index does.
func (n *node) index(name string) foldersync.FolderIndex {
	if n.indexed == nil {
		return n.virtual.Index(n.identity(), "", name)
	}
	return n.virtual.Index(n.identity(), n.indexed.Version.File, name)
}

// isOnlyIndexed reports whether the node still stands for an entry of an index.
func (n *node) isOnlyIndexed() bool {
	if n.indexed == nil || n.backingID.Load() != nil {
		return false
	}
	name, parent := n.Parent()
	return parent != nil && parent.Operations().(*node).index(name)[name].ID == n.indexed.ID
}

// awaitBacking waits until an indexed node and its ancestors have their backing files. It returns ESTALE if the entry has
// changed in the drive meanwhile.
func (n *node) awaitBacking(ctx context.Context) unix.Errno {
	if n.indexed == nil {
		return 0
	}
	if name, parent := n.Parent(); parent != nil {
		if errno := parent.Operations().(*node).awaitCreated(ctx, name); errno != 0 {
			return errno
		}
	}
	if n.backingID.Load() != nil {
		return 0
	}
	return withPinned(n.pin, func(int) error { return nil })
}

// adopt makes a file the backing file of an indexed node that has none, if it is the file that the index described.
func (n *node) adopt(identity localfs.Identity, attr *fuse.Attr) {
	if n.indexed == nil || n.backingID.Load() != nil || attr.Mode&unix.S_IFMT != n.Mode() {
		return
	}
	sameVersion := attr.Size == uint64(n.indexed.Size) && attr.ModTime().UnixNano() == n.indexed.Modified
	if !attr.IsDir() && !sameVersion {
		return
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	if n.backingID.CompareAndSwap(nil, &identity) {
		n.adopters[identity.Inode] = n
	}
}

// adopterOf returns the indexed node that has adopted the backing file with an inode number, or nil.
func (fsys *fileSystem) adopterOf(inode uint64) *node {
	fsys.mu.Lock()
	defer fsys.mu.Unlock()
	return fsys.adopters[inode]
}

// An indexedHandle is a file that was opened for reading before it had a backing file. It reads the version in the index, until
// another process has opened the backing file, and may have changed it.
type indexedHandle struct {
	early handle // has no file

	mu      sync.Mutex
	backing *handle
}

// backingHandle returns nil while there is no backing file, or if the sync engine has replaced it.
func (h *indexedHandle) backingHandle() *handle {
	h.mu.Lock()
	defer h.mu.Unlock()
	if n := h.early.node; h.backing == nil && n.backingID.Load() != nil {
		if opened, errno := n.openHandle(unix.O_RDONLY); errno == 0 {
			h.backing = opened
		}
	}
	return h.backing
}

// Read implements fs.FileReader.
func (h *indexedHandle) Read(ctx context.Context, dest []byte, offset int64) (fuse.ReadResult, unix.Errno) {
	if backing := h.backingHandle(); backing != nil {
		return backing.Read(ctx, dest, offset)
	}
	return h.early.readVersion(ctx, h.early.node.indexed.Version, dest, offset)
}

// Fsync has nothing to flush, unless the backing file is open.
func (h *indexedHandle) Fsync(ctx context.Context, flags uint32) unix.Errno {
	if backing := h.backingHandle(); backing != nil {
		return backing.Fsync(ctx, flags)
	}
	return 0
}

// Release implements fs.FileReleaser.
func (h *indexedHandle) Release(ctx context.Context) unix.Errno {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.early.node.earlyReaders.Add(-1)
	if h.backing == nil {
		return 0
	}
	return h.backing.Release(ctx)
}

// An indexListing is an open folder that was incomplete when it was opened.
type indexListing struct {
	node    *node
	entries []fuse.DirEntry
	next    int

	index   foldersync.FolderIndex
	version int // of the saved state, before index was read
}

// load combines the entries of the index with those of the backing folder.
func (l *indexListing) load(ctx context.Context) unix.Errno {
	// The index is read first. An entry that has left it is in the backing folder.
	l.version = l.node.virtual.IndexVersion()
	index, errno := l.node.awaitNames(ctx, "")
	if errno != 0 {
		return errno
	}
	l.index = index
	l.entries = make([]fuse.DirEntry, 0, len(index))
	for _, name := range slices.Sorted(maps.Keys(index)) {
		l.entries = append(l.entries, fuse.DirEntry{Name: name, Mode: fileTypeOf(index[name]), Ino: indexedInodeBase + index[name].ID})
	}

	mayLackBacking := l.node.isOnlyIndexed()
	local, errno := l.node.openListing()
	if errno == unix.ESTALE && mayLackBacking {
		l.entries = append(l.entries, fuse.DirEntry{Name: ".", Mode: unix.S_IFDIR}, fuse.DirEntry{Name: "..", Mode: unix.S_IFDIR})
		return 0
	}
	if errno != 0 {
		return errno
	}
	defer local.Releasedir(ctx, 0)
	for {
		entry, errno := local.Readdirent(ctx)
		if entry == nil || errno != 0 {
			return errno
		}
		if _, isIndexed := index[entry.Name]; !isIndexed {
			l.entries = append(l.entries, *entry)
		}
	}
}

// Readdirent returns the next entry.
func (l *indexListing) Readdirent(context.Context) (*fuse.DirEntry, unix.Errno) {
	if l.next >= len(l.entries) {
		return nil, 0
	}
	entry := l.entries[l.next]
	l.next++
	entry.Off = uint64(l.next)
	return &entry, 0
}

// Seekdir sets the position. Rewinding also reads the folder again, as POSIX requires.
func (l *indexListing) Seekdir(ctx context.Context, offset uint64) unix.Errno {
	l.next = int(min(offset, uint64(len(l.entries))))
	if offset == 0 {
		return l.load(ctx)
	}
	return 0
}

// Lookup returns the inode of a listed entry, for READDIRPLUS.
func (l *indexListing) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, unix.Errno) {
	if entry, ok := l.index[name]; ok && l.version == l.node.virtual.IndexVersion() {
		return l.node.lookupIndexed(ctx, entry, out), 0
	}
	return l.node.Lookup(ctx, name, out)
}

// Fsyncdir flushes the backing folder.
func (l *indexListing) Fsyncdir(ctx context.Context, flags uint32) unix.Errno {
	if l.node.isOnlyIndexed() {
		return 0
	}
	local, errno := l.node.openListing()
	if errno != 0 {
		return errno
	}
	defer local.Releasedir(ctx, 0)
	return local.Fsyncdir(ctx, flags)
}
