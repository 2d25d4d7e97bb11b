package localfs

import (
	"time"

	"golang.org/x/sys/unix"
)

// Uptime returns the time since the computer was started, including its sleep.
func Uptime() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now) // cannot fail for this clock
	return time.Duration(now.Nano())
}
