package replication

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// The two keys of each pair always change together, so a View must see equal values. A later View must never see an
// earlier state.
func TestReadCacheKeepsViewsConsistent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		db, ctx := tc.members[tc.leader()].db, tc.ctx()
		const pairs, rounds = 4, 300
		pairKey := func(i int, side string) []byte { return fmt.Appendf(nil, "%d-%s", i, side) }

		// checkPair checks that the values of pair i are equal and at least *lastSeen, which it then updates.
		checkPair := func(tx *Tx, i int, lastSeen *int64) error {
			a, hasA := tx.Get(pairKey(i, "a"))
			b, hasB := tx.Get(pairKey(i, "b"))
			if !hasA && !hasB {
				return nil
			}
			valueA, _ := counterValue(a)
			valueB, _ := counterValue(b)
			if hasA != hasB || valueA != valueB || valueA < *lastSeen {
				return fmt.Errorf("pair %d: got %d and %d, want equal values of at least %d", i, valueA, valueB, *lastSeen)
			}
			*lastSeen = valueA
			return nil
		}

		var done atomic.Bool
		var readers sync.WaitGroup
		for range 4 {
			readers.Go(func() {
				var last [pairs]int64
				for n := 0; !done.Load(); n++ {
					runtime.Gosched() // the readers must not starve the writers
					i := n % pairs
					if err := db.View(func(tx *Tx) error { return checkPair(tx, i, &last[i]) }); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}

		var writers sync.WaitGroup
		for i := range pairs {
			writers.Go(func() {
				for n := range rounds {
					err := db.Update(ctx, func(tx *Tx) error {
						if n%10 == 9 { // deletions are paired too
							tx.Delete(pairKey(i, "a"))
							tx.Delete(pairKey(i, "b"))
							return nil
						}
						tx.Put(pairKey(i, "a"), counterBytes(int64(n+1)))
						tx.Put(pairKey(i, "b"), counterBytes(int64(n+1)))
						return nil
					})
					if err != nil {
						t.Error(err)
						return
					}
				}
			})
		}

		writers.Wait()
		done.Store(true)
		readers.Wait()
	})
}

// The cache is bounded, skips oversized values, and evicts a changed key even if the commit fails.
func TestReadCacheLimitsAndInvalidation(t *testing.T) {
	var cache readCache
	value := make([]byte, maxCachedValue)
	for i := range 4 * readCacheBytes / maxCachedValue {
		cache.put(fmt.Appendf(nil, "%d", i), 0, cachedRead{value: value, exists: true})
	}
	if n := len(cache.young) + len(cache.old); n > 2*readCacheBytes/maxCachedValue+2 {
		t.Errorf("%d values of %d bytes are kept", n, maxCachedValue)
	}

	cache.put([]byte("large"), 0, cachedRead{value: make([]byte, maxCachedValue+1), exists: true})
	if _, known := cache.get([]byte("large"), 0); known {
		t.Error("an oversized value was cached")
	}

	cache.put([]byte("k"), 0, cachedRead{exists: true})
	failed := errors.New("failed")
	err := cache.commit([]changedKey{{key: []byte("k")}}, func() error {
		at := cache.phaseOf(func() {})
		cache.put([]byte("k"), at, cachedRead{exists: true})
		return failed
	})
	if !errors.Is(err, failed) {
		t.Error(err)
	}
	if _, known := cache.get([]byte("k"), cache.phase.Load()); known {
		t.Error("a value read before or during a commit is still cached")
	}
}
