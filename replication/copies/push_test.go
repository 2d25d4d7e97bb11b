package copies

import (
	"context"
	"sync"
	"testing"
	"time"

	blocks "github.com/ipfs/go-block-format"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/replication/copies/internal/copiestest"
	"github.com/valise-mail/valise/replication/copies/internal/peers"
)

func takeAllSlots(local, remote *testPeer) {
	for range peers.BulkStreams {
		local.uploadSlots.TryAcquire(remote.id())
	}
}

func TestSmallUploadGetsTheNextSlot(t *testing.T) {
	t.Parallel()
	cl := newSites(t, replicaCount(2), "a", "b")
	cl.start()
	local, remote := cl.peers[0], cl.peers[1]
	takeAllSlots(local, remote)

	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	// An earlier, large upload keeps the slot once it gets it, so the small one's manifest must not need one either.
	wg.Go(func() { _ = local.uploadSlots.Acquire(ctx, remote.id(), peers.ForUpload) })
	copiestest.Eventually(t, "the large upload waits", func() bool { return local.uploadSlots.Waiters(remote.id()) == 1 })
	done := make(chan error, 1)
	wg.Go(func() {
		_, err := local.upload(ctx, newFile(chunkCount(1), 100<<10))
		done <- err
	})
	copiestest.Eventually(t, "the small upload waits", func() bool { return local.uploadSlots.Waiters(remote.id()) == 2 })

	local.uploadSlots.Release(remote.id())
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// A stuckLane blocks, regardless of the context, like a silent connection whose buffers are full.
type stuckLane struct {
	Lane
	stuck   peer.ID
	release <-chan struct{}
}

func (l stuckLane) Dial(ctx context.Context, id peer.ID, name string) (network.Stream, error) {
	if id == l.stuck {
		<-l.release
	}
	return l.Lane.Dial(ctx, id, name)
}

func TestUploadDoesNotWaitForAPushThatCannotBeCancelled(t *testing.T) {
	t.Parallel()
	cl := newSites(t, replicaCount(3), "hq", "hq", "branch")
	cl.timing.dial = 500 * time.Millisecond
	cl.start()
	local, branch := cl.peers[0], cl.peers[2]
	local.cfg.Lane = stuckLane{local.cfg.Lane, branch.id(), t.Context().Done()}
	cl.unavailable.Store(branch.id(), true)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	placed, err := local.upload(ctx, newFile(chunkCount(2), 1000))
	if err != nil {
		t.Fatal(err)
	}
	checkAckedBy(t, placed, local, cl.peers[1])
}

// The peer sends nothing for longer than the progress timeout, as it does when TCP backs off on a full link.
func TestPushOutlastsSilenceOfAnAvailablePeer(t *testing.T) {
	t.Parallel()
	cl := newSites(t, replicaCount(2), "a", "b")
	cl.timing.progress = 3 * time.Second
	cl.timing.heartbeat = time.Hour
	cl.start()
	local, remote := cl.peers[0], cl.peers[1]
	silence := sync.OnceFunc(func() { time.Sleep(cl.timing.progress * 5 / 4) })
	remote.disk.set(func(d *memDisk) { d.onAdd = func(blocks.Block) { silence() } })

	checkAckedBy(t, local.store(t, newFile(chunkCount(1), 1000)), local, remote)
	if local.log.contains("upload did not reach a node") {
		t.Error("the first push was given up")
	}
}
