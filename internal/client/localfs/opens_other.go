//go:build !linux

package localfs

import "os"

// WatchOpening does nothing, because only Linux reports that a file is opened for reading.
func (*Watcher) WatchOpening(*Dir, string, Identity) {}

// TakeOpened returns nothing.
func (*Watcher) TakeOpened() []Identity { return nil }

// IsOpenElsewhere returns false.
func IsOpenElsewhere(*os.File) bool { return false }
