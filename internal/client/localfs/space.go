package localfs

import (
	"fmt"
	"syscall"

	"github.com/valise-mail/valise/internal/format/units"
)

// CheckSpace returns ENOSPC if size bytes do not fit into a directory. It returns nil if the free space is unknown.
func CheckSpace(dir string, size int64) error {
	if free, known := freeSpace(dir); known && size > free {
		return NoSpace(size)
	}
	return nil
}

// FreeSpace returns the bytes that a directory's disk has left for this user.
func FreeSpace(dir string) (bytes int64, known bool) { return freeSpace(dir) }

// NoSpace returns ENOSPC for a file of the given size.
func NoSpace(size int64) error {
	return fmt.Errorf("%w: the file needs %s", syscall.ENOSPC, units.FormatBinary(size))
}
