package mount

import (
	"context"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// A listing is an open folder.
type listing struct {
	stream
	node *node
	fd   int
}

// A stream is the result of fs.NewLoopbackDirStreamFd.
type stream interface {
	fs.FileReaddirenter
	fs.FileSeekdirer
	fs.FileFsyncdirer
	fs.FileReleasedirer
}

// OpendirHandle opens the folder for listing.
func (n *node) OpendirHandle(ctx context.Context, _ uint32) (fs.FileHandle, uint32, unix.Errno) {
	if !n.virtual.IsComplete(n.identity()) {
		l := &indexListing{node: n}
		return l, 0, l.load(ctx)
	}
	l, errno := n.openListing()
	return l, 0, errno
}

// openListing opens the backing folder.
func (n *node) openListing() (l *listing, errno unix.Errno) {
	errno = withPinned(n.pin, func(dirFD int) error {
		fd, err := unix.Openat(dirFD, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		entries, _ := fs.NewLoopbackDirStreamFd(fd) // cannot fail, since it does not read yet
		n.addOpenFD(fd)
		l = &listing{stream: entries.(stream), node: n, fd: fd}
		return nil
	})
	return l, errno
}

// Readdirent returns the next entry. It skips the .valise directory.
func (l *listing) Readdirent(ctx context.Context) (*fuse.DirEntry, unix.Errno) {
	for {
		e, errno := l.stream.Readdirent(ctx)
		if e == nil || errno != 0 {
			return e, errno
		}
		if l.node.isMetaDir(e.Name) {
			continue
		}
		if adopter := l.node.adopterOf(e.Ino); adopter != nil {
			e.Ino = adopter.StableAttr().Ino
		}
		return e, 0
	}
}

// Lookup returns the inode of a listed entry, for READDIRPLUS.
func (l *listing) Lookup(ctx context.Context, name string, out *fuse.EntryOut) (*fs.Inode, unix.Errno) {
	child, err := l.node.childInode(ctx, l.fd, name, out)
	return child, errnoOf(err)
}

// Releasedir closes the folder.
func (l *listing) Releasedir(ctx context.Context, flags uint32) {
	l.node.removeOpenFD(l.fd)
	l.stream.Releasedir(ctx, flags)
}
