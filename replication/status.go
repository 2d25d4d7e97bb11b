package replication

import (
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/libp2p/go-libp2p/core/peer"
)

// ServerStatus is one server as this node sees it.
type ServerStatus struct {
	Server
	Voter  bool
	Live   bool   // it responded recently; set only on the leader
	Synced uint64 // last index in its synced log; set only on the leader
	Format uint64 // highest format that it reads; 0 until this node has received its hello
}

// Status is what one node knows about the ledger.
type Status struct {
	ID        peer.ID
	Site      string
	Leader    peer.ID // empty while none is known
	Term      uint64
	Applied   uint64         // last applied index
	Opened    uint64         // applied index at Open
	Last      uint64         // last index in this node's log
	Entries   uint64         // entries applied since Open
	Servers   []ServerStatus // raft's configuration, sorted by id
	Format    uint64         // active format of the ledger
	Recovery  uint64         // number of recoveries
	Apart     []peer.ID      // peers that are rejected because their ledgers diverged in a recovery
	Waits     string         // why a server cannot be removed yet, or ""; set only on the leader
	Quorum    bool           // a majority confirmed this replica within Config.SiteLive, or longer on a slow link
	Confirmed bool           // a majority has confirmed this replica since Open
	// Age is the time since this replica was last confirmed to be up to date, or since Open if Confirmed is false.
	Age time.Duration
	// SyncTime is how long recent log syncs took, or 0 if there were too few.
	SyncTime time.Duration
	// RecoveredAt is the time of the last recovery, or zero if there was none or its time is unknown.
	RecoveredAt time.Time
	// Diverged names the servers whose logs contradict this one after a rollback. The value is true if the server is
	// known to be the one that lost history.
	Diverged map[peer.ID]bool
}

// Status reports what this node knows about the ledger now. After Close it is empty.
func (db *DB) Status() Status {
	if db.beginOp() != nil {
		return Status{ID: db.config.ID, Site: db.config.Site}
	}
	defer db.ops.Done()

	s := Status{
		ID:      db.config.ID,
		Site:    db.config.Site,
		Term:    db.raft.CurrentTerm(),
		Opened:  db.openedIndex,
		Applied: db.machine.applied.Load(),
		Last:    db.raft.LastIndex(),
		Entries: db.machine.entries.Load(),
	}
	s.Format = db.machine.activeFormat().Format
	generation := db.generation.current()
	s.Recovery = generation.Number
	if generation.At > 0 {
		s.RecoveredAt = time.UnixMilli(generation.At)
	}
	if id, err := db.leaderID(); err == nil {
		s.Leader = id
	}
	s.Waits, _ = db.removalWait.Load().(string)
	s.SyncTime = db.disk.syncTime()
	s.Apart = db.handshaker.Diverged()
	s.Diverged = db.diverged.servers()

	s.Servers = db.serverStatuses(s.Term, s.Last)

	db.ageMu.Lock()
	defer db.ageMu.Unlock()
	since := db.openedAt
	if db.isConfirmed {
		since = db.confirmedAt
	}
	s.Confirmed = db.isConfirmed
	s.Age = time.Since(since)
	s.Quorum = s.Confirmed && s.Age < db.extended(db.config.SiteLive)
	return s
}

// serverStatuses describes the servers in Raft's configuration, sorted by ID. lastIndex is the end of this
// node's log.
func (db *DB) serverStatuses(term, lastIndex uint64) []ServerStatus {
	var statuses []ServerStatus
	leads := db.raft.State() == raft.Leader
	for _, server := range db.leader.servers() {
		id, err := peer.Decode(string(server.ID))
		if err != nil {
			continue
		}
		entry := ServerStatus{
			Server: Server{ID: id, Site: db.siteOf(string(server.ID))},
			Voter:  server.Suffrage == raft.Voter,
		}
		entry.Format = db.machine.maxFormat
		if id != db.config.ID {
			hello, _ := db.handshaker.LastHello(string(server.ID))
			entry.Format = hello.Highest
		}
		if leads && id == db.config.ID {
			entry.Live = true
			entry.Synced = lastIndex
		} else if leads {
			contact := db.leader.contacts.Get(string(server.ID), term)
			entry.Live = time.Since(contact.LastResponse) < db.config.SiteLive
			entry.Synced = contact.Synced
		}
		statuses = append(statuses, entry)
	}
	slices.SortFunc(statuses, func(a, b ServerStatus) int { return strings.Compare(string(a.ID), string(b.ID)) })
	return statuses
}
