package raftnet

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// A voteFilter rewrites incoming vote requests before Raft sees them.
//
// Raft rejects a candidate that is not a voter in the receiver's configuration. That configuration may be stale,
// because the receiver was offline while the voters changed. If its vote is needed for a majority, no leader could ever
// be elected again. The safety of a vote depends only on the logs, so the filter hides the candidate's ID. The
// StreamLayer already restricts which peers can send requests.
//
// As the only source of Raft's requests, the filter also delivers pulled entries (see pulled.go).
type voteFilter struct {
	CurrentTerm func() uint64 // Raft's term; must be set before entries are pulled
	Histories   Histories     // must be set before requests arrive, or be nil

	pulled chan pulledEntries
	in     <-chan raft.RPC
	out    chan raft.RPC
	config func() raft.Configuration
	stop   chan struct{}
	once   sync.Once
	done   sync.WaitGroup
}

// NewVoteFilter starts filtering the RPCs from in. config returns the local Raft configuration.
func NewVoteFilter(in <-chan raft.RPC, config func() raft.Configuration) *voteFilter {
	f := &voteFilter{in: in, out: make(chan raft.RPC), config: config, stop: make(chan struct{})}
	f.pulled = make(chan pulledEntries)
	f.done.Go(f.forward)
	return f
}

func (f *voteFilter) forward() {
	var pulledThrough uint64
	for {
		select {
		case p := <-f.pulled:
			accepted := f.deliver(p.request)
			if accepted {
				pulledThrough = p.request.LeaderCommitIndex
			}
			p.accepted <- accepted
		case rpc := <-f.in:
			if f.skipOvertakenSnapshot(rpc, pulledThrough) || f.rejectDiverged(rpc) {
				continue
			}
			f.rewrite(rpc)
			select {
			case f.out <- rpc:
			case <-f.stop:
				return
			}
		case <-f.stop:
			return
		}
	}
}

// rewrite makes a vote or pre-vote request pass Raft's check that the candidate is a voter.
func (f *voteFilter) rewrite(rpc raft.RPC) {
	switch req := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		req.ID = nil // Raft skips the check for older versions, which sent no ID
	case *raft.RequestPreVoteRequest:
		// A pre-vote has no such exception, so borrow the ID of any known voter.
		servers := f.config().Servers
		if i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.Suffrage == raft.Voter }); i >= 0 {
			req.ID = []byte(servers[i].ID)
		}
	}
}

func (f *voteFilter) close() {
	f.once.Do(func() { close(f.stop) })
	f.done.Wait()
}

// Consumer returns the incoming requests after the vote filter has rewritten them.
func (t *Transport) Consumer() <-chan raft.RPC { return t.Votes.out }

// Close closes the network transport and stops the vote filter.
func (t *Transport) Close() error {
	err := t.NetworkTransport.Close()
	t.Votes.close()
	t.sending.Wait()
	return err
}
