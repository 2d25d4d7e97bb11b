package replication

import (
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// The read cache consists of two maps, young and old. When young reaches readCacheBytes, it replaces old and a new
// young map is started. Values larger than maxCachedValue are not cached.
const (
	readCacheBytes    = 4 << 20
	maxCachedValue    = 16 << 10
	readCacheOverhead = 96 // approximate bytes per entry besides key and value
)

// readCache caches the values, and the misses, that transactions and the state machine have read. For example, every
// request for a link reads the same keys.
//
// The cache preserves snapshot isolation. A key is evicted before the batch that changes it commits, and a value read
// from an outdated snapshot is not inserted. A phase number identifies each snapshot's state.
type readCache struct {
	phase atomic.Uint64 // grows by two per batch; odd during a commit

	mu         sync.RWMutex // guards the fields below
	young, old map[string]cachedRead
	youngBytes int
}

// A cachedRead is a value that has been unchanged since the given phase.
type cachedRead struct {
	since  uint64 // a phase
	index  uint64 // of the log entry that wrote the value
	value  []byte
	exists bool
}

// unstablePhase marks a snapshot that was taken during a commit. Such a snapshot bypasses the cache.
const unstablePhase = 1

// phaseOf calls snapshot and returns the phase of the state that it captured.
func (c *readCache) phaseOf(snapshot func()) uint64 {
	before := c.phase.Load()
	snapshot()
	if before%2 == 1 || c.phase.Load() != before {
		return unstablePhase
	}
	return before
}

// readThrough returns the value of key in from, a snapshot of the given phase. The caller must not modify the value.
func readThrough(c *readCache, from pebble.Reader, key []byte, phase uint64) (r cachedRead, err error) {
	if cached, hit := c.get(key, phase); hit {
		return cached, nil
	}
	r, err = readUser(from, key)
	if err != nil {
		return r, err
	}
	c.put(key, phase, r)
	return r, nil
}

// get returns the cached value of key as of the given phase. The caller must not modify the value.
func (c *readCache) get(key []byte, phase uint64) (r cachedRead, hit bool) {
	if phase == unstablePhase {
		return cachedRead{}, false
	}

	c.mu.RLock()
	r, hit = c.young[string(key)]
	inOld := false
	if !hit {
		r, hit = c.old[string(key)]
		inOld = hit
	}
	c.mu.RUnlock()

	if !hit || r.since > phase {
		return cachedRead{}, false
	}
	if inOld {
		c.put(key, phase, r) // promote to the young generation
	}
	return r, true
}

// put caches the value of key as of the given phase, unless that phase has ended.
func (c *readCache) put(key []byte, phase uint64, r cachedRead) {
	if phase == unstablePhase || len(r.value) > maxCachedValue {
		return
	}
	r.since = phase
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.phase.Load() != phase {
		return
	}

	if c.young == nil || c.youngBytes >= readCacheBytes {
		c.old = c.young
		c.young = make(map[string]cachedRead)
		c.youngBytes = 0
	}
	c.young[string(key)] = r
	c.youngBytes += len(key) + len(r.value) + readCacheOverhead
}

// commit evicts the changed keys and then calls the commit function.
func (c *readCache) commit(changed []changedKey, commit func() error) error {
	c.phase.Add(1)
	defer c.phase.Add(1)
	c.mu.Lock()
	for i := range changed {
		delete(c.young, string(changed[i].key))
		delete(c.old, string(changed[i].key))
	}
	c.mu.Unlock()
	return commit()
}

func (r cachedRead) copyValue() []byte {
	if !r.exists {
		return nil
	}
	return append(make([]byte, 0, len(r.value)), r.value...)
}
