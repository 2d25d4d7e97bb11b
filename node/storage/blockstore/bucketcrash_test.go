package blockstore

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	blocks "github.com/ipfs/go-block-format"
)

// runBucketWorkload moves two packs to the bucket, erases the first block, and moves the rest back. It calls hook
// before each request and each change to the disk, and ignores errors.
func runBucketWorkload(
	t *testing.T, mem vfs.FS, bucket *fakeBucket, hook func(op, name string) fault,
) (*bucketFixture, []blocks.Block) {
	disk := &faultFS{FS: mem}
	f := openWithBucket(t, disk, bucket)
	blks := rawBlocks(6, 1800, 1)
	noError(t, addBlocks(t.Context(), f.Store, Kept, blks...))
	disk.setHook(hook)
	bucket.hook = hook
	f.offload()
	if f.eraseExcept(blks[1:]...) == nil {
		f.checkErased("workload", blks[0])
	}
	f.Recall(t.Context())
	disk.setHook(nil)
	bucket.hook = nil
	return f, blks
}

// finishWorkload checks that nothing was lost, and that each interrupted operation can be completed.
func (f *bucketFixture) finishWorkload(when string, blks []blocks.Block) {
	f.elapsed.Add(int64(outageBackoff))
	checkStored(f.t, f.Store, true, when, blks[1:]...)
	f.checkNoDamage(when)
	if err := f.eraseExcept(blks[1:]...); err != nil {
		f.t.Errorf("%s: %v", when, err)
	}
	f.checkErased(when, blks[0])
	for _, err := range []error{f.offload(), f.Recall(f.t.Context()), f.Close()} {
		if err != nil {
			f.t.Errorf("%s: %v", when, err)
		}
	}
	for key := range f.remote.objects {
		f.t.Errorf("%s: %s is left in the bucket", when, key)
	}
	s := openStore(f.t, smallPackConfig(f.t, f.fs))
	checkStored(f.t, s, true, when, blks[1:]...)
	noError(f.t, s.Close())
}

//test:exhaustive
func TestCrashAtAnyBucketStepLosesNothing(t *testing.T) {
	t.Parallel()
	type crashPoint struct {
		fs     vfs.FS
		bucket *fakeBucket
		when   string
	}
	var points []crashPoint
	var mu sync.Mutex
	mem, bucket := vfs.NewCrashableMem(), newFakeBucket()
	rng := rand.New(rand.NewPCG(1, 2))
	_, blks := runBucketWorkload(t, mem, bucket, func(op, name string) fault {
		mu.Lock()
		defer mu.Unlock()
		for _, percent := range []int{0, 60, 100} {
			fs := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng})
			points = append(points, crashPoint{fs, bucket.clone(), fmt.Sprintf("before %s %s, %d%%", op, name, percent)})
		}
		return noFault
	})
	mu.Lock()
	recorded := slices.Clone(points)
	mu.Unlock()
	t.Logf("%d crash points", len(recorded))
	for _, p := range recorded {
		openWithBucket(t, p.fs, p.bucket).finishWorkload(p.when, blks)
	}
}

//test:exhaustive
func TestErrorAtAnyBucketStepLosesNothing(t *testing.T) {
	t.Parallel()
	for _, injected := range []fault{failBefore, failAfter} {
		for step := int64(1); ; step++ {
			var steps atomic.Int64
			when := "no fault"
			f, blks := runBucketWorkload(t, vfs.NewMem(), newFakeBucket(), func(op, name string) fault {
				if strings.Contains(name, "/index") || steps.Add(1) != step { // an error in the index is fatal
					return noFault
				}
				when = fmt.Sprintf("fault %d in %s %s", injected, op, name)
				return injected
			})
			f.finishWorkload(when, blks)
			if steps.Load() < step {
				t.Logf("%d steps", step-1)
				break
			}
		}
	}
}

func TestErasureFindsBlocksOfInterruptedRecall(t *testing.T) {
	t.Parallel()
	f, blks := offloadedStore(t)
	noError(t, f.Close())
	// The block was written to the disk, but the index still refers to the bucket.
	data := blks[0].RawData()
	writeWhole(t, f.fs, f.packPath(4), slices.Concat(packHeader(Kept), sectionHead(blks[0].Cid(), len(data)), data))
	f.reopen()
	noError(t, f.eraseExcept(blks[1:]...))
	f.checkErased("recovered", blks[0])
}
