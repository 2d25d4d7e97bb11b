package mount

import (
	"cmp"
	"context"
	"path"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// This file implements the FUSE operations on folders. Each is passed through to the backing folder, a local directory
// in which the sync engine picks up any change. A file there may be a placeholder, whose content is only in the drive.
// To pin a node is to open an O_PATH descriptor of its backing file; that fails with ESTALE if the sync engine has
// moved or replaced the file.

// isMetaDir reports whether name is the .valise directory in the root.
func (n *node) isMetaDir(name string) bool { return name == foldersync.MetaDirName && n.IsRoot() }

// childInode returns the inode for name in this folder, which is open as dirFD.
func (n *node) childInode(ctx context.Context, dirFD int, name string, out *fuse.EntryOut) (*fs.Inode, error) {
	identity, err := statx(dirFD, name, &out.Attr)
	if err != nil {
		return nil, err
	}
	child := n.nodeOf(ctx, name, identity, &out.Attr)
	child.hideFirstListing(&out.Attr)
	n.showAccess(identity, &out.Attr)
	return &child.Inode, nil
}

// nodeOf returns the node of the backing file that has name in this folder.
func (n *node) nodeOf(ctx context.Context, name string, identity localfs.Identity, attr *fuse.Attr) *node {
	if known := n.knownChild(name); known != nil {
		known.adopt(identity, attr)
		if known.identity() == identity && known.Mode() == attr.Mode&unix.S_IFMT {
			return known
		}
	}
	if adopter := n.adopterOf(identity.Inode); adopter != nil && adopter.identity() == identity {
		return adopter // under another name
	}

	child := &node{fileSystem: n.fileSystem}
	child.backingID.Store(&identity)
	if attr.IsDir() && !n.virtual.IsComplete(identity) {
		child.firstTimes = newFirstTimes(attr)
	}
	n.NewInode(ctx, child, fs.StableAttr{Mode: attr.Mode & unix.S_IFMT, Ino: identity.Inode, Gen: uint64(identity.Born)})
	return child
}

// knownChild returns the node that the kernel has for name, or nil.
func (n *node) knownChild(name string) *node {
	known := n.GetChild(name)
	if known == nil {
		return nil
	}
	child, _ := known.Operations().(*node)
	return child
}

// withDirFD calls fn with this folder's descriptor, so that it can change the entry name. It first waits for the sync
// engine to create that entry. The .valise directory is protected.
func (n *node) withDirFD(ctx context.Context, name string, fn func(dirFD int) error) unix.Errno {
	if n.isMetaDir(name) {
		return unix.EPERM
	}
	if errno := n.prepareEntryChange(ctx, name); errno != 0 {
		return errno
	}
	return withPinned(n.pin, fn)
}

// addChild calls create with this folder's descriptor, and returns the inode of the new entry.
func (n *node) addChild(
	ctx context.Context, name string, out *fuse.EntryOut, create func(dirFD int) error,
) (child *fs.Inode, errno unix.Errno) {
	if errno := n.checkNewEntry(name); errno != 0 {
		return nil, errno
	}
	errno = n.withDirFD(ctx, name, func(dirFD int) (err error) {
		if err := create(dirFD); err != nil {
			return err
		}
		child, err = n.childInode(ctx, dirFD, name, out)
		return err
	})
	return child, errno
}

// Lookup returns the inode of an entry.
func (n *node) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, unix.Errno) {
	if n.isMetaDir(name) {
		out.Mode = 0o500
		return n.GetChild(name), 0
	}
	index, errno := n.awaitNames(ctx, name)
	if errno != 0 {
		return nil, errno
	}
	if entry, ok := index[name]; ok {
		return n.lookupIndexed(ctx, entry, out), 0
	}
	mayLackBacking := n.isOnlyIndexed()
	child, errno := n.lookupLocal(ctx, name, out)
	if errno == unix.ESTALE && mayLackBacking {
		errno = unix.ENOENT
	}
	return child, errno
}

// lookupLocal returns the inode of an entry in the backing folder, without waiting for the sync engine.
func (n *node) lookupLocal(ctx context.Context, name string, out *fuse.EntryOut) (child *fs.Inode, errno unix.Errno) {
	errno = withPinned(n.pin, func(dirFD int) (err error) {
		child, err = n.childInode(ctx, dirFD, name, out)
		return err
	})
	return child, errno
}

