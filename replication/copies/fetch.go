package copies

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/replication/copies/internal/peers"
	"github.com/valise-mail/valise/replication/copies/internal/records"
)

// This file reads a file's blocks from the local disk or from other nodes. A file is identified by its root, the CID of
// its manifest. A holder is a node that is known to have all of its blocks.

// windowBlocks is the number of blocks in a read window. One window is delivered while the next is fetched, so a reader
// holds about 16 MiB with average-sized blocks.
const windowBlocks = 8

// Blocks yields the verified blocks in want, in order. All must be under root. It tries the local disk, the nearest
// holder in the ledger, the holders in the DHT, and finally all members. If a source fails, the next continues from the
// same block. An error ends the sequence, and it is safe to retry. Blocks reads up to 16 blocks ahead of its consumer.
func (c *Copies) Blocks(ctx context.Context, root cid.Cid, want []cid.Cid) iter.Seq2[blocks.Block, error] {
	return c.blocks(ctx, root, want, peers.ForReader)
}

// blocks implements Blocks. purpose sets the priority of the transfers.
func (c *Copies) blocks(
	ctx context.Context, root cid.Cid, want []cid.Cid, purpose peers.Purpose,
) iter.Seq2[blocks.Block, error] {
	return func(yield func(blocks.Block, error) bool) {
		if len(want) == 1 { // fast path for a range within one chunk
			if b, err := c.cfg.Disk.Block(ctx, want[0]); err == nil {
				yield(b, nil)
				return
			}
		}

		ctx, cancel := context.WithCancelCause(ctx)
		stopWatchingClose := context.AfterFunc(c.ctx, func() { cancel(ErrClosed) })
		defer stopWatchingClose()
		r := &blockReader{c: c, root: root, purpose: purpose}
		defer r.end()
		defer cancel(nil)

		next := r.startWindow(ctx, &want)
		for next != nil {
			current := next
			next = r.startWindow(ctx, &want)
			for b := range current.blocks {
				if !yield(b, nil) {
					return
				}
			}
			if current.err != nil {
				yield(nil, current.err)
				return
			}
		}
	}
}

// A blockReader holds the state of one call to Blocks.
type blockReader struct {
	c       *Copies
	root    cid.Cid
	purpose peers.Purpose
	wg      sync.WaitGroup

	mu            sync.Mutex
	queriedLedger bool
	queriedDHT    bool
	holders       []peer.ID // according to the ledger
	fallbacks     []peer.ID // other nodes that may have the blocks
	cache         Batch     // fetched blocks, if Config.CacheReads is set
	cacheFailed   bool
}

// A window is a run of blocks that is being fetched.
type window struct {
	blocks chan blocks.Block
	err    error // valid once blocks is closed
}

// startWindow removes the next window from want and starts fetching it. It returns nil if want is empty.
func (r *blockReader) startWindow(ctx context.Context, want *[]cid.Cid) *window {
	if len(*want) == 0 {
		return nil
	}
	n := min(len(*want), windowBlocks)
	part := (*want)[:n]
	*want = (*want)[n:]

	w := &window{blocks: make(chan blocks.Block, n)} // buffered, so that fill never blocks
	r.wg.Add(1)
	started := r.c.start(func() {
		defer r.wg.Done()
		defer close(w.blocks)
		w.err = r.fill(ctx, w, part)
	})
	if !started {
		w.err = ErrClosed
		close(w.blocks)
		r.wg.Done()
	}
	return w
}

// fill delivers a window's blocks in order. Those that are not local are fetched in one request.
func (r *blockReader) fill(ctx context.Context, w *window, part []cid.Cid) error {
	local := make([]blocks.Block, len(part))
	var missing []cid.Cid
	for i, id := range part {
		b, err := r.c.cfg.Disk.Block(ctx, id)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			if r.c.cfg.Disk.Has(id) {
				r.c.logReadError(ctx, id, err)
			}
			missing = append(missing, id)
		case len(missing) == 0:
			w.blocks <- b
		default:
			// An earlier block has to be fetched first, so keep this one until then.
			local[i] = b
		}
	}
	if len(missing) == 0 {
		return nil
	}

	// After each fetched block, deliver the local blocks that were waiting behind it.
	pos := slices.Index(part, missing[0])
	return r.fetch(ctx, missing, func(b blocks.Block) {
		w.blocks <- b
		pos++
		for pos < len(part) && local[pos] != nil {
			w.blocks <- local[pos]
			pos++
		}
		r.cacheBlock(b)
	})
}

