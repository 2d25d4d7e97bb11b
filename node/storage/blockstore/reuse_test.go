package blockstore

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"testing"

	blocks "github.com/ipfs/go-block-format"

	"github.com/valise-mail/valise/internal/format/delta"
)

// Whatever ranges a delta copies, reusing chunks must give the same CID as sealing every byte.
//
//test:exhaustive
//test:norace
func TestSealReusingMatchesSeal(t *testing.T) {
	t.Parallel()
	key, otherKey := scopeKey("a"), scopeKey("b")
	original := make([]byte, 10<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(original[:7<<20]) // the zeros at the end give a chunk of the maximum size
	src := newMapSource(nil)
	sealed, err := Seal(t.Context(), bytes.NewReader(original), key, func(_ context.Context, b blocks.Block) error {
		src.blocks[b.Cid()] = bytes.Clone(b.RawData())
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	file := openFile(t, src, sealed)
	offsets := []int64{sealed.Size}
	for chunk, err := range file.Chunks() {
		if err != nil {
			t.Fatal(err)
		}
		offsets = append(offsets, chunk.Offset, chunk.Offset+1, chunk.Offset+chunk.Size-1)
	}

	reused := map[ScopeKey]int{}
	for seed := range uint64(24) {
		random := rand.New(rand.NewPCG(seed, 1))
		var instructions, content bytes.Buffer
		for range 2 {
			a, b := offsets[random.IntN(len(offsets))], offsets[random.IntN(len(offsets))]
			if from, to := min(a, b), max(a, b); from < to {
				part := delta.Part{Source: delta.Source{File: "f", Version: 1}, Offset: from, Length: to - from}
				instructions.WriteString(part.String())
				content.Write(original[from:to])
			}
			instructions.WriteString("data 1\nx")
			content.WriteString("x")
		}
		k := key
		if seed%6 == 0 {
			k = otherKey
		}

		r := delta.NewReader(&instructions, func(delta.Source) (io.ReadSeekCloser, error) { return file, nil })
		skip := func(buffered int64) (*StoredChunk, error) {
			part, _ := r.CopiedRange(buffered)
			chunk, err := file.ReusableChunk(k, part.Offset, part.Length)
			if chunk == nil {
				return nil, err
			}
			reused[k]++
			return chunk, r.Skip(chunk.Size - buffered)
		}
		discard := func(context.Context, blocks.Block) error { return nil }
		got, err := SealReusing(t.Context(), r, skip, k, discard)
		if err != nil {
			t.Fatal(err)
		}
		want, err := Seal(t.Context(), &content, k, discard)
		if err != nil {
			t.Fatal(err)
		}
		if got != want {
			t.Errorf("seed %d: got %s with %d chunks, want %s with %d", seed, got.Root, got.Chunks, want.Root, want.Chunks)
		}
	}
	if reused[key] < 20 || reused[otherKey] != 0 {
		t.Errorf("reused %d chunks with the same key and %d with another, want at least 20 and 0", reused[key], reused[otherKey])
	}
}
