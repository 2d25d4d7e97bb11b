package blockstore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	blocks "github.com/ipfs/go-block-format"
)

// These tests check that committed blocks are durable. Blocks are appended to pack files, either as Kept (part of a
// replica) or as Cached. addBlocks adds and commits them in one batch. A faultFS calls a hook before each disk
// operation, which can count it, block it, or make it fail before or after it takes effect.

// openAfterCrash opens a store on what a power cut would leave of mem now.
func openAfterCrash(t testing.TB, mem *vfs.MemFS) *Store {
	t.Helper()
	return openStore(t, testConfig(t, mem.CrashClone(vfs.CrashCloneCfg{})))
}

// Each commit must sync its pack, so that the block survives a power failure right afterwards.
func TestBlocksAreDurableBeforeAcknowledgement(t *testing.T) {
	t.Parallel()
	mem := vfs.NewCrashableMem()
	disk := &faultFS{FS: mem}
	var packSyncs atomic.Int64
	disk.setHook(func(op, path string) fault {
		if op == "sync" && isPack(path) {
			packSyncs.Add(1)
		}
		return noFault
	})
	s := openStore(t, testConfig(t, disk))

	for i := range 20 {
		blk := rawBlock(randomBytes(5000, uint64(i)))
		syncsBefore := packSyncs.Load()
		if err := addBlocks(t.Context(), s, Kept, blk); err != nil {
			t.Fatal(err)
		}
		if packSyncs.Load() == syncsBefore {
			t.Errorf("batch %d acknowledged without a sync of its pack", i)
		}
		crashed := openAfterCrash(t, mem)
		if _, err := crashed.Block(t.Context(), blk.Cid()); err != nil || !crashed.Has(blk.Cid()) {
			t.Errorf("batch %d after a crash: %v", i, err)
		}
	}
}

// The synced index lags behind the packs by at most indexSyncBytes and indexSyncInterval.
//
//test:norace
func TestIndexLagIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewCrashableMem()
		disk := &faultFS{FS: mem}
		var syncs atomic.Int64
		disk.setHook(func(op, path string) fault {
			if op == "sync" && strings.HasSuffix(path, ".log") { // the index's write-ahead log
				syncs.Add(1)
			}
			return noFault
		})
		s := openStore(t, testConfig(t, disk))
		syncs.Store(0)

		const size = 1 << 20
		const n = 2*indexSyncBytes/size + 1 // enough blocks for two index syncs, and one more
		for i := range n {
			if err := addBlocks(t.Context(), s, Kept, rawBlock(randomBytes(size, uint64(i)))); err != nil {
				t.Fatal(err)
			}
		}
		if got := syncs.Load(); got < 2 || got > 4 {
			t.Errorf("%d index syncs for %d commits (%d MiB), want 2 to 4", got, n, n)
		}
		if indexedToEnd(t, mem.CrashClone(vfs.CrashCloneCfg{})) {
			t.Fatal("the last commit is in the index already: the test proves nothing")
		}

		time.Sleep(indexSyncInterval)
		synctest.Wait()
		if !indexedToEnd(t, mem.CrashClone(vfs.CrashCloneCfg{})) {
			t.Errorf("the index is still behind after %s", indexSyncInterval)
		}
	})
}

// indexedToEnd reports whether the index on fs covers all of the first pack.
func indexedToEnd(t *testing.T, fs vfs.FS) bool {
	t.Helper()
	x, err := openIndex(fs, "/data/store/index", nil, slog.New(slog.DiscardHandler), make(chan error, 1))
	if err != nil {
		t.Fatal(err)
	}
	defer x.close()
	info, err := fs.Stat("/data/store/packs/" + packName(1))
	if err != nil {
		t.Fatal(err)
	}
	record, _, err := x.pack(Kept, 1)
	if err != nil || record.indexed > info.Size() {
		t.Fatalf("the index on disk covers %d of the pack's %d bytes: %v", record.indexed, info.Size(), err)
	}
	return record.indexed == info.Size()
}

