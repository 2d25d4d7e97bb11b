//go:build !linux

package localfs

// clockHasPassed returns false, because the file system's clock cannot be read.
func (*Dir) clockHasPassed(int64) bool { return false }
