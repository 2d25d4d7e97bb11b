package localfs

import "time"

// AwaitStable waits until every further write will change the stamp of a file in d, but no longer than limit.
func (d *Dir) AwaitStable(s Stamp, limit time.Duration) {
	deadline := time.Now().Add(min(s.UntilStable(), limit))
	for time.Now().Before(deadline) {
		if !s.HasCoarseTimes() && d.clockHasPassed(s.Changed) {
			return
		}
		time.Sleep(min(time.Millisecond, time.Until(deadline)))
	}
}
