package relay

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"iter"
	"slices"
	"sync"

	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/internal/base/bufpool"
	"github.com/valise-mail/valise/node/internal/federation/blockcache"
	"github.com/valise-mail/valise/node/internal/federation/protocol"
	"github.com/valise-mail/valise/node/store"
)

const (
	// sequentialWindow is the number of blocks in one call from which a read counts as sequential. The source then
	// requests the whole rest of the manifest, so that the transfer does not pause for a round trip after each window.
	sequentialWindow = 16
	// smallFileSize is the size in bytes up to which the first chunk is requested together with the root manifest.
	smallFileSize = 1 << 20
	// maxLeaves is how many leaf manifests a source remembers. A store.File uses up to two at a time.
	maxLeaves = 4
)

// A fetchMode determines what a new stream requests.
type fetchMode int

const (
	fetchWanted   fetchMode = iota // only the blocks that the reader has asked for
	fetchRest                      // the rest of the manifest too
	fetchVerified                  // one block, which the partner hashes first
)

var errWrongBlock = protocol.Invalidf("a block does not match its CID")

// A source is the store.Source for one open blob. It takes blocks from the cache, and streams the others from the
// partner. Blocks are requested by position, so it remembers the manifests that pass through it.
type source struct {
	blob  *blob
	cache *blockcache.Cache

	mu       sync.Mutex // guards the fields below
	root     manifest
	leaves   []manifest       // most recently read first
	stream   *protocol.Stream // nil if no response is open
	expected []cid.Cid        // the blocks that remain in stream; cid.Undef stands for the root's first child
}

// A manifest lists the children of the root block or of one of its leaves.
type manifest struct {
	leaf     *int // its index in the root; nil for the root itself
	children []cid.Cid
}

// Blocks implements store.Source.
func (s *source) Blocks(ctx context.Context, want []cid.Cid) iter.Seq2[blocks.Block, error] {
	return func(yield func(blocks.Block, error) bool) {
		mode := fetchWanted
		if len(want) >= sequentialWindow {
			mode = fetchRest
		}
		for i := range want {
			block, err := s.next(ctx, want[i:], mode)
			if !yield(block, err) || err != nil {
				return
			}
		}
	}
}

// Refetch implements store.Refetcher. It is called for a block that was corrupted in the cache.
func (s *source) Refetch(ctx context.Context, id cid.Cid) (blocks.Block, error) {
	s.cache.Remove(id)
	return s.next(ctx, []cid.Cid{id}, fetchWanted)
}

// next returns the block want[0]. The rest of want is needed after it.
func (s *source) next(ctx context.Context, want []cid.Cid, mode fetchMode) (blocks.Block, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := want[0]

	data, cached := s.fromCache(id)
	if !cached {
		var err error
		data, err = s.fromPartner(ctx, want, mode)
		if err != nil {
			return nil, err
		}
		s.cache.Put(id, data)
	}

	block := bufpool.NewBlock(id, data)
	if err := s.rememberManifest(block); err != nil {
		return nil, err
	}
	return bufpool.Scratch(block), nil
}

func (s *source) isNextInStream(id cid.Cid) bool { return s.stream != nil && s.expected[0] == id }

// fromCache returns a cached block, unless the open stream is about to deliver it. Only manifests are hashed again.
// Decryption detects a chunk that was corrupted on disk.
func (s *source) fromCache(id cid.Cid) (data []byte, ok bool) {
	if s.isNextInStream(id) {
		return nil, false
	}
	data, ok = s.cache.Get(id)
	if ok && id.Type() != cid.Raw && !matchesCID(id, data) {
		s.cache.Remove(id)
		return nil, false
	}
	return data, ok
}

func matchesCID(id cid.Cid, data []byte) bool {
	sum := sha256.Sum256(data)
	return bytes.HasSuffix(id.Hash(), sum[:])
}

// fromPartner fetches and verifies the block want[0].
func (s *source) fromPartner(ctx context.Context, want []cid.Cid, mode fetchMode) ([]byte, error) {
	data, err := retry(ctx, func() ([]byte, error) { return s.receive(ctx, want, mode) })
	if !errors.Is(err, errWrongBlock) {
		return data, err
	}
	// A node does not hash the blocks that it sends, so an honest partner may have a corrupt replica.
	return retry(ctx, func() ([]byte, error) { return s.receive(ctx, want[:1], fetchVerified) })
}

// receive reads want[0] from the open stream, or from a new one.
func (s *source) receive(ctx context.Context, want []cid.Cid, mode fetchMode) ([]byte, error) {
	if !s.isNextInStream(want[0]) {
		s.closeStream()
		request, expected, err := s.plan(want, mode)
		if err != nil {
			return nil, err
		}
		request.Verify = mode == fetchVerified
		s.stream, err = s.blob.requestBlocks(ctx, request)
		if err != nil {
			return nil, err
		}
		s.expected = expected
	}

	data, err := s.stream.Next(ctx)
	if err == nil && !matchesCID(want[0], data) {
		err = errWrongBlock
	}
	if err != nil {
		s.closeStream()
		return nil, err
	}

	s.expected = s.expected[1:]
	if len(s.expected) == 0 {
		s.stream.Finish()
		s.stream = nil
	}
	return data, nil
}

// plan returns a request for want[0] and for the uncached blocks that will be needed next, and lists those blocks.
func (s *source) plan(want []cid.Cid, mode fetchMode) (request protocol.BlocksRequest, expected []cid.Cid, err error) {
	if want[0] == s.blob.root {
		if size := s.blob.size; size > 0 && size <= smallFileSize {
			return protocol.BlocksRequest{WithRoot: true, Children: []int{0}}, []cid.Cid{want[0], cid.Undef}, nil
		}
		return protocol.BlocksRequest{WithRoot: true}, []cid.Cid{want[0]}, nil
	}

	m, start, found := s.locate(want)
	if !found {
		return request, nil, protocol.Invalidf("block %s is in no manifest", want[0])
	}
	end := start + len(want)
	if mode == fetchRest {
		end = len(m.children)
	}
	request.Leaf = m.leaf
	for i := start; i < end; i++ {
		if i == start || !s.cache.Has(m.children[i]) {
			request.Children = append(request.Children, i)
			expected = append(expected, m.children[i])
		}
	}
	return request, expected, nil
}

// locate finds a run of blocks in the known manifests.
func (s *source) locate(run []cid.Cid) (m manifest, start int, found bool) {
	for _, m := range append(slices.Clip(s.leaves), s.root) {
		for start := 0; start+len(run) <= len(m.children); start++ {
			if slices.Equal(m.children[start:start+len(run)], run) {
				return m, start, true
			}
		}
	}
	return manifest{}, 0, false
}

// rememberManifest records the children of a block, if it has any.
func (s *source) rememberManifest(block blocks.Block) error {
	children, err := store.Links(block)
	if err != nil || len(children) == 0 {
		return err
	}
	if block.Cid() == s.blob.root {
		s.root = manifest{children: children}
		if s.isNextInStream(cid.Undef) {
			s.expected[0] = children[0]
		}
		return nil
	}

	leaf := manifest{leaf: new(slices.Index(s.root.children, block.Cid())), children: children}
	s.leaves = append([]manifest{leaf}, s.leaves[:min(len(s.leaves), maxLeaves-1)]...)
	return nil
}

func (s *source) closeStream() {
	if s.stream != nil {
		s.stream.Close()
		s.stream = nil
	}
}

func (s *source) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closeStream()
}
