package replication

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// Servers are added to a real cluster, and then the leader itself is removed.
func TestSetServersAddsAndRemoves(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "berlin", "berlin", "paris", "rome")
		voting := func() (n int, sites []string) {
			for _, s := range tc.members[tc.leader()].db.Status().Servers {
				if s.Voter {
					n++
					sites = append(sites, s.Site)
				}
			}
			slices.Sort(sites)
			return n, slices.Compact(sites)
		}

		tc.waitFor("three voters at three sites", func() bool { n, sites := voting(); return n == 3 && len(sites) == 3 })
		tc.put(4, "a", "1")

		// The leader leaves the list.
		leaderIndex := tc.leader()
		removed := tc.members[leaderIndex].id()
		var remaining []Server
		for _, s := range tc.servers() {
			if s.ID != removed {
				remaining = append(remaining, s)
			}
		}
		for _, m := range tc.members {
			m.db.SetServers(remaining)
		}

		tc.waitFor("the leader to be removed and its vote replaced", func() bool {
			i := tc.leader()
			if i == leaderIndex {
				return false
			}
			n, _ := voting()
			s := tc.members[i].db.Status()
			return n == 3 && len(s.Servers) == 4 &&
				!slices.ContainsFunc(s.Servers, func(s ServerStatus) bool { return s.ID == removed })
		})

		next := (leaderIndex + 1) % 5
		tc.put(next, "b", "2")
		if _, ok := get(tc.members[next].db, "a"); !ok {
			t.Error("an earlier write was lost")
		}
	})
}

// A leader dies while removing a voter, and restarts with that removal uncommitted in its log. The voter is the leader
// by then. If the restarted node rejected its streams, the removal, which needs all three nodes, could never finish.
func TestUncommittedRemovalDoesNotBlockCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "paris", "rome")
		first, removed := tc.members[0], tc.members[1]
		remaining := slices.DeleteFunc(tc.servers(), func(s Server) bool { return s.ID == removed.id() })
		tc.waitFor("three voters", func() bool { return countVoters(tc.members[tc.leader()].db.Status()) == 3 })
		tc.makeLeader(0)

		tc.isolate(0)
		f := first.db.raft.RemoveServer(raft.ServerID(removed.id().String()), 0, time.Second)
		if err := first.db.leader.await(tc.ctx(), f); err == nil {
			t.Fatal("committed without a majority")
		}
		if n := len(first.db.leader.servers()); n != 2 {
			t.Fatalf("the leader's configuration has %d servers, want 2", n)
		}

		tc.stop(0)
		tc.reconnect(0)
		for _, m := range tc.members[1:] {
			m.db.SetServers(remaining)
		}
		tc.makeLeader(1)

		db, err := Open(tc.ctx(), first.conf)
		tc.noError(err)
		db.SetServers(remaining)
		first.db = db
		tc.waitFor("the removal to be made", func() bool {
			return !slices.ContainsFunc(tc.members[2].db.Status().Servers, func(s ServerStatus) bool {
				return s.ID == removed.id()
			})
		})
	})
}

// An unresponsive voter is replaced by a live server, so that the cluster can tolerate another failure. After that
// failure, the removal of a live voter waits and Status reports why.
func TestSilentVoterIsReplaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, func(_ int, c *Config) {
			c.ReplaceAfter = time.Second
			c.SiteLive = time.Second
		},
			"berlin", "berlin", "paris", "paris")
		voters := func() (ids []string) {
			for _, s := range tc.members[tc.leader()].db.leader.servers() {
				if s.Suffrage == raft.Voter {
					ids = append(ids, string(s.ID))
				}
			}
			slices.Sort(ids)
			return ids
		}

		firstLeader := tc.leader()
		firstFailed := -1
		for i, m := range tc.members {
			if i != firstLeader && slices.Contains(voters(), m.id().String()) {
				firstFailed = i
			}
		}
		tc.stop(firstFailed)
		tc.waitFor("another to vote in its place", func() bool {
			current := voters()
			return len(current) == 3 && !slices.Contains(current, tc.members[firstFailed].id().String())
		})

		// The cluster now survives a second failure.
		secondFailed := -1
		for i, m := range tc.members {
			if m.db != nil && i != tc.leader() && slices.Contains(voters(), m.id().String()) {
				secondFailed = i
			}
		}
		tc.stop(secondFailed)
		tc.put(tc.leader(), "a", "1")

		// The remaining follower is needed for the quorum, so it stays even when it is unlisted.
		leaderIndex := tc.leader()
		for i, m := range tc.members {
			if m.db == nil || i == leaderIndex {
				continue
			}
			var remaining []Server
			for _, s := range tc.servers() {
				if s.ID != m.id() {
					remaining = append(remaining, s)
				}
			}
			tc.members[leaderIndex].db.SetServers(remaining)
			tc.waitFor("the removal to wait", func() bool {
				return strings.Contains(tc.members[leaderIndex].db.Status().Waits, m.id().String())
			})
			tc.put(leaderIndex, "b", "2")

			tc.start(secondFailed)
			tc.members[secondFailed].db.SetServers(remaining)
			tc.waitFor("the removal to finish", func() bool {
				return tc.members[leaderIndex].db.Status().Waits == "" && !slices.Contains(voters(), m.id().String())
			})
			break
		}
		tc.put(leaderIndex, "c", "3")
	})
}
