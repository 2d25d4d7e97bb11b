package coalesce

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStalledBatchDelaysTheNextOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		run := func(durations []time.Duration) { time.Sleep(durations[0]) }
		g := Group[time.Duration]{Run: Overlapping(time.Second, run), Workers: 1, MaxItems: 1}
		start := time.Now()
		g.Do(time.Hour, 0)
		g.Do(time.Millisecond, 0)
		if got, want := time.Since(start), time.Second+time.Millisecond; got != want {
			t.Errorf("the second batch ended after %s, want %s", got, want)
		}
		time.Sleep(time.Hour) // for the first batch
	})
}
