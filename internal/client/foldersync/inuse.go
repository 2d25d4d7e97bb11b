package foldersync

import (
	"errors"
	"fmt"
	"path"

	"github.com/valise-mail/valise/internal/client/localfs"
)

// This file keeps the engine away from the files that programs have open, and from their folders.

var errOpenForWriting = errors.New("a program has it open for writing")

// An inUseError means that a step must wait until a file is closed, or a lock file is removed.
type inUseError struct {
	error
	entry localfs.Event
}

func (e *inUseError) Unwrap() error { return e.error }

const lockAdvice = "close it, or delete that lock file if the program has crashed"

// checkUntouched returns an error unless it is safe to move, replace or delete an item. A file that is open in an
// editor is left alone, because the next save would overwrite the downloaded version.
func checkUntouched(dir *localfs.Dir, item syncItem) error {
	name := item.On[local].Name
	if info, err := dir.Lookup(name); err != nil || info.Stamp != item.Disk.Stamp {
		return localfs.ErrChanged
	}
	if item.Folder {
		return nil
	}
	if err := lockError(dir, findEditorLock(dir, name)); err != nil {
		return err
	}
	if isBeingWritten(dir, name, item.Disk.Stamp) {
		return &inUseError{errOpenForWriting, eventOf(dir, name)}
	}
	return nil
}

// lockError returns the error for a document with a lock file, or nil if lock is "".
func lockError(dir *localfs.Dir, lock string) error {
	if lock == "" {
		return nil
	}
	err := fmt.Errorf("it was changed elsewhere, but is open in a program on this computer (%s); %s", lock, lockAdvice)
	return &inUseError{err, eventOf(dir, lock)}
}

func isBeingWritten(dir *localfs.Dir, name string, stamp localfs.Stamp) bool {
	f, err := dir.File(name, stamp)
	if err != nil {
		return errors.Is(err, localfs.ErrChanged)
	}
	defer f.Close()
	return localfs.HasWriter(f)
}

// checkNothingOpenIn returns an error if moving a folder would take it from under a program, which saves by path. It
// also searches ignored subfolders.
func (e *engine) checkNothingOpenIn(parent *localfs.Dir, folderName, folderPath string) error {
	info, _ := parent.Lookup(folderName)
	dir, err := parent.Folder(folderName, info.Identity)
	if err != nil {
		return nil // the user's programs cannot open it either, or it has just left
	}
	defer dir.Close()
	inUse := func(name, format string) error {
		text := fmt.Sprintf(format, path.Join(folderPath, name))
		return &inUseError{errors.New("it was renamed or moved in the drive, but " + text), eventOf(dir, name)}
	}
	if name := e.fileBeingSavedIn(e.byIdentity(info.Identity).ID); name != "" {
		return inUse(name, "a program on this computer is saving a file in it (%s)")
	}

	names, _ := dir.Names()
	for _, name := range names {
		info, err := dir.Lookup(name)
		switch {
		case err != nil:
		case isEditorLock(name) && isLiveLock(dir, name, name):
			return inUse(name, "a document in it is open in a program on this computer (%s); "+lockAdvice)
		case info.Mode.IsRegular() && isBeingWritten(dir, name, info.Stamp):
			return inUse(name, "a program on this computer has a file in it open for writing (%s)")
		case info.Mode.IsDir():
			if err := e.checkNothingOpenIn(dir, name, path.Join(folderPath, name)); err != nil {
				return err
			}
		}
	}
	return nil
}
