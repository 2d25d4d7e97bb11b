package blockstore

import (
	"bufio"
	"bytes"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	chunkers "github.com/PlakarKorp/go-cdc-chunkers"

	"github.com/valise-mail/valise/internal/base/bufpool"
	"github.com/valise-mail/valise/internal/format/chunking"
)

// referenceChunkSizes returns the chunk sizes that go-cdc-chunkers, the reference implementation, produces. Its loop
// leaves a pointer one byte past the data, which the race detector rejects if that is also past the buffer. It is
// therefore given an oversized bufio.Reader, whose buffer it reuses.
func referenceChunkSizes(t *testing.T, data []byte, key [32]byte) (sizes []int) {
	t.Helper()
	r := bufio.NewReaderSize(bytes.NewReader(data), 2*chunking.MaxSize+100)
	c, err := chunkers.NewChunker("fastcdc-v1.0.0", r, &chunkers.ChunkerOpts{
		MinSize: chunking.MinSize, NormalSize: chunking.NormalSize, MaxSize: chunking.MaxSize, Key: key[:],
	})
	if err != nil {
		t.Fatal(err)
	}
	for {
		chunk, err := c.Next()
		if len(chunk) > 0 {
			sizes = append(sizes, len(chunk))
		}
		if err == io.EOF {
			return sizes
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// The chunker must cut at the same offsets as the reference implementation, and lose no bytes.
//
//test:norace
func TestChunkingMatchesReferenceLibrary(t *testing.T) {
	t.Parallel()
	k := scopeKey("a")
	tests := map[string][]byte{
		"random":           randomBytes(40<<20+12345, 1),
		"repeated":         bytes.Repeat(randomBytes(70_001, 2), 200),
		"zeros":            make([]byte, 6<<20),
		"minimum":          randomBytes(chunking.MinSize, 3),
		"minimum plus one": randomBytes(chunking.MinSize+1, 4),
		"between":          randomBytes(chunking.NormalSize-1, 5),
		"two and a half":   randomBytes(5*chunking.NormalSize/2, 6),
		"largest":          make([]byte, chunking.MaxSize),
		"largest plus one": make([]byte, chunking.MaxSize+1),
	}
	for name, data := range tests {
		c, single, err := chunking.NewCutter(bytes.NewReader(data), k.subkey(forCutting))
		if err != nil || single {
			t.Fatalf("%s: NewCutter: single chunk %v, error %v; want false, nil", name, single, err)
		}

		var sizes []int
		var joined []byte
		for {
			chunk, err := c.Next()
			if err == io.EOF {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			sizes = append(sizes, len(chunk))
			joined = append(joined, chunk...)
			bufpool.Put(chunk)
		}
		c.Close()

		if want := referenceChunkSizes(t, data, k.subkey(forCutting)); !slices.Equal(sizes, want) {
			t.Errorf("%s: cut into %v, want %v", name, sizes, want)
		}
		if !bytes.Equal(joined, data) {
			t.Errorf("%s: chunks do not make up the content", name)
		}
	}
}

func BenchmarkCut(b *testing.B) {
	k := scopeKey("a")
	g := chunking.NewGear(k.subkey(forCutting))
	data := randomBytes(64<<20, 1)
	b.SetBytes(int64(len(data)))
	for b.Loop() {
		for rest := data; len(rest) > 0; {
			rest = rest[g.Cut(rest):]
		}
	}
}

// A chunk is returned as soon as it is complete, because buffering would delay its replication.
//
//test:norace
func TestChunkIsEmittedWithoutReadingAhead(t *testing.T) {
	t.Parallel()
	const size = 16 << 20
	r := &io.LimitedReader{R: rand.NewChaCha8([32]byte{7}), N: size}
	c, _, err := chunking.NewCutter(r, [32]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	for cut := int64(0); cut < size; {
		chunk, err := c.Next()
		cut += int64(len(chunk))
		bytesRead := size - r.N
		if ahead := bytesRead - cut; err != nil || ahead > chunking.ReadStep {
			t.Fatalf("at %d: %d bytes were read ahead, want at most %d; error: %v", cut, ahead, chunking.ReadStep, err)
		}
	}
}
