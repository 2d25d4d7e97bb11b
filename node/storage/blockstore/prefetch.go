package blockstore

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"

	blocks "github.com/ipfs/go-block-format"
	"github.com/valise-mail/valise/internal/base/bufpool"
)

// This file fetches and decrypts the chunks of a File. A leaf is a manifest that lists a run of consecutive chunks,
// with their CIDs (links), keys and sizes. A chunk has a number in the file, and a link index in its leaf.

// prefetchDepth is how many decrypted chunks may wait for the reader. With one more being read and one being decrypted,
// each of at most 2 MiB, a File holds about 8 MiB.
const prefetchDepth = 2

// maxWindow is the maximum number of chunks requested from the Source at a time.
const maxWindow = 64

// A plainChunk is a decrypted chunk. Call release to return its buffer.
type plainChunk struct {
	number int   // index in the file
	offset int64 // byte offset in the file
	bytes  []byte
	free   func()
}

// covers reports whether the chunk contains the file offset off.
func (p *plainChunk) covers(off int64) bool {
	return off >= p.offset && off < p.offset+int64(len(p.bytes))
}

func (p *plainChunk) release() {
	if p.free != nil {
		p.free()
	}
	*p = plainChunk{}
}

type readEndKey struct{}

// WithReadEnd tells the Files that are opened with the context not to read ahead past the offset end. Later content can
// still be read.
func WithReadEnd(ctx context.Context, end int64) context.Context {
	return context.WithValue(ctx, readEndKey{}, end)
}

// A prefetcher serves one sequential read. Its goroutine requests windows of 1, 4, 16, 64, 64, ... chunks from the
// Source and decrypts them. It requests the second window only when the reader needs it, so that a small range request
// touches just one chunk. From then on it reads ahead.
type prefetcher struct {
	chunks       chan plainChunk // closed at the end
	err          error           // set before chunks is closed
	wantMore     chan struct{}   // closed when the reader needs the second window
	next         int             // index of the next chunk in chunks; owned by the reader
	first        int             // index of the chunk at which reading started
	last         int             // index of the last chunk to read
	cancel       context.CancelFunc
	wg           sync.WaitGroup
	wantMoreOnce sync.Once
}

// startPrefetch starts reading at the given chunk.
func (f *File) startPrefetch(first int) *prefetcher {
	ctx, cancel := context.WithCancel(f.ctx)
	pf := &prefetcher{
		chunks:   make(chan plainChunk, prefetchDepth),
		wantMore: make(chan struct{}),
		next:     first,
		first:    first,
		last:     math.MaxInt - 1,
		cancel:   cancel,
	}
	if end, _ := ctx.Value(readEndKey{}).(int64); f.pos < end && end < f.Size() {
		if last, err := f.chunkMap.chunkAt(ctx, end-1); err == nil { // otherwise the read fails when it gets there
			pf.last = last
		}
	}
	pf.wg.Go(func() {
		defer close(pf.chunks)
		pf.err = f.readAhead(ctx, pf)
	})
	return pf
}

