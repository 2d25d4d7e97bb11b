package localfs

import (
	"fmt"
	"syscall"

	"github.com/valise-mail/valise/internal/format/units"
)

// CheckSpace returns ENOSPC if size bytes do not fit into a directory. It returns nil if the free space is unknown.
func CheckSpace(dir string, size int64) error {
	if free, known := freeSpace(dir); known && size > free {
		return fmt.Errorf("%w: the file needs %s", syscall.ENOSPC, units.FormatBinary(size))
	}
	return nil
}
