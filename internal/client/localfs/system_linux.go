package localfs

import (
	"errors"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const clockTick = 11 * time.Millisecond // just over one tick at the kernel's lowest rate, 100 Hz

// statx describes the entry name in the directory f, or f itself if name is "".
func statx(f *os.File, name string) (Info, error) {
	var s unix.Statx_t
	err := unix.Statx(int(f.Fd()), name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_EMPTY_PATH|unix.AT_NO_AUTOMOUNT,
		unix.STATX_BASIC_STATS|unix.STATX_BTIME, &s)

	toNanos := func(t unix.StatxTimestamp) int64 { return nanos(t.Sec, int64(t.Nsec)) }
	stamp := Stamp{
		Identity: Identity{s.Ino, toNanos(s.Btime)},
		Size:     int64(s.Size),
		Modified: toNanos(s.Mtime),
		Changed:  toNanos(s.Ctime),
	}
	info := Info{Stamp: stamp, Device: unix.Mkdev(s.Dev_major, s.Dev_minor), Links: uint64(s.Nlink)}
	return info.withMode(uint32(s.Mode)), err
}

// Describe returns the Info of an open file.
func Describe(f *os.File) (Info, error) { return statx(f, "") }

// Lookup returns the Info of a directory entry, without following a symbolic link.
func (d *Dir) Lookup(name string) (Info, error) { return statx(d.file, name) }

// hasStrongIdentities reports whether the file system of an entry of d has birth times.
func (*Dir) hasStrongIdentities(entry Info) bool { return entry.Born != 0 }

func (d *Dir) rename(name string, to *Dir, newName string, exchange bool) error {
	flags := uint(unix.RENAME_NOREPLACE)
	if exchange {
		flags = unix.RENAME_EXCHANGE
	}
	err := unix.Renameat2(int(d.file.Fd()), name, int(to.file.Fd()), newName, flags)
	if err == unix.EINVAL {
		return errors.ErrUnsupported
	}
	return err
}

// SeesWriters reports whether HasWriter can detect a program that keeps a file open without writing.
const SeesWriters = true

// HasWriter reports whether a process has the file open for writing, in which case the kernel denies a read lease; see
// fcntl(2). It returns false for other users' files and on network file systems, where this cannot be determined.
func HasWriter(f *os.File) bool { return isLeaseDenied(f, unix.F_RDLCK) }

func isLeaseDenied(f *os.File, kind int) bool {
	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, kind)
	if err == nil {
		_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
	}
	return err == unix.EAGAIN && !isNetwork(f)
}

// isNetwork reports whether f is on a file system that can change without the local kernel's knowledge.
func isNetwork(f *os.File) bool {
	var s unix.Statfs_t
	kinds := []uint32{
		unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.FUSE_SUPER_MAGIC, unix.V9FS_MAGIC,
		unix.CEPH_SUPER_MAGIC,
	}
	return unix.Fstatfs(int(f.Fd()), &s) == nil && slices.Contains(kinds, uint32(s.Type))
}

// BeginSync starts writing back a range of a file, so that a later Sync finishes sooner.
func BeginSync(f *os.File, offset, length int64) {
	_ = unix.SyncFileRange(int(f.Fd()), offset, length, unix.SYNC_FILE_RANGE_WRITE) // Sync reports errors
}

// ReleaseMapped removes the pages of a read-only file mapping from the process's resident set. They remain readable;
// see madvise(2).
func ReleaseMapped(address uintptr, length int64) {
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, address, uintptr(length), unix.MADV_DONTNEED)
}
