package raftnet

import (
	"time"

	"github.com/hashicorp/raft"
)

// A slowHeartbeat is a heartbeat that stays in flight over several of Raft's calls.
type slowHeartbeat struct {
	req      raft.AppendEntriesRequest
	leaseEnd time.Time // until when it renews the leader's lease

	done chan struct{} // closed once the fields below are set
	resp raft.AppendEntriesResponse
	err  error
}

// heartbeat sends a heartbeat, and extends the leader's lease if the server's link is known to be slow.
//
// A leader steps down when its lease expires, and Raft cannot change the lease's duration at run time. While a response
// is not yet overdue, heartbeat therefore reports success early, and the next call continues to wait for it. This only
// delays stepping down: a heartbeat commits nothing, and read indexes rely on Contacts, which sees only real responses.
func (t *Transport) heartbeat(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) error {
	stored, _ := t.slowHeartbeats.LoadAndDelete(id)
	h, _ := stored.(*slowHeartbeat)
	if h == nil || h.req.Term != req.Term {
		extension := time.Duration(t.Delays.Slowdown(id)-1) * t.Delays.timeout
		if extension == 0 {
			return t.sendHeartbeat(id, target, req, resp)
		}
		h = &slowHeartbeat{req: *req, leaseEnd: time.Now().Add(extension), done: make(chan struct{})}
		t.sending.Go(func() {
			defer close(h.done)
			h.err = t.sendHeartbeat(id, target, &h.req, &h.resp)
			if h.err != nil {
				t.Delays.forget(id) // or each retry would extend the lease again
			}
		})
	}

	var renew <-chan time.Time
	if time.Now().Before(h.leaseEnd) {
		renew = time.After(t.Delays.timeout / 4)
	}
	select {
	case <-h.done:
		*resp = h.resp
		return h.err
	case <-renew:
		t.slowHeartbeats.Store(id, h)
		*resp = raft.AppendEntriesResponse{Term: req.Term, Success: true}
		return nil
	}
}

func (t *Transport) sendHeartbeat(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) error {
	sent := time.Now()
	if err := t.NetworkTransport.AppendEntries(id, target, req, resp); err != nil {
		t.Contacts.recordHeartbeatFailure(string(id))
		return err
	}
	t.Delays.record(id, sent)
	t.Contacts.recordAppendResponse(string(id), sent, req, resp)
	return nil
}

// SetHeartbeatHandler implements raft.Transport, and reports incoming heartbeats to Delays.
func (t *Transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
			t.Delays.recordHeartbeat(raft.ServerID(req.ID), req.Term)
		}
		handle(rpc)
	})
}
