package mount

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/client/desktop"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/format/units"
)

// This file implements the mount, unmount and status commands. A mount keeps its local data in a directory called its
// store. A mount point stays registered in desktop.Folders for as long as its store may have files that were not
// uploaded.

func backingDir(store string) string { return filepath.Join(store, "files") }

// SyncedDir returns the backing folder of a mount point, and any other path unchanged.
func SyncedDir(dir string) string {
	if store := desktop.StoreOf(dir); store != "" {
		return backingDir(store)
	}
	return dir
}

// Mount calls Run, registers the mount point, and prints messages for the user.
func Mount(ctx context.Context, c Config, out io.Writer) error {
	for _, dir := range desktop.Folders() {
		if desktop.StoreOf(dir) == c.Store && foldersync.StatusOf(ctx, dir).Running {
			return errhint.Add(fmt.Errorf("your drive is mounted at %s already", dir),
				"a second mount needs its own --store")
		}
	}

	c.Mounted = func() {
		for _, dir := range desktop.Folders() {
			if desktop.StoreOf(dir) == c.Store { // an earlier mount point of this store
				_ = desktop.Forget(dir)
			}
		}
		_ = desktop.RememberMount(c.Dir, c.Store) // on failure, "valise status" finds it only from inside
		fmt.Fprintf(out, "Your drive is in %s, with a cache of %s. Press Ctrl-C to stop.\n", c.Dir, units.Size(c.Cache))
	}

	lastStatus, err := Run(ctx, c)
	if err != nil {
		return err
	}
	if allUploaded(lastStatus) {
		err = desktop.Forget(c.Dir)
	}
	printUnmounted(out, lastStatus, c.Store)
	return err
}

// allUploaded reports whether the mount has no pending changes, and no files that are excluded from uploads.
func allUploaded(s foldersync.Status) bool { return s.NothingToUpload() && !s.HasLocalOnly() }

func printUnmounted(out io.Writer, lastStatus foldersync.Status, store string) {
	switch {
	case allUploaded(lastStatus):
		fmt.Fprintln(out, "Unmounted. All your changes were uploaded.")
	case lastStatus.NothingToUpload():
		fmt.Fprintf(out, "%sUnmounted. The files that are not uploaded are only in %s.\n", lastStatus, backingDir(store))
	default:
		fmt.Fprintf(out, "%sUnmounted. Pending changes are only in %s, until the next \"valise mount\" uploads them.\n",
			lastStatus, store)
	}
}

// Unmount unmounts dir, waits for the final uploads, and removes the mount's service.
func Unmount(ctx context.Context, dir string, out io.Writer) error {
	store := desktop.StoreOf(dir)
	hasMountService := desktop.HasService(dir) && !foldersync.IsSynced(dir)
	if store == "" && !hasMountService {
		return fmt.Errorf(`%s was not mounted by "valise mount"`, dir)
	}

	lastStatus := StatusOf(ctx, dir)
	if err := unmount(ctx, dir); err != nil {
		return err
	}
	lastStatus = waitForUploads(ctx, dir, lastStatus)
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := desktop.RemoveService(ctx, dir); err != nil {
		return err
	}
	if store == "" { // there was only a service
		return nil
	}

	// The process is about to exit. It unregisters the mount point if everything was uploaded.
	for attempt := 0; attempt < 10 && lastStatus.Running && desktop.StoreOf(dir) != ""; attempt++ {
		time.Sleep(50 * time.Millisecond)
	}
	if desktop.StoreOf(dir) == "" {
		lastStatus = foldersync.Status{Same: true}
	} else if !lastStatus.HasLocalOnly() {
		lastStatus.Same = false // only pending changes can explain why it is still registered
		lastStatus.OnlyListing = false
	}
	printUnmounted(out, lastStatus, store)
	return nil
}

// waitForUploads polls the mount process until it stops syncing, and returns the last status that it reported.
func waitForUploads(ctx context.Context, dir string, lastStatus foldersync.Status) foldersync.Status {
	current := lastStatus
	for current.Running && lifecycle.Sleep(ctx, 100*time.Millisecond) {
		lastStatus = current
		current = StatusOf(ctx, dir)
	}
	return lastStatus
}

// StatusOf returns the status of a synced folder, or of a mount point even if it is not mounted.
func StatusOf(ctx context.Context, dir string) (s foldersync.Status) {
	defer func() {
		if reason := desktop.StopReason(dir); !s.Running && reason != "" && reason != s.Problem {
			s.Problem += "; it stopped with the error: " + reason
		}
	}()
	store := desktop.StoreOf(dir)
	if store == "" {
		return foldersync.StatusOf(ctx, dir)
	}
	s = foldersync.StatusOf(ctx, backingDir(store))
	s.Dir = dir
	if !s.Running {
		s.Problem = `it is not mounted, and some files may not be uploaded; "valise mount" resumes the sync`
	}
	return s
}
