package mount

import (
	"context"
	"os"
	"path"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/internal/client/localfs"
)

// During the first listing of the drive, a folder in the backing folder may be incomplete: it lacks some of the drive's
// names. Every operation that depends on a folder's entries first waits here until the sync engine has completed it.

// awaitComplete waits until this folder is complete.
func (n *node) awaitComplete(ctx context.Context) unix.Errno {
	if !n.IsDir() || n.virtual.IsComplete(n.identity) {
		return 0
	}
	return n.awaitFolder(ctx, n.identity, n.path())
}

// awaitFolder waits until a folder is complete. If that fails, it notifies the user and returns EIO.
func (fsys *fileSystem) awaitFolder(request context.Context, folder localfs.Identity, relPath string) unix.Errno {
	if fsys.virtual.IsComplete(folder) {
		return 0
	}
	ctx, cancel := untilKilled(request)
	defer cancel()
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	stop := context.AfterFunc(fsys.cache.ctx, abort) // the sync has ended
	defer stop()

	err := fsys.virtual.AwaitComplete(ctx, folder)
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
	return n.withDirFD(name, func(dirFD int) error {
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

// awaitRename waits for the folders on which a rename depends. A folder that is replaced must really be empty. One that
// gets another parent may enter or leave a shared folder, and the sync then moves only the files that exist locally.
func (n *node) awaitRename(ctx context.Context, name string, to *node, newName string, flags uint32) unix.Errno {
	changesParent := n.identity != to.identity
	if changesParent {
		if errno := n.awaitChild(ctx, name, true /* recursive */); errno != 0 {
			return errno
		}
	}
	return to.awaitChild(ctx, newName, changesParent && flags&unix.RENAME_EXCHANGE != 0)
}

// maskLinkCount gives an incomplete folder a link count of 1, which means that the number of its subfolders is unknown.
// Some programs would otherwise skip them.
func (fsys *fileSystem) maskLinkCount(identity localfs.Identity, attr *fuse.Attr) {
	if attr.IsDir() && !fsys.virtual.IsComplete(identity) {
		attr.Nlink = min(attr.Nlink, 1)
	}
}
