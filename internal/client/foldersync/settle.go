package foldersync

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/format/filename"
)

// A Choice is the user's decision about a conflict.
type Choice int

// The choices.
const (
	KeepBoth     Choice = iota // the copy gets a numbered name
	KeepCopy                   // it becomes the newest version of the original
	KeepOriginal               // the copy goes to the trash
)

// OriginalOf returns the path of the file from which a conflict copy was split.
func OriginalOf(conflictCopy string) string {
	return filepath.Join(filepath.Dir(conflictCopy), reconcile.UnmarkedName(filepath.Base(conflictCopy)))
}

// Settle resolves a conflict as the user would in a file manager. It removes or replaces a file only once the drive has
// that file's content, so every choice can be undone from the trash or the version history.
func Settle(ctx context.Context, conflictCopy string, choice Choice) error {
	original := OriginalOf(conflictCopy)
	if original == filepath.Clean(conflictCopy) {
		return fmt.Errorf("%s is not a conflict copy", conflictCopy)
	}
	if choice == KeepBoth {
		return moveToFreeName(conflictCopy, original)
	}

	discarded := conflictCopy
	if choice == KeepCopy {
		discarded = original
	}
	if err := awaitUpload(ctx, discarded); err != nil {
		return err
	}
	if choice == KeepCopy {
		return os.Rename(conflictCopy, original)
	}
	return os.Remove(conflictCopy)
}

// awaitUpload returns once the drive has a file's content. It fails if a program has the file open, since that may hold
// unsaved changes.
func awaitUpload(ctx context.Context, path string) error {
	dir, err := localfs.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	item := syncItem{}
	item.On[local].Name = filepath.Base(path)
	info, err := dir.Lookup(item.On[local].Name)
	if err != nil {
		return err
	}
	if !info.Mode.IsRegular() {
		return fmt.Errorf("%s is not a file", path)
	}
	if _, err := Locate(ctx, path); err != nil {
		return err
	}
	item.Disk.Stamp = info.Stamp
	return checkUntouched(dir, item)
}

func moveToFreeName(path, wanted string) error {
	dir, err := localfs.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	defer dir.Close()
	for n := 2; ; n++ {
		err := dir.Move(filepath.Base(path), dir, filename.Numbered(filepath.Base(wanted), n))
		if !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
}

// Repair deletes the damaged settings or else the sync state of a folder that is not being synced. Without a state, the next
// Run compares both sides.
func Repair(dir string) error {
	name := stateName
	if _, err := readSettings(dir); CauseOf(err) == StateDamaged {
		name = settingsName
	}
	return os.Remove(filepath.Join(dir, metaDirName, name))
}
