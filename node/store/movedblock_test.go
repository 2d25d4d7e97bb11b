package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A block keeps its old epoch while a pack is rewritten. An upload that reuses it just then must still protect it.
func TestTouchProtectsABlockThatIsBeingMoved(t *testing.T) {
	t.Parallel()
	s, ctx := openStore(t, smallPackConfig(t, vfs.NewMem())), t.Context()
	blk := rawBlocks(1, 100, 1)[0]
	noError(t, addBlocks(ctx, s, Kept, blk))
	epoch := advanceEpoch(t, s)

	d := must(digestOf(blk.Cid()))
	loc, _, err := s.index.find(Kept, d)
	noError(t, err)
	rewrite, upload := s.NewBatch(Kept), s.NewBatch(Kept)
	noError(t, rewrite.move(ctx, blk, d, loc))
	_, err = upload.Touch(blk.Cid())
	noError(t, err)
	noError(t, upload.Commit(ctx))
	noError(t, rewrite.Commit(ctx))

	_, err = s.Collect(ctx, Collection{Before: epoch, Live: keepOnly(), Erase: true})
	noError(t, err)
	checkStored(t, s, true, "before the upload is recorded", blk)
}
