package blockstore

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"
	car "github.com/ipld/go-car/v2"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
)

// These tests cover recovery when a store is opened. Blocks are appended to packs, which are CAR files with one section
// (length, CID and data) per block. Open verifies the tail of each pack that the index does not cover yet, and
// overwrites a torn section with fillers, which are blocks of zeros.

// verifyCARFiles reads every pack of a kind with go-car, which verifies each block. It returns the CIDs of all blocks
// except fillers.
func verifyCARFiles(t testing.TB, fs vfs.FS, root string, k Kind) map[cid.Cid]bool {
	t.Helper()
	return verifyCARFilesExcept(t, fs, root, k, nil)
}

// verifyCARFilesExcept is like verifyCARFiles, but skips the packs whose paths below root are set in except.
func verifyCARFilesExcept(t testing.TB, fs vfs.FS, root string, k Kind, except map[string]bool) map[cid.Cid]bool {
	t.Helper()
	dir := path.Join(root, packDir(k))
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}

	out := make(map[cid.Cid]bool)
	for _, name := range names {
		if strings.HasSuffix(name, ".bad") || except[packDir(k)+"/"+name] {
			continue
		}
		f, err := fs.Open(path.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		r, err := car.NewBlockReader(f)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if r.Version != 1 || len(r.Roots) != 1 {
			t.Errorf("%s: version %d with %d roots, want version 1 with one root", name, r.Version, len(r.Roots))
		}

		for {
			blk, err := r.Next()
			if err == io.EOF {
				break
			}
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			if !isFiller(blk.RawData()) {
				out[blk.Cid()] = true
			}
		}
	}
	return out
}

// An independent CAR reader finds exactly the stored blocks in the packs.
func TestPacksAreValidCARFiles(t *testing.T) {
	t.Parallel()
	c := testConfig(t, vfs.Default)
	c.Dir = t.TempDir()
	c.PackSize = 2 << 20
	s := openStore(t, c)
	sealed, blks := sealAll(t, scopeKey("a"), randomBytes(6<<20, 1))
	if err := addBlocks(t.Context(), s, Kept, blks...); err != nil {
		t.Fatal(err)
	}
	if err := addBlocks(t.Context(), s, Cached, rawBlock(randomBytes(100, 2))); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	names, _ := vfs.Default.List(c.Dir + "/packs")
	if len(names) < 3 {
		t.Errorf("6 MiB in packs of 2 MiB: got %d packs, want at least 3", len(names))
	}
	kept := verifyCARFiles(t, vfs.Default, c.Dir, Kept)
	for _, blk := range blks {
		if !kept[blk.Cid()] {
			t.Errorf("block %s is in no pack", blk.Cid())
		}
	}
	if cached := verifyCARFiles(t, vfs.Default, c.Dir, Cached); len(cached) != 1 || len(kept) != sealed.Chunks+1 {
		t.Errorf("got %d kept and %d cached blocks, want the file's blocks and one cached", len(kept), len(cached))
	}
}

// closedStoreWithOneBlock returns a file system whose store has one acknowledged block, that block, and the path and
// bytes of its pack.
func closedStoreWithOneBlock(t testing.TB) (mem *vfs.MemFS, committed blocks.Block, file string, data []byte) {
	t.Helper()
	mem = vfs.NewMem()
	s := openStore(t, testConfig(t, mem))
	committed = rawBlock(randomBytes(300, 1))
	if err := addBlocks(t.Context(), s, Kept, committed); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	file = "/data/store/packs/" + packName(1)
	return mem, committed, file, readAll(t, mem, file)
}