// fetch delivers each block in want once and in order, trying one peer at a time. It fails when every possible source
// has been tried for the next block.
func (r *blockReader) fetch(ctx context.Context, want []cid.Cid, deliver func(blocks.Block)) error {
	// These three describe the attempts to get the next block, and are reset whenever a block arrives.
	var errs []error
	tried := make(map[peer.ID]bool)
	broadcasted := false

	for len(want) > 0 {
		source, ok := r.nextSource(ctx, tried)
		if !ok {
			// The known sources are exhausted, so ask all members, once.
			delivered := 0
			foundSources := false
			if !broadcasted {
				broadcasted = true
				delivered, foundSources = r.broadcast(ctx, want, tried, deliver)
			}
			switch {
			case ctx.Err() != nil:
				return context.Cause(ctx)
			case delivered > 0:
				want = want[delivered:]
				clear(tried)
				errs, broadcasted = nil, false
			case !foundSources:
				return r.notFound(want[0], errs)
			}
			continue
		}

		delivered, err := r.c.fetchFrom(ctx, source, want, r.purpose, deliver)
		want = want[delivered:]
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if delivered > 0 { // peers that lacked the previous block may have the next
			clear(tried)
			errs, broadcasted = nil, false
		}
		if err != nil {
			r.c.log.InfoContext(ctx, "fetching a block from a peer failed", "peer", source, "root", r.root, "error", err)
			errs = append(errs, fmt.Errorf("%s: %w", source, err))
			if delivered == 0 {
				tried[source] = true
			}
		}
	}
	return nil
}

// broadcast requests blocks from all members over Bitswap, after the known sources have failed. A member may have them
// from a former assignment or in its cache. broadcast delivers in order, and returns the number delivered and whether
// it found new sources to try directly.
func (r *blockReader) broadcast(
	ctx context.Context, want []cid.Cid, tried map[peer.ID]bool, deliver func(blocks.Block),
) (delivered int, foundSources bool) {
	untried := func(id peer.ID) bool { return !tried[id] }
	if r.c.bitswap == nil || !slices.ContainsFunc(r.c.bitswapPeers(), untried) {
		return 0, false // all members have already been tried
	}
	if r.purpose == peers.ForRepair {
		if r.c.bitswap.BackingOff() || r.c.pacer.throttle.Wait(ctx, 0) != nil {
			return 0, false
		}
		deliver = r.c.pacer.charging(deliver)
	}

	start := time.Now()
	// claimants are the peers that say they have a block.
	delivered, claimants, err := r.c.bitswap.Get(ctx, want, deliver)
	if r.purpose == peers.ForRepair && delivered == 0 && len(claimants) == 0 {
		r.c.bitswap.BackOff(time.Since(start))
	}
	if err != nil && ctx.Err() == nil {
		r.c.log.InfoContext(ctx, "no member provided a block over Bitswap", "root", r.root, "cid", want[delivered],
			"say they have it", len(claimants), "error", err)
	}

	claimants = append(claimants, r.c.blocksOnlyPeers()...) // they do not support Bitswap
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range claimants {
		if !slices.Contains(r.holders, id) && !slices.Contains(r.fallbacks, id) {
			r.fallbacks = append(r.fallbacks, id)
		}
	}
	return delivered, slices.ContainsFunc(claimants, untried)
}

func (r *blockReader) notFound(id cid.Cid, errs []error) error {
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("fetch %s under %s: %w (%v)", id, r.root, ErrNotFound, err)
	}
	return fmt.Errorf("fetch %s under %s: %w", id, r.root, ErrNotFound)
}

// nextSource returns the nearest peer that has not been tried.
func (r *blockReader) nextSource(ctx context.Context, tried map[peer.ID]bool) (peer.ID, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.queriedLedger {
		r.queriedLedger = true
		if r.purpose.IsRepair() {
			r.holders, r.fallbacks = r.c.repairSources(r.root, r.c.cfg.Self)
		} else {
			r.holders, r.fallbacks = r.c.sourcesOf(r.root)
		}
	}

	if id, ok := r.nearestUntried(r.holders, tried); ok {
		return id, true
	}

	if !r.queriedDHT {
		r.queriedDHT = true
		r.fallbacks = append(r.fallbacks, r.find(ctx)...)
	}
	return r.nearestUntried(r.fallbacks, tried)
}

