package mount

import (
	"cmp"
	"context"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/client/placeholder"
)

// A node is a file or folder that the kernel has looked up. It stands for an entry of the backing folder, the local
// directory that the sync engine keeps in sync with the drive. That entry may be a placeholder, whose content is only
// in the drive.
//
// The sync engine renames and replaces files without the kernel's knowledge, so each operation first pins the node: it
// opens the node's path, and checks that this still leads to the same inode. If not, it returns ESTALE, which makes the
// kernel repeat the lookup.
type node struct {
	fs.Inode
	*fileSystem
	backingID  atomic.Pointer[localfs.Identity] // nil while an indexed node has no backing file
	indexed    *foldersync.IndexEntry           // set if the node was looked up in an index
	firstTimes *firstTimes                      // set if it was looked up before the first listing had finished it

	earlyReaders atomic.Int32 // the open indexedHandles

	hydrateMu   sync.Mutex                          // held while a placeholder is filled with its content
	placeholder atomic.Pointer[placeholder.Version] // set while an open file is a placeholder
	// deleted is an O_PATH descriptor, held from the removal of the last name until the kernel forgets the node. It is
	// guarded by fileSystem.mu.
	deleted *os.File
	oldName *oldName // set by the sync engine's last move; guarded by fileSystem.mu
}

// identity identifies the backing file. It is zero if there is none yet.
func (n *node) identity() localfs.Identity {
	if identity := n.backingID.Load(); identity != nil {
		return *identity
	}
	return localfs.Identity{}
}

const maxDepth = 2048 // guards against a cycle

// path returns the node's path relative to the root, or "" if it was unlinked.
func (n *node) path() string {
	var names []string
	inode := &n.Inode
	for !inode.IsRoot() {
		name, parent := inode.Parent()
		if parent == nil || len(names) > maxDepth {
			return ""
		}
		names = append(names, name)
		inode = parent
	}
	slices.Reverse(names)
	return cmp.Or(strings.Join(names, "/"), ".")
}

// pin returns an O_PATH descriptor of the node. Just after a rename it retries briefly, because go-fuse updates its
// tree slightly later.
func (n *node) pin() (int, error) {
	return n.pinOr(n.pinDeleted)
}

// pinNamed is like pin, but fails for a deleted file.
func (n *node) pinNamed() (int, error) {
	return n.pinOr(func() (int, error) { return -1, unix.ESTALE })
}

func (n *node) pinOr(fallback func() (int, error)) (int, error) {
	const maxRetries = 20
	for attempt := 0; ; attempt++ {
		fd, err := n.pinByPath()
		if err == unix.ESTALE {
			fd, err = fallback()
		}
		if err != unix.ESTALE {
			return fd, err
		}

		justRenamed := time.Since(time.Unix(0, n.lastRename.Load())) <= 50*time.Millisecond
		if !justRenamed || attempt == maxRetries {
			return fd, err
		}
		time.Sleep(time.Millisecond)
	}
}

// pinDeleted duplicates the descriptor that removeName has kept. It returns ESTALE if there is none.
func (n *node) pinDeleted() (int, error) {
	n.nameMu.RLock()
	defer n.nameMu.RUnlock()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.deleted == nil {
		return -1, unix.ESTALE
	}
	return unix.FcntlInt(n.deleted.Fd(), unix.F_DUPFD_CLOEXEC, 0)
}

// removeName calls fn, which may unlink or overwrite name in this folder. It keeps a descriptor of the old file, so
// that a process that has just looked it up can still read it.
func (n *node) removeName(dirFD int, name string, fn func() error) error {
	n.nameMu.Lock()
	defer n.nameMu.Unlock()
	known := n.GetChild(name)
	fd, err := unix.Openat(dirFD, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return fn()
	}

	err = fn()
	var attr fuse.Attr
	identity, _ := statx(fd, "", &attr)
	if known != nil && attr.Nlink == 0 { // the kernel knows the file, and that was its last name
		n.mu.Lock()
		defer n.mu.Unlock()
		old, ok := known.Operations().(*node)
		if ok && old.identity() == identity && old.deleted == nil {
			old.deleted = os.NewFile(uintptr(fd), "")
			return err
		}
	}
	unix.Close(fd)
	return err
}

// OnForget releases a deleted file once the kernel no longer refers to it.
func (n *node) OnForget() {
	n.mu.Lock()
	deleted := n.deleted
	n.deleted = nil
	if inode := n.identity().Inode; n.adopters[inode] == n {
		delete(n.adopters, inode)
	}
	n.mu.Unlock()
	deleted.Close()
}

