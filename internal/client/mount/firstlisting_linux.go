package mount

import (
	"context"
	"os"
	"path"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// During the first listing of the drive, a folder in the backing folder may be incomplete: it lacks some of the drive's
// names. An operation first waits here until the sync engine has created the entries that it changes. One that only reads
// can use an index instead (indexed_linux.go).

// prepareChange waits until this node has its backing file and, if it is a folder, is complete.
func (n *node) prepareChange(ctx context.Context) unix.Errno {
	if errno := n.awaitBacking(ctx); errno != 0 {
		return errno
	}
	if n.IsDir() && !n.virtual.IsComplete(n.identity()) {
		if errno := n.awaitFolder(ctx, n.identity(), n.path()); errno != 0 {
			return errno
		}
	}
	n.showRealTimes()
	return 0
}

// prepareEntryChange waits until the entry name in this folder exists, unless the drive has none.
func (n *node) prepareEntryChange(ctx context.Context, name string) unix.Errno {
	if errno := n.awaitCreated(ctx, name); errno != 0 {
		return errno
	}
	n.showRealTimes()
	return 0
}

// awaitCreated waits until the sync engine has created this folder and one of its entries, or has found that there is none.
func (n *node) awaitCreated(ctx context.Context, name string) unix.Errno {
	if errno := n.awaitBacking(ctx); errno != 0 || n.virtual.IsComplete(n.identity()) {
		return errno
	}
	return n.awaitEngine(ctx, n.path(), func(ctx context.Context) error { return n.virtual.AwaitEntry(ctx, n.identity(), name) })
}

// awaitNames waits until this folder's names are known. It returns their index, limited to one name if that is set, or nil
// if the folder is complete.
func (n *node) awaitNames(ctx context.Context, name string) (foldersync.FolderIndex, unix.Errno) {
	if index := n.index(name); index != nil {
		return index, 0
	}
	if errno := n.awaitBacking(ctx); errno != 0 || n.virtual.IsComplete(n.identity()) {
		return nil, errno
	}
	var index foldersync.FolderIndex
	errno := n.awaitEngine(ctx, n.path(), func(ctx context.Context) (err error) {
		index, err = n.virtual.AwaitNames(ctx, n.identity(), name)
		return err
	})
	return index, errno
}

// awaitFolder waits until a folder is complete.
func (fsys *fileSystem) awaitFolder(ctx context.Context, folder localfs.Identity, relPath string) unix.Errno {
	if fsys.virtual.IsComplete(folder) {
		return 0
	}
	return fsys.awaitEngine(ctx, relPath, func(ctx context.Context) error { return fsys.virtual.AwaitComplete(ctx, folder) })
}

// awaitEngine calls wait for the folder at relPath. If that fails, it notifies the user and returns EIO.
func (fsys *fileSystem) awaitEngine(request context.Context, relPath string, wait func(context.Context) error) unix.Errno {
	ctx, cancel := untilKilled(request)
	defer cancel()
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	stop := context.AfterFunc(fsys.cache.ctx, abort) // the sync has ended
	defer stop()

	err := wait(ctx)
	if err == nil {
		return 0
	}
	if ctx.Err() == nil {
		fsys.cache.warnf("The list of files in %s has not been downloaded yet: %v.", path.Join(fsys.Dir, relPath), err)
	}
	return unix.EIO
}

// awaitChild waits until the entry name is complete, if it is a folder. With recursive, it also waits for all folders
// below it.
func (n *node) awaitChild(ctx context.Context, name string, recursive bool) unix.Errno {
	if n.listed.Load() {
		return 0
	}
	return n.withDirFD(ctx, name, func(dirFD int) error {
		return n.awaitEntry(ctx, dirFD, path.Join(n.path(), name), recursive)
	})
}

// awaitEntry implements awaitChild for the entry at relPath, whose parent is open as dirFD.
func (fsys *fileSystem) awaitEntry(ctx context.Context, dirFD int, relPath string, recursive bool) error {
	var attr fuse.Attr
	identity, err := statx(dirFD, path.Base(relPath), &attr)
	if err == unix.ENOENT {
		return nil
	}
	if err != nil || !attr.IsDir() {
		return err
	}
	if errno := fsys.awaitFolder(ctx, identity, relPath); errno != 0 {
		return errno
	}
	if !recursive || fsys.listed.Load() {
		return nil
	}

	fd, err := unix.Openat(dirFD, path.Base(relPath), unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	folder := os.NewFile(uintptr(fd), relPath)
	defer folder.Close()
	names, err := folder.Readdirnames(-1)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := fsys.awaitEntry(ctx, fd, path.Join(relPath, name), true /* recursive */); err != nil {
			return err
		}
	}
	return nil
}

// awaitRename waits for the entries on which a rename depends. A folder that is replaced must really be empty. One that
// gets another parent may enter or leave a shared folder, and the sync then moves only the files that exist locally.
func (n *node) awaitRename(ctx context.Context, name string, to *node, newName string, flags uint32) unix.Errno {
	if errno := n.prepareEntryChange(ctx, name); errno != 0 {
		return errno
	}
	if errno := to.prepareEntryChange(ctx, newName); errno != 0 {
		return errno
	}
	changesParent := n.identity() != to.identity()
	if changesParent {
		if errno := n.awaitChild(ctx, name, true /* recursive */); errno != 0 {
			return errno
		}
	}
	return to.awaitChild(ctx, newName, changesParent && flags&unix.RENAME_EXCHANGE != 0)
}

// firstTimes holds the attributes that a node had when it was first looked up, as far as the first listing changes them.
type firstTimes struct {
	modified, changed time.Time
	size              uint64
	// finished is the backing file's change time in Unix nanoseconds, as first seen after the sync engine had finished
	// creating or filling it.
	finished atomic.Int64
}

func newFirstTimes(attr *fuse.Attr) *firstTimes {
	return &firstTimes{modified: attr.ModTime(), changed: attr.ChangeTime(), size: attr.Size}
}

// hideFirstListing removes the effects of the first listing from a backing file's attributes. Programs such as tar
// would otherwise report that it changed while they read it.
func (n *node) hideFirstListing(attr *fuse.Attr) {
	first := n.firstTimes
	if first == nil {
		return
	}
	if attr.IsDir() && !n.virtual.IsComplete(n.identity()) {
		// A link count of 1 means that the number of subfolders is unknown. Some programs would otherwise skip them.
		attr.Nlink = min(attr.Nlink, 1)
	} else {
		changed := attr.ChangeTime().UnixNano()
		first.finished.CompareAndSwap(0, changed)
		if changed != first.finished.Load() {
			return
		}
	}
	attr.SetTimes(nil, &first.modified, &first.changed)
	attr.Size = first.size
}

// showRealTimes ends the effect of hideFirstListing. It must precede any change to the node through the mount.
func (n *node) showRealTimes() {
	if n.firstTimes != nil {
		n.firstTimes.finished.Store(-1)
	}
}
