package foldersync

import (
	"context"
	"path"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
)

// On a mount, the files at or below Settings.KeepOffline are downloaded with their content, as in a synced folder, and are
// never evicted. This file also finds the placeholders among them, such as files that were moved there.

// offlineFiles is the state of that search.
type offlineFiles struct {
	missing    []itemID // placeholders whose download has not started
	complete   bool     // the last search found no placeholder
	writes     int      // the state's number of writes at that time
	nextSearch time.Time
}

// keepsOffline reports whether an item or one of its ancestors is to be kept offline.
func (e *engine) keepsOffline(item syncItem) bool {
	for ; len(e.settings.KeepOffline) > 0 && item.ID != 0; item = e.Get(item.On[remote].Parent) {
		if slices.Contains(e.settings.KeepOffline, item.Drive.ID) {
			return true
		}
		if item.ID == reconcile.Root {
			break
		}
	}
	return false
}

// offlinePaths returns the local paths of the items in Settings.KeepOffline.
func (e *engine) offlinePaths() (paths []string) {
	for _, id := range e.settings.KeepOffline {
		if item := e.byDriveID(id); item.Has(local) {
			paths = append(paths, e.path(local, item.ID))
		}
	}
	return paths
}

// KeepsOffline reports whether a path is to be kept offline.
func (v *Virtual) KeepsOffline(relPath string) bool {
	paths := v.offlinePaths.Load()
	for ; paths != nil; relPath = path.Dir(relPath) {
		if kept := slices.Contains(*paths, relPath); kept || relPath == "." {
			return kept
		}
	}
	return false
}

func (e *engine) hasAllOfflineFiles() bool {
	return len(e.settings.KeepOffline) == 0 || e.kept.complete && e.kept.writes == e.writes
}

func (e *engine) needsOfflineSearch() bool {
	return len(e.kept.missing) == 0 && len(e.inFlight) == 0 && !e.hasAllOfflineFiles()
}

// fetchOfflineFiles starts replacing placeholders with their content.
func (e *engine) fetchOfflineFiles(ctx context.Context) {
	if e.Virtual == nil {
		return
	}
	e.Virtual.offlinePaths.Store(new(e.offlinePaths()))
	if e.needsOfflineSearch() && time.Now().After(e.kept.nextSearch) {
		e.findMissingOfflineFiles()
	}

	for len(e.kept.missing) > 0 && e.smallQueue.free > maxSmallQueued/2 && e.largeQueue.free > maxLargeQueued/2 {
		item := e.Get(e.kept.missing[0])
		e.kept.missing = e.kept.missing[1:]
		if e.lacksOfflineContent(item) && e.inFlight[item.ID] == nil && time.Now().After(e.delays[item.ID].until) {
			e.startTransfer(ctx, reconcile.Step{Kind: reconcile.Update, Item: item.ID, Side: local})
		}
	}
}

// findMissingOfflineFiles takes at most about 5% of the engine's time.
func (e *engine) findMissingOfflineFiles() {
	start := time.Now()
	var queue []itemID
	for _, id := range e.settings.KeepOffline {
		if item := e.byDriveID(id); item.Has(local) {
			queue = append(queue, item.ID)
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		item := e.Get(queue[0])
		if item.Folder {
			queue = append(queue, e.allChildren(local, item.ID)...)
		} else if isSyncedPlaceholder(item) {
			e.kept.missing = append(e.kept.missing, item.ID)
		}
	}
	e.kept.complete = len(e.kept.missing) == 0
	e.kept.writes = e.writes
	e.kept.nextSearch = time.Now().Add(e.scaled(2*time.Second) + 20*time.Since(start))
}

func (e *engine) lacksOfflineContent(item syncItem) bool {
	return e.keepsOffline(item) && isSyncedPlaceholder(item)
}

func isSyncedPlaceholder(item syncItem) bool {
	return item.Has(local) && item.Settled() && item.On[local].Hash == reconcile.Hash(remoteVersion(item).Hash())
}
