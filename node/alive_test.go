package node

import (
	"testing"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/valise-mail/valise/node/internal/cluster"

	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/valise-mail/valise/dht"
)

// Probes do not queue behind blocks, and a node is reachable while anything arrives from it.
func TestNodeWithLateProbesIsReachable(t *testing.T) {
	t.Parallel()
	berlin, paris, _ := startPair(t, nil)
	neverRespond := func(s network.Stream) {
		<-t.Context().Done()
		_ = s.Reset()
	}

	paris.cluster.Net.Bulk().Handle(cluster.AliveProtocol, dht.Member, neverRespond)
	eventually(t, "a response", func() bool { return len(berlin.cluster.ProbeMembers(t.Context())) == 1 })

	paris.cluster.Net.Ledger().Handle(cluster.AliveProtocol, dht.Member, neverRespond)
	eventually(t, "the last response to expire", func() bool {
		_, recent := berlin.cluster.Contacts.ReportOf(paris.ID())
		return !recent
	})
	if names := berlin.cluster.UnreachableNodes(); len(names) > 0 {
		t.Errorf("unreachable nodes: %v", names)
	}
}

// If the cluster was restored elsewhere, an old node may find the new node at a member's address. It logs this once,
// with a hint.
func TestAnotherNodeAtAMembersAddress(t *testing.T) {
	t.Parallel()
	berlin, paris, logs := startPair(t, nil)
	oldAddr, err := manet.ToNetAddr(paris.cluster.Net.Bulk().Host().Addrs()[0])
	if err != nil {
		t.Fatal(err)
	}

	paris.Close()
	restored := testConfig(t)
	restored.Listen.Libp2p = oldAddr.String()
	other := initAndStart(t, restored)

	eventually(t, "the other node to be logged", func() bool {
		return logs.has("a different node is listening", "other="+other.ID().String(),
			"restored from a backup there", "join it to the restored cluster")
	})
	if berlin.cluster.Contacts.RecordWrongPeer(other.ID(), paris.ID()) {
		t.Error("the other node would be logged again")
	}
}
