//go:build long

package blockstore

import (
	"context"
	"io"
	"runtime"
	"testing"

	blocks "github.com/ipfs/go-block-format"
)

// These tests repeat those of the short run at full scale: with larger files, and with a fault at every step instead of
// every shortStride-th.

const everyStep = 1

func TestDiskErrorAtEveryCollectionStep(t *testing.T) {
	t.Parallel()
	failCollectSteps(t, everyStep)
}

func TestCrashAtEveryCollectionStep(t *testing.T) {
	t.Parallel()
	crashDuringCollection(t, everyStep)
}

//test:norace
func TestDiskErrorAtEveryWriteStep(t *testing.T) {
	t.Parallel()
	failSteps(t, everyStep)
}

//test:norace
func TestTornTailAtEveryByte(t *testing.T) {
	t.Parallel()
	testTornTail(t, everyStep)
}

//test:norace
func TestEditOfLargeFileChangesFewChunks(t *testing.T) {
	t.Parallel()
	testEditChangesFewChunks(t, 64<<20)
}

//test:norace
func TestLargeFileReadsBack(t *testing.T) {
	t.Parallel()
	testSizesReadBack(t, 50<<20)
}

//test:norace
func TestSealMemoryIsBounded(t *testing.T) {
	// Not parallel, because it measures the heap.
	r := io.LimitReader(new(endlessReader), 64<<20)
	var peak uint64
	runtime.GC()
	var before, now runtime.MemStats
	runtime.ReadMemStats(&before)

	_, err := Seal(t.Context(), r, scopeKey("a"), func(context.Context, blocks.Block) error {
		runtime.GC()
		runtime.ReadMemStats(&now)
		peak = max(peak, now.HeapAlloc)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	if used := int64(peak) - int64(before.HeapAlloc); used > 24<<20 {
		t.Errorf("Seal used %d MiB, want at most 24", used>>20)
	}
}
