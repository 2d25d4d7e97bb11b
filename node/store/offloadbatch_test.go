package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestPacksOfAnOpenBatchStayOnTheDisk(t *testing.T) {
	t.Parallel()
	f := openWithBucket(t, vfs.NewMem(), newFakeBucket())
	blks := rawBlocks(8, 1800, 1)
	upload := f.NewBatch(Kept)
	noError(t, upload.Add(t.Context(), blks[0]))
	noError(t, f.offload(blks[1:]...)) // also syncs the first block
	if got := f.BucketStatus().Packs; got != 1 {
		t.Errorf("%d packs moved during the upload, want only the second", got)
	}
	noError(t, upload.Commit(t.Context()))
	noError(t, f.offload())
	if got := f.BucketStatus().Packs; got != 2 {
		t.Errorf("%d packs moved after the upload, want 2", got)
	}
}
