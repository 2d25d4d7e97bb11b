package blockstore

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"

	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/internal/format/chunking"
)

// Seal splits a stream into chunks and encrypts them under a ScopeKey, the secret of one scope (such as an account) in
// one epoch (key generation). It emits the chunks as blocks, followed by a manifest that lists them.

//test:norace
func TestAnySizeReadsBack(t *testing.T) {
	t.Parallel()
	testSizesReadBack(t, 0, 1, 1000, chunking.MinSize-1, chunking.MinSize, chunking.MinSize+1,
		chunking.MaxSize-1, chunking.MaxSize, chunking.MaxSize+1, 3<<20+17)
}

func testSizesReadBack(t *testing.T, sizes ...int) {
	s := openTemp(t)
	for i, n := range sizes {
		data := randomBytes(n, uint64(i))
		sealed := putFile(t, s, scopeKey("a"), data)
		if sealed.Size != int64(n) {
			t.Errorf("size of %d bytes: got %d", n, sealed.Size)
		}
		if !bytes.Equal(readBack(t, s, sealed), data) {
			t.Errorf("%d bytes do not read back", n)
		}
		if n < chunking.MinSize {
			wantChunks := 1
			if n == 0 {
				wantChunks = 0
			}
			if sealed.Chunks != wantChunks {
				t.Errorf("%d bytes: got %d chunks, want %d", n, sealed.Chunks, wantChunks)
			}
		}
		// Only the 50 MiB file of the long run has enough chunks for a meaningful average.
		if n == 50<<20 {
			mean := n / max(1, sealed.Chunks)
			if mean < 700<<10 || mean > 1400<<10 {
				t.Errorf("chunks of 50 MiB have %d KiB on average, want 700 to 1400", mean>>10)
			}
		}
	}
}

//test:norace
func TestChunkSizesAreWithinBounds(t *testing.T) {
	t.Parallel()
	for name, data := range map[string][]byte{"random": randomBytes(20<<20, 1), "zeros": make([]byte, 20<<20)} {
		sealed, blks := sealAll(t, scopeKey("a"), data)
		for i, blk := range blks[:sealed.Chunks] {
			n := len(blk.RawData()) - tagSize
			isLast := i == sealed.Chunks-1
			tooSmall := n < chunking.MinSize && !isLast
			tooLarge := n > chunking.MaxSize || len(blk.RawData()) > MaxBlock
			if tooSmall || tooLarge {
				t.Errorf("%s: chunk %d has %d bytes, want %d to %d", name, i, n, chunking.MinSize, chunking.MaxSize)
			}
			if !computeCID(cid.Raw, blk.RawData()).Equals(blk.Cid()) {
				t.Errorf("%s: chunk %d has the wrong CID", name, i)
			}
		}
	}
}

func TestEqualContentIsStoredOnce(t *testing.T) {
	t.Parallel()
	s := openTemp(t)
	data := randomBytes(5<<20, 1)
	a := putFile(t, s, scopeKey("a"), data)
	before := s.active[Kept].written

	// The result must not depend on how the reader splits its reads.
	again, err := Seal(t.Context(), iotest.HalfReader(bytes.NewReader(data)), scopeKey("a"), s.NewBatch(Kept).Add)
	if err != nil || again != a {
		t.Errorf("sealed again: %+v, %v, want %+v", again, err, a)
	}
	if s.active[Kept].written != before {
		t.Error("equal content was written twice")
	}
}

// The same content sealed under another key must share neither blocks nor chunk boundaries.
func TestScopesAndEpochsShareNoBlocks(t *testing.T) {
	t.Parallel()
	data := randomBytes(3<<20, 1)
	base := scopeKey("a")
	otherEpoch, otherSecret := base, base
	otherEpoch.Epoch++
	otherSecret.Secret[31]++

	_, first := sealAll(t, base, data)
	for name, k := range map[string]ScopeKey{"scope": scopeKey("b"), "epoch": otherEpoch, "secret": otherSecret} {
		_, other := sealAll(t, k, data)
		for _, blk := range other {
			if slices.ContainsFunc(first, func(b blocks.Block) bool { return b.Cid().Equals(blk.Cid()) }) {
				t.Errorf("another %s gives an equal block", name)
			}
		}
		sameSize := func(a, b blocks.Block) bool { return len(a.RawData()) == len(b.RawData()) }
		if slices.EqualFunc(first, other, sameSize) {
			t.Errorf("another %s cuts at the same places", name)
		}
	}
}

//test:norace
func TestEditChangesFewChunks(t *testing.T) {
	t.Parallel()
	testEditChangesFewChunks(t, 16<<20)
}

// testEditChangesFewChunks checks that a small edit to a stored file produces at most eight new blocks.
func testEditChangesFewChunks(t *testing.T, size int) {
	s := openTemp(t)
	data := randomBytes(size, 1)
	putFile(t, s, scopeKey("a"), data)

	removeAt := size * 5 / 16
	insertAt := size / 2
	changeAt := size * 5 / 8
	tests := map[string][]byte{
		"inserted": slices.Concat(data[:insertAt], []byte("a few bytes more"), data[insertAt:]),
		"removed":  slices.Concat(data[:removeAt], data[removeAt+100:]),
		"changed":  slices.Concat(data[:changeAt], []byte{data[changeAt] ^ 1}, data[changeAt+1:]),
	}
	for name, edited := range tests {
		sealed, blks := sealAll(t, scopeKey("a"), edited)
		newBlocks := 0
		for _, blk := range blks {
			if !s.Has(blk.Cid()) {
				newBlocks++
			}
		}
		if newBlocks > 8 || newBlocks == 0 {
			t.Errorf("%s: %d new blocks for a file of %d chunks, want 1 to 8", name, newBlocks, sealed.Chunks)
		}
	}
}

