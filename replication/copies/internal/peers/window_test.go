package peers

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// On a simulated link, the window keeps the link busy and its queue short.
func TestWindowFillsLinkWithoutLongQueue(t *testing.T) {
	for _, rate := range []int{5 << 20, 100 << 20} {
		synctest.Test(t, func(t *testing.T) {
			const roundTrip, blockSize, seconds = 50 * time.Millisecond, 100 << 10, 60
			ctx, cancel := context.WithTimeout(t.Context(), seconds*time.Second)
			defer cancel()
			var windows Windows
			var mu sync.Mutex
			var queued time.Duration
			var requests, received int
			busyUntil := time.Now()

			var wg sync.WaitGroup
			for range 32 {
				wg.Go(func() {
					for ctx.Err() == nil {
						r, err := windows.Acquire(ctx, "p", 64, blockSize)
						if err != nil {
							return
						}
						bytes := r.Blocks * blockSize
						mu.Lock()
						wait := max(0, time.Until(busyUntil))
						took := wait + time.Duration(bytes)*time.Second/time.Duration(rate)
						busyUntil = time.Now().Add(took)
						queued += wait
						received += bytes
						requests++
						mu.Unlock()
						time.Sleep(roundTrip + took)
						windows.Release(r, roundTrip+wait, bytes)
					}
				})
			}
			wg.Wait()

			used := float64(received) / float64(rate) / seconds
			if delay := queued / time.Duration(requests); used < 0.9 || delay > 2*targetDelay {
				t.Errorf("at %d B/s: used %.2f of the link, with an average delay of %v", rate, used, delay)
			}
			if n := windows.Load("p"); n != 0 {
				t.Errorf("%d requests remain after cancellation", n)
			}
		})
	}
}
