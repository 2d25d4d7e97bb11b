//go:build !linux

package localfs

import "time"

// Uptime is unknown on this platform, so it returns a year.
func Uptime() time.Duration { return 365 * 24 * time.Hour }
