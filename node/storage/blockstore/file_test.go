package blockstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"
	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"
)

// Most of these tests seal (encrypt) content into blocks, and read it back through a File. The blocks are the chunks in
// order, followed by the manifest that lists them. A window is the run of chunks that a File asks its Source for in one
// request.

// A mapSource yields blocks from memory and records the requests.
type mapSource struct {
	mu       sync.Mutex
	blocks   map[cid.Cid][]byte
	requests [][]cid.Cid
	served   int
	stuck    bool // waits for the context instead of yielding chunks, which have the raw codec
}

func newMapSource(blks []blocks.Block) *mapSource {
	s := &mapSource{blocks: make(map[cid.Cid][]byte)}
	for _, b := range blks {
		s.blocks[b.Cid()] = bytes.Clone(b.RawData())
	}
	return s
}

func (s *mapSource) Blocks(ctx context.Context, want []cid.Cid) iter.Seq2[blocks.Block, error] {
	return func(yield func(blocks.Block, error) bool) {
		s.mu.Lock()
		s.requests = append(s.requests, want)
		s.mu.Unlock()
		for _, c := range want {
			if s.stuck && c.Type() == cid.Raw {
				<-ctx.Done()
				yield(nil, ctx.Err())
				return
			}
			s.mu.Lock()
			data, ok := s.blocks[c]
			s.served++
			s.mu.Unlock()
			if !ok {
				yield(nil, ErrNotFound)
				return
			}
			blk, err := blocks.NewBlockWithCid(data, c)
			if !yield(blk, err) {
				return
			}
		}
	}
}

// windows returns the number of chunks in each request.
func (s *mapSource) windows() (sizes []int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range s.requests[1:] { // after the manifest
		sizes = append(sizes, len(w))
	}
	return sizes
}

// A File must behave as an io.Reader, Seeker, ReaderAt and WriterTo, for sizes around the chunk size of 1000 bytes.
func TestFileImplementsReaderInterfaces(t *testing.T) {
	t.Parallel()
	for _, n := range []int{0, 1, 999, 1000, 1001, 20_000} {
		data := randomBytes(n, 1)
		sealed, blks := sealWithChunkSize(t, data, 1000)
		s := openMem(t)
		if err := addBlocks(t.Context(), s, Kept, blks...); err != nil {
			t.Fatal(err)
		}

		for name, src := range map[string]Source{"store": s, "other": newMapSource(blks)} {
			f := openFile(t, src, sealed)
			if f.Size() != int64(n) {
				t.Errorf("size %d, want %d", f.Size(), n)
			}
			reader := struct {
				io.ReadSeeker
				io.ReaderAt
			}{f, f}
			if err := iotest.TestReader(reader, data); err != nil {
				t.Errorf("%d bytes from %s: %v", n, name, err)
			}

			start := n / 3
			if _, err := f.Seek(int64(start), io.SeekStart); err != nil {
				t.Fatal(err)
			}
			var out bytes.Buffer
			want := data[start:]
			written, err := f.WriteTo(&out)
			if err != nil || written != int64(len(want)) || !bytes.Equal(out.Bytes(), want) {
				t.Errorf("%d bytes from %s: WriteTo = %d, %v; want the last %d bytes", n, name, written, err, len(want))
			}
		}
	}
}

// Reading a range within one chunk prefetches no others.
func TestSmallRangeFetchesOneChunk(t *testing.T) {
	t.Parallel()
	data := randomBytes(40_000, 1)
	sealed, blks := sealWithChunkSize(t, data, 2000)
	tests := map[string]func(f *File, p []byte, off int64) error{
		"Read": func(f *File, p []byte, off int64) error {
			if _, err := f.Seek(off, io.SeekStart); err != nil {
				return err
			}
			_, err := io.ReadFull(f, p)
			return err
		},
		"ReadAt": func(f *File, p []byte, off int64) error { _, err := f.ReadAt(p, off); return err },
	}
	for name, read := range tests {
		src := newMapSource(blks)
		f := openFile(t, src, sealed)
		off := f.chunkMap.cached[0].offsets[5] + 10 // ten bytes into chunk 5
		p := make([]byte, 1000)
		if err := read(f, p, off); err != nil || !bytes.Equal(p, data[off:off+1000]) {
			t.Errorf("%s: %v", name, err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff([]int{1}, src.windows()); diff != "" || src.served != 2 {
			t.Errorf("%s fetched %d blocks in windows %v, want the manifest and one chunk", name, src.served, src.windows())
		}
	}
}

// Nothing is prefetched past the end of a range, but the content there can still be read.
func TestPrefetchStopsAtReadEnd(t *testing.T) {
	t.Parallel()
	data := randomBytes(40_000, 1)
	sealed, blks := sealWithChunkSize(t, data, 1000)
	src := newMapSource(blks)
	f := openFile(t, src, sealed)
	end := f.chunkMap.cached[0].offsets[7] + 10
	f.ctx = WithReadEnd(f.ctx, end)

	head := make([]byte, end)
	if _, err := io.ReadFull(f, head); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]int{1, 4, 3}, src.windows()); diff != "" {
		t.Errorf("windows (-want +got):\n%s", diff)
	}
	if rest, err := io.ReadAll(f); err != nil || !bytes.Equal(append(head, rest...), data) {
		t.Errorf("read %d more bytes, %v; want the rest of the file", len(rest), err)
	}
}

