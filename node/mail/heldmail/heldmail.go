// Package heldmail makes the gateway's temporary errors visible: to the sender, in the health checks, in the metrics and in
// traces. See DESIGN.md.
package heldmail

import (
	"maps"
	"sync"
	"time"

	"github.com/valise-mail/valise/dht"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/node/cluster/service"
	"github.com/valise-mail/valise/node/links"
)

// A Service follows the mail that the cluster holds back. It is safe for concurrent use.
type Service struct {
	links *links.Links
	trace func(mailreport.Attempt)

	changed   chan struct{} // wakes the job that shares and saves the table
	noticeDue chan struct{}

	mu        sync.Mutex
	table     table
	unshared  bool // the table has news for other nodes
	unsaved   bool
	departed  departures
	notices   map[uint64]notice           // waiting to be sent
	deferrals map[mailreport.Cause]int64  // since the node started
	replies   map[mailreport.Cause]string // the latest to a held message
	clients   map[string]clientProblem    // by mailreport.Attempt.Client
}

// Open loads the node's table, and lets other nodes exchange theirs. trace adds a deferral to the node's decision log, and must
// not block.
func Open(l *links.Links, trace func(mailreport.Attempt)) *Service {
	s := &Service{
		links:     l,
		trace:     trace,
		changed:   make(chan struct{}, 1),
		noticeDue: make(chan struct{}, 1),
		table:     table{},
		unshared:  true, // other nodes may have news too
		notices:   map[uint64]notice{},
		deferrals: map[mailreport.Cause]int64{},
		replies:   map[mailreport.Cause]string{},
		clients:   map[string]clientProblem{},
	}

	c := l.Cluster
	if err := s.load(); err != nil {
		c.Log.Warn("cannot read the list of held mail; senders may be notified again", "err", err)
	}
	c.Lifecycle.AddCloser("held mail", lifecycle.CloseFunc(s.save))
	c.Net.Bulk().Handle(exchangeProtocol.Name, dht.Member, exchangeProtocol.Handler(c.Lifecycle.Context(), s.handle))
	return s
}

// Parts returns the service's jobs and findings.
func (s *Service) Parts() service.Parts {
	return service.Parts{Jobs: []lifecycle.Job{s.shareJob(), s.noticeJob()}, Findings: s.findings}
}

// Record takes the gateway's report of an attempt. It only changes memory.
func (s *Service) Record(a mailreport.Attempt) {
	now := s.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.Cause == "" {
		delete(s.clients, a.Client)
		if a.Queued {
			s.recordDeparture(a.Key, now)
		}
		return
	}

	s.deferrals[a.Cause]++
	known := s.table[a.Key]
	if !known.isHeld(now) || known.Last.Cause != a.Cause { // the retries of five days would crowd a search
		s.trace(a)
	}
	if a.Queued {
		s.recordHold(a, now)
	} else if a.Client != "" {
		s.recordClientProblem(a, now)
	}
}

// now has the precision of an encoded time, so that an entry equals its copies on other nodes.
func (s *Service) now() time.Time { return s.links.Cluster.Clock().UTC().Truncate(time.Second) }

func (s *Service) nodeName() string {
	c := s.links.Cluster
	return c.Members.Label(c.Identity.ID)
}

func (s *Service) recordDeparture(key uint64, now time.Time) {
	left := now.Add(maxSkew)
	s.departed.add(key, left)
	if e, wasHeld := s.table[key]; wasHeld {
		e.record(attempt{At: left})
		s.update(key, e)
	}
}

func (s *Service) recordHold(a mailreport.Attempt, now time.Time) {
	s.replies[a.Cause] = a.Reply
	s.departed.forget(a.Key)
	if !s.table.admits(a.Key, now) {
		return
	}
	e, exists := s.table[a.Key]
	if !exists {
		e.Since = now
	}
	e.record(attempt{At: now, Cause: a.Cause, Node: s.nodeName()})
	if a.Account != "" {
		e.Account = a.Account
	}

	if a.Notify != nil && !e.Notified {
		if now.Sub(e.Claim.At).Abs() > claimLifetime {
			e.Claim = claim{Round: e.Claim.Round + 1, Node: s.nodeName(), At: now}
		}
		s.queueNotice(a, e.Since)
	}
	s.update(a.Key, e)
}

// update stores an entry that other nodes have not seen. The caller holds s.mu.
func (s *Service) update(key uint64, e entry) {
	s.table[key] = e
	s.unshared = true
	s.unsaved = true
	lifecycle.Wake(s.changed)
}

// Deferrals returns the number of temporary errors since the node started.
func (s *Service) Deferrals() map[mailreport.Cause]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.deferrals)
}

// Held returns the number of messages that the cluster is holding back.
func (s *Service) Held() map[mailreport.Cause]int64 {
	counts := map[mailreport.Cause]int64{}
	for cause, entries := range s.heldEntries() {
		counts[cause] = int64(len(entries))
	}
	return counts
}

func (s *Service) heldEntries() map[mailreport.Cause][]entry {
	now := s.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	held := map[mailreport.Cause][]entry{}
	for _, e := range s.table {
		if e.isHeld(now) {
			held[e.Last.Cause] = append(held[e.Last.Cause], e)
		}
	}
	return held
}
