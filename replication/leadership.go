package replication

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A leadership tracks changes of leader, so that requests to a former leader can be cancelled. On a silent connection,
// the stream would otherwise fail long after a new leader was elected and could have taken the request.
type leadership struct {
	mu              sync.Mutex // guards the fields below
	ctx             context.Context
	cancel          context.CancelFunc
	leaderlessSince time.Time // zero while there is a leader
}

func newLeadership() *leadership {
	l := &leadership{leaderlessSince: time.Now()}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// untilLeaderChanges returns a child of ctx that is cancelled when the leader changes. To avoid a race, call it before
// looking up the leader.
func (l *leadership) untilLeaderChanges(ctx context.Context) (context.Context, context.CancelFunc) {
	l.mu.Lock()
	current := l.ctx
	l.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(current, cancel)
	return ctx, func() { stop(); cancel() }
}

// leaderChanged cancels the contexts that are bound to the previous leader.
func (l *leadership) leaderChanged(hasLeader bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cancel()
	l.ctx, l.cancel = context.WithCancel(context.Background())
	switch {
	case hasLeader:
		l.leaderlessSince = time.Time{}
	case l.leaderlessSince.IsZero():
		l.leaderlessSince = time.Now()
	}
}

// timeWithoutLeader returns how long there has been no leader.
func (l *leadership) timeWithoutLeader() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.leaderlessSince.IsZero() {
		return 0
	}
	return time.Since(l.leaderlessSince)
}

// withQuorumTimeout limits how long a write or read index waits for a leader. The limit is normally WriteTimeout. If an
// election is already overdue, there is probably no quorum, so the context is cancelled after two heartbeats unless a
// leader has been elected by then.
func (db *DB) withQuorumTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, db.extended(db.config.WriteTimeout))
	electionOverdue := func() bool {
		// Ask Raft too, because the observer may have missed a change at start-up.
		return db.leadership.timeWithoutLeader() > 3*db.extended(db.config.Heartbeat) && db.raft.Leader() == ""
	}
	if !electionOverdue() {
		return ctx, cancel
	}

	ctx, giveUp := context.WithCancelCause(ctx)
	early := time.AfterFunc(2*db.config.Heartbeat, func() {
		if electionOverdue() {
			giveUp(context.DeadlineExceeded)
		}
	})
	return ctx, func() { early.Stop(); cancel() }
}

// observer returns a Raft observer for leader changes. It does its work in the filter function, because Raft drops
// observations when a channel is full.
func (l *leadership) observer() *raft.Observer {
	return raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if change, ok := o.Data.(raft.LeaderObservation); ok {
			l.leaderChanged(change.LeaderID != "")
		}
		return false
	})
}
