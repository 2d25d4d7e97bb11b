//go:build !linux && !windows

package localfs

import "errors"

// A Watcher cannot watch folders on this platform, so callers have to poll.
type Watcher struct{ Ready chan struct{} }

// Watch returns a new Watcher.
func Watch() *Watcher { return &Watcher{} }

// Add returns errors.ErrUnsupported.
func (*Watcher) Add(*Dir) error { return errors.ErrUnsupported }

// Has returns false.
func (*Watcher) Has(Identity) bool { return false }

// Remove does nothing.
func (*Watcher) Remove(Identity) {}

// Take returns nothing.
func (*Watcher) Take() (events map[Event]bool, renames []Rename, overflow bool) {
	return nil, nil, false
}

// Close does nothing.
func (*Watcher) Close() {}

// Quiet returns false, because events are not available.
func (*Watcher) Quiet(Event) bool { return false }
