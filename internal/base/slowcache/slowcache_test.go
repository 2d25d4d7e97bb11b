package slowcache

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// A slow count blocks only its first caller, is refreshed occasionally, and never returns a cached zero.
func TestSlowCountIsCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache Value[int]
		var trueValue, counts atomic.Int64
		// check sets the true value to actual, and checks what Get returns and how long it blocks. Counting takes one
		// second.
		check := func(actual, want int, wantDelay time.Duration) {
			t.Helper()
			trueValue.Store(int64(actual))
			start := time.Now()
			got, err := cache.Get(func() (int, error) {
				counts.Add(1)
				time.Sleep(time.Second)
				return int(trueValue.Load()), nil
			})
			if got != want || err != nil || time.Since(start) != wantDelay {
				t.Errorf("got %d, %v after %s; want %d after %s", got, err, time.Since(start), want, wantDelay)
			}
		}

		// The first call waits for the count, and the second gets the cached value at once.
		check(7, 7, time.Second)
		check(0, 7, 0)

		// A minute later, the stale value is still served while one refresh runs in the background.
		time.Sleep(time.Minute)
		check(0, 7, 0)
		check(0, 7, 0)

		// That refresh returned zero, so the next call counts again.
		time.Sleep(2 * time.Second)
		check(3, 3, time.Second)
		if counts.Load() != 3 {
			t.Errorf("counted %d times, want 3", counts.Load())
		}
	})
}

func TestOneStallDoesNotFreezeAFastCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache Value[int]
		for i, duration := range []time.Duration{0, 10 * time.Second, 0} {
			got, err := cache.Get(func() (int, error) {
				time.Sleep(duration)
				return i + 1, nil
			})
			if got != i+1 || err != nil {
				t.Errorf("call %d returned %d, %v", i+1, got, err)
			}
		}
	})
}
