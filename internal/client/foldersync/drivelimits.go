package foldersync

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
)

// A driveLimit is the user's access to their own drive or to a shared folder.
type driveLimit struct {
	stored, quota int64 // a quota of 0 is unlimited or unknown
	isReadOnly    bool
	isShared      bool
	at            time.Time // of the response
}

// driveLimits caches them, because the change feed reports only that a right has changed. It is safe for concurrent use.
type driveLimits struct {
	client   *driveapi.Client
	root     string // the drive ID of the synced folder
	onChange func()

	byFolder atomic.Pointer[map[string]driveLimit] // for the root and each shared folder; nil until known
	editable atomic.Pointer[[]string]              // see api.MyShared.EditableFiles; set before byFolder

	fetching  chan struct{} // a lock that is held during a request
	fetchedAt time.Time
	hasFailed atomic.Bool // the last request
}

func (l *driveLimits) of(folder string) (limit driveLimit, known bool) {
	if all := l.byFolder.Load(); all != nil {
		return (*all)[folder], true
	}
	return limit, false
}

// needsPolling reports whether the limits may change without the feed saying so. It does not report the members of single files.
func (l *driveLimits) needsPolling() bool {
	if all := l.byFolder.Load(); all != nil {
		for _, limit := range *all {
			if limit.isReadOnly {
				return true
			}
		}
	}
	return l.hasFailed.Load()
}

// refresh requests the limits if they are older than maxAge. After a failure, the old ones stay.
func (l *driveLimits) refresh(ctx context.Context, maxAge time.Duration) {
	select {
	case l.fetching <- struct{}{}:
		defer func() { <-l.fetching }()
	case <-ctx.Done():
		return
	}
	if time.Since(l.fetchedAt) < maxAge {
		return
	}
	defer func() { l.fetchedAt = time.Now() }()
	shared, err := l.client.Shared(ctx)
	var root api.DriveEntry
	if err == nil && l.root != api.DriveTop && len(shared.Folders) > 0 {
		root, err = l.client.Stat(ctx, l.root, "")
	}
	l.hasFailed.Store(err != nil)
	if err != nil {
		return
	}

	now := time.Now()
	all := map[string]driveLimit{"": {stored: shared.Stored, quota: shared.Quota, at: now}}
	for _, folder := range shared.Folders {
		all[folder.ID] = driveLimit{stored: folder.Stored, quota: folder.Quota, isReadOnly: folder.Permission == "read", isShared: true, at: now}
	}
	all[l.root] = all[driveapi.DriveIn(root)]
	l.editable.Store(&shared.EditableFiles)
	l.byFolder.Store(&all)
	l.onChange()
}
