//go:build !windows

package localfs

import "os"

// Hide does nothing on this system, where a leading dot hides a name.
func Hide(string) {}

// InheritFlags does nothing on this system.
func (d *Dir) InheritFlags(string, *Dir, string) {}

// MarkFromInternet does nothing on this system.
func MarkFromInternet(*os.File) {}
