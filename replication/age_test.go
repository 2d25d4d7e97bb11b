package replication

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/replication/internal/codec"
	"github.com/valise-mail/valise/replication/internal/raftnet"
)

// Status.Age stays low while a replica can reach the majority. It grows during a partition, while reads keep working.
// Heartbeats alone cannot confirm a replica, because they carry no commit index.
func TestReplicaAge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, func(_ int, c *Config) { c.SiteLive = 2 * time.Second }, "berlin", "paris", "rome")
		follower := tc.follower()
		db := tc.members[follower].db
		upToDate := func() bool { s := db.Status(); return s.Confirmed && s.Quorum && s.Age < time.Second }
		tc.waitFor("an up-to-date replica", upToDate)
		tc.put(follower, "a", "1")

		tc.isolate(follower)
		tc.waitFor("a stale replica", func() bool { s := db.Status(); return s.Age > 3*time.Second && !s.Quorum })
		if value, ok := get(db, "a"); !ok || value != "1" {
			t.Errorf("read during the partition: got %q", value)
		}
		leaderIndex := tc.leader()
		s := tc.members[leaderIndex].db.Status()
		if s.Leader != tc.members[leaderIndex].id() || len(s.Servers) != 3 || s.Term == 0 {
			t.Errorf("got status %+v, want this node as leader of 3 servers in a nonzero term", s)
		}
		tc.waitFor("the leader to report the follower as down", func() bool {
			for _, s := range tc.members[tc.leader()].db.Status().Servers {
				if s.ID == tc.members[follower].id() {
					return !s.Live
				}
			}
			return false
		})

		tc.reconnect(follower)
		tc.waitFor("an up-to-date replica again", upToDate)
	})
}

// A leader that can reach only non-voters has no majority, so it must not issue read indexes.
func TestNonVotersDoNotConfirmReadIndex(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, func(_ int, c *Config) { c.WriteTimeout = 4 * time.Second },
			"berlin", "paris", "rome", "rome")

		// There may briefly be a fourth voter while votes are rebalanced across sites.
		var leaderIndex, nonVoter int
		tc.waitFor("voters at three sites and one non-voter", func() bool {
			leaderIndex, nonVoter = tc.leader(), -1
			status := tc.members[leaderIndex].db.Status()
			sites := make(map[string]bool)
			for _, s := range status.Servers {
				if s.Voter {
					sites[s.Site] = true
				} else {
					nonVoter = slices.IndexFunc(tc.members, func(m *member) bool { return m.id() == s.ID })
				}
			}
			return nonVoter >= 0 && len(sites) == 3 && countVoters(status) == 3
		})
		db := tc.members[leaderIndex].db
		contacts := db.leader.contacts
		term := db.raft.CurrentTerm()

		// Partition the leader from the voters, so that only the non-voter responds.
		for i := range tc.members {
			if i != leaderIndex && i != nonVoter {
				tc.members[leaderIndex].network.setBlocked(tc.members[i].id(), true)
				tc.members[i].network.setBlocked(tc.members[leaderIndex].id(), true)
			}
		}

		asked := time.Now()
		tc.waitFor("the non-voter to answer, or the leader to step down", func() bool {
			return contacts.Get(tc.members[nonVoter].id().String(), term).Confirmed.After(asked) || db.raft.State() != raft.Leader
		})
		if _, err := db.leader.readIndex(tc.ctx(), false); err == nil {
			t.Error("a leader without a majority gave a read index")
		}
	})
}

// The leader's empty entry lets followers apply the last commit immediately, instead of after Raft's CommitTimeout.
func TestEmptyEntryFollowsCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris", "rome")
		leaderIndex := tc.leader()
		db := tc.members[leaderIndex].db
		tc.put(leaderIndex, "a", "1")
		index := db.leader.lastGroupIndex.Load()
		tc.waitFor("an empty entry after the commit", func() bool {
			var e raft.Log
			return db.log.GetLog(index+1, &e) == nil && e.Type == raft.LogCommand && len(e.Data) == len(codec.EntryHeader(0))
		})
		for i, m := range tc.members {
			tc.waitFor("the followers to apply the commit", func() bool { return m.db.machine.applied.Load() >= index })
			if _, ok := get(m.db, "a"); !ok {
				t.Errorf("node %d lacks the key", i)
			}
		}

		// One is enough: an idle cluster appends nothing.
		last := db.raft.LastIndex()
		for range 3 {
			tc.noError(db.ReadIndex(tc.ctx()))
		}
		if now := db.raft.LastIndex(); now > last+1 {
			t.Errorf("an idle log went from %d to %d", last, now)
		}
	})
}

// If the leader dies between committing and responding, the change is applied once, and Update learns the outcome from
// its local replica.
func TestLeaderDiesBeforeResponding(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris", "rome")
		leaderIndex := tc.leader()
		follower := (leaderIndex + 1) % 3
		leaderNode, db := tc.members[leaderIndex], tc.members[follower].db

		// Wrap the leader's handler so that it is cut off right after committing a proposal.
		var died atomic.Bool
		cut := make(chan struct{})
		var once sync.Once
		leaderDB := leaderNode.db // captured, because a stream may arrive while the node stops
		handle := leaderDB.responder.Handle
		leaderNode.network.Handle(raftnet.ProtoLedger, func(s network.Stream) {
			r := &raftnet.Responder{
				Allowed:    leaderDB.isServer,
				Handshaker: leaderDB.handshaker,
				Ctx:        leaderDB.ctx,
				Open:       make(map[peer.ID]int),
			}
			r.Handle = func(ctx context.Context, from peer.ID, request []byte) (byte, uint64) {
				status, index := handle(ctx, from, request)
				if request[0] == raftnet.RequestPropose {
					once.Do(func() {
						died.Store(true)
						leaderDB.streams.Kill() // committed and applied, but the response is lost
						tc.isolate(leaderIndex)
						close(cut)
					})
				}
				return status, index
			}
			r.Serve(s)
		})

		// Retry, because an update bypasses the handler if it reuses an old stream or the leader has changed.
		var updates int64
		for ; !died.Load(); updates++ {
			if updates == 100 {
				t.Fatal("no update reached the handler")
			}
			tc.makeLeader(leaderIndex)
			db.caller.DropIdle(leaderNode.id())
			tc.noError(db.Update(tc.ctx(), func(tx *Tx) error { tx.Add([]byte("n"), 1); return nil }))
		}

		<-cut
		if got, _ := get(db, "n"); got != string(counterBytes(updates)) {
			t.Errorf("got %x, want %d", got, updates)
		}

		// The old leader has the same count after a restart.
		tc.stop(leaderIndex)
		tc.reconnect(leaderIndex)
		tc.start(leaderIndex)
		tc.noError(tc.members[leaderIndex].db.ReadIndex(tc.ctx()))
		if got, _ := get(tc.members[leaderIndex].db, "n"); got != string(counterBytes(updates)) {
			t.Errorf("restarted: got %x, want %d", got, updates)
		}
	})
}

// Until a new leader has applied an entry from its own term, it does not know the commit index.
func TestNewLeaderIssuesNoReadIndexUntilReady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin")
		db := tc.members[tc.leader()].db
		l := &leader{
			raft:     db.raft,
			self:     db.self,
			contacts: db.leader.contacts,
			log:      db.log,
			machine:  db.machine,
			down:     db.fatal.Down,
		}
		if _, err := l.readIndex(tc.ctx(), false); err == nil {
			t.Error("got a read index before the leader was ready")
		}

		l.becomeReady(tc.ctx())
		if _, err := l.readIndex(tc.ctx(), false); err != nil {
			t.Error(err)
		}
	})
}