func readAll(t testing.TB, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	data, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func overwrite(t testing.TB, fs vfs.FS, path string, data []byte) {
	t.Helper()
	f, err := fs.Create(path, diskWrites)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.Write(bytes.Clone(data)) // Write may change its argument
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

//test:norace
func TestTornTailIsDiscarded(t *testing.T) {
	t.Parallel()
	testTornTail(t, shortStride)
}

// testTornTail appends a partly written block to a pack, cut at every stride-th byte. Open must discard it unless it is
// complete, and the pack must stay valid and writable.
func testTornTail(t *testing.T, stride int) {
	mem, committed, file, intactPack := closedStoreWithOneBlock(t)
	last := rawBlock(randomBytes(60, 2))
	section := append(sectionHead(last.Cid(), 60), last.RawData()...)

	// The start is chosen so that the last iteration appends the complete section.
	for cut := len(section) % stride; cut <= len(section); cut += stride {
		overwrite(t, mem, file, append(bytes.Clone(intactPack), section[:cut]...))
		s := openStore(t, testConfig(t, mem))
		if !s.Has(committed.Cid()) {
			t.Fatalf("torn at %d: the acknowledged block is gone", cut)
		}
		if got, want := s.Has(last.Cid()), cut == len(section); got != want {
			t.Fatalf("torn at %d: the last block is held: %t, want %t", cut, got, want)
		}

		next := rawBlock(randomBytes(50, uint64(cut+10)))
		if err := addBlocks(t.Context(), s, Kept, next); err != nil {
			t.Fatalf("torn at %d: %v", cut, err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if inPack := verifyCARFiles(t, mem, "/data/store", Kept); !inPack[committed.Cid()] || !inPack[next.Cid()] {
			t.Fatalf("torn at %d: the pack has %v, want both acknowledged blocks", cut, inPack)
		}

		s = openStore(t, testConfig(t, mem))
		for _, blk := range []blocks.Block{committed, next} {
			if _, err := s.Block(t.Context(), blk.Cid()); err != nil {
				t.Fatalf("torn at %d, opened again: %v", cut, err)
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		resetIndex(t, mem, intactPack)
	}
}

// resetIndex makes the next Open see the pack as indexed up to the end of intactPack.
func resetIndex(t testing.TB, mem vfs.FS, intactPack []byte) {
	t.Helper()
	s := openStore(t, testConfig(t, mem))
	r := recovery{store: s, kind: Kept, id: 1}
	if err := r.writeIndex(nil, int64(len(intactPack)), 0); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// FuzzRecoverTail appends arbitrary bytes to a pack. Recovery must keep the acknowledged block, index only intact
// blocks and leave a valid CAR file.
func FuzzRecoverTail(f *testing.F) {
	blk := rawBlock(randomBytes(100, 9))
	section := append(sectionHead(blk.Cid(), 100), blk.RawData()...)
	f.Add([]byte{})
	f.Add([]byte{0})
	f.Add(section)
	f.Add(section[:len(section)-1])
	f.Add(append(bytes.Clone(section), section[:50]...))
	f.Add(bytes.Repeat([]byte{0xff}, 300))
	f.Add(append([]byte{0x80, 0x80, 0x00}, section...))
	f.Add(bytes.Repeat([]byte{0}, 129))

	mem, committed, file, intactPack := closedStoreWithOneBlock(f)
	f.Fuzz(func(t *testing.T, tail []byte) {
		overwrite(t, mem, file, append(bytes.Clone(intactPack), tail...))
		s, err := Open(t.Context(), Config{Dir: "/data/store", FS: mem})
		if err != nil {
			t.Fatal(err)
		}

		for d := range s.indexedBlocks(t, Kept) {
			if _, err := s.Block(t.Context(), cidOf(cid.Raw, d)); err != nil {
				t.Errorf("indexed block: %v", err)
			}
		}
		if !s.Has(committed.Cid()) {
			t.Error("the acknowledged block is gone")
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		verifyCARFiles(t, mem, "/data/store", Kept)
		forgetRecovered(t, mem, committed, intactPack)
	})
}

// forgetRecovered resets the index for the next fuzz input: it removes every block but committed.
func forgetRecovered(t testing.TB, mem vfs.FS, committed blocks.Block, intactPack []byte) {
	t.Helper()
	s, err := Open(t.Context(), Config{Dir: "/data/store", FS: mem})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	keptDigest, _ := digestOf(committed.Cid())
	for indexed := range s.indexedBlocks(t, Kept) {
		if indexed != keptDigest {
			if err := s.index.db.Delete(blockKey(Kept, indexed), nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	r := recovery{store: s, kind: Kept, id: 1}
	if err := r.writeIndex(nil, int64(len(intactPack)), 0); err != nil {
		t.Fatal(err)
	}
}

// indexedBlocks returns all blocks of a kind in the index.
func (s *Store) indexedBlocks(t testing.TB, k Kind) map[digest]location {
	t.Helper()
	out := make(map[digest]location)
	it, err := pebbleutil.Unwrap(s.index.db).NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer it.Close()
	prefix := blockKey(k, digest{})[:blockKeyPrefixSize]
	for it.First(); it.Valid(); it.Next() {
		if d, ok := bytes.CutPrefix(it.Key(), prefix); ok {
			loc, _, err := s.index.find(k, digest(d))
			if err != nil {
				t.Fatal(err)
			}
			out[digest(d)] = loc
		}
	}
	return out
}

// If the index cannot be synced, the store reports a fatal error and rejects further writes, but loses no acknowledged
// block.
func TestIndexFailureStopsStoreButNotProcess(t *testing.T) {
	t.Parallel()
	mem := vfs.NewCrashableMem()
	disk := &faultFS{FS: mem}
	s := openStore(t, testConfig(t, disk))
	committed := rawBlock(randomBytes(500, 1))
	if err := addBlocks(t.Context(), s, Kept, committed); err != nil {
		t.Fatal(err)
	}

	disk.setHook(func(op, file string) fault {
		if strings.Contains(file, "/index/") && op == "sync" {
			return failBefore
		}
		return noFault
	})
	late := rawBlock(randomBytes(500, 2)) // durable in its pack, so it may be acknowledged
	lateWasAcked := addBlocks(t.Context(), s, Kept, late) == nil
	if err := <-s.Fatal(); err == nil { // must be detected without further writes
		t.Error("Fatal yielded a nil error")
	}

	if err := addBlocks(t.Context(), s, Kept, rawBlock(randomBytes(500, 3))); err == nil {
		t.Error("acknowledged after the index died")
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	crashed := openAfterCrash(t, mem)
	if !crashed.Has(committed.Cid()) {
		t.Error("the block that was acknowledged before the failure is gone")
	}
	if lateWasAcked && !crashed.Has(late.Cid()) {
		t.Error("the block that was acknowledged during the failure is gone")
	}
}

// The goroutine that is writing when the index dies holds locationLock forever. Other operations must not wait for it,
// or the node could not shut down.
func TestOperationsDoNotBlockOnDeadIndex(t *testing.T) {
	t.Parallel()
	disk := &faultFS{FS: vfs.NewMem()}
	s := openStore(t, testConfig(t, disk))
	committed := rawBlock(randomBytes(500, 1))
	if err := addBlocks(t.Context(), s, Kept, committed); err != nil {
		t.Fatal(err)
	}
	// In a later garbage collection epoch, adding the block again needs a synced index write.
	if err := s.SetEpoch(3); err != nil {
		t.Fatal(err)
	}

	disk.setHook(func(op, file string) fault {
		if strings.Contains(file, "/index/") {
			return failBefore
		}
		return noFault
	})
	if err := addBlocks(t.Context(), s, Kept, committed); err == nil {
		t.Error("acknowledged after the index died")
	}
	<-s.Fatal()
	// locationLock is a channel that is full while the lock is held.
	if len(s.locationLock) != 1 {
		t.Fatal("nobody was writing the index when it died")
	}

	done := make(chan error, 1)
	go func() { done <- s.MarkDamaged(t.Context(), committed.Cid()) }()
	select {
	case err := <-done:
		if err == nil {
			t.Error("MarkDamaged succeeded after the index died")
		}
	case <-time.After(time.Minute):
		t.Fatal("MarkDamaged hangs")
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

func TestLostIndexIsRebuiltFromPacks(t *testing.T) {
	t.Parallel()
	c := testConfig(t, vfs.Default)
	c.Dir = t.TempDir()
	c.PackSize = 2 << 20
	s := openStore(t, c)
	data := randomBytes(6<<20, 1)
	sealed := putFile(t, s, scopeKey("a"), data)
	id := s.ID()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	if err := os.RemoveAll(c.Dir + "/index"); err != nil {
		t.Fatal(err)
	}
	s = openStore(t, c)
	if s.ID() != id {
		t.Error("the store ID changed")
	}
	if !bytes.Equal(readBack(t, s, sealed), data) {
		t.Error("content differs")
	}
}

// A tail that is longer than a crash could cause is corruption, and is preserved for inspection.
func TestLongCorruptTailIsNotOverwritten(t *testing.T) {
	t.Parallel()
	c := testConfig(t, vfs.Default)
	c.Dir = t.TempDir()
	s := openStore(t, c)
	committed := rawBlock(randomBytes(300, 1))
	if err := addBlocks(t.Context(), s, Kept, committed); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(c.Dir, "packs", packName(1))
	good := readAll(t, vfs.Default, file)
	if err := os.Truncate(file, int64(len(good)+maxTornTail+1)); err != nil { // extends the file with zeros
		t.Fatal(err)
	}
	if err := os.RemoveAll(c.Dir + "/index"); err != nil {
		t.Fatal(err)
	}
	s = openStore(t, c)
	if !s.Has(committed.Cid()) {
		t.Error("the block before the damage is gone")
	}

	if err := addBlocks(t.Context(), s, Kept, rawBlock(randomBytes(10, 5))); err != nil {
		t.Fatal(err)
	}
	got := readAll(t, vfs.Default, file)
	if !bytes.Equal(got[:len(good)], good) || bytes.ContainsFunc(got[len(good):], func(r rune) bool { return r != 0 }) {
		t.Error("the damaged pack was written to")
	}
}

func TestOpenRejectsLockedOrInvalidStore(t *testing.T) {
	t.Parallel()
	mem, _, _, _ := closedStoreWithOneBlock(t)
	s := openStore(t, testConfig(t, mem))
	if _, err := Open(t.Context(), testConfig(t, mem)); !errors.Is(err, ErrInUse) {
		t.Errorf("second open: %v, want ErrInUse", err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	if err := mem.Remove("/data/store/ID"); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(t.Context(), testConfig(t, mem)); err == nil {
		t.Error("a store that lost its ID file got a new ID")
	}

	if _, err := Open(t.Context(), Config{}); err == nil {
		t.Error("Open succeeded without Dir")
	}
}

// Offloading and compaction skip the packs from the active one on.
func TestOlderPackDoesNotBecomeActiveAgain(t *testing.T) {
	t.Parallel()
	c := smallPackConfig(t, vfs.NewMem())
	s := openStore(t, c)
	for i, size := range []int{100, 2 * int(c.PackSize)} {
		if err := addBlocks(t.Context(), s, Kept, rawBlock(randomBytes(size, uint64(i)))); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if packs, err := openStore(t, c).closedPacks(Kept); err != nil || len(packs) != 2 {
		t.Errorf("%d closed packs, want 2: %v", len(packs), err)
	}
}
