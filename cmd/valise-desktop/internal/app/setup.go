package app

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/valise-mail/valise/internal/client/desktop"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/internal/i18n"
)

const folderName = "Valise"

var ownFolderName = regexp.MustCompile(`^(?i:valise)( \(\d+\))?$`)

// A Location is a directory that the user considers syncing with their drive.
type Location struct {
	Dir      string
	HasFiles bool  // that would be uploaded
	Free     int64 // bytes on its disk; -1 if unknown
}

// LocationIn returns the directory to sync when the user picks one. Unless that is itself meant for Valise, it is an unused
// subfolder, so that nobody uploads their documents, or those of the computer's previous user, by accident. "" stands for the
// home directory.
func LocationIn(picked string) string {
	if picked == "" {
		picked, _ = os.UserHomeDir() // otherwise CheckLocation rejects the result
	} else if foldersync.IsSynced(picked) || ownFolderName.MatchString(filepath.Base(picked)) {
		return picked
	}
	for n := 1; ; n++ {
		dir := filepath.Join(picked, filename.Numbered(folderName, n))
		if entries, _ := os.ReadDir(dir); len(entries) == 0 {
			return dir
		}
	}
}

// CheckLocation describes a directory, which need not exist. It fails if that cannot be synced.
func CheckLocation(dir string) (Location, error) {
	if !filepath.IsAbs(dir) {
		return Location{Dir: dir, Free: -1}, refuse(i18n.Key("desktop.error.location"))
	}
	l := Location{Dir: foldersync.RealPath(dir), Free: -1}
	for _, existing := range []string{filepath.Dir(l.Dir), l.Dir} {
		if free, isKnown := localfs.FreeSpace(existing); isKnown {
			l.Free = free
		}
	}
	if desktop.IsInOneDrive(l.Dir) {
		return l, refuse(i18n.Key("desktop.error.onedrive"))
	}

	entries, err := os.ReadDir(l.Dir)
	l.HasFiles = len(entries) > 0 && !foldersync.IsSynced(l.Dir)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = foldersync.CheckFolder(l.Dir)
	}
	return l, explain(err, i18n.Key("desktop.error.location"))
}

// A Selection says which folders of the drive the user wants on this computer, by their slash-separated local paths.
// Those that it does not name stay as they are.
type Selection map[string]bool

func (s Selection) omitsParentOf(relPath string) bool {
	for parent := path.Dir(relPath); parent != "."; parent = path.Dir(parent) {
		if isWanted, isNamed := s[parent]; isNamed && !isWanted {
			return true
		}
	}
	return false
}

// StartSyncing syncs a directory with the whole drive.
func (a *App) StartSyncing(ctx context.Context, dir string, wanted Selection) error {
	location, err := CheckLocation(dir)
	if err != nil {
		return err
	}
	client, err := a.driveClient()
	if err != nil {
		return err
	}
	dir, err = foldersync.Init(ctx, client, location.Dir, "")
	if _, isLocal := errors.AsType[*fs.PathError](err); isLocal {
		return explain(err, i18n.Key("desktop.error.location"))
	}
	if err != nil {
		return explain(err, i18n.Key("desktop.error.offline"))
	}
	// Syncing starts only after the rules are complete, even if the app is killed now.
	if err := a.applySelection(ctx, dir, wanted, false /* canInclude */); err != nil {
		return err
	}
	if err := desktop.Remember(dir); err != nil {
		return err
	}
	a.adoptFolders()
	return nil
}

// ChangeSelection excludes and includes subfolders of a synced folder. It deletes nothing.
func (a *App) ChangeSelection(ctx context.Context, dir string, wanted Selection) error {
	if _, err := a.folderAt(dir); err != nil {
		return err
	}
	return a.applySelection(ctx, dir, wanted, true /* canInclude */)
}

// applySelection excludes first, so that a folder never comes back with a subfolder that the user does not want.
func (a *App) applySelection(ctx context.Context, dir string, wanted Selection, canInclude bool) error {
	rules, err := foldersync.IgnoreRules(dir)
	if err != nil {
		return err
	}
	var excluded, included []string
	for _, relPath := range slices.Sorted(maps.Keys(wanted)) {
		switch {
		case !filepath.IsLocal(relPath) || wanted.omitsParentOf(relPath):
		case !wanted[relPath] && !isExcluded(rules, relPath):
			excluded = append(excluded, relPath)
		case wanted[relPath] && isExcluded(rules, relPath) && canInclude:
			included = append(included, relPath)
		}
	}

	for i, relPath := range slices.Concat(excluded, included) {
		if err := foldersync.SetExcluded(ctx, filepath.Join(dir, relPath), i < len(excluded)); err != nil {
			return explain(err, i18n.Key("desktop.error.selection"), "name", relPath)
		}
	}
	a.endSurvey()
	return nil
}