// Mkdir creates a folder. The kernel has already applied the caller's umask, so a chmod undoes that of this process.
func (n *node) Mkdir(ctx context.Context, name string, mode uint32, out *fuse.EntryOut) (*fs.Inode, unix.Errno) {
	return n.addChild(ctx, name, out, func(dirFD int) error {
		if err := unix.Mkdirat(dirFD, name, mode); err != nil {
			return err
		}
		if identity, err := statx(dirFD, name, new(fuse.Attr)); err == nil {
			n.virtual.MarkComplete(identity)
		}
		return unix.Fchmodat(dirFD, name, mode, 0)
	})
}

// Mknod creates a pipe or socket. Devices are not allowed.
func (n *node) Mknod(ctx context.Context, name string, mode, _ uint32, out *fuse.EntryOut) (*fs.Inode, unix.Errno) {
	if kind := mode & unix.S_IFMT; kind == unix.S_IFCHR || kind == unix.S_IFBLK {
		return nil, unix.EPERM
	}
	return n.addChild(ctx, name, out, func(dirFD int) error {
		if err := unix.Mknodat(dirFD, name, mode, 0); err != nil {
			return err
		}
		return unix.Fchmodat(dirFD, name, mode&0o7777, 0)
	})
}

// Symlink creates a symbolic link, which is not synced.
func (n *node) Symlink(ctx context.Context, target, name string, out *fuse.EntryOut) (*fs.Inode, unix.Errno) {
	return n.addChild(ctx, name, out, func(dirFD int) error { return unix.Symlinkat(target, dirFD, name) })
}

// Link creates a hard link.
func (n *node) Link(
	ctx context.Context, target fs.InodeEmbedder, name string, out *fuse.EntryOut,
) (*fs.Inode, unix.Errno) {
	old, ok := target.(*node)
	if !ok {
		return nil, unix.EPERM
	}
	if errno := old.awaitBacking(ctx); errno != 0 {
		return nil, errno
	}
	if errno := old.prepareMove(ctx, n, name); errno != 0 {
		return nil, errno
	}

	return n.addChild(ctx, name, out, func(dirFD int) error {
		fd, err := old.pinOpen()
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		return unix.Linkat(unix.AT_FDCWD, procPath(fd), dirFD, name, unix.AT_SYMLINK_FOLLOW)
	})
}

// Create creates and opens a file.
func (n *node) Create(
	ctx context.Context, name string, flags, mode uint32, out *fuse.EntryOut,
) (child *fs.Inode, f fs.FileHandle, _ uint32, errno unix.Errno) {
	if errno := n.checkNewEntry(name); errno != 0 {
		return nil, nil, 0, errno
	}
	errno = n.withDirFD(ctx, name, func(dirFD int) error {
		fd, err := unix.Openat(dirFD, name, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, mode)
		if err == unix.EEXIST && flags&unix.O_EXCL == 0 { // just created by the sync engine; make the kernel retry
			return unix.ESTALE
		}
		if err != nil {
			return err
		}
		child, f, err = n.finishCreate(ctx, fd, mode, out)
		return err
	})
	return child, f, openFlags, errno
}

// Tmpfile creates and opens a file without a name (O_TMPFILE).
func (n *node) Tmpfile(
	ctx context.Context, _, mode uint32, out *fuse.EntryOut,
) (child *fs.Inode, f fs.FileHandle, _ uint32, errno unix.Errno) {
	errno = n.withDirFD(ctx, "", func(dirFD int) error {
		fd, err := unix.Openat(dirFD, ".", unix.O_RDWR|unix.O_TMPFILE|unix.O_CLOEXEC, mode)
		if err != nil {
			return err
		}
		child, f, err = n.finishCreate(ctx, fd, mode, out)
		return err
	})
	return child, f, openFlags, errno
}

// finishCreate sets the mode of a new file, and returns its inode and handle. It takes ownership of fd.
func (n *node) finishCreate(
	ctx context.Context, fd int, mode uint32, out *fuse.EntryOut,
) (*fs.Inode, fs.FileHandle, error) {
	if err := unix.Fchmod(fd, mode&0o7777); err != nil {
		unix.Close(fd)
		return nil, nil, err
	}
	child, err := n.childInode(ctx, fd, "", out) // the empty name stands for fd itself
	if err != nil {
		unix.Close(fd)
		return nil, nil, err
	}
	return child, child.Operations().(*node).newHandle(fd, true /* writable */), nil
}