// readAhead sends chunks to pf.chunks until the file ends, an error occurs or ctx is done.
func (f *File) readAhead(ctx context.Context, pf *prefetcher) error {
	deliver := func(chunk plainChunk) error {
		select {
		case pf.chunks <- chunk:
			return nil
		case <-ctx.Done():
			chunk.release()
			return context.Cause(ctx)
		}
	}

	start := pf.first
	window := 1
	for start <= pf.last {
		l, _, err := f.chunkMap.leafOf(ctx, start)
		if err != nil {
			return err
		}
		if l == nil { // the end of the file
			return nil
		}
		end := min(start+window, pf.last+1, l.firstChunk()+len(l.links)) // a window stays within one leaf
		if err := f.fetch(ctx, start, end, deliver); err != nil {
			return err
		}

		select {
		case <-pf.wantMore:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		start = end
		window = min(4*window, maxWindow)
	}
	return nil
}

// reaches reports whether chunk i is close enough to wait for, rather than restarting the prefetcher.
func (pf *prefetcher) reaches(i int) bool {
	return i >= pf.next && i <= min(pf.next+prefetchDepth, pf.last)
}

// take returns chunk i and discards earlier ones. reaches(i) must be true.
func (pf *prefetcher) take(i int) (plainChunk, error) {
	for {
		if pf.next > pf.first {
			pf.wantMoreOnce.Do(func() { close(pf.wantMore) })
		}
		chunk, ok := <-pf.chunks
		if !ok {
			return plainChunk{}, pf.err
		}
		pf.next = chunk.number + 1
		if chunk.number == i {
			return chunk, nil
		}
		chunk.release()
	}
}

// stop ends the goroutine and releases the buffered chunks.
func (pf *prefetcher) stop() {
	pf.cancel()
	for chunk := range pf.chunks {
		chunk.release()
	}
	pf.wg.Wait()
}

// fetch requests the chunks [from, to), which must exist, and yields them decrypted and in order.
func (f *File) fetch(ctx context.Context, from, to int, yield func(plainChunk) error) error {
	for from < to {
		l, linkIndex, err := f.chunkMap.leafOf(ctx, from)
		if err != nil {
			return err
		}
		end := min(linkIndex+to-from, len(l.links))
		if err := f.fetchLeaf(ctx, l, linkIndex, end, yield); err != nil {
			return err
		}
		from += end - linkIndex
	}
	return nil
}

// fetchLeaf is like fetch, for the link indexes [linkIndex, end) of one leaf.
func (f *File) fetchLeaf(ctx context.Context, l *leaf, linkIndex, end int, yield func(plainChunk) error) error {
	for blk, err := range f.src.Blocks(ctx, slices.Clone(l.links[linkIndex:end])) {
		if linkIndex == end {
			break // ignore anything after the last requested block
		}
		if err != nil {
			return l.chunkError(linkIndex, err)
		}
		p, err := f.decrypt(ctx, l, linkIndex, blk)
		if err != nil {
			return l.chunkError(linkIndex, err)
		}
		if err := yield(p); err != nil {
			return err
		}
		linkIndex++
	}
	if linkIndex < end {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		return l.chunkError(linkIndex, ErrNotFound)
	}
	return nil
}

func (l *leaf) chunkError(linkIndex int, err error) error {
	return fmt.Errorf("chunk %d (%s): %w", l.firstChunk()+linkIndex, l.links[linkIndex], err)
}

// decrypt authenticates and decrypts a chunk. If that fails, it refetches the block once.
func (f *File) decrypt(ctx context.Context, l *leaf, linkIndex int, blk blocks.Block) (plainChunk, error) {
	if chunk, err := l.decryptBlock(linkIndex, blk); err == nil {
		return chunk, nil
	}

	data, err := refetch(ctx, f.src, l.links[linkIndex])
	if err != nil {
		return plainChunk{}, err
	}
	return l.decryptToNewBuffer(linkIndex, data)
}

// decryptBlock decrypts a chunk. It works in place if the block is Scratch, which allows overwriting its buffer.
func (l *leaf) decryptBlock(linkIndex int, blk blocks.Block) (plainChunk, error) {
	data := blk.RawData()
	scratch, ok := blk.(Scratch)
	if !ok {
		return l.decryptToNewBuffer(linkIndex, data)
	}
	content, err := l.decryptTo(linkIndex, data[:0], data)
	if err != nil {
		scratch.Release()
		return plainChunk{}, err
	}
	return l.newPlainChunk(linkIndex, content, scratch.Release), nil
}

func (l *leaf) newPlainChunk(linkIndex int, content []byte, free func()) plainChunk {
	return plainChunk{number: l.firstChunk() + linkIndex, offset: l.offsets[linkIndex], bytes: content, free: free}
}

// decryptToNewBuffer decrypts a chunk into a new pooled buffer.
func (l *leaf) decryptToNewBuffer(linkIndex int, sealed []byte) (plainChunk, error) {
	buf := bufpool.Get(int(l.sizes[linkIndex]))
	out, err := l.decryptTo(linkIndex, buf[:0], sealed)
	if err != nil {
		bufpool.Put(buf)
		return plainChunk{}, err
	}
	return l.newPlainChunk(linkIndex, out, func() { bufpool.Put(buf) }), nil
}

func (l *leaf) decryptTo(linkIndex int, dst, sealed []byte) ([]byte, error) {
	if int64(len(sealed)) != l.sizes[linkIndex]+tagSize {
		return nil, ErrCorrupt
	}
	out, err := openTo(dst, l.keys[linkIndex], sealed, nil)
	if err != nil {
		return nil, ErrCorrupt
	}
	return out, nil
}
