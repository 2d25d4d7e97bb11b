package replication

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// The voters change while one of them is offline. It returns after the leader is lost, and must vote for a candidate
// that is a non-voter in its own outdated configuration.
func TestStaleVoterVotesForPromotedNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		tc := newBubbleCluster(t, nil, "berlin", "berlin", "paris", "paris")
		leaderIndex := tc.leader()
		var offline, other, promoted int
		voters := 0
		for i, m := range tc.members {
			m.db.SetServers(nil) // this test changes the voters itself
			switch {
			case i == leaderIndex:
			case !tc.members[leaderIndex].db.hasVote(m.id()):
				promoted = i
			case voters == 0:
				offline = i
				voters++
			default:
				other = i
				voters++
			}
		}
		if voters != 2 {
			t.Fatalf("%d voters beside the leader", voters)
		}

		// While one voter is partitioned, move the other follower's vote to the non-voter.
		tc.isolate(offline)
		r := tc.members[leaderIndex].db.raft
		serverID := func(i int) raft.ServerID { return raft.ServerID(tc.members[i].id().String()) }
		var address raft.ServerAddress
		for _, s := range r.GetConfiguration().Configuration().Servers {
			if s.ID == serverID(promoted) {
				address = s.Address
			}
		}
		tc.noError(r.AddVoter(serverID(promoted), address, 0, testTimeout).Error())
		tc.noError(r.DemoteVoter(serverID(other), 0, testTimeout).Error())
		tc.put(leaderIndex, "since", "x")
		tc.waitFor("the new voter to catch up", func() bool { _, ok := get(tc.members[promoted].db, "since"); return ok })

		tc.stop(leaderIndex)
		tc.reconnect(offline)
		tc.waitFor("the remaining voters to accept writes", func() bool { return tryPut(tc, promoted, "after") == nil })
		if s := tc.members[promoted].db.Status(); s.Leader.String() != string(serverID(promoted)) {
			t.Errorf("%s is the leader but lacks committed entries", s.Leader)
		}
	})
}
