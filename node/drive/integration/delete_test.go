package integration

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"testing"

	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/node/storage/blockstore"
	"github.com/valise-mail/valise/replication"
)

// A deletion evicts cached blocks too, because the cache does not know which file they belong to.
func TestDeletionEvictsCachedBlocks(t *testing.T) {
	t.Parallel()
	n, id, shared := nodetest.NewWithLink(t)
	data := []byte("a block that only passed through")
	sum := sha256.Sum256(data)
	mh, err := multihash.Encode(sum[:], multihash.SHA2_256)
	if err != nil {
		t.Fatal(err)
	}
	blk, err := blocks.NewBlockWithCid(data, cid.NewCidV1(cid.Raw, mh))
	if err != nil {
		t.Fatal(err)
	}

	b := n.Blobs.Store.NewBatch(blockstore.Cached)
	must.OK(t, b.Add(t.Context(), blk))
	must.OK(t, b.Commit(t.Context()))

	if err := n.Blobs.Collector.Collect(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Blobs.Store.Block(t.Context(), blk.Cid()); err != nil {
		t.Errorf("evicted although nothing was deleted: %v", err)
	}

	if err := n.Folders.DeleteFile(t.Context(), n.Operator(), id, shared.IDs[0]); err != nil {
		t.Fatal(err)
	}
	if err := n.Blobs.Collector.Collect(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Blobs.Store.Block(t.Context(), blk.Cid()); !errors.Is(err, blockstore.ErrNotFound) {
		t.Errorf("after a deletion: %v, want ErrNotFound", err)
	}
}

// A deletion takes as many transactions as it needs: a file may have any number of links and versions.
func TestDeleteFileSpansTransactions(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	id := nodetest.AddSender(t, n)
	s := nodetest.PrepareShare(t, n, id, "a.txt", "hello")
	shared, err := n.Links.Share(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}

	// Add more links and more versions than one transaction deletes (blobs.DeleteBatchSize). Each link has a grant, the
	// record that authorises it.
	for range blobs.DeleteBatchSize + 5 { // the same content under the same name is the same file, with another grant
		again := s
		again.SentMessage.ID = authz.SentMessageID(authz.NewID())
		if more, err := n.Links.Share(t.Context(), again); err != nil || more.IDs[0] != shared.IDs[0] {
			t.Fatal(more.IDs, err)
		}
	}
	for i := range blobs.DeleteBatchSize + 5 {
		if _, _, err := n.Folders.Replace(t.Context(), n.Operator(), id, shared.IDs[0], "", strings.NewReader(fmt.Sprint(i))); err != nil {
			t.Fatal(err)
		}
	}

	deleted, err := n.Admin().Delete(t.Context(), api.DeleteRequest{Account: string(id), File: string(shared.IDs[0])})
	if err != nil {
		t.Fatal(err)
	}
	receipt := deleted.Receipt
	if !receipt.KeysGone || receipt.Grants != 0 {
		t.Errorf("receipt = %+v, want the keys destroyed and no grants left", receipt)
	}
	const wantVersions = blobs.DeleteBatchSize + 6 // including the first
	if receipt.Versions != wantVersions || len(receipt.Contents) != wantVersions {
		t.Errorf("the receipt has %d versions and %d blobs, want %d of each",
			receipt.Versions, len(receipt.Contents), wantVersions)
	}

	_, err = n.Admin().Delete(t.Context(), api.DeleteRequest{Account: string(id), File: string(shared.IDs[0])})
	if !errors.Is(err, filerecords.ErrNoFile) || errhint.Of(err) == "" {
		t.Errorf("deleted again: %v", err)
	}
}

// The leader's garbage collector finishes a deletion that was interrupted after its first transaction.
func TestInterruptedFileDeletionIsFinished(t *testing.T) {
	t.Parallel()
	n, id, shared := nodetest.NewWithLink(t)
	err := n.Cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
		_, err := filerecords.Delete(tx, id, shared.IDs[0], n.Now(), "test")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	// The receipt must not claim that the keys are destroyed while grants remain.
	if r, _, err := n.Folders.Receipt(shared.IDs[0]); err != nil || r.KeysGone && r.Grants > 0 {
		t.Errorf("receipt of a deletion under way: %+v, %v", r, err)
	}

	if err := n.Blobs.Collector.FinishDeletions(t.Context()); err != nil {
		t.Fatal(err)
	}
	if r, _, err := n.Folders.Receipt(shared.IDs[0]); err != nil || !r.KeysGone || r.Grants != 0 {
		t.Errorf("receipt = %+v, %v; want the keys destroyed and no grants left", r, err)
	}
}

// Release 0.5.0 confirms an erasure while the keys are still in its ledger's files.
func TestErasureWithoutPurgeIsConfirmedAgain(t *testing.T) {
	t.Parallel()
	n, id, shared := nodetest.NewWithLink(t)
	file, storeID := shared.IDs[0], n.Blobs.Store.ID()
	must.OK(t, n.Folders.DeleteFile(t.Context(), n.Operator(), id, file))
	must.OK(t, n.Cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
		records.Put(tx, blobs.ErasureKey(file, n.ID()), blobs.ErasureRecord{At: n.Now(), Store: storeID[:]})
		return nil
	}))
	isComplete := func() bool {
		receipt, _, err := n.Folders.Receipt(file)
		must.OK(t, err)
		return receipt.Complete
	}
	nodetest.WantEqual(t, "the receipt is complete", isComplete(), false)
	nodetest.Eventually(t, "the receipt to be complete", func() bool {
		must.OK(t, n.Blobs.Collector.Collect(t.Context()))
		return isComplete()
	})
}
