package raftnet

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// MaxSlowdown is the highest factor by which timeouts are extended.
	MaxSlowdown = 8
	// roundTripsPerTimeout leaves time to retransmit a lost packet, or to open a stream before a request.
	roundTripsPerTimeout = 3
	delaySamples         = 16               // kept per server
	delayTTL             = 30 * time.Second // how long a sample counts
)

// Delays measures the round-trip time to each server, so that Raft's timeouts can grow while a link is congested. Only
// completed exchanges count, so a server that dies on a fast link is detected within the configured timeout.
type Delays struct {
	timeout time.Duration // the configured heartbeat timeout

	mu      sync.Mutex
	samples map[raft.ServerID][]delaySample // oldest first
	// The arrival time and term of the last heartbeat from a leader.
	heartbeatAt   time.Time
	heartbeatTerm uint64
}

type delaySample struct {
	ended time.Time
	took  time.Duration
}

// NewDelays returns a Delays for the given heartbeat timeout.
func NewDelays(timeout time.Duration) *Delays {
	return &Delays{timeout: timeout, samples: make(map[raft.ServerID][]delaySample)}
}

// record adds an exchange that has just ended.
func (d *Delays) record(id raft.ServerID, started time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	samples := d.samples[id]
	if len(samples) == delaySamples {
		samples = slices.Delete(samples, 0, 1)
	}
	d.samples[id] = append(samples, delaySample{time.Now(), time.Since(started)})
}

func (d *Delays) forget(id raft.ServerID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.samples, id)
}

// recordHeartbeat measures the delay on a follower. A leader sends a heartbeat shortly after the response to the
// previous one, so they arrive about a round trip apart.
func (d *Delays) recordHeartbeat(leader raft.ServerID, term uint64) {
	d.mu.Lock()
	previous, sameTerm := d.heartbeatAt, d.heartbeatTerm == term
	d.heartbeatAt, d.heartbeatTerm = time.Now(), term
	// The other samples are from the last election. They may span an outage, and would slow down the next one.
	maps.DeleteFunc(d.samples, func(id raft.ServerID, _ []delaySample) bool { return id != leader })
	d.mu.Unlock()
	if sameTerm {
		d.record(leader, previous)
	}
}

// Slowdown returns the factor, from 1 to MaxSlowdown, by which to extend the timeouts for a server. It ignores the
// longest sample, which may span an outage.
func (d *Delays) Slowdown(id raft.ServerID) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	var longest, second time.Duration
	for _, s := range d.samples[id] {
		if time.Since(s.ended) < delayTTL {
			second = max(second, min(longest, s.took))
			longest = max(longest, s.took)
		}
	}
	return min(1+int(roundTripsPerTimeout*second/d.timeout), MaxSlowdown)
}

// RequestPreVote implements raft.WithPreVote, and measures the delay on a candidate.
func (t *Transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse) error {
	sent := time.Now()
	err := t.NetworkTransport.RequestPreVote(id, target, req, resp)
	if err == nil {
		t.Delays.record(id, sent)
	}
	return err
}
