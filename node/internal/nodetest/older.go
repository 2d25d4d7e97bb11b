package nodetest

import (
	"encoding/binary"
	"io"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/valise-mail/valise/dht"
	"github.com/valise-mail/valise/node/internal/cluster"
	"github.com/valise-mail/valise/replication"
)

// PoseAsOlderRelease makes n answer probes like the first release, and waits until observer has noticed.
func PoseAsOlderRelease(t *testing.T, n, observer *Node) {
	t.Helper()
	n.Cluster.Net.Ledger().Handle(cluster.AliveProtocol, dht.Member, nil)
	n.Cluster.Net.Bulk().Handle(cluster.AliveProtocol, dht.Member, func(s network.Stream) {
		_, _ = io.ReadAll(s)
		_, _ = s.Write(binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixNano())))
		_ = s.Close()
	})
	Eventually(t, "the node to appear older", func() bool { return len(observer.Cluster.MembersBefore03()) > 0 })
}

// PoseAsUpgraded writes n's member record again, as the first start after another release does.
func PoseAsUpgraded(t *testing.T, n *Node) {
	t.Helper()
	WriteLedger(t, n, func(tx *replication.Tx) error {
		record, _ := tx.Get(cluster.MemberKey(n.ID()))
		tx.Put(cluster.MemberKey(n.ID()), record)
		return nil
	})
}
