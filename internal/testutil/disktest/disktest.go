// Package disktest gives tests a directory on a second file system, such as a backup needs.
package disktest

import (
	"os"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/testutil/must"
)

// OtherTempDir is like t.TempDir, but its result is on another file system. It skips the test if the machine has none.
func OtherTempDir(t testing.TB) string {
	t.Helper()
	usual := must.Value[vfs.FileInfo](t)(vfs.Default.Stat(t.TempDir()))
	for _, parent := range []string{"/dev/shm", "/var/tmp"} {
		info, err := vfs.Default.Stat(parent)
		if err != nil || info.DeviceID() == usual.DeviceID() {
			continue
		}
		dir := must.Value[string](t)(os.MkdirTemp(parent, "valise-test-"))
		t.Cleanup(func() { must.OK(t, os.RemoveAll(dir)) })
		return dir
	}
	t.Skip("there is no second file system for temporary files")
	return ""
}
