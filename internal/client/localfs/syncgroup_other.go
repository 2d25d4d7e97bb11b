//go:build !linux

package localfs

// syncFileSystem does nothing, because only Linux can flush a file system and report errors.
func syncFileSystem([]*pendingSync) {}