// pinByPath opens the node's path. It returns ESTALE if that no longer leads to the same inode.
func (n *node) pinByPath() (int, error) {
	fd, err := openPath(int(n.backing.Fd()), n.path())
	if err == unix.ENOENT || err == unix.ENOTDIR || err == unix.ELOOP {
		return -1, unix.ESTALE
	}
	if err != nil {
		return -1, err
	}
	var attr fuse.Attr
	identity, err := statx(fd, "", &attr)
	if err == nil {
		n.adopt(identity, &attr)
	}
	if err != nil || identity != n.identity() {
		unix.Close(fd)
		return -1, unix.ESTALE
	}
	return fd, nil
}

// openPath returns an O_PATH descriptor for a path of any length. The kernel accepts less than PATH_MAX bytes at once.
func openPath(dir int, path string) (int, error) {
	const flags = unix.O_PATH | unix.O_NOFOLLOW | unix.O_CLOEXEC
	if len(path) < unix.PathMax {
		return unix.Openat(dir, path, flags, 0)
	}
	cut := strings.LastIndexByte(path[:unix.PathMax], '/')
	parent, err := unix.Openat(dir, path[:cut], flags, 0)
	if err != nil {
		return -1, err
	}
	defer unix.Close(parent)
	return openPath(parent, path[cut+1:])
}

