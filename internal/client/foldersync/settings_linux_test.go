package foldersync

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/valise-mail/valise/internal/client/localfs"
)

func TestPausingOnAFullDiskKeepsTheSettingsReadable(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := unix.Mount("none", dir, "tmpfs", 0, "size=64k"); err != nil {
		t.Skipf("needs the right to mount: %v", err)
	}
	t.Cleanup(func() { must(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	must(t, os.Mkdir(filepath.Join(dir, metaDirName), 0o700))
	must(t, writeJSON(filepath.Join(dir, metaDirName, markerName), Marker{Folder: "top"}))
	_ = os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 64<<10), 0o600)

	if _, err := ChangeSettings(t.Context(), dir, func(s *Settings) { s.Paused = true }); !localfs.IsDiskFull(err) {
		t.Errorf("pause: got %v, want a full disk", err)
	}
	if s, err := readSettings(dir); err != nil || s.Paused {
		t.Errorf("got %+v, %v; want the earlier settings", s, err)
	}
}

func TestRepairRemovesOnlyWhatIsDamaged(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	state := filepath.Join(dir, metaDirName, stateName)
	must(t, os.Mkdir(filepath.Dir(state), 0o700))
	must(t, os.WriteFile(state, nil, 0o600))
	must(t, os.WriteFile(filepath.Join(dir, metaDirName, settingsName), []byte("\x00\x00"), 0o600))
	if _, err := readSettings(dir); CauseOf(err) != StateDamaged {
		t.Fatalf("got %v, want damage", err)
	}

	must(t, Repair(dir))
	_, err := readSettings(dir)
	must(t, err)
	_, err = os.Stat(state)
	must(t, err)
}