// A sequential read requests 1, 4, 16 and then 64 chunks at a time.
func TestPrefetchWindowsGrow(t *testing.T) {
	t.Parallel()
	sealed, blks := sealWithChunkSize(t, randomBytes(200_000, 1), 1000)
	src := newMapSource(blks)
	if n, err := io.Copy(io.Discard, openFile(t, src, sealed)); n != sealed.Size || err != nil {
		t.Fatalf("read %d bytes, want %d: %v", n, sealed.Size, err)
	}

	want := []int{1, 4, 16}
	for left := sealed.Chunks - (1 + 4 + 16); left > 0; left -= 64 {
		want = append(want, min(64, left))
	}
	if diff := cmp.Diff(want, src.windows()); diff != "" {
		t.Errorf("windows (-want +got):\n%s", diff)
	}
}

// When the reader pauses, the prefetcher fills its buffer, fetches one more chunk and stops.
func TestPrefetchIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sealed, blks := sealWithChunkSize(t, randomBytes(40_000, 1), 1000)
		src := newMapSource(blks)
		f, err := OpenFile(t.Context(), sealed.Root, sealed.Key, src)
		if err != nil {
			t.Fatal(err)
		}

		p := make([]byte, f.chunkMap.cached[0].offsets[2]) // two chunks, which starts the second window
		if _, err := io.ReadFull(f, p); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()           // until the prefetcher blocks
		fetched := src.served - 1 // without the manifest
		if want := 2 + prefetchDepth + 1; fetched != want {
			t.Errorf("two chunks read, %d fetched, want %d", fetched, want)
		}

		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := f.Read(p); !errors.Is(err, ErrClosed) {
			t.Errorf("Read after Close: got %v, want ErrClosed", err)
		}
		if _, err := f.ReadAt(p, 0); !errors.Is(err, ErrClosed) {
			t.Errorf("ReadAt after Close: got %v, want ErrClosed", err)
		}
	})
}

// Close interrupts a Read and a ReadAt that are waiting for the source.
func TestFileCloseCancelsReads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sealed, blks := sealWithChunkSize(t, randomBytes(5000, 1), 1000)
		src := newMapSource(blks)
		src.stuck = true
		f, err := OpenFile(t.Context(), sealed.Root, sealed.Key, src)
		if err != nil {
			t.Fatal(err)
		}

		var wg sync.WaitGroup
		wg.Go(func() {
			if _, err := f.Read(make([]byte, 10)); err == nil {
				t.Error("Read succeeded, want an error after Close")
			}
		})
		wg.Go(func() {
			if _, err := f.ReadAt(make([]byte, 10), 100); err == nil {
				t.Error("ReadAt succeeded, want an error after Close")
			}
		})

		synctest.Wait()
		if err := f.Close(); err != nil {
			t.Error(err)
		}
		wg.Wait()
	})
}

// ReadAt calls that span several chunks disturb neither each other nor a sequential read.
func TestConcurrentReadAt(t *testing.T) {
	t.Parallel()
	data := randomBytes(300_000, 1)
	sealed, blks := sealWithChunkSize(t, data, 10_000)
	s := openMem(t)
	if err := addBlocks(t.Context(), s, Kept, blks...); err != nil {
		t.Fatal(err)
	}
	f := openFile(t, s, sealed)

	var wg sync.WaitGroup
	for g := range 8 {
		wg.Go(func() {
			p := make([]byte, 35_000)
			for i := range 30 {
				// Arbitrary primes scatter the offsets across the file.
				off := (g*7919 + i*104729*13) % (len(data) - len(p))
				if _, err := f.ReadAt(p, int64(off)); err != nil || !bytes.Equal(p, data[off:off+len(p)]) {
					t.Errorf("at %d: %v", off, err)
				}
			}
		})
	}
	wg.Go(func() {
		if got, err := io.ReadAll(f); err != nil || !bytes.Equal(got, data) {
			t.Errorf("sequential read beside ReadAt: %v", err)
		}
	})
	wg.Wait()
}

