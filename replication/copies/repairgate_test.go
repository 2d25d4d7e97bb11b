package copies

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/replication/copies/internal/copiestest"
)

// The disk loses a file of an Incoming partition while another file of that partition is still being fetched.
func TestDamageDuringRefillIsRepaired(t *testing.T) {
	t.Parallel()
	cl := newCluster(t, replicaCount(2), "a", "b").start()
	holder, newcomer := cl.peers[0], cl.peers[1]
	lost, slow := newFile(chunkCount(1), 100), newFile(chunkCount(maxBatchLeaves+1), 100)
	files := []testFile{lost, slow}
	cl.seedIncoming(testPartition, files, newcomer, holder)
	resumed := make(chan struct{})
	resume := sync.OnceFunc(func() { close(resumed) })
	defer resume()
	holder.disk.onRead = func(id cid.Cid) {
		if id == slow.blocks[0].Cid() {
			<-resumed
		}
	}

	newcomer.run()
	copiestest.Eventually(t, "the small file is stored", func() bool { return newcomer.recentlyStored.has(lost.root) })
	newcomer.disk.set(func(d *memDisk) { delete(d.permanent, lost.blocks[0].Cid()) })
	findIncomplete := func(_ context.Context, roots []cid.Cid) ([]cid.Cid, error) {
		return slices.DeleteFunc(roots, func(root cid.Cid) bool { return root != lost.root }), nil
	}
	_, err := newcomer.ReportDamage(t.Context(), newcomer.replica(), findIncomplete)
	must.OK(t, err)
	resume()

	newcomer.awaitHolder(t, lost.root)
	newcomer.requireReplicas(t, files)
}
