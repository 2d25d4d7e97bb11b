package heldmail

import (
	"cmp"
	"maps"
	"time"

	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/replication"
)

const (
	// maxEntries keeps a table within one frame.
	maxEntries = 4000
	// retryWithin is how long a message counts as held after its last attempt. Postfix waits up to 4000 s between two.
	retryWithin = 2 * time.Hour
	// queueLifetime is how long a mail server may keep a message (RFC 5321, section 4.5.4.1).
	queueLifetime = 5 * 24 * time.Hour
	// maxSkew is added to the time at which a message left, so that this outranks a deferral on a node whose clock is ahead.
	maxSkew = time.Minute
	// claimLifetime exceeds the time that a notice can take, but not Postfix's first interval between attempts.
	claimLifetime = 4 * time.Minute
)

// A table has the messages that have been held, by mailreport.Attempt.Key.
type table map[uint64]entry

// An entry is what the nodes know about one message.
type entry struct {
	Since    time.Time `cbor:"1,keyasint"` // the first deferral
	Last     attempt   `cbor:"2,keyasint"`
	Account  string    `cbor:"3,keyasint,omitempty"`
	Claim    claim     `cbor:"4,keyasint,omitzero"`
	Notified bool      `cbor:"5,keyasint,omitempty"`
	replication.Unknown
}

type attempt struct {
	At    time.Time        `cbor:"1,keyasint"`
	Cause mailreport.Cause `cbor:"2,keyasint,omitempty"` // empty if the message has left the queue
	Node  string           `cbor:"3,keyasint,omitempty"` // its name
}

// A claim names the only node that may notify the sender.
type claim struct {
	Round int       `cbor:"1,keyasint"`
	Node  string    `cbor:"2,keyasint"`
	At    time.Time `cbor:"3,keyasint"`
}

func (e entry) isHeld(now time.Time) bool {
	return e.Last.Cause != "" && now.Sub(e.Last.At) < retryWithin
}

// record adds an attempt on this node. It outranks the attempts that the node knows of, whatever their clocks said.
func (e *entry) record(a attempt) {
	if !a.At.After(e.Last.At) {
		a.At = e.Last.At.Add(time.Second)
	}
	e.Last = a
}

// merge combines two nodes' entries. Their order does not matter.
func (e entry) merge(other entry) entry {
	if other.Since.Before(e.Since) {
		e.Since = other.Since
	}
	a, b := other.Last, e.Last
	if cmp.Or(a.At.Compare(b.At), cmp.Compare(b.Cause, a.Cause), cmp.Compare(a.Node, b.Node)) > 0 {
		e.Last = other.Last
	}
	if cmp.Or(cmp.Compare(other.Claim.Round, e.Claim.Round), cmp.Compare(other.Claim.Node, e.Claim.Node)) > 0 {
		e.Claim = other.Claim
	}
	e.Account = max(e.Account, other.Account)
	e.Notified = e.Notified || other.Notified
	return e
}

// hasNews reports whether other has a later attempt, a stronger claim, or the news that the sender was notified.
func (e entry) hasNews(other entry) bool {
	merged := e.merge(other)
	return merged.Last != e.Last || merged.Claim != e.Claim || merged.Notified != e.Notified
}

// isExpired reports whether the entry can be forgotten. That of a message that has left stays until no older entry could
// count as held.
func (e entry) isExpired(now time.Time) bool {
	lifetime := queueLifetime
	if e.Last.Cause == "" {
		lifetime = retryWithin
	}
	return now.Sub(e.Last.At).Abs() > lifetime
}

// admits reports whether the table has room for a message, if necessary at the expense of those that are no longer held.
func (t table) admits(key uint64, now time.Time) bool {
	if _, exists := t[key]; exists || len(t) < maxEntries {
		return true
	}
	maps.DeleteFunc(t, func(_ uint64, e entry) bool { return !e.isHeld(now) })
	return len(t) < maxEntries
}

// generationSize is the minimum number of departures that a node remembers.
const generationSize = 10_000

// departures remembers when the latest messages left through this node, in two generations. The news that another node has
// deferred one of them may still be on its way.
type departures struct{ current, previous map[uint64]time.Time }

func (d *departures) add(key uint64, at time.Time) {
	if d.current == nil || len(d.current) >= generationSize {
		d.previous = d.current
		d.current = map[uint64]time.Time{}
	}
	d.current[key] = at
}

// find returns the zero time for an unknown message.
func (d *departures) find(key uint64) time.Time { return cmp.Or(d.current[key], d.previous[key]) }

func (d *departures) forget(key uint64) {
	delete(d.current, key)
	delete(d.previous, key)
}
