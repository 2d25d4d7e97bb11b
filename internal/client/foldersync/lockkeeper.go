package foldersync

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
)

const (
	leaseRenewal   = time.Minute // the server writes only every fifth
	lockRetryDelay = 5 * time.Second
)

// A lockKeeper takes, renews and releases the locks of one synced folder. It runs beside the engine, so that a slow server
// delays no save. When the client stops, its locks end with the lease, because its documents may still be open.
type lockKeeper struct {
	*folder
	client  *driveapi.Client
	holder  string
	changed chan struct{}

	mu        sync.Mutex
	plan      lockPlan
	conflicts map[string]bool // the files whose holders have yet to be told

	// Only run uses these.
	requests     map[string]*lockRequest
	renewedAt    time.Time
	retriedAt    time.Time // the files that have got no lock
	shareChanges int       // at that time
}

// A lockPlan is the engine's latest decision. The keys are drive IDs.
type lockPlan struct {
	wanted map[string]string // the paths
	held   map[string]int64  // the leases of this folder's locks, as the feed has listed them

	shareChanges int
}

// A lockRequest is what the keeper has done about one file.
type lockRequest struct {
	lease      int64 // 0 if the file has got no lock
	isBroken   bool  // a person has ended the lock, and must not have to do that again
	isReleased bool
	isUnsure   bool // the request has failed, but may have taken effect
}

func newLockKeeper(f *folder, client *driveapi.Client) *lockKeeper {
	return &lockKeeper{
		folder: f, client: client, holder: fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, f.Host, f.Dir, f.root.Info.Identity))),
		changed: make(chan struct{}, 1), conflicts: map[string]bool{}, requests: map[string]*lockRequest{},
	}
}

func (k *lockKeeper) update(plan lockPlan) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !maps.Equal(plan.wanted, k.plan.wanted) || !maps.Equal(plan.held, k.plan.held) || plan.shareChanges != k.plan.shareChanges {
		k.plan = plan
		lifecycle.Wake(k.changed)
	}
}

func (k *lockKeeper) reportConflict(file string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.conflicts[file] = true
	lifecycle.Wake(k.changed)
}

func (k *lockKeeper) run(ctx context.Context) {
	var timer <-chan time.Time
	for {
		select {
		case <-k.changed:
		case <-timer:
		case <-ctx.Done():
			return
		}
		timer = nil
		if isSettled := k.step(ctx); !isSettled {
			timer = time.After(k.scaled(lockRetryDelay))
		} else if len(k.requests) > 0 {
			timer = time.After(k.scaled(leaseRenewal))
		}
	}
}

// step makes the requests that the plan needs. It reports false if one must be repeated, or the feed has yet to confirm it.
func (k *lockKeeper) step(ctx context.Context) (isSettled bool) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	k.mu.Lock()
	plan, conflicts := k.plan, maps.Clone(k.conflicts)
	k.mu.Unlock()

	// An open document may have been shared, or its viewer have become an editor.
	if plan.shareChanges != k.shareChanges || time.Since(k.retriedAt) > k.scaled(leaseRenewal)/2 {
		k.shareChanges, k.retriedAt = plan.shareChanges, time.Now()
		maps.DeleteFunc(k.requests, func(_ string, r *lockRequest) bool { return *r == lockRequest{} })
	}

	isSettled = true
	for file, lease := range plan.held {
		if r := k.requests[file]; r == nil || !r.isReleased {
			k.requests[file] = &lockRequest{lease: lease}
		}
	}
	for file, path := range plan.wanted {
		isSettled = k.take(ctx, file, path, plan.held[file] != 0) && isSettled
	}
	needsLease := false
	for file, r := range k.requests {
		if _, isWanted := plan.wanted[file]; isWanted {
			needsLease = needsLease || r.lease != 0
		} else {
			isSettled = k.release(ctx, file, r, plan.held[file] != 0) && isSettled
		}
	}
	for file := range conflicts {
		if err := k.client.ReportLockConflict(ctx, file); err != nil && !isClientError(err) {
			isSettled = false
			continue
		}
		k.mu.Lock()
		delete(k.conflicts, file)
		k.mu.Unlock()
	}
	if needsLease && time.Since(k.renewedAt).Abs() > k.scaled(leaseRenewal)/2 {
		if _, err := k.client.RenewLease(ctx); err != nil {
			return false
		}
		k.renewedAt = time.Now().Round(0)
	}
	return isSettled
}

// take locks a file, unless that is done or pointless. It reports whether nothing is left to do.
func (k *lockKeeper) take(ctx context.Context, file, path string, isListed bool) (isSettled bool) {
	switch r := k.requests[file]; {
	case r == nil || r.isReleased || r.isUnsure:
	case isListed || r.lease == 0:
		return true
	default:
		locks, listErr := k.client.Locks(ctx)
		lease, err := k.client.RenewLease(ctx)
		isHeld := slices.ContainsFunc(locks.Locks, func(l api.FileLock) bool { return l.File == file && k.leaseIn(l) != 0 })
		if listErr != nil || err != nil || isHeld { // the feed is behind
			return false
		}
		if lease.ID == r.lease {
			r.lease, r.isBroken = 0, true
			k.report(newNotice(i18n.Key("desktop.notice.lock_lost"), "name", path))
			return true
		}
	}

	request := &lockRequest{isUnsure: true}
	k.requests[file] = request
	lock, err := k.client.Lock(ctx, file, api.LockRequest{Holder: k.holder})
	if err != nil && (!isClientError(err) || driveapi.Status(err) == http.StatusLocked) {
		return false
	}
	*request = lockRequest{lease: k.leaseIn(lock)} // a viewer gets no lock, and nobody does during an upgrade
	return request.lease == 0
}

// leaseIn returns the lease of this folder's part of a lock, or 0 if it has none.
func (k *lockKeeper) leaseIn(lock api.FileLock) int64 {
	for _, holder := range lock.Holders {
		if holder.Name == k.holder {
			return holder.Lease
		}
	}
	return 0
}

func (k *lockKeeper) release(ctx context.Context, file string, r *lockRequest, isListed bool) (isSettled bool) {
	if !r.isReleased && (r.lease != 0 || r.isUnsure) {
		if err := k.client.Unlock(ctx, file, api.LockRequest{Holder: k.holder}); err != nil && !isClientError(err) {
			return false
		}
	}
	r.isReleased = true
	if !isListed {
		delete(k.requests, file)
	}
	return true
}
