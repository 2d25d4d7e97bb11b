package offload

import (
	"context"
	"fmt"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/node/store"
)

// Other nodes give up replicas only while this one confirms that it can read its own. The store's check is too costly
// for that, and waits for garbage collection, so this file probes the bucket in between.

const (
	probeInterval = 10 * time.Second
	probeTimeout  = 20 * time.Second
	probePrefix   = "probe/" // has no objects, so its listing is small
)

type probeResult struct {
	begun time.Time
	err   error
}

func (m *Mover) probeLoop(ctx context.Context) {
	for {
		result := probeResult{begun: time.Now()}
		if m.Store.BucketStatus().Packs > 0 {
			result.err = m.probeBucket(ctx)
		}
		m.mu.Lock()
		m.probe = result
		m.mu.Unlock()
		if !lifecycle.Sleep(ctx, m.interval(probeInterval)) {
			return
		}
	}
}

func (m *Mover) probeBucket(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if _, err := m.Bucket.List(ctx, probePrefix); err != nil {
		return fmt.Errorf("%w: %w", store.ErrUnavailable, err)
	}
	return nil
}

// Status returns the store's status, including an outage that only the probe has noticed. m may be nil.
func (m *Mover) Status() store.BucketStatus {
	if m == nil {
		return store.BucketStatus{}
	}
	status := m.Store.BucketStatus()
	m.mu.Lock()
	defer m.mu.Unlock()
	if status.Outage == nil {
		status.Outage = m.probe.err
	}
	return status
}

// Confirmed returns the last time at which all moved packs were known to be readable, or the zero time if they may not
// be readable now.
func (m *Mover) Confirmed() time.Time {
	status := m.Store.BucketStatus()
	if status.Packs == 0 {
		return time.Now()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.checked || hasProblem(status) || m.probe.err != nil {
		return time.Time{}
	}
	return m.probe.begun
}
