//go:build unix

package localfs

import (
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// NoFollow keeps os.OpenFile from following a symbolic link.
const NoFollow = unix.O_NOFOLLOW

// OwnerOnly sets the umask so that new files are private, and returns the previous umask.
func OwnerOnly() fs.FileMode { return fs.FileMode(unix.Umask(0o077)) }

// TryLock locks a file until it is closed. It returns false if another process holds the lock.
func TryLock(f *os.File) bool {
	return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != unix.EWOULDBLOCK
}

// RemoveFolder removes an empty folder. Unlike Remove, it never removes a file.
func (d *Dir) RemoveFolder(name string) error {
	return unix.Unlinkat(int(d.file.Fd()), name, unix.AT_REMOVEDIR)
}

// SameDisk reports whether two files are on the same file system.
func SameDisk(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Dev == y.Dev
}

func freeSpace(dir string) (bytes int64, known bool) {
	var s unix.Statfs_t
	err := unix.Statfs(dir, &s)
	return int64(s.Bavail * uint64(s.Bsize)), err == nil && s.Blocks > 0
}