// pinOpen is like pin, but also finds a file that was unlinked and is still open.
func (n *node) pinOpen() (int, error) {
	fd, err := n.pin()
	if err == nil {
		return fd, nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if open := n.openFDs[n.identity()]; len(open) > 0 {
		return unix.Open(procPath(open[0]), unix.O_PATH|unix.O_CLOEXEC, 0)
	}
	return -1, err
}

// withPinned calls fn with the descriptor that pin returns, and closes it.
func withPinned(pin func() (int, error), fn func(fd int) error) unix.Errno {
	fd, err := pin()
	if err != nil {
		return errnoOf(err)
	}
	defer unix.Close(fd)
	return errnoOf(fn(fd))
}

// procPath returns a path that refers to an open file, even after a rename.
func procPath(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

const blockSize = 128 << 10 // the preferred size of reads and writes

// statx reads the attributes of name in the directory fd, or of fd itself if name is "". It returns the inode number
// and birth time.
func statx(fd int, name string, out *fuse.Attr) (localfs.Identity, error) {
	var s unix.Statx_t
	err := unix.Statx(fd, name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_EMPTY_PATH, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &s)
	*out = fuse.Attr{
		Ino:       s.Ino,
		Size:      s.Size,
		Mode:      uint32(s.Mode),
		Nlink:     s.Nlink,
		Owner:     fuse.Owner{Uid: s.Uid, Gid: s.Gid},
		Atime:     uint64(s.Atime.Sec),
		Mtime:     uint64(s.Mtime.Sec),
		Ctime:     uint64(s.Ctime.Sec),
		Atimensec: s.Atime.Nsec,
		Mtimensec: s.Mtime.Nsec,
		Ctimensec: s.Ctime.Nsec,
		Blocks:    max(s.Blocks, (s.Size+511)/512), // otherwise tar and cp would treat a placeholder as sparse
		Blksize:   blockSize,
	}
	return localfs.Identity{Inode: s.Ino, Born: s.Btime.Sec*1e9 + int64(s.Btime.Nsec)}, err
}

// Getattr returns the attributes of the backing file.
func (n *node) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) unix.Errno {
	defer n.showAccess(n.identity(), &out.Attr)
	if n.isOnlyIndexed() {
		out.Attr = indexedAttr(n.indexed)
		return 0
	}
	errno := withPinned(n.pinOpen, func(fd int) error {
		_, err := statx(fd, "", &out.Attr)
		n.hideFirstListing(&out.Attr)
		return err
	})
	if errno == unix.ESTALE && n.earlyReaders.Load() > 0 { // they keep the version that they have opened
		out.Attr = indexedAttr(n.indexed)
		return 0
	}
	return errno
}

// Setattr changes the size, mode, owner and times, as far as they are set in the request.
func (n *node) Setattr(ctx context.Context, f fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) unix.Errno {
	if h, ok := f.(*handle); !ok || !h.writable { // a save that has begun may finish
		if errno := n.checkWritable(); errno != 0 {
			return errno
		}
	}
	if errno := n.prepareChange(ctx); errno != 0 { // the sync engine could not fill a read-only folder
		return errno
	}
	if size, ok := in.GetSize(); ok {
		if errno := n.truncate(ctx, f, int64(size)); errno != 0 {
			return errno
		}
	}

	return withPinned(n.pinOpen, func(fd int) error {
		if err := setMetadata(fd, in); err != nil {
			return err
		}
		_, err := statx(fd, "", &out.Attr)
		return err
	})
}

// setMetadata applies the mode, owner and times that are set in the request.
func setMetadata(fd int, in *fuse.SetAttrIn) error {
	if mode, ok := in.GetMode(); ok {
		if err := unix.Chmod(procPath(fd), mode); err != nil {
			return err
		}
	}
	if in.Valid&(fuse.FATTR_UID|fuse.FATTR_GID) != 0 {
		user, _ := in.GetUID() // -1 if not set, which leaves it unchanged
		group, _ := in.GetGID()
		if err := unix.Fchownat(fd, "", int(int32(user)), int(int32(group)), unix.AT_EMPTY_PATH); err != nil {
			return err
		}
	}
	if in.Valid&(fuse.FATTR_ATIME|fuse.FATTR_MTIME) == 0 {
		return nil
	}
	return unix.UtimesNano(procPath(fd), []unix.Timespec{
		timeOf(in, fuse.FATTR_ATIME, fuse.FATTR_ATIME_NOW, in.Atime, in.Atimensec),
		timeOf(in, fuse.FATTR_MTIME, fuse.FATTR_MTIME_NOW, in.Mtime, in.Mtimensec),
	})
}

// timeOf converts one of the request's times for utimensat(2).
func timeOf(in *fuse.SetAttrIn, setFlag, nowFlag uint32, seconds uint64, nanos uint32) unix.Timespec {
	switch {
	case in.Valid&setFlag == 0:
		return unix.Timespec{Nsec: unix.UTIME_OMIT}
	case in.Valid&nowFlag != 0:
		return unix.Timespec{Nsec: unix.UTIME_NOW}
	}
	spec, err := unix.TimeToTimespec(time.Unix(int64(seconds), int64(nanos)))
	if err != nil { // out of range on a 32-bit system
		return unix.Timespec{Nsec: unix.UTIME_OMIT}
	}
	return spec
}

// Readlink returns the target of a symbolic link.
func (n *node) Readlink(context.Context) (target []byte, errno unix.Errno) {
	errno = withPinned(n.pin, func(fd int) error {
		target = make([]byte, unix.PathMax)
		size, err := unix.Readlinkat(fd, "", target)
		target = target[:max(size, 0)]
		return err
	})
	return target, errno
}

// Statfs reports the store's file system, because writes go there first.
func (n *node) Statfs(_ context.Context, out *fuse.StatfsOut) unix.Errno {
	var s unix.Statfs_t
	err := unix.Fstatfs(int(n.backing.Fd()), &s)
	*out = fuse.StatfsOut{
		Blocks:  s.Blocks,
		Bfree:   s.Bfree,
		Bavail:  s.Bavail,
		Files:   s.Files,
		Ffree:   s.Ffree,
		Bsize:   uint32(s.Bsize),
		Frsize:  uint32(s.Frsize),
		NameLen: 255,
	}
	return errnoOf(err)
}

// followMove applies a move by the sync engine to the inode tree, so that a program can keep working in a folder that
// someone else has renamed.
func (fsys *fileSystem) followMove(from, to string) {
	oldParent := &fsys.root.Inode
	for name := range strings.SplitSeq(path.Dir(from), "/") {
		if name != "." && oldParent != nil {
			oldParent = oldParent.GetChild(name)
		}
	}
	if oldParent == nil {
		return // the kernel has not looked the entry up
	}
	moved := oldParent.GetChild(path.Base(from))
	if moved == nil {
		return
	}
	moved.Operations().(*node).noteOldName()

	// Add the new parent and its ancestors to the inode tree.
	parent := fsys.root
	for name := range strings.SplitSeq(path.Dir(to), "/") {
		if name == "." {
			continue
		}
		child, errno := parent.lookupLocal(context.Background(), name, new(fuse.EntryOut))
		if errno != 0 {
			return
		}
		parent.AddChild(name, child, true /* overwrite */)
		parent = child.Operations().(*node)
	}
	oldParent.MvChild(path.Base(from), &parent.Inode, path.Base(to), true /* overwrite */)
}

// addOpenFD and removeOpenFD maintain the list of descriptors that pinOpen uses.
func (n *node) addOpenFD(fd int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.openFDs[n.identity()] = append(n.openFDs[n.identity()], fd)
}

func (n *node) removeOpenFD(fd int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.openFDs[n.identity()] = slices.DeleteFunc(n.openFDs[n.identity()], func(other int) bool { return other == fd })
	if len(n.openFDs[n.identity()]) == 0 {
		delete(n.openFDs, n.identity())
	}
}