// A refetchingSource serves Refetch from intact blocks.
type refetchingSource struct {
	Source
	good *mapSource
}

func (r refetchingSource) Refetch(_ context.Context, c cid.Cid) (blocks.Block, error) {
	return blocks.NewBlockWithCid(r.good.blocks[c], c)
}

// Each block of a file is corrupted in turn. Reading must fail with an error that names the block, unless the source
// can refetch an intact copy.
func TestCorruptBlockIsReportedOrRefetched(t *testing.T) {
	t.Parallel()
	data := randomBytes(6000, 1)
	sealed, blks := sealWithChunkSize(t, data, 1000)
	for victim, blk := range blks {
		s := openMem(t)
		if err := addBlocks(t.Context(), s, Kept, blks...); err != nil {
			t.Fatal(err)
		}
		flipOnDisk(t, s, blk.Cid())
		if _, err := s.Block(t.Context(), blk.Cid()); !errors.Is(err, ErrCorrupt) || errors.Is(err, ErrNotFound) {
			t.Errorf("corrupt block %d: %v, want ErrCorrupt", victim, err)
		}

		broken := newMapSource(blks)
		broken.blocks[blk.Cid()][7] ^= 1
		for name, src := range map[string]Source{"store": s, "other": broken} {
			got, err := readFile(t, sealed, src)
			if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), blk.Cid().String()) {
				t.Errorf("%s with block %d corrupt: %v", name, victim, err)
			}
			if victim < sealed.Chunks && !strings.Contains(err.Error(), fmt.Sprintf("chunk %d ", victim)) {
				t.Errorf("%s: chunk %d is not named: %v", name, victim, err)
			}
			if !bytes.HasPrefix(data, got) {
				t.Errorf("%s with block %d corrupt: read wrong bytes", name, victim)
			}

			got, err = readFile(t, sealed, refetchingSource{src, newMapSource(blks)})
			if err != nil || !bytes.Equal(got, data) {
				t.Errorf("%s with block %d corrupt and a good copy elsewhere: %v", name, victim, err)
			}
		}
	}
}

