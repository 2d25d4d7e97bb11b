package blobs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	lru "github.com/hashicorp/golang-lru/v2"
	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/node/storage/blockstore"
)

// A memBucket implements the part of blockstore.Bucket that moving and reading packs needs, for one goroutine at a time.
type memBucket struct {
	blockstore.Bucket
	objects map[string][]byte
	gets    int
	outage  error
}

func (b *memBucket) Put(_ context.Context, key string, r io.ReaderAt, size int64) (err error) {
	b.objects[key], err = io.ReadAll(io.NewSectionReader(r, 0, size))
	return err
}

func (b *memBucket) Get(_ context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	b.gets++
	return io.NopCloser(bytes.NewReader(b.objects[key][offset:][:length])), b.outage
}

func (b *memBucket) List(_ context.Context, prefix string) (map[string]int64, error) {
	sizes := make(map[string]int64)
	for key, data := range b.objects {
		if strings.HasPrefix(key, prefix) {
			sizes[key] = int64(len(data))
		}
	}
	return sizes, b.outage
}

//test:norace
func TestChunksInBucketAreReusedWithoutDownload(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	bucket := &memBucket{objects: make(map[string][]byte)}
	s, err := blockstore.Open(ctx, blockstore.Config{Dir: "/store", FS: vfs.NewMem(), PackSize: 1, Bucket: &blockstore.BucketConfig{Bucket: bucket}})
	check(err)
	defer s.Close()
	var ids []cid.Cid // the chunk, and then the manifest
	batch := s.NewBatch(blockstore.Kept)
	add := func(ctx context.Context, b blocks.Block) error {
		ids = append(ids, b.Cid())
		return batch.Add(ctx, b)
	}
	_, err = blockstore.Seal(ctx, strings.NewReader("content"), blockstore.ScopeKey{Scope: "a", Secret: [32]byte{1}}, add)
	check(errors.Join(err, batch.Commit(ctx)))
	_, err = s.Offload(ctx, func(context.Context) error { return nil })
	check(err)
	svc := &Service{Store: s}
	svc.checkedChunks, err = lru.New[cid.Cid, time.Time](1)
	check(err)

	for _, bucket.outage = range []error{nil, errors.New("unreachable"), nil} {
		working := s.CheckBucket(ctx) == nil
		bucket.gets = 0
		reused := svc.hasIntactChunk(ctx, ids[0])
		known := svc.NewChunkChecker().Intact(ctx, ids[:1])[0]
		if reused != working || known != working || bucket.gets != 0 {
			t.Errorf("working %t: reused %t, known %t, %d downloads", working, reused, known, bucket.gets)
		}
	}
}
