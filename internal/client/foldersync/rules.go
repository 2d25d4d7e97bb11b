package foldersync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
)

var errRulesChanged = errors.New(ignore.FileName + " has changed")

// readRules returns the content of the ignore file. If the file is missing, as after "git stash", the previous rules
// stay in force, because an upload cannot be taken back.
func (e *engine) readRules() ([]byte, error) {
	text, _, err := readIgnoreFile(e.Dir)
	missing := errors.Is(err, fs.ErrNotExist)
	e.rulesMissing = missing && len(e.Rules) > 0
	if missing {
		return e.Rules, nil
	}
	return text, err
}

// checkRules returns errRulesChanged if the engine has to restart with new ignore rules.
func (e *engine) checkRules() error {
	text, err := e.readRules()
	if err != nil {
		return err
	}
	if !bytes.Equal(text, e.Rules) {
		return errRulesChanged
	}
	return nil
}

// readIgnoreFile also returns the path at which the file is, or should be created.
func readIgnoreFile(dir string) (text []byte, path string, err error) {
	for _, name := range []string{ignore.FileName, ignore.NotepadName} {
		text, err = os.ReadFile(filepath.Join(dir, name))
		if !errors.Is(err, fs.ErrNotExist) {
			return text, filepath.Join(dir, name), err
		}
	}
	return nil, filepath.Join(dir, ignore.FileName), err
}

// SetExcluded edits the ignore file of the synced folder that contains a path.
func SetExcluded(ctx context.Context, path string, excluded bool) error {
	absolute, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	parent := RealPath(filepath.Dir(absolute)) // a symbolic link is excluded itself, not its target
	dir := FindRoot(parent)
	relPath, err := filepath.Rel(dir, filepath.Join(parent, filepath.Base(absolute)))
	if err != nil || relPath == "." || !IsSynced(dir) {
		return fmt.Errorf("%s is not inside a synced folder", path)
	}
	// Otherwise a path could be excluded, deleted and included before the engine knows, and would be deleted in the drive.
	status := StatusOf(ctx, dir)
	if !excluded && status.Problem != "" {
		return fmt.Errorf("a path can be included only while its folder is syncing: %s", status.Problem)
	}

	text, name, err := readIgnoreFile(dir)
	hasLostRules := slices.ContainsFunc(status.LeftOut, func(n Note) bool { return n.Path == ignore.FileName })
	if err != nil && (hasLostRules || !errors.Is(err, fs.ErrNotExist)) {
		return errhint.Add(err, "its rules still apply: restore the file first, or create an empty one")
	}
	text, err = ignore.Set(text, filepath.ToSlash(relPath), excluded)
	if err != nil {
		return err
	}
	return writeIgnoreFile(dir, name, text)
}

// IgnoreRules returns the rules of a synced folder.
func IgnoreRules(dir string) (ignore.Rules, error) {
	text, _, err := readIgnoreFile(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return ignore.Parse(text)
}

// RestoreRules creates a missing ignore file from Summary.LostRules.
func RestoreRules(dir, text string) error {
	_, name, err := readIgnoreFile(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return writeIgnoreFile(dir, name, []byte(text))
	}
	return err
}

// writeIgnoreFile is atomic. The engine must never read an incomplete file, because it would upload ignored files.
func writeIgnoreFile(dir, name string, text []byte) error {
	temporary := filepath.Join(dir, metaDirName, fmt.Sprint("ignore.new.", os.Getpid())) // the engine and a command may both write
	if err := writeSynced(temporary, text); err != nil {
		return err
	}
	return os.Rename(temporary, name)
}
