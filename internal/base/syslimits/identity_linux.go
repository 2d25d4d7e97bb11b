package syslimits

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// DirIdentity returns a value that differs for a copy of a directory, unless the whole disk was cloned. It is empty if
// the directory cannot be examined.
func DirIdentity(dir string) string {
	var file unix.Statx_t
	var fs unix.Statfs_t
	if unix.Statx(unix.AT_FDCWD, dir, 0, unix.STATX_INO|unix.STATX_BTIME, &file) != nil || unix.Statfs(dir, &fs) != nil {
		return ""
	}
	// A snapshot keeps inodes and their times, but gets another ID. Most other file systems derive their ID from a device
	// number, which can change at a reboot.
	const zfsMagic = 0x2fc12fc1
	if kind := uint32(fs.Type); kind != unix.BTRFS_SUPER_MAGIC && kind != zfsMagic {
		fs.Fsid = unix.Fsid{}
	}
	return fmt.Sprint(fs.Fsid.Val, file.Ino, file.Btime.Sec, file.Btime.Nsec)
}
