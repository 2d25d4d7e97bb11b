//go:build !linux

package syslimits

import "math"

// Descriptors reports no limit on this platform.
func Descriptors() int { return math.MaxInt32 }

// FreeSpace always returns false on this platform.
func FreeSpace(string) (DiskSpace, bool) { return DiskSpace{}, false }

// DirIdentity is always empty on this platform.
func DirIdentity(string) string { return "" }
