package foldersync

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// This file follows which shared folders are read-only, and tells a mount. viewonly.go handles a synced folder.

const (
	shownAccessMaxAge = 5 * time.Second // for the modes that programs see
	accessWait        = 2 * time.Second // after this, a write is refused on the basis of the last known access

	limitsPollInterval = 5 * time.Minute // see needsPolling
)

// mountAccess is a snapshot for the mount's goroutines.
type mountAccess struct {
	shares map[localfs.Identity]mountedShare
	limits *driveLimits
	wanted chan struct{} // requests a refresh
}

type mountedShare struct {
	driveID     string
	wasReadOnly bool // according to the saved state
}

func (e *engine) publishAccess() {
	if e.settings.Paused { // a paused engine cannot refresh the limits
		return
	}
	if all := e.quota.limits.byFolder.Load(); all != nil {
		current := map[string]bool{}
		for id, limit := range *all {
			if limit.isShared {
				current[id] = limit.isReadOnly
			}
		}
		editable := *e.quota.limits.editable.Load()
		if !maps.Equal(current, e.ReadOnly) || !slices.Equal(editable, e.Editable) {
			e.ReadOnly = current
			e.Editable = editable
			e.unsaved++
		}
	}
	if e.Virtual == nil {
		return
	}
	shares := map[localfs.Identity]mountedShare{}
	for id, isReadOnly := range e.ReadOnly {
		if item := e.byDriveID(id); item.Has(local) && item.Has(remote) {
			shares[item.Disk.Identity] = mountedShare{id, isReadOnly}
		}
	}
	e.Virtual.access.Store(&mountAccess{shares, e.quota.limits, e.limitsWanted})
}

// runLimitRefresh requests the limits at the start, and whenever limitsWanted is notified.
func (e *engine) runLimitRefresh(ctx context.Context) {
	for ctx.Err() == nil {
		e.quota.limits.refresh(ctx, 0)
		refreshed := time.Now()
		var poll <-chan time.Time
		if e.quota.limits.needsPolling() {
			poll = time.After(e.scaled(limitsPollInterval))
		}
		select {
		case <-poll:
		case <-e.limitsWanted:
			lifecycle.Sleep(ctx, e.scaled(limitsMaxAge)-time.Since(refreshed))
		case <-ctx.Done():
		}
	}
}

// HasShares reports whether Share can find anything.
func (v *Virtual) HasShares() bool {
	access := v.access.Load()
	return access != nil && len(access.shares) > 0
}

// Share reports whether a folder is a shared one, and whether it is read-only. It does not wait for the server.
func (v *Virtual) Share(folder localfs.Identity) (isShared, isReadOnly bool) {
	access := v.access.Load()
	share, isShared := access.shares[folder]
	if !isShared {
		return false, false
	}
	limit, known := access.limits.of(share.driveID)
	if time.Since(limit.at) > shownAccessMaxAge {
		lifecycle.Wake(access.wanted)
	}
	return true, limit.isReadOnly || !known && share.wasReadOnly
}

// RefreshAccess asks the server before a write is refused, since the user may have just been given access.
func (v *Virtual) RefreshAccess() {
	ctx, cancel := context.WithTimeout(context.Background(), accessWait)
	defer cancel()
	v.access.Load().limits.refresh(ctx, time.Second)
}

// IsEditorOf asks the server whether a file in a read-only folder is shared with the user for writing.
func (v *Virtual) IsEditorOf(relPath string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), accessWait)
	defer cancel()
	client := v.access.Load().limits.client
	entry, err := client.Stat(ctx, "", relPath)
	if err != nil {
		return false
	}
	activity, _ := client.Activity(ctx, entry.ID)
	return activity.Editor
}
