// Package offload moves a node's pack files to an S3 bucket and back, and reports on that bucket.
//
// Package store does the moving. This package decides when it may, and connects it to the server.
package offload

import (
	"context"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/netio/objectstore"
	"github.com/valise-mail/valise/node/internal/cluster"
	"github.com/valise-mail/valise/node/store"
)

// roundsPerCheck is how often a healthy bucket is listed. Providers charge for listings.
const roundsPerCheck = 5

// A Mover manages the bucket of one full node. Its methods may be called concurrently.
type Mover struct {
	Cluster  *cluster.Cluster
	Store    *store.Store
	Location objectstore.Location
	Recall   bool // move the packs back to the disk

	mu   sync.Mutex
	last round
}

// A round is the outcome of one check of the bucket and one attempt to move packs.
type round struct {
	err      error
	recalled bool // the node no longer needs the bucket
}

// Run moves packs until ctx is done, or until a recall is complete.
func (m *Mover) Run(ctx context.Context) error {
	interval := time.Minute
	if m.Cluster.ShortIntervals {
		interval = 250 * time.Millisecond
	}
	for i := 0; ; i++ {
		err := m.runRound(ctx, i%roundsPerCheck == 0 || hasProblem(m.Store.BucketStatus()))
		if ctx.Err() != nil {
			return nil
		}
		current := round{err: err, recalled: m.Recall && err == nil}
		m.mu.Lock()
		previous := m.last
		m.last = current
		m.mu.Unlock()
		if err != nil && previous.err == nil {
			m.Cluster.Log.WarnContext(ctx, "cannot move pack files; will retry", "bucket", m.Location, "err", err)
		}
		if current.recalled || !lifecycle.Sleep(ctx, interval) {
			return nil
		}
	}
}

func (m *Mover) runRound(ctx context.Context, check bool) error {
	var checkErr error
	if check {
		checkErr = m.Store.CheckBucket(ctx)
	}
	if m.Recall { // even after a failed check, since a node that has moved nothing needs no bucket
		if err := m.Store.Recall(ctx); err != nil {
			return err
		}
		return m.release(ctx)
	}
	if checkErr != nil {
		return checkErr
	}
	if err := m.reserve(ctx); err != nil {
		return err
	}
	_, err := m.Store.Offload(ctx, m.reserve)
	return err
}

// ReplicasUncertain reports whether the node may be unable to read packs that it has moved. m may be nil.
func (m *Mover) ReplicasUncertain() bool {
	if m == nil {
		return false
	}
	status := m.Store.BucketStatus()
	return status.Packs > 0 && hasProblem(status)
}

func hasProblem(status store.BucketStatus) bool {
	return status.Outage != nil || status.Conflict != nil || status.Absent > 0
}
