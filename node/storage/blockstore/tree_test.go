package blockstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"

	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"
)

// A manifest is a block that lists a file's chunks. A file of up to maxLinks chunks has one. A larger file has a
// tree: a root manifest, and a leaf manifest for every maxLinks chunks. Tiny chunks keep such files small here.
const (
	tinyChunkSize = 4
	firstLeafEnd  = tinyChunkSize * maxLinks // a file offset
)

// sealTree encrypts a random file with the given number of tiny chunks. The root is the last block.
func sealTree(t testing.TB, chunks int) (data []byte, sealed SealedContent, blks []blocks.Block) {
	t.Helper()
	data = randomBytes(tinyChunkSize*chunks, 7)
	sealed, blks = sealWithChunkSize(t, data, tinyChunkSize)
	return data, sealed, blks
}

// countManifests counts the blocks that are not chunks.
func countManifests(blks []blocks.Block) (n int) {
	for _, b := range blks {
		if b.Cid().Type() == cid.DagCBOR {
			n++
		}
	}
	return n
}

// Files get the expected number of manifests, and can be read across the boundary between two leaves.
//
//test:norace
func TestLargeFilesUseManifestTrees(t *testing.T) {
	t.Parallel()
	manifestsByChunks := map[int]int{
		maxLinks:       1,
		maxLinks + 1:   3,
		2 * maxLinks:   3,
		2*maxLinks + 5: 4,
	}
	for chunks, manifests := range manifestsByChunks {
		t.Run(fmt.Sprint(chunks), func(t *testing.T) {
			t.Parallel()
			data, sealed, blks := sealTree(t, chunks)
			if got := countManifests(blks); got != manifests || sealed.Chunks != chunks || sealed.Size != int64(len(data)) {
				t.Errorf("got %d manifests, %d chunks, %d bytes; want %d, %d, %d",
					got, sealed.Chunks, sealed.Size, manifests, chunks, len(data))
			}
			if last := blks[len(blks)-1]; !last.Cid().Equals(sealed.Root) {
				t.Errorf("%s came last, not the root", last.Cid())
			}

			src := newMapSource(blks)
			f := openFile(t, src, sealed)
			if got, err := io.ReadAll(f); err != nil || !bytes.Equal(got, data) {
				t.Errorf("read whole: %d bytes, %v", len(got), err)
			}

			for _, off := range []int{0, 3, firstLeafEnd - 6, firstLeafEnd - 1, len(data) - 9} {
				want := data[off:min(off+40, len(data))]
				got := make([]byte, len(want))
				if _, err := f.ReadAt(got, int64(off)); err != nil || !bytes.Equal(got, want) {
					t.Errorf("read at %d: %v", off, err)
				}
			}

			if _, err := f.Seek(firstLeafEnd-2, io.SeekStart); err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(f); err != nil || !bytes.Equal(got, data[firstLeafEnd-2:]) {
				t.Errorf("read from the end of the first leaf: %d bytes, %v", len(got), err)
			}
		})
	}
}

func TestLinksReachEveryBlockOfATreeWithoutKey(t *testing.T) {
	t.Parallel()
	_, sealed, blks := sealTree(t, maxLinks+3)
	byCID := make(map[cid.Cid]blocks.Block)
	for _, b := range blks {
		byCID[b.Cid()] = b
	}

	seen := make(map[cid.Cid]bool)
	for level := []cid.Cid{sealed.Root}; len(level) > 0; {
		var below []cid.Cid
		for _, c := range level {
			seen[c] = true
			links, err := Links(byCID[c])
			if err != nil {
				t.Fatal(err)
			}
			below = append(below, links...)
		}
		level = below
	}
	if len(seen) != len(byCID) {
		t.Errorf("%d of %d blocks found", len(seen), len(byCID))
	}
}

func TestRangeOfATreeFetchesOneLeaf(t *testing.T) {
	t.Parallel()
	data, sealed, blks := sealTree(t, 3*maxLinks)
	src := newMapSource(blks)
	f := openFile(t, src, sealed)

	p := make([]byte, 2)
	off := int64(firstLeafEnd + 100)
	if _, err := f.ReadAt(p, off); err != nil || !bytes.Equal(p, data[off:off+2]) {
		t.Fatal(err)
	}
	if src.served != 3 { // root, leaf, chunk
		t.Errorf("fetched %d blocks, want 3", src.served)
	}
}

// A leaf that does not match its root is rejected, even if both are correctly sealed.
func TestInconsistentTreesAreRejected(t *testing.T) {
	t.Parallel()
	_, sealed, blks := sealTree(t, 2*maxLinks)
	k := scopeKey("a")
	root, err := openManifest(blks[len(blks)-1].RawData(), sealed.Key)
	if err != nil {
		t.Fatal(err)
	}
	short := sealShortLeaf(t, root, blks)

	tests := map[string]func(m *manifest){
		"leaf of another size":  func(m *manifest) { m.sizes[0]++ },
		"leaf of another scope": func(m *manifest) { m.scope[0]++ },
		"leaf of another epoch": func(m *manifest) { m.epoch++ },
		"short leaf in front": func(m *manifest) {
			m.links[0] = short.cid
			m.keys[0] = short.key
			m.sizes[0] = short.size
		},
		"a tree for a leaf": func(m *manifest) {
			m.links[0] = sealed.Root
			m.keys[0] = sealed.Key
			m.sizes[0] = sealed.Size
		},
	}
	for name, change := range tests {
		m := *root
		m.links = slices.Clone(m.links)
		m.keys = slices.Clone(m.keys)
		m.sizes = slices.Clone(m.sizes)
		change(&m)
		blk, key, err := m.seal(&k, forRoot)
		if err != nil {
			t.Fatal(err)
		}

		src := newMapSource(append(blks, blk, short.blk))
		f, err := OpenFile(t.Context(), blk.Cid(), key, src)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.Read(make([]byte, 1)); !errors.Is(err, ErrManifest) {
			t.Errorf("%s: %v, want ErrManifest", name, err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

type sealedLeaf struct {
	blk  blocks.Block
	cid  cid.Cid
	key  [32]byte
	size int64
}

// sealShortLeaf returns a leaf with a single chunk, in the scope and epoch of root.
func sealShortLeaf(t *testing.T, root *manifest, blks []blocks.Block) sealedLeaf {
	t.Helper()
	k := scopeKey("a")
	m := manifest{epoch: root.epoch, links: []cid.Cid{blks[0].Cid()}}
	m.scope = root.scope
	m.keys = [][32]byte{{}}
	m.sizes = []int64{tinyChunkSize}
	blk, key, err := m.seal(&k, forTree)
	if err != nil {
		t.Fatal(err)
	}
	return sealedLeaf{blk: blk, cid: blk.Cid(), key: key, size: tinyChunkSize}
}
