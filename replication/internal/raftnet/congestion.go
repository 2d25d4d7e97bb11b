package raftnet

import "time"

// A server that is not Live, although bytes keep arriving from its node, is either behind a congested link or unable to
// take part in Raft. This file tells the two apart.

const (
	// MaxLag is the longest that the leader waits for a congested server to sync one entry.
	MaxLag = time.Minute
	// maxBacklog is the number of missing entries above which a server counts as still receiving the ledger.
	maxBacklog = 1000
)

// A lagState is the evidence, from the current term, on why a server lags.
type lagState struct {
	awaited                   awaitedIndex
	firstFailure, lastFailure time.Time // of the latest run of failed heartbeats
	receivingSnapshot         bool
}

func (c *Contacts) lagOf(id string) *lagState {
	if c.lags[id] == nil {
		c.lags[id] = &lagState{}
	}
	return c.lags[id]
}

func (c *Contacts) recordHeartbeatFailure(id string) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	lag := c.lagOf(id)
	lag.lastFailure = c.Now()
	if !lag.firstFailure.After(c.peer(id).LastResponse) {
		lag.firstFailure = lag.lastFailure
	}
}

func (c *Contacts) setReceivingSnapshot(id string, receiving bool) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.lagOf(id).receivingSnapshot = receiving
}

// Congested reports whether the leader should keep waiting for a server that is not Live to sync index. Mu must be held.
// It returns true if the server's node is available, except in these cases:
//   - Heartbeats have kept failing for timeout. A server whose disk hangs rejects them, whereas congestion delays them.
//   - The server is still receiving the ledger.
//   - It has lacked an awaited index for MaxLag.
func (c *Contacts) Congested(id string, term, index uint64, available bool, timeout time.Duration) bool {
	known, lag := c.Lookup(id, term), c.lagOf(id)
	rejecting := lag.firstFailure.After(known.LastResponse) && lag.lastFailure.Sub(lag.firstFailure) >= timeout
	farBehind := known.Synced > 0 && known.Synced+maxBacklog < index
	if !available || rejecting || farBehind || lag.receivingSnapshot {
		lag.awaited = awaitedIndex{} // an outage does not count towards MaxLag
		return false
	}

	if known.Synced >= lag.awaited.index {
		lag.awaited = awaitedIndex{index, c.Now()}
	}
	return c.Now().Sub(lag.awaited.since) < MaxLag
}