// blockPackSyncs blocks every sync of a pack until unblock is called. reached receives a value for each sync.
func blockPackSyncs(disk *faultFS) (syncStarted <-chan struct{}, unblock func()) {
	syncs, gate := make(chan struct{}, 100), make(chan struct{})
	disk.setHook(func(op, path string) fault {
		if op == "sync" && isPack(path) {
			syncs <- struct{}{}
			<-gate
		}
		return noFault
	})
	return syncs, sync.OnceFunc(func() { close(gate) })
}

// A second batch adds a block whose first write is not synced yet. Although it writes nothing, its commit must wait for
// that sync.
func TestDuplicateOfUnsyncedBlockWaitsForSync(t *testing.T) {
	t.Parallel()
	mem := vfs.NewCrashableMem()
	disk := &faultFS{FS: mem}
	s := openStore(t, testConfig(t, disk))
	syncStarted, unblock := blockPackSyncs(disk)
	defer unblock()
	blk := rawBlock(randomBytes(5000, 1))

	first := make(chan error, 1)
	go func() { first <- addBlocks(context.Background(), s, Kept, blk) }()
	<-syncStarted // written, and its sync is under way

	if s.Has(blk.Cid()) {
		t.Error("Has is true before the block is durable")
	}
	if _, err := s.Block(t.Context(), blk.Cid()); err != nil {
		t.Errorf("read pending block: %v", err)
	}

	// With a cancelled context, Commit fails only if it would have to wait.
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	b := s.NewBatch(Kept)
	if err := b.Add(t.Context(), blk); err != nil {
		t.Fatal(err)
	}
	if err := b.Commit(cancelled); !errors.Is(err, context.Canceled) {
		t.Errorf("commit of the duplicate before the sync: got %v, want context.Canceled", err)
	}
	if crashed := openAfterCrash(t, mem); crashed.Has(blk.Cid()) {
		t.Error("the block survives although its sync is held: the test proves nothing")
	}

	second := make(chan error, 1)
	b = s.NewBatch(Kept)
	if err := b.Add(t.Context(), blk); err != nil {
		t.Fatal(err)
	}
	go func() { second <- b.Commit(context.Background()) }()
	unblock()
	if err := errors.Join(<-first, <-second); err != nil {
		t.Fatal(err)
	}
	if crashed := openAfterCrash(t, mem); !crashed.Has(blk.Cid()) {
		t.Error("block is gone after a crash")
	}
}

// While one batch is syncing, 19 more arrive. They must all be covered by the next sync.
func TestConcurrentBatchesShareOneSync(t *testing.T) {
	t.Parallel()
	disk := &faultFS{FS: vfs.NewMem()}
	s := openStore(t, testConfig(t, disk))
	syncStarted, unblock := blockPackSyncs(disk)
	defer unblock()

	var wg sync.WaitGroup
	wg.Go(func() {
		if err := addBlocks(context.Background(), s, Kept, rawBlock(randomBytes(100, 0))); err != nil {
			t.Error(err)
		}
	})
	<-syncStarted

	for i := range 19 {
		b := s.NewBatch(Kept)
		if err := b.Add(t.Context(), rawBlock(randomBytes(100, uint64(i+1)))); err != nil {
			t.Fatal(err)
		}
		wg.Go(func() {
			if err := b.Commit(context.Background()); err != nil {
				t.Error(err)
			}
		})
	}

	unblock()
	wg.Wait()
	// The first sync was already received from the channel.
	if got := 1 + len(syncStarted); got != 2 {
		t.Errorf("20 batches took %d syncs, want 2", got)
	}
}