func readFile(t *testing.T, sealed SealedContent, src Source) ([]byte, error) {
	f, err := OpenFile(t.Context(), sealed.Root, sealed.Key, src)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// flipOnDisk changes one bit of a block's bytes in its pack.
func flipOnDisk(t *testing.T, s *Store, c cid.Cid) {
	t.Helper()
	d, err := digestOf(c)
	if err != nil {
		t.Fatal(err)
	}
	k, loc, err := s.locate(d)
	if err != nil {
		t.Fatal(err)
	}
	f, err := s.fs.OpenReadWrite(s.fs.PathJoin(s.dir, packDir(k), packName(loc.pack)), diskWrites)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	at := loc.offset + int64(loc.length)/2
	b := make([]byte, 1)
	if _, err := f.ReadAt(b, at); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 1
	if _, err := f.WriteAt(b, at); err != nil {
		t.Fatal(err)
	}
}

// A missing chunk, a missing or invalid manifest and a wrong key each give their own error.
func TestFileReportsSourceErrors(t *testing.T) {
	t.Parallel()
	data := randomBytes(6000, 1)
	sealed, blks := sealWithChunkSize(t, data, 1000)
	missing := newMapSource(blks)
	delete(missing.blocks, blks[2].Cid())
	got, err := readFile(t, sealed, missing)
	if !errors.Is(err, ErrNotFound) || !strings.Contains(err.Error(), "chunk 2 ") || !bytes.HasPrefix(data, got) {
		t.Errorf("chunk 2 missing: got %v, want ErrNotFound for that chunk", err)
	}

	// Reading resumes once the missing chunk is available.
	f := openFile(t, missing, sealed)
	if _, err := io.ReadAll(f); err == nil {
		t.Error("read past a missing chunk")
	}
	missing.blocks[blks[2].Cid()] = blks[2].RawData()
	rest, err := io.ReadAll(f)
	if err != nil || !bytes.HasSuffix(data, rest) || len(rest) == 0 {
		t.Errorf("read after the chunk became available: %d bytes, %v", len(rest), err)
	}

	if _, err := OpenFile(t.Context(), blks[0].Cid(), sealed.Key, missing); !errors.Is(err, ErrManifest) {
		t.Errorf("a chunk opened as a file: got %v, want ErrManifest", err)
	}
	if _, err := OpenFile(t.Context(), sealed.Root, [32]byte{}, missing); !errors.Is(err, ErrWrongKey) {
		t.Errorf("wrong key: got %v, want ErrWrongKey", err)
	}
	if _, err := OpenFile(t.Context(), sealed.Root, sealed.Key, newMapSource(nil)); !errors.Is(err, ErrNotFound) {
		t.Errorf("no manifest: got %v, want ErrNotFound", err)
	}
}

func TestFileReadsFailAfterCancellation(t *testing.T) {
	t.Parallel()
	sealed, blks := sealAll(t, scopeKey("a"), randomBytes(100, 1))
	ctx, cancel := context.WithCancelCause(t.Context())
	f, err := OpenFile(ctx, sealed.Root, sealed.Key, newMapSource(blks))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	cancel(errBroken)
	if _, err := f.Read(make([]byte, 1)); !errors.Is(err, errBroken) {
		t.Errorf("Read: got %v, want the cancellation cause", err)
	}
	if _, err := f.ReadAt(make([]byte, 1), 0); !errors.Is(err, errBroken) {
		t.Errorf("ReadAt: got %v, want the cancellation cause", err)
	}
}

func TestUseAfterClose(t *testing.T) {
	t.Parallel()
	s := openMem(t)
	blk := rawBlock(randomBytes(100, 1))
	b := s.NewBatch(Kept)
	if err := b.Add(t.Context(), blk); err != nil {
		t.Fatal(err)
	}
	for range 2 { // closing again is harmless
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}

	if err := b.Commit(t.Context()); !errors.Is(err, ErrClosed) {
		t.Errorf("Commit: got %v, want ErrClosed", err)
	}
	if err := addBlocks(t.Context(), s, Kept, blk); !errors.Is(err, ErrClosed) {
		t.Errorf("Add: got %v, want ErrClosed", err)
	}
	if _, err := s.Block(t.Context(), blk.Cid()); !errors.Is(err, ErrClosed) || s.Has(blk.Cid()) {
		t.Errorf("Block: got %v, want ErrClosed", err)
	}
}

// The store accepts only version 1 CIDs with SHA-256 and the raw or DAG-CBOR codec, and blocks of up to MaxBlock bytes.
func TestUnsupportedCIDsAreRejected(t *testing.T) {
	t.Parallel()
	s := openMem(t)
	data := []byte("data")
	v0, err := cid.V0Builder{}.Sum(data)
	if err != nil {
		t.Fatal(err)
	}
	const multihashSHA512 = 0x13
	sha512, err := cid.V1Builder{Codec: cid.Raw, MhType: multihashSHA512}.Sum(data)
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []cid.Cid{v0, sha512, cid.NewCidV1(cid.DagProtobuf, v0.Hash())} {
		blk, err := blocks.NewBlockWithCid(data, c)
		if err != nil {
			t.Fatal(err)
		}
		if err := addBlocks(t.Context(), s, Kept, blk); !errors.Is(err, ErrUnsupported) {
			t.Errorf("add %s: got %v, want ErrUnsupported", c, err)
		}
		if _, err := s.Block(t.Context(), c); !errors.Is(err, ErrUnsupported) {
			t.Errorf("read %s: got %v, want ErrUnsupported", c, err)
		}
	}

	if err := addBlocks(t.Context(), s, Kept, rawBlock(make([]byte, MaxBlock+1))); !errors.Is(err, ErrTooLarge) {
		t.Errorf("oversized block: got %v, want ErrTooLarge", err)
	}
	if _, err := s.Block(t.Context(), rawBlock(data).Cid()); !errors.Is(err, ErrNotFound) {
		t.Errorf("absent block: got %v, want ErrNotFound", err)
	}
}

// With one pack per block, reading must not keep more than maxOpenPacks files open.
func TestReadsFromManyPacks(t *testing.T) {
	t.Parallel()
	c := testConfig(t, vfs.NewMem())
	c.PackSize = 1
	s := openStore(t, c)
	var blks []blocks.Block
	for i := range maxOpenPacks + 20 {
		blks = append(blks, rawBlock(randomBytes(100, uint64(i))))
	}
	if err := addBlocks(t.Context(), s, Kept, blks...); err != nil {
		t.Fatal(err)
	}

	for range 2 {
		for i, blk := range blks {
			if _, err := s.Block(t.Context(), blk.Cid()); err != nil {
				t.Fatalf("block %d: %v", i, err)
			}
		}
	}

	if n := len(s.files.files); n > maxOpenPacks {
		t.Errorf("%d packs are open, want at most %d", n, maxOpenPacks)
	}
	if n := s.active[Kept].id; n < uint64(maxOpenPacks) {
		t.Errorf("%d packs were created, want at least %d", n, maxOpenPacks)
	}
}
