package localfs

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// WatchOpening makes TakeOpened report the next time that any process opens a file. Remove cancels that. Failures are ignored.
func (w *Watcher) WatchOpening(d *Dir, name string, file Identity) {
	w.mu.Lock()
	defer w.mu.Unlock()
	path := fmt.Sprint("/proc/self/fd/", d.file.Fd(), "/", name)
	if watch, err := unix.InotifyAddWatch(w.fd, path, unix.IN_OPEN|unix.IN_ONESHOT|unix.IN_DONT_FOLLOW); err == nil {
		w.folders[int32(watch)] = file
		w.watches[file] = int32(watch)
	}
}

// TakeOpened returns the watched files that have been opened since the last call.
func (w *Watcher) TakeOpened() []Identity {
	w.mu.Lock()
	defer w.mu.Unlock()
	opened := w.opened
	w.opened = nil
	return opened
}

// IsOpenElsewhere reports whether a file is open other than as f, in which case the kernel denies a write lease; see fcntl(2).
func IsOpenElsewhere(f *os.File) bool { return isLeaseDenied(f, unix.F_WRLCK) }