// nearestUntried sorts candidates by distance, and returns the first peer that has not been tried.
func (r *blockReader) nearestUntried(candidates []peer.ID, tried map[peer.ID]bool) (peer.ID, bool) {
	r.c.ranks.SortByNearest(candidates, r.c.sites(), r.c.cfg.Self)
	for _, id := range candidates {
		if !tried[id] && id != r.c.cfg.Self {
			return id, true
		}
	}
	return "", false
}

// find looks up the root's holders in the DHT.
func (r *blockReader) find(ctx context.Context) []peer.ID {
	ctx, cancel := context.WithTimeout(ctx, r.c.cfg.timing.dial)
	defer cancel()
	found, err := r.c.cfg.Find(ctx, r.root)
	if err != nil {
		r.c.log.InfoContext(ctx, "DHT lookup of holders failed", "root", r.root, "error", err)
	}
	return found
}

// sourcesOf returns a root's holders, and the rest of its replica set, which may have the root before the ledger
// records that.
func (c *Copies) sourcesOf(root cid.Cid) (holding, candidates []peer.ID) {
	err := c.db.View(func(tx scanner) error {
		rec, err := records.GetRoot(tx, root)
		if err != nil {
			return err
		}
		replicaSet, _, err := c.tables.replicaSet(tx, rec.Partition)
		if err != nil {
			return err
		}
		holding = holders(rec, replicaSet, c.stores())
		for _, assignment := range replicaSet {
			if !slices.Contains(holding, assignment.Node) {
				candidates = append(candidates, assignment.Node)
			}
		}
		return nil
	})
	if err != nil && !errors.Is(err, ErrNotRecorded) {
		c.log.Warn("cannot read a root's holders from the ledger", "root", root, "error", err)
	}
	return holding, candidates
}

// otherMembers returns all members except this node.
func (c *Copies) otherMembers() (out []peer.ID) {
	for _, n := range c.cfg.Nodes() {
		if n.ID != c.cfg.Self {
			out = append(out, n.ID)
		}
	}
	return out
}

// bitswapPeers returns the other members, except blocks-only nodes, which do not support Bitswap.
func (c *Copies) bitswapPeers() []peer.ID {
	blocksOnly := c.blocksOnlyPeers()
	return slices.DeleteFunc(c.otherMembers(), func(id peer.ID) bool { return slices.Contains(blocksOnly, id) })
}

// blocksOnlyPeers returns the other members that store blocks but have no ledger. Node.Ward is true for them.
func (c *Copies) blocksOnlyPeers() (out []peer.ID) {
	for _, n := range c.cfg.Nodes() {
		if n.Ward && n.ID != c.cfg.Self {
			out = append(out, n.ID)
		}
	}
	return out
}

func (c *Copies) sites() map[peer.ID]string {
	out := make(map[peer.ID]string)
	for _, n := range c.cfg.Nodes() {
		out[n.ID] = n.Site
	}
	return out
}

// cacheBlock caches a fetched block if Config.CacheReads is set. It does not use the reader's context, because the
// reader already has the block and may have finished, as it does when it only wants a manifest.
func (r *blockReader) cacheBlock(b blocks.Block) {
	if !r.c.cfg.CacheReads || r.purpose != peers.ForReader {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cacheFailed {
		return
	}
	if r.cache == nil {
		r.cache = r.c.cfg.NewBatch(cachedBlocks)
	}
	if err := r.cache.Add(r.c.ctx, b); err != nil && r.c.ctx.Err() == nil {
		r.cacheFailed = true
		r.c.log.Info("caching fetched blocks failed", "root", r.root, "error", err)
	}
}

// end waits for the windows; the cache is committed in the background.
func (r *blockReader) end() {
	r.wg.Wait()
	if r.cache == nil {
		return
	}
	commit := func() {
		if err := r.cache.Commit(r.c.ctx); err != nil && r.c.ctx.Err() == nil {
			r.c.log.Info("caching fetched blocks failed", "root", r.root, "error", err)
		}
	}
	if r.cacheFailed || !r.c.start(commit) {
		r.cache.Abort()
	}
}
