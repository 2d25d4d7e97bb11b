package cluster

import (
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/replication"
)

func TestGateDoesNotWaitForAnExcludedWriter(t *testing.T) {
	t.Parallel()
	var self, writer replication.ServerStatus
	self.ID, writer.ID = "self", "writer"
	both := []replication.ServerStatus{self, writer}
	for name, c := range map[string]struct {
		ledger replication.Status
		want   bool
	}{
		"offline":                 {replication.Status{Servers: both}, false},
		"diverged":                {replication.Status{Servers: both, Diverged: map[peer.ID]bool{"writer": true}}, true},
		"left out by a recovery":  {replication.Status{Servers: both[:1], Recovery: 1}, true},
		"joined after a recovery": {replication.Status{Servers: both, Recovery: 1}, false},
	} {
		if got := mustJoinAgain(c.ledger, "writer"); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
