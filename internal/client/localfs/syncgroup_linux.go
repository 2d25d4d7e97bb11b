package localfs

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// dirtyKiBPerFile limits the unwritten data that a shared flush accepts, since it also waits for other programs' files.
const dirtyKiBPerFile = 1024

// syncFileSystem flushes the file system of the first file with syncfs(2), and marks the files on it as done. It does
// nothing if that would be slow or unreliable.
func syncFileSystem(batch []*pendingSync) {
	first := batch[0].file
	var device unix.Stat_t
	if !isCommonLocal(first) || !dirtyAtMost(len(batch)*dirtyKiBPerFile) || unix.Fstat(int(first.Fd()), &device) != nil {
		return
	}
	if unix.Syncfs(int(first.Fd())) != nil { // the error may belong to any file
		return
	}
	// On ext4 without a journal, syncfs writes metadata after it has flushed the disk's cache, so flush that again.
	batch[0].err = first.Sync()
	batch[0].done = true
	if batch[0].err != nil {
		return
	}

	for _, p := range batch[1:] {
		var stat unix.Stat_t
		if unix.Fstat(int(p.file.Fd()), &stat) != nil || stat.Dev != device.Dev {
			continue
		}
		// Collect the file's own write errors, which syncfs omits before Linux 5.8.
		err := unix.SyncFileRange(int(p.file.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_AFTER)
		p.done = err != unix.ENOSYS
		if err != nil {
			p.err = &os.PathError{Op: "sync", Path: p.file.Name(), Err: err}
		}
	}
}

// isCommonLocal reports whether f is on a file system whose behaviour is known. FUSE and network file systems may ignore
// syncfs, for example.
func isCommonLocal(f *os.File) bool {
	kinds := []uint32{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC}
	var s unix.Statfs_t
	return unix.Fstatfs(int(f.Fd()), &s) == nil && slices.Contains(kinds, uint32(s.Type))
}

// dirtyAtMost reports whether the system has at most this much data that is not on disk yet.
func dirtyAtMost(kib int) bool {
	text, _ := os.ReadFile("/proc/meminfo") // without it, the scan fails
	_, rest, _ := strings.Cut(string(text), "\nDirty:")
	var dirty, writeback int
	_, err := fmt.Sscanf(rest, "%d kB\nWriteback: %d", &dirty, &writeback)
	return err == nil && dirty+writeback <= kib
}
