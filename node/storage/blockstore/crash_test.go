package blockstore

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"
)

// These tests interrupt a workload at each disk operation, with a crash or an error, and check that the store loses no
// acknowledged block. A faultFS calls a hook before each operation. Packs are the append-only CAR files that contain
// the blocks; they are small here, so that the workload fills several.

// An ackLog records the blocks that the store has acknowledged.
type ackLog struct {
	mu    sync.Mutex
	acked []blocks.Block
}

func (acks *ackLog) add(blks ...blocks.Block) {
	acks.mu.Lock()
	defer acks.mu.Unlock()
	acks.acked = append(acks.acked, blks...)
}

func (acks *ackLog) list() []blocks.Block {
	acks.mu.Lock()
	defer acks.mu.Unlock()
	return append([]blocks.Block(nil), acks.acked...)
}

// runWorkload adds new, duplicate and cached blocks. It records the acknowledged ones and ignores errors.
func runWorkload(t testing.TB, s *Store, acks *ackLog) {
	for i := range 4 {
		fresh := rawBlock(randomBytes(3000+i, uint64(i)))
		shared := rawBlock(randomBytes(2000, uint64(100+i/2))) // the same in two consecutive iterations
		if addBlocks(t.Context(), s, Kept, fresh, shared) == nil {
			acks.add(fresh, shared)
		}
		addBlocks(t.Context(), s, Cached, rawBlock(randomBytes(1000, uint64(200+i))))
	}
}

// verifyRecovered opens a store on fs, and checks that it has all acknowledged blocks and still accepts writes.
func verifyRecovered(t testing.TB, fs vfs.FS, acked []blocks.Block, when string) {
	t.Helper()
	s, err := Open(t.Context(), smallPackConfig(t, fs))
	if err != nil {
		t.Errorf("%s: %v", when, err)
		return
	}

	for _, blk := range acked {
		got, err := s.Block(t.Context(), blk.Cid())
		if err != nil || !bytes.Equal(got.RawData(), blk.RawData()) || !s.Has(blk.Cid()) {
			t.Errorf("%s: acknowledged block %s: %v", when, blk.Cid(), err)
		}
	}
	for _, k := range []Kind{Kept, Cached} {
		for d := range s.indexedBlocks(t, k) {
			if _, err := s.Block(t.Context(), cidOf(cid.Raw, d)); err != nil {
				t.Errorf("%s: indexed block: %v", when, err)
			}
		}
	}

	if err := addBlocks(t.Context(), s, Kept, rawBlock(randomBytes(4000, 99))); err != nil {
		t.Errorf("%s: add after recovery: %v", when, err)
	}

	// All packs must be valid CAR files, except those that were retired after a failed sync, which may keep a torn
	// tail.
	retiredPacks := make(map[string]bool)
	for _, k := range []Kind{Kept, Cached} {
		for id := range s.nextPack {
			r, _, err := s.index.pack(k, id)
			if err != nil {
				t.Fatal(err)
			}
			retiredPacks[packDir(k)+"/"+packName(id)] = r.flags&retired != 0
		}
	}
	if err := s.Close(); err != nil {
		t.Errorf("%s: %v", when, err)
	}
	for _, k := range []Kind{Kept, Cached} {
		verifyCARFilesExcept(t, fs, "/data/store", k, retiredPacks)
	}
}

