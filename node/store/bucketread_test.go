package store

import (
	"bytes"
	"io"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestLongReadIsCachedTheSecondTime(t *testing.T) {
	t.Parallel()
	f := openWithBucket(t, vfs.NewMem(), newFakeBucket())
	f.config.Bucket.CacheSize = 1 << 30
	f.reopen()
	data := randomBytes(21_000, 1) // windows of 1, 4 and 16 chunks
	sealed, blks := sealWithChunkSize(t, data, 1000)
	noError(t, f.offload(blks...))
	for i, want := range []int64{5, 21, 21} {
		f.remote.gets = 0
		if !bytes.Equal(readBack(t, f.Store, sealed), data) {
			t.Errorf("read %d: wrong content", i)
		}
		if got := f.BucketStatus().CacheBytes / minCacheCharge; got != want {
			t.Errorf("read %d: %d blocks are cached, want %d", i, got, want)
		}
	}
	if f.remote.gets != 0 {
		t.Errorf("%d requests for a cached file", f.remote.gets)
	}
}

func TestLongReadRejectsCorruptRemoteBlock(t *testing.T) {
	t.Parallel()
	f := openWithBucket(t, vfs.NewMem(), newFakeBucket())
	data := randomBytes(21_000, 1)
	sealed, blks := sealWithChunkSize(t, data, 1000)
	noError(t, f.offload(blks...))
	f.remote.objects[f.remotePacks()[1].key(packSuffix)][500] ^= 1
	file, err := OpenFile(t.Context(), sealed.Root, sealed.Key, f.Store)
	noError(t, err)
	defer file.Close()
	got, err := io.ReadAll(file)
	wantErrorIs(t, err, ErrCorrupt)
	if !bytes.HasPrefix(data, got) {
		t.Error("wrong bytes were returned")
	}
}
