package replication

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/base/lifecycle"
)

const (
	maxPolled = 8 // peers per round: all voters, and a random choice of the others
	// bulkTakeover is how long a bulk request may be pending before another peer gets one too.
	bulkTakeover = 3 * time.Second
)

// A puller keeps a replica current while it reaches other servers but not the leader. It fetches committed entries from
// them, and passes those to the local Raft as the leader would have. Raft's invariants therefore hold as usual.
type puller struct {
	db        *DB
	polling   sync.Map                  // the peer.IDs with a request in flight
	bulkSince atomic.Pointer[time.Time] // start of the latest bulk request; nil once it has ended

	mu            sync.Mutex // serialises appendEntries, and guards the fields below
	appendedAt    time.Time
	leaderHeardAt time.Time
}

// run polls peers while the leader's confirmation is overdue. It does not wait for Raft to time out, which takes longer
// than a revocation may.
func (p *puller) run(ctx context.Context) {
	db := p.db
	for lifecycle.Tick(ctx, db.config.AgeEvery) {
		db.ageMu.Lock()
		confirmedAt := db.confirmedAt
		db.ageMu.Unlock()
		db.missed.clearIfCaughtUp(db.machine.applied.Load(), confirmedAt)
		if time.Since(confirmedAt) < db.config.AgeEvery*3/2 || db.stalled.Load() {
			continue
		}

		for _, id := range p.choosePeers() {
			if _, busy := p.polling.LoadOrStore(id, true); busy {
				continue
			}
			db.loops.Go(func() {
				defer p.polling.Delete(id)
				p.poll(ctx, id)
			})
		}
	}
}

func (p *puller) choosePeers() (ids []peer.ID) {
	servers := slices.Clone(p.db.leader.servers())
	rand.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	slices.SortStableFunc(servers, func(a, b raft.Server) int { return cmp.Compare(a.Suffrage, b.Suffrage) })
	for _, s := range servers {
		id, err := peer.Decode(string(s.ID))
		if err == nil && id != p.db.config.ID && len(ids) < maxPolled {
			ids = append(ids, id)
		}
	}
	return ids
}

// poll catches up with one peer. A backlog is fetched from one peer at a time, to spare slow links.
func (p *puller) poll(ctx context.Context, id peer.ID) {
	if p.db.diverged.verdicts() != nil {
		p.db.caller.DropIdle(id) // the next stream's hello passes them on
	}
	lastChange := p.pull(ctx, id, pullRequest{})
	for lastChange > p.committed() {
		pending := p.bulkSince.Load()
		if pending != nil && time.Since(*pending) < bulkTakeover {
			return
		}
		now := time.Now()
		if !p.bulkSince.CompareAndSwap(pending, &now) {
			return
		}
		before := p.committed()
		lastChange = p.pull(ctx, id, pullRequest{bulk: true})
		p.bulkSince.CompareAndSwap(&now, nil)
		if p.committed() == before {
			return
		}
	}
}

// committed returns the index up to which the local log is known to be committed.
func (p *puller) committed() uint64 {
	r := p.db.raft
	return min(max(r.CommitIndex(), p.db.machine.applied.Load()), r.LastIndex())
}

// pull fills in the request's position, sends it, and appends the entries of the response. It returns the index of the
// peer's last change, or 0 if the peer is of no use.
func (p *puller) pull(ctx context.Context, id peer.ID, request pullRequest) uint64 {
	db := p.db
	request.index = p.committed()
	term, ok := db.termAt(request.index)
	if !ok {
		return 0
	}
	request.term = term
	if hello, _ := db.handshaker.LastHello(id.String()); hello.History != nil {
		_, request.fingerprint = db.logCache.Identify(request.index)
	}
	body, err := db.caller.Query(ctx, id, request.frame(), maxPullResponse)
	if err != nil {
		return 0
	}
	response, err := decodePullResponse(body, request.index)
	if err != nil && request.fingerprint != 0 {
		db.caller.DropIdle(id) // the next stream's hellos show whether the histories differ
	}
	if err != nil || response.lastChange <= p.committed() {
		return 0
	}
	if db.contradictsEntries(&raft.AppendEntriesRequest{Term: response.currentTerm, Entries: response.entries}, 0) {
		db.diverged.add(id)
		return 0
	}
	// After a rollback, a peer may have applied entries that the cluster has lost. They must not replace later ones.
	if lastTerm, _ := db.termAt(db.raft.LastIndex()); response.appliedTerm < lastTerm {
		return 0
	}

	end := request.index + uint64(len(response.entries))
	if request.bulk && end < response.lastChange {
		db.missed.record(request.index, response.lastChange)
	}
	if end > request.index && !p.appendEntries(ctx, request, response) {
		db.missed.record(request.index, response.lastChange)
	}
	return response.lastChange
}

// appendEntries passes the entries to Raft. It returns false if Raft has rejected them.
func (p *puller) appendEntries(ctx context.Context, request pullRequest, response pullResponse) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.db.raft
	ownTerm := r.CurrentTerm()
	end := request.index + uint64(len(response.entries))
	isCurrentLeader := r.State() == raft.Leader && response.currentTerm <= ownTerm
	if isCurrentLeader || end <= p.committed() {
		return true
	}

	// Every leader of the peer's term or a later one has these entries, and Raft rejects earlier leaders from now on.
	message := &raft.AppendEntriesRequest{
		RPCHeader:         raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
		Term:              max(ownTerm, response.currentTerm),
		PrevLogEntry:      request.index,
		PrevLogTerm:       request.term,
		Entries:           response.entries,
		LeaderCommitIndex: end,
	}
	// Raft cannot match a preceding entry that ends the snapshot, so start after the entries that the log has already.
	for _, entry := range response.entries {
		if term, ok := p.db.termAt(entry.Index); !ok || term != entry.Term {
			break
		}
		message.PrevLogEntry = entry.Index
		message.PrevLogTerm = entry.Term
		message.Entries = message.Entries[1:]
	}
	if p.hearsLeader() && message.Term == ownTerm { // Raft takes the sender for the leader
		address, id := r.LeaderWithID()
		message.Addr = []byte(address)
		message.ID = []byte(id)
	}

	accepted := p.db.transport.AppendPulled(ctx, message)
	p.appendedAt = time.Now()
	return accepted || ctx.Err() != nil
}

// hearsLeader reports whether the leader has been in contact recently. Raft counts pulled entries as contact too.
func (p *puller) hearsLeader() bool {
	if contact := p.db.raft.LastContact(); contact.After(p.appendedAt) {
		p.leaderHeardAt = contact
	}
	return time.Since(p.leaderHeardAt) < p.db.extended(2*p.db.config.Heartbeat)
}
