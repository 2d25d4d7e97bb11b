// Package slowcache caches a result only if it is slow to compute, so that small installations always see current data.
package slowcache

import (
	"sync"
	"time"
)

const (
	fast          = 25 * time.Millisecond // a result that is this fast is not cached
	refreshFactor = 20                    // a slower one is refreshed after this multiple of its duration
)

// A Value holds the last result of one computation. It is safe for concurrent use. The zero T is never served from the
// cache, because operators and upgrades wait for a count to reach zero. To cache every result, use a pointer.
type Value[T comparable] struct {
	mu        sync.Mutex
	last      T
	took      time.Duration // the shorter of the last two durations, so that one stall does not freeze the value
	lastTook  time.Duration
	finished  time.Time
	computing bool
}

// Get calls compute, unless that is known to be slow. It then returns the last result, however old, and refreshes it
// in the background.
func (v *Value[T]) Get(compute func() (T, error)) (T, error) {
	var zero T
	v.mu.Lock()
	if v.last == zero || v.took <= fast {
		v.mu.Unlock()
		return v.Refresh(compute)
	}
	defer v.mu.Unlock()
	if !v.computing && time.Since(v.finished) > refreshFactor*v.took {
		v.computing = true
		go v.Refresh(compute) // after an error, the next call computes synchronously and returns it
	}
	return v.last, nil
}

// Refresh calls compute, and stores the result for Get.
func (v *Value[T]) Refresh(compute func() (T, error)) (T, error) {
	start := time.Now()
	result, err := compute()
	v.mu.Lock()
	defer v.mu.Unlock()
	v.last = result
	elapsed := time.Since(start)
	v.took = elapsed
	if !v.finished.IsZero() {
		v.took = min(elapsed, v.lastTook)
	}
	v.lastTook = elapsed
	v.finished = time.Now()
	v.computing = false
	if err != nil {
		var zero T
		v.last = zero
	}
	return result, err
}