// Unlink removes a file.
func (n *node) Unlink(ctx context.Context, name string) unix.Errno {
	if errno := cmp.Or(n.checkUnlocked(name), n.checkRemovable(name)); errno != 0 {
		return errno
	}
	return n.remove(ctx, name, 0)
}

func (n *node) remove(ctx context.Context, name string, flags int) unix.Errno {
	return n.withDirFD(ctx, name, func(dirFD int) error {
		return n.removeName(dirFD, name, func() error { return unix.Unlinkat(dirFD, name, flags) })
	})
}

// Rmdir removes an empty folder.
func (n *node) Rmdir(ctx context.Context, name string) unix.Errno {
	if errno := n.awaitChild(ctx, name, false /* recursive */); errno != 0 {
		return errno
	}
	return n.remove(ctx, name, unix.AT_REMOVEDIR)
}

// Rename moves an entry, or exchanges two, as renameat2(2) does.
func (n *node) Rename(
	ctx context.Context, name string, newParent fs.InodeEmbedder, newName string, flags uint32,
) unix.Errno {
	to, ok := newParent.(*node)
	if !ok || to.isMetaDir(newName) {
		return unix.EPERM
	}
	if errno := cmp.Or(n.checkWritable(), to.checkNewEntry(newName), n.checkUnlocked(name), to.checkUnlocked(newName)); errno != 0 {
		return errno
	}
	if errno := n.awaitRename(ctx, name, to, newName, flags); errno != 0 {
		return errno
	}

	errno := n.prepareChildMove(ctx, name, to, newName)
	if errno == 0 && flags&unix.RENAME_EXCHANGE != 0 {
		errno = to.prepareChildMove(ctx, newName, n, name)
	}
	if errno != 0 {
		return errno
	}

	return n.withDirFD(ctx, name, func(oldDirFD int) error {
		newDirFD, err := to.pin()
		if err != nil {
			return err
		}
		defer unix.Close(newDirFD)
		return to.removeName(newDirFD, newName, func() error {
			n.lastRename.Store(time.Now().UnixNano())
			return unix.Renameat2(oldDirFD, name, newDirFD, newName, uint(flags))
		})
	})
}

// prepareChildMove checks that the kernel's view of a child is current, and calls prepareMove for it.
func (n *node) prepareChildMove(ctx context.Context, name string, to *node, newName string) unix.Errno {
	known := n.GetChild(name)
	if known == nil {
		return unix.ESTALE
	}
	child, ok := known.Operations().(*node)
	if !ok {
		return unix.EPERM
	}
	staleErrno := withPinned(child.pin, func(int) error { return nil })
	moveErrno := child.prepareMove(ctx, to, newName)
	if staleErrno != 0 {
		return staleErrno
	}
	return moveErrno
}

// prepareMove downloads (hydrates) a placeholder that is about to get a path which the sync ignores, because it then
// becomes a separate copy. For a folder that the engine might not find again, it returns EXDEV, which makes mv move each file.
func (n *node) prepareMove(ctx context.Context, to *node, name string) unix.Errno {
	from := n.path()
	if from == "" { // the file is unlinked
		return 0
	}
	newPath := path.Join(to.path(), name)
	becomesIgnored := n.virtual.Ignores(newPath, n.IsDir()) && !n.virtual.Ignores(from, n.IsDir())
	if !becomesIgnored || n.IsDir() && n.virtual.KeepsFolderAt(newPath) {
		return 0
	}
	if n.IsDir() {
		return unix.EXDEV
	}
	if n.Mode() != unix.S_IFREG {
		return 0
	}

	// Opening the file finds out whether it is a placeholder.
	if errno := n.withHandle(unix.O_RDONLY, func(*handle) error { return nil }); errno != 0 {
		return errno
	}
	if n.placeholder.Load() == nil {
		return 0
	}
	errno := n.withHandle(unix.O_WRONLY, func(h *handle) error { return h.hydrate(ctx) })
	// A read-only placeholder cannot be filled, so let mv copy it instead.
	if errno == unix.EACCES {
		return unix.EXDEV
	}
	return errno
}
