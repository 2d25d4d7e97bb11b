package localfs

import "golang.org/x/sys/unix"

// clockHasPassed reports whether files in d are known to get times after t, in Unix nanoseconds, from now on. The common
// local file systems never use a time before that of the kernel's coarse clock.
func (d *Dir) clockHasPassed(t int64) bool {
	var now unix.Timespec
	return isCommonLocal(d.file) && unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &now) == nil && now.Nano() > t
}