// The disk is cloned before every write of a workload, as a crash would leave it. Each clone must recover with all
// blocks that were acknowledged by then.
//
//test:norace
func TestCrashAtAnyStepKeepsAcknowledgedBlocks(t *testing.T) {
	t.Parallel()
	type crashPoint struct {
		fs    *vfs.MemFS
		acked []blocks.Block
		when  string
	}
	var crashPoints []crashPoint
	var mu sync.Mutex
	var acks ackLog
	rng := rand.New(rand.NewPCG(1, 2))
	mem := vfs.NewCrashableMem()
	disk := &faultFS{FS: mem}

	disk.setHook(func(op, file string) fault {
		mu.Lock()
		defer mu.Unlock()
		for _, percent := range []int{0, 60} {
			acked := acks.list() // before the clone: what is acknowledged later need not be in it
			fs := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng})
			crashPoints = append(crashPoints, crashPoint{
				fs:    fs,
				acked: acked,
				when:  fmt.Sprintf("killed before %s %s, %d%% written", op, file, percent),
			})
		}
		return noFault
	})

	s := openStore(t, smallPackConfig(t, disk))
	runWorkload(t, s, &acks)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	disk.setHook(nil)
	if len(acks.list()) != 8 || len(crashPoints) < 100 {
		t.Fatalf("%d blocks acknowledged in %d steps, want 8 in at least 50", len(acks.list()), len(crashPoints)/2)
	}

	for _, crash := range crashPoints {
		verifyRecovered(t, crash.fs, crash.acked, crash.when)
	}
}

// An index whose creation was interrupted is recreated if there are no packs. If there are, Open fails.
func TestCrashDuringIndexCreation(t *testing.T) {
	t.Parallel()
	for _, hasPacks := range []bool{false, true} {
		mem := vfs.NewMem()
		c := testConfig(t, mem)
		s := openStore(t, c)
		if hasPacks {
			if err := addBlocks(t.Context(), s, Kept, rawBlock(randomBytes(500, 1))); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}

		// Remove Pebble's manifest, but leave the marker file that points to it.
		index := mem.PathJoin(c.Dir, "index")
		names, err := mem.List(index)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			if strings.HasPrefix(name, "MANIFEST") {
				if err := mem.Remove(mem.PathJoin(index, name)); err != nil {
					t.Fatal(err)
				}
			}
		}

		s, err = Open(t.Context(), c)
		if hasPacks {
			if !errors.Is(err, os.ErrNotExist) {
				t.Errorf("Open with packs: got %v, want os.ErrNotExist", err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := addBlocks(t.Context(), s, Kept, rawBlock(randomBytes(500, 1))); err != nil {
			t.Error(err)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestDiskErrorsDuringWrites(t *testing.T) {
	t.Parallel()
	failSteps(t, shortStride)
}

// failSteps calls failStep for every stride-th operation, with each kind of fault.
func failSteps(t *testing.T, stride int) {
	for _, f := range []fault{failBefore, failAfter} {
		// The first run, with n = 0, injects no fault and only counts the steps.
		steps := 0
		for n := 0; n <= steps; n += stride {
			steps = max(steps, failStep(t, f, n))
		}
		if steps < 30 {
			t.Errorf("%d steps, want at least 30", steps)
		}
	}
}

// failStep runs the workload with a fault in the nth pack operation, and verifies the acknowledged blocks. It returns
// the number of operations.
func failStep(t *testing.T, f fault, n int) int {
	mem := vfs.NewCrashableMem()
	disk := &faultFS{FS: mem}
	c := smallPackConfig(t, disk)
	c.Logger = nil
	s := openStore(t, c)

	var mu sync.Mutex
	step := 0
	when := "no step"
	disk.setHook(func(op, file string) fault {
		if !isPackOrPackDir(file) {
			return noFault
		}
		mu.Lock()
		defer mu.Unlock()
		step++
		if step == n {
			when = fmt.Sprintf("step %d, %s %s, fault %d", n, op, file, f)
			return f
		}
		return noFault
	})

	var acks ackLog
	runWorkload(t, s, &acks)
	again := rawBlock(randomBytes(3000, 0)) // the workload's first block; adding it must succeed now
	if err := addBlocks(t.Context(), s, Kept, again); err != nil {
		t.Errorf("%s: add after the fault: %v", when, err)
	}
	acks.add(again)

	crashed := mem.CrashClone(vfs.CrashCloneCfg{})
	if err := s.Close(); err != nil {
		t.Errorf("%s: %v", when, err)
	}
	disk.setHook(nil)
	verifyRecovered(t, crashed, acks.list(), when+", then a crash")
	verifyRecovered(t, mem, acks.list(), when)
	return step
}