// After a failed sync, the pack's unsynced blocks do not count as stored, and the pack is never written again, even
// after a restart.
func TestFailedSyncClosesThePack(t *testing.T) {
	t.Parallel()
	for _, f := range []fault{failBefore, failAfter} {
		t.Run(fmt.Sprint(f), func(t *testing.T) {
			t.Parallel()
			mem := vfs.NewCrashableMem()
			disk := &faultFS{FS: mem}
			s := openStore(t, testConfig(t, disk))
			earlierBlock := rawBlock(randomBytes(9000, 1))
			failedBlock := rawBlock(randomBytes(9000, 2))
			laterBlock := rawBlock(randomBytes(9000, 3))
			if err := addBlocks(t.Context(), s, Kept, earlierBlock); err != nil {
				t.Fatal(err)
			}

			// Fail the next pack sync, and record which packs are written.
			var once sync.Once
			var written sync.Map
			disk.setHook(func(op, path string) (out fault) {
				if op == "write" && isPack(path) {
					written.Store(path, true)
				}
				if op == "sync" && isPack(path) {
					once.Do(func() { out = f })
				}
				return out
			})
			if err := addBlocks(t.Context(), s, Kept, failedBlock); !errors.Is(err, errInjected) {
				t.Fatalf("commit with a failed sync: got %v, want the injected error", err)
			}

			written.Clear()
			if s.Has(failedBlock.Cid()) {
				t.Error("a block whose sync failed counts as held")
			}
			for _, blk := range []blocks.Block{laterBlock, failedBlock} {
				if err := addBlocks(t.Context(), s, Kept, blk); err != nil {
					t.Fatalf("add after the failed sync: %v", err)
				}
			}
			if _, again := written.Load("/data/store/packs/" + packName(1)); again {
				t.Error("the pack was written again after its sync failed")
			}

			crashed := openAfterCrash(t, mem)
			for i, blk := range []blocks.Block{earlierBlock, laterBlock, failedBlock} {
				if _, err := crashed.Block(t.Context(), blk.Cid()); err != nil {
					t.Errorf("block %d after a crash: %v", i, err)
				}
			}
			if err := addBlocks(t.Context(), crashed, Kept, rawBlock(randomBytes(10, 4))); err != nil {
				t.Fatal(err)
			}
			if p := crashed.active[Kept]; p.id == 1 {
				t.Error("the closed pack is used again after a restart")
			}
		})
	}
}

// After one block fails to be written, the rest of its batch can be committed, and the block can be added later.
func TestFailedWriteFailsOnlyThatBlock(t *testing.T) {
	t.Parallel()
	disk := &faultFS{FS: vfs.NewMem()}
	s := openStore(t, testConfig(t, disk))
	b := s.NewBatch(Kept)
	good := rawBlock(randomBytes(9000, 1))
	if err := b.Add(t.Context(), good); err != nil {
		t.Fatal(err)
	}

	disk.setHook(func(op, path string) fault {
		if op == "write" && isPack(path) {
			return failBefore
		}
		return noFault
	})
	bad := rawBlock(randomBytes(9000, 2))
	if err := b.Add(t.Context(), bad); !errors.Is(err, errInjected) {
		t.Fatalf("add with a failing write: got %v, want the injected error", err)
	}

	disk.setHook(nil)
	if err := b.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	if !s.Has(good.Cid()) || s.Has(bad.Cid()) {
		t.Errorf("Has(good) = %t, Has(bad) = %t; want true, false", s.Has(good.Cid()), s.Has(bad.Cid()))
	}
	if err := addBlocks(t.Context(), s, Kept, bad); err != nil {
		t.Fatal(err)
	}
}

// Whichever operation finds the disk full, adding fails with ErrNoSpace and succeeds again once there is space.
func TestStoreRecoversFromFullDisk(t *testing.T) {
	t.Parallel()
	for _, op := range []string{"write", "sync", "create"} {
		t.Run(op, func(t *testing.T) {
			t.Parallel()
			mem := vfs.NewCrashableMem()
			disk := &faultFS{FS: mem, err: fmt.Errorf("%s: %w", op, syscall.ENOSPC)}
			c := testConfig(t, disk)
			c.PackSize = 20_000
			s := openStore(t, c)
			accepted := rawBlock(randomBytes(15_000, 1))
			if err := addBlocks(t.Context(), s, Kept, accepted); err != nil {
				t.Fatal(err)
			}

			disk.setHook(func(o, path string) fault {
				if o == op && isPack(path) {
					return failBefore
				}
				return noFault
			})
			for range 3 {
				if err := addBlocks(t.Context(), s, Kept, rawBlock(randomBytes(15_000, 2))); !errors.Is(err, ErrNoSpace) {
					t.Fatalf("on a full disk: %v, want ErrNoSpace", err)
				}
			}

			disk.setHook(nil)
			refused := rawBlock(randomBytes(15_000, 2))
			if err := addBlocks(t.Context(), s, Kept, refused); err != nil {
				t.Fatalf("after freeing space: %v", err)
			}
			crashed := openAfterCrash(t, mem)
			if !crashed.Has(accepted.Cid()) || !crashed.Has(refused.Cid()) {
				t.Error("an acknowledged block is gone")
			}
		})
	}
}

