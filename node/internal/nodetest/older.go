package nodetest

import (
	"testing"

	"github.com/valise-mail/valise/node/internal/cluster"
	"github.com/valise-mail/valise/node/internal/cluster/feature"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

// PoseAsOlderRelease gives n's member record the version of the first release, and waits until observer has noticed.
func PoseAsOlderRelease(t *testing.T, n, observer *Node) {
	t.Helper()
	WriteLedger(t, observer, func(tx *replication.Tx) error {
		var record cluster.MemberRecord
		_, err := records.Get(tx, cluster.MemberKey(n.ID()), &record)
		record.Program = "0.1.0"
		records.Put(tx, cluster.MemberKey(n.ID()), record)
		cluster.BumpMembers(tx)
		return err
	})
	Eventually(t, "the node to appear older", func() bool { return !observer.Cluster.Supports(feature.Suspension) })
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
