package coalesce

import "time"

// Overlapping adapts a Group's Run function for work that may stall, or wait for a distant peer. The result returns
// after limit at the latest, and leaves run running, so a slow batch hardly delays the next. Because Do may then return
// early, run must signal the completion of each item itself.
func Overlapping[T any](limit time.Duration, run func([]T)) func([]T) {
	return func(items []T) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			run(items)
		}()
		select {
		case <-done:
		case <-time.After(limit):
		}
	}
}
