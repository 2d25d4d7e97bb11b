package raftnet

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLeaderWaitsOnlyForCongestedServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const term, timeout = 1, 3 * time.Second
		c, available := NewContacts(), true
		check := func(desc string, index uint64, want bool) {
			t.Helper()
			c.Mu.Lock()
			defer c.Mu.Unlock()
			if got := c.Congested("p", term, index, available, timeout); got != want {
				t.Errorf("%s: congested = %t, want %t", desc, got, want)
			}
		}
		c.BeginTerm(term)
		c.RecordSuccess("p", term, time.Now(), 9)
		check("available", 10, true)
		time.Sleep(MaxLag - time.Second)
		check("slow", 11, true)
		time.Sleep(time.Second)
		check("stuck", 11, false)

		available = false
		check("unavailable", 11, false)
		available = true
		check("back after an outage", 11, true)
		check("far behind", 10+maxBacklog, false)
		c.setReceivingSnapshot("p", true)
		check("receiving a snapshot", 11, false)
		c.setReceivingSnapshot("p", false)

		c.recordHeartbeatFailure("p")
		time.Sleep(timeout)
		check("one heartbeat failed", 11, true)
		c.recordHeartbeatFailure("p")
		check("heartbeats keep failing", 11, false)
		c.RecordAlive("p")
		time.Sleep(timeout)
		c.recordHeartbeatFailure("p")
		check("one failure after a response", 11, true)
	})
}

func TestSlowdownFollowsRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := NewDelays(time.Second)
		for _, step := range []struct {
			desc        string
			roundTrip   time.Duration
			count, want int
		}{
			{"a distant server", 300 * time.Millisecond, 5, 1},
			{"a short outage", 8 * time.Second, 1, 1},
			{"congestion", 1500 * time.Millisecond, 2, 5},
			{"the limit", 5 * time.Second, 2, MaxSlowdown},
			{"recovery", time.Millisecond, delaySamples, 1},
			{"congestion again", time.Second, 2, 4},
			{"a long outage", delayTTL, 1, 1},
		} {
			for range step.count {
				time.Sleep(step.roundTrip)
				d.recordHeartbeat("leader", 1)
			}
			if got := d.Slowdown("leader"); got != step.want {
				t.Errorf("%s: slowdown = %d, want %d", step.desc, got, step.want)
			}
		}
	})
}

// Requests for votes that were sent during an outage all complete when it ends.
func TestOutageDoesNotSlowDownTheNextElection(t *testing.T) {
	d := NewDelays(time.Second)
	for range 3 {
		d.record("voter", time.Now().Add(-8*time.Second))
	}
	d.recordHeartbeat("leader", 1)
	if got := d.Slowdown("voter"); got != 1 {
		t.Errorf("slowdown = %d, want 1", got)
	}
}
