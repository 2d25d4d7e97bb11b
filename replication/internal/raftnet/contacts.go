package raftnet

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A contact is what the leader of a term knows about one other server.
type contact struct {
	term         uint64    // term of the requests
	Confirmed    time.Time // when the latest successful request was sent
	LastResponse time.Time // when the latest response arrived
	Synced       uint64    // last index known to be in its synced log
}

// Contacts tracks the other servers' liveness and synced log indexes, from the responses that pass through the Raft
// transport.
type Contacts struct {
	Now func() time.Time

	Mu    sync.Mutex
	peers map[string]*contact
	// dialFailedAt is the time of the first in a run of failed dials.
	dialFailedAt map[string]time.Time
	term         uint64                  // the latest term in which this node was the leader
	leaderSince  time.Time               // when it became the leader
	awaited      map[string]awaitedIndex // by server, in that term
	lags         map[string]*lagState    // likewise
	// waiters are checked after each successful response.
	waiters []*contactWaiter
}

// An awaitedIndex is an index that the leader is waiting for a server to sync.
type awaitedIndex struct {
	index uint64
	since time.Time
}

type contactWaiter struct {
	cond func() bool // called with Mu held
	done chan struct{}
}

// NewContacts returns an empty Contacts.
func NewContacts() *Contacts {
	return &Contacts{
		Now:          time.Now,
		peers:        make(map[string]*contact),
		dialFailedAt: make(map[string]time.Time),
		lags:         make(map[string]*lagState),
	}
}

// recordAppendResponse records a server's response to an AppendEntries request.
func (c *Contacts) recordAppendResponse(
	id string, sent time.Time, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) {
	if !resp.Success || resp.Term > req.Term {
		c.RecordAlive(id)
		return
	}
	var synced uint64
	if n := len(req.Entries); n > 0 {
		synced = req.Entries[n-1].Index
	} else if req.PrevLogEntry > 0 {
		synced = req.PrevLogEntry
	}
	c.RecordSuccess(id, req.Term, sent, synced)
}

// RecordAlive records a response that shows only that the server is running.
func (c *Contacts) RecordAlive(id string) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	c.peer(id).LastResponse = c.Now()
	delete(c.dialFailedAt, id)
}

// UnreachableAfter is how long all dials must have failed before a new leader considers a server down.
const UnreachableAfter = 300 * time.Millisecond

// RecordDialFailure records a failed dial.
func (c *Contacts) RecordDialFailure(id string) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if _, ok := c.dialFailedAt[id]; !ok {
		c.dialFailedAt[id] = c.Now()
	}
}

func (c *Contacts) peer(id string) *contact {
	p := c.peers[id]
	if p == nil {
		p = &contact{}
		c.peers[id] = p
	}
	return p
}

// RecordSuccess records a successful response to a request that was sent at the given time and term. The server's log
// is durable up to synced.
func (c *Contacts) RecordSuccess(id string, term uint64, sent time.Time, synced uint64) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	p := c.peer(id)
	if term < p.term {
		return
	}
	if term > p.term {
		*p = contact{term: term}
	}
	if sent.After(p.Confirmed) {
		p.Confirmed = sent
	}
	p.LastResponse = c.Now()
	delete(c.dialFailedAt, id)
	p.Synced = max(p.Synced, synced)

	c.waiters = slices.DeleteFunc(c.waiters, func(w *contactWaiter) bool {
		if !w.cond() {
			return false
		}
		close(w.done)
		return true
	})
}

// Get returns a peer's contact for a term, or the zero value.
func (c *Contacts) Get(id string, term uint64) contact {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return c.Lookup(id, term)
}

// Lookup is Get for callers that hold Mu. A response from another term shows only that the peer was alive.
func (c *Contacts) Lookup(id string, term uint64) contact {
	p := c.peers[id]
	switch {
	case p == nil:
		return contact{}
	case p.term != term:
		return contact{LastResponse: p.LastResponse}
	}
	return *p
}

// BeginTerm records that this node is the leader of term. Repeated calls have no effect.
func (c *Contacts) BeginTerm(term uint64) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if term > c.term {
		c.term = term
		c.leaderSince = c.Now()
		c.awaited = make(map[string]awaitedIndex)
		for _, lag := range c.lags {
			*lag = lagState{receivingSnapshot: lag.receivingSnapshot}
		}
	}
}

// Live reports whether the leader should keep waiting for a server to sync index. Mu must be held. It returns false in
// any of these cases:
//   - The server has not responded since this leader was elected, and dials have failed for UnreachableAfter.
//   - Both its last response and the election are older than timeout.
//   - It has lacked an awaited index for longer than timeout. This catches a server that responds to heartbeats
//     although its disk hangs or it is still receiving a snapshot.
func (c *Contacts) Live(id string, term, index uint64, timeout time.Duration) bool {
	now, known := c.Now(), c.Lookup(id, term)
	failingSince, dialsFailing := c.dialFailedAt[id]
	if dialsFailing && now.Sub(failingSince) >= UnreachableAfter && known.LastResponse.Before(c.leaderSince) {
		return false
	}
	if now.Sub(known.LastResponse) >= timeout && now.Sub(c.leaderSince) >= timeout {
		return false
	}

	pending, ok := c.awaited[id]
	// Start timing this index, unless the server still lacks an earlier one.
	if !ok || known.Synced >= pending.index {
		c.awaited[id] = awaitedIndex{index, now}
		return true
	}
	return now.Sub(pending.since) < timeout
}

// Wait returns a channel that is closed once cond is true, and a function that cancels the wait. cond is called with Mu
// held.
func (c *Contacts) Wait(cond func() bool) (<-chan struct{}, func()) {
	w := &contactWaiter{cond: cond, done: make(chan struct{})}
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if cond() {
		close(w.done)
		return w.done, func() {}
	}
	c.waiters = append(c.waiters, w)
	return w.done, func() {
		c.Mu.Lock()
		defer c.Mu.Unlock()
		c.waiters = slices.DeleteFunc(c.waiters, func(o *contactWaiter) bool { return o == w })
	}
}
