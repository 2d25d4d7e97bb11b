package app

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/valise-mail/valise/internal/client/desktop"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/i18n"
)

// This file has the actions that settle a folder's problems. A page may have been open for long, so each one checks that
// its problem still exists as the user has seen it.

func (a *App) summaryOf(dir string) foldersync.Summary {
	for _, f := range a.State().Folders {
		if f.Dir == dir {
			return f.Summary
		}
	}
	return foldersync.Summary{}
}

// SettleConflict resolves one of the Conflicts of a folder.
func (a *App) SettleConflict(ctx context.Context, dir, conflictCopy string, choice foldersync.Choice) error {
	if !slices.Contains(a.summaryOf(dir).Conflicts, conflictCopy) {
		return refuse(i18n.Key("desktop.error.outdated"))
	}
	return explain(foldersync.Settle(ctx, filepath.Join(dir, conflictCopy), choice), i18n.Key("desktop.error.conflict"))
}

// ConfirmDeletions deletes the missing files from the drive, if there are still that many.
func (a *App) ConfirmDeletions(ctx context.Context, dir string, count int) error {
	if foldersync.StatusOf(ctx, dir).Deletions != count {
		return refuse(i18n.Key("desktop.error.outdated"))
	}
	return explain(foldersync.ResolveDeletions(ctx, dir, true /* delete */), i18n.Key("desktop.error.outdated"))
}

// RestoreDeletions downloads the missing files again.
func (a *App) RestoreDeletions(ctx context.Context, dir string) error {
	return explain(foldersync.ResolveDeletions(ctx, dir, false /* delete */), i18n.Key("desktop.error.outdated"))
}

// Repair discards a damaged sync state.
func (a *App) Repair(dir string) error {
	f, err := a.folderAt(dir)
	if err != nil || a.summaryOf(dir).Stopped != foldersync.StateDamaged {
		return refuse(i18n.Key("desktop.error.outdated"))
	}
	return f.whileStopped(func() (bool, error) { return true, foldersync.Repair(dir) })
}

// StopSyncing is "valise unsync". The files are kept on both sides.
func (a *App) StopSyncing(ctx context.Context, dir string) error {
	f, err := a.folderAt(dir)
	if err != nil {
		return err
	}
	defer a.adoptFolders()
	return f.whileStopped(func() (resume bool, err error) {
		err = desktop.RemoveService(ctx, dir)
		if err == nil && foldersync.IsSynced(dir) { // a folder that was moved keeps its state, and can be chosen again
			if client, err := a.driveClient(); err == nil {
				foldersync.CancelUploads(ctx, client, dir)
			}
			err = foldersync.Unsync(ctx, dir)
		}
		if err == nil {
			err = desktop.Forget(dir)
		}
		return err != nil, err
	})
}

// OpenInFolder opens a file or subfolder of a synced folder.
func (a *App) OpenInFolder(dir, relPath string) error {
	if _, err := a.folderAt(dir); err != nil || !filepath.IsLocal(relPath) {
		return refuse(i18n.Key("desktop.error.outdated"))
	}
	return a.Open(filepath.Join(dir, relPath))
}