var errBroken = errors.New("broken")

func TestSealReturnsReaderError(t *testing.T) {
	t.Parallel()
	for _, n := range []int{0, 1000, chunking.MinSize, 10 << 20} {
		for _, cause := range []error{errBroken, io.ErrUnexpectedEOF} { // an aborted upload returns the latter
			r := io.MultiReader(bytes.NewReader(randomBytes(n, 1)), iotest.ErrReader(cause))
			var last cid.Cid
			_, err := Seal(t.Context(), r, scopeKey("a"), func(_ context.Context, b blocks.Block) error {
				last = b.Cid()
				return nil
			})
			if !errors.Is(err, cause) {
				t.Errorf("reader broken after %d bytes: %v, want %v", n, err, cause)
			}
			if last.Defined() && last.Type() == cid.DagCBOR {
				t.Errorf("reader broken after %d bytes: a manifest was emitted", n)
			}
		}
	}
}

// An endlessReader never returns io.EOF, and counts the bytes read.
type endlessReader struct{ bytesRead atomic.Int64 }

func (e *endlessReader) Read(p []byte) (int, error) {
	total := e.bytesRead.Add(int64(len(p)))
	copy(p, randomBytes(min(len(p), 4096), uint64(total))) // a random prefix is enough to make each read differ
	return len(p), nil
}

func TestSealReturnsEmitError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // also detects leaked goroutines
		for failAt := range 4 {
			r, emitted := new(endlessReader), 0
			_, err := Seal(t.Context(), r, scopeKey("a"), func(context.Context, blocks.Block) error {
				emitted++
				if emitted > failAt {
					return errBroken
				}
				return nil
			})
			if !errors.Is(err, errBroken) || emitted != failAt+1 {
				t.Errorf("emit failing at block %d: %d calls and error %v, want no further call and errBroken",
					failAt, emitted, err)
			}
			if r.bytesRead.Load() > 64<<20 {
				t.Errorf("read %d MiB ahead of emit, want at most 64", r.bytesRead.Load()>>20)
			}
		}
	})
}

// Seal returns the cause of a cancellation, and emits nothing if it was cancelled from the start.
func TestSealStopsOnCancellation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for cancelAt := range 3 {
			ctx, cancel := context.WithCancelCause(t.Context())
			emitted := 0
			_, err := Seal(ctx, new(endlessReader), scopeKey("a"), func(context.Context, blocks.Block) error {
				emitted++
				if emitted > cancelAt {
					cancel(errBroken)
				}
				return nil
			})
			if !errors.Is(err, errBroken) {
				t.Errorf("cancelled at block %d: got %v, want the cancellation cause", cancelAt, err)
			}
		}

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for _, n := range []int{0, 10, 3 << 20} {
			_, err := Seal(ctx, bytes.NewReader(make([]byte, n)), scopeKey("a"), func(context.Context, blocks.Block) error {
				t.Error("emitted after cancellation")
				return nil
			})
			if !errors.Is(err, context.Canceled) {
				t.Errorf("%d bytes: %v, want Canceled", n, err)
			}
		}
	})
}

func TestTooManyChunksIsAnError(t *testing.T) {
	t.Parallel()
	s := sealer{key: scopeKey("a"), emit: func(context.Context, blocks.Block) error { return nil }}
	s.tree.links = make([]cid.Cid, maxLinks)
	if err := s.emitLeaf(t.Context()); !errors.Is(err, ErrTooManyChunks) {
		t.Errorf("one leaf too many: got %v, want ErrTooManyChunks", err)
	}
}

func TestLargestManifestFitsInABlock(t *testing.T) {
	t.Parallel()
	k := scopeKey("a")
	m := manifest{epoch: 1<<32 - 1}
	for i := range maxLinks {
		m.links = append(m.links, cidOf(cid.Raw, sha256.Sum256([]byte{byte(i), byte(i >> 8)})))
		m.keys = append(m.keys, [32]byte{byte(i)})
		m.sizes = append(m.sizes, chunking.MaxSize)
	}

	blk, key, err := m.seal(&k, forRoot)
	if err != nil {
		t.Fatal(err)
	}
	if len(blk.RawData()) > MaxBlock {
		t.Errorf("manifest has %d bytes, want at most %d", len(blk.RawData()), MaxBlock)
	}
	got, err := openManifest(blk.RawData(), key)
	if err != nil || got.size() != int64(maxLinks)*chunking.MaxSize {
		t.Errorf("largest manifest: %v", err)
	}
}

func TestScopeKeyLogsNoSecret(t *testing.T) {
	t.Parallel()
	// The secret of the test key contains the text "secret of".
	if s := scopeKey("a").LogValue().String(); strings.Contains(s, "secret of") || !strings.Contains(s, "redacted") {
		t.Errorf("logged as %s, want the secret redacted", s)
	}
}

// A Scratch block may be overwritten by its reader. Seal's blocks may be shared among many readers, so they must not be
// Scratch.
func TestSealedBlocksAreNotScratch(t *testing.T) {
	t.Parallel()
	_, err := Seal(t.Context(), bytes.NewReader(make([]byte, 3<<20)), ScopeKey{},
		func(_ context.Context, b blocks.Block) error {
			if _, ok := b.(Scratch); ok {
				t.Errorf("a File would overwrite %s", b.Cid())
			}
			return nil
		})
	if err != nil {
		t.Fatal(err)
	}
}
