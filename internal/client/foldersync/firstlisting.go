package foldersync

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// This file is the mount's interface to the first listing, the phase in which a new backing folder receives the names
// of the whole drive. A folder is complete once it has an entry for each of its names in the drive. Before that, the mount
// can only use it with the help of an index (folderindex.go). The engine's side is in ondemand.go.

const (
	// completeDirName is the directory in .valise that has an empty file for each folder that is known to be complete.
	// These markers keep a folder usable while no engine runs. A lost one only causes another request to the engine.
	completeDirName = "complete"

	engineCheckInterval = 100 * time.Millisecond
)

// firstListing holds the requests for folders. It outlives restarts of the engine.
type firstListing struct {
	finished atomic.Bool

	mu       sync.Mutex
	requests map[localfs.Identity]*folderRequest
	served   chan struct{} // closed when the engine has next worked on the requests
}

// A folderRequest asks the engine to complete a folder. All callers that wait for that folder share it.
type folderRequest struct {
	folder localfs.Identity
	done   chan struct{}
	err    error // valid once done is closed

	wanted    map[string]bool // the indexed names that programs have waited for, true until served; guarded by firstListing.mu
	wantsMore atomic.Bool     // a name was added since the engine last checked
}

// request returns the open request for a folder, or a new one.
func (l *firstListing) request(folder localfs.Identity) *folderRequest {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.requests == nil {
		l.requests = map[localfs.Identity]*folderRequest{}
	}
	if l.requests[folder] == nil {
		l.requests[folder] = &folderRequest{folder: folder, done: make(chan struct{}), wanted: map[string]bool{}}
	}
	return l.requests[folder]
}

func (l *firstListing) openRequests() []*folderRequest {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Values(l.requests))
}

func (l *firstListing) respond(r *folderRequest, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.requests, r.folder)
	r.err = err
	close(r.done)
}

// nextServed returns a channel that is closed by the next call of notifyServed.
func (l *firstListing) nextServed() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.served == nil {
		l.served = make(chan struct{})
	}
	return l.served
}

func (l *firstListing) notifyServed() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.served != nil {
		close(l.served)
		l.served = nil
	}
}

// inFirstListing reports whether any folder may be incomplete. v is nil for a synced folder.
func (v *Virtual) inFirstListing() bool {
	return v != nil && !v.AlreadyListed && !v.listing.finished.Load()
}

func (v *Virtual) completeDir() string {
	return filepath.Join(v.folder.Dir, metaDirName, completeDirName)
}

func (v *Virtual) completeMarker(folder localfs.Identity) string {
	return filepath.Join(v.completeDir(), fmt.Sprintf("%d-%d", folder.Inode, folder.Born))
}

// IsComplete reports whether a folder is known to be complete.
func (v *Virtual) IsComplete(folder localfs.Identity) bool {
	if !v.inFirstListing() {
		return true
	}
	if folder == (localfs.Identity{}) { // it has not been created
		return false
	}
	_, err := os.Lstat(v.completeMarker(folder))
	return err == nil || !v.inFirstListing() // the markers may just have been removed
}

// MarkComplete records that a folder is complete. The mount calls it for each folder that the user creates.
func (v *Virtual) MarkComplete(folder localfs.Identity) {
	if v.inFirstListing() {
		_ = os.Mkdir(v.completeDir(), 0o700) // it may exist
		_ = os.WriteFile(v.completeMarker(folder), nil, 0o600)
	}
}

// AwaitComplete gives a folder priority in the first listing, and waits until it is complete. It fails if the folder
// cannot be completed now, for example because the server is unreachable or syncing is paused.
func (v *Virtual) AwaitComplete(ctx context.Context, folder localfs.Identity) error {
	return v.await(ctx, v.listing.request(folder), func() bool { return false })
}

// AwaitNames is like AwaitComplete, but also returns once Index has a result.
func (v *Virtual) AwaitNames(ctx context.Context, folder localfs.Identity, name string) (index FolderIndex, err error) {
	err = v.await(ctx, v.listing.request(folder), func() bool {
		index = v.Index(folder, "", name)
		return index != nil
	})
	return index, err
}

// AwaitEntry waits until the mount may change one name in a folder: until the folder is complete, or its index lacks that name.
// The engine creates the entry before the rest of the folder.
func (v *Virtual) AwaitEntry(ctx context.Context, folder localfs.Identity, name string) error {
	r := v.listing.request(folder)
	return v.await(ctx, r, func() bool {
		index := v.Index(folder, "", name)
		_, isIndexed := index[name]
		if isIndexed && v.listing.want(r, name) {
			lifecycle.Wake(v.control.Load().queued)
		}
		return index != nil && !isIndexed
	})
}

// await waits until a requested folder is complete, or until isSufficient returns true.
func (v *Virtual) await(ctx context.Context, r *folderRequest, isSufficient func() bool) error {
	control := v.control.Load()
	lifecycle.Wake(control.queued) // wakes the engine
	for {
		served := v.listing.nextServed()
		if v.IsComplete(r.folder) || isSufficient() {
			return nil
		}
		if reason := control.downReason.Load(); reason != nil {
			return errors.New(*reason)
		}
		select {
		case <-served:
		case <-r.done:
			return r.err
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(engineCheckInterval):
			lifecycle.Wake(control.queued)
		}
	}
}

// finishFirstListing declares all folders complete.
func (v *Virtual) finishFirstListing() {
	v.Listed()
	v.listing.finished.Store(true)
	for _, r := range v.listing.openRequests() {
		v.listing.respond(r, nil)
	}
	_ = os.RemoveAll(v.completeDir()) // leftover markers are never read
}
