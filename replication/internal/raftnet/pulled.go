package raftnet

import (
	"context"
	"io"

	"github.com/hashicorp/raft"
)

// pulledEntries are committed entries that this node has fetched from a peer, on their way to its own Raft.
type pulledEntries struct {
	request  *raft.AppendEntriesRequest
	accepted chan bool // buffered
}

// AppendPulled passes committed entries to the local Raft, and reports whether it has stored them.
func (t *Transport) AppendPulled(ctx context.Context, request *raft.AppendEntriesRequest) bool {
	p := pulledEntries{request, make(chan bool, 1)}
	select {
	case t.Votes.pulled <- p:
	case <-ctx.Done():
		return false
	}
	select {
	case accepted := <-p.accepted:
		return accepted
	case <-ctx.Done():
		return false
	}
}

// deliver passes a request to Raft, and reports whether it succeeded.
func (f *voteFilter) deliver(request *raft.AppendEntriesRequest) bool {
	responses := make(chan raft.RPCResponse, 1)
	select {
	case f.out <- raft.RPC{Command: request, RespChan: responses}:
	case <-f.stop:
		return false
	}
	select {
	case r := <-responses:
		response, ok := r.Response.(*raft.AppendEntriesResponse)
		return ok && response.Success
	case <-f.stop:
		return false
	}
}

// skipOvertakenSnapshot acknowledges a snapshot that ends before the pulled entries, and reports whether rpc is one.
// Raft would empty its log to install it, but still count on the later entries, and panic when it applies them.
func (f *voteFilter) skipOvertakenSnapshot(rpc raft.RPC, pulledThrough uint64) bool {
	request, ok := rpc.Command.(*raft.InstallSnapshotRequest)
	if !ok || request.LastLogIndex >= pulledThrough {
		return false
	}
	f.done.Go(func() {
		_, err := io.Copy(io.Discard, rpc.Reader)
		term := max(request.Term, f.CurrentTerm())
		rpc.Respond(&raft.InstallSnapshotResponse{Term: term, Success: term == request.Term}, err)
	})
	return true
}