// A block is rejected if writing it would leave less free space than the reserve.
func TestReserveIsKept(t *testing.T) {
	t.Parallel()
	var free atomic.Int64
	c := testConfig(t, vfs.NewMem())
	c.Reserve = 1 << 20
	c.Free = func() (int64, error) { return free.Load(), nil }
	s := openStore(t, c)

	free.Store(1<<20 + 6000)
	blk := rawBlock(randomBytes(5000, 1))
	b := s.NewBatch(Kept)
	if err := b.Add(t.Context(), blk); err != nil {
		t.Fatal(err)
	}

	// Free still reports the same value, so the store itself must subtract the first, unsynced block.
	if err := b.Add(t.Context(), rawBlock(randomBytes(5000, 2))); !errors.Is(err, ErrNoSpace) {
		t.Errorf("add past the reserve: %v, want ErrNoSpace", err)
	}
	if err := b.Commit(t.Context()); err != nil {
		t.Errorf("the batch is not usable after a refusal: %v", err)
	}

	free.Store(0)
	if err := addBlocks(t.Context(), s, Kept, blk); err != nil {
		t.Errorf("a duplicate block should need no space: %v", err)
	}

	free.Store(2 << 20)
	if err := addBlocks(t.Context(), s, Kept, rawBlock(randomBytes(5000, 2))); err != nil {
		t.Errorf("after freeing space: %v", err)
	}
}

func TestConcurrentWritersStoreABlockOnce(t *testing.T) {
	t.Parallel()
	s := openMem(t)
	blk := rawBlock(randomBytes(50_000, 1))

	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			if err := addBlocks(t.Context(), s, Kept, blk); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if got := s.active[Kept].written; got > 51_000 {
		t.Errorf("pack has %d bytes for one block of 50,000", got)
	}
}

// A cached block can be evicted, so a replica (Kept) block with the same content must be written separately.
func TestCachedBlocksDoNotDeduplicateKeptOnes(t *testing.T) {
	t.Parallel()
	mem := vfs.NewCrashableMem()
	s := openStore(t, testConfig(t, mem))
	blk := rawBlock(randomBytes(5000, 1))
	if err := addBlocks(t.Context(), s, Cached, blk); err != nil {
		t.Fatal(err)
	}
	if s.Has(blk.Cid()) {
		t.Error("a cached block counts as a replica")
	}
	if _, err := s.Block(t.Context(), blk.Cid()); err != nil {
		t.Errorf("cached block: %v", err)
	}

	cacheSize := s.active[Cached].written
	if err := addBlocks(t.Context(), s, Kept, blk); err != nil {
		t.Fatal(err)
	}
	if s.active[Kept] == nil || s.active[Kept].written < 5000 || !s.Has(blk.Cid()) {
		t.Error("a kept block was deduplicated against a cached one")
	}

	if err := addBlocks(t.Context(), s, Cached, blk); err != nil {
		t.Fatal(err)
	}
	if s.active[Cached].written != cacheSize {
		t.Error("a block already here was cached again")
	}
	if crashed := openAfterCrash(t, mem); !crashed.Has(blk.Cid()) {
		t.Error("the kept block is gone after a crash")
	}
}

// A block that the collector has flagged as garbage does not count as stored, and adding it writes it again.
func TestCondemnedBlocksAreNotHeld(t *testing.T) {
	t.Parallel()
	s := openMem(t)
	blk := rawBlock(randomBytes(5000, 1))
	if err := addBlocks(t.Context(), s, Kept, blk); err != nil {
		t.Fatal(err)
	}

	d, _ := digestOf(blk.Cid())
	condemn(t, s, d)
	if s.Has(blk.Cid()) {
		t.Error("a condemned block counts as held")
	}

	before := s.active[Kept].written
	if err := addBlocks(t.Context(), s, Kept, blk); err != nil {
		t.Fatal(err)
	}
	if s.active[Kept].written == before || !s.Has(blk.Cid()) {
		t.Error("a condemned block was not written again")
	}
}
