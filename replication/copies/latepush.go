package copies

import (
	"context"
	"fmt"
	"maps"
	"slices"

	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/replication/copies/internal/peers"
	"github.com/valise-mail/valise/replication/copies/internal/placement"
)

// A push streams an upload's blocks to one peer, normally from a buffer that all pushes of the upload share. A late
// push starts after the upload has sent blocks, to replace a failed peer or to reach a new node. Until it catches up
// with the shared buffer, it reads the earlier blocks from the local disk or from a peer that has them on disk.

// next returns the upload's block with the given index, or nil at the end. It calls flush before it waits.
func (p *push) next(ctx context.Context, index int, flush func() error) (blocks.Block, error) {
	if p.late && p.u.shared.rejoin(p, index) {
		p.late = false
		p.readAhead = nil
	}
	if p.late {
		return p.nextDurable(ctx, index, flush)
	}
	return p.u.shared.next(ctx, p, index, flush)
}

// nextDurable returns a block that has already left the shared buffer.
func (p *push) nextDurable(ctx context.Context, index int, flush func() error) (blocks.Block, error) {
	if len(p.readAhead) == 0 {
		if err := flush(); err != nil {
			return nil, err
		}
		cids := p.u.shared.cids(index, windowBlocks)
		if len(cids) == 0 {
			return nil, fmt.Errorf("an upload of more than %d blocks cannot be sent again", maxResendBlocks)
		}
		var err error
		p.readAhead, err = p.u.readDurable(ctx, p, cids)
		if err != nil {
			return nil, err
		}
	}
	b := p.readAhead[0]
	p.readAhead = p.readAhead[1:]
	return b, nil
}

// readDurable returns one or more leading blocks of cids from a node where they are durable. It waits as long as some
// node may still make them durable.
func (u *Upload) readDurable(ctx context.Context, p *push, cids []cid.Cid) ([]blocks.Block, error) {
	for {
		u.mu.Lock()
		changed := u.changed
		replicas := slices.Clone(u.replicas)
		mayAppear := u.mayBecomeDurableLocked(p)
		u.mu.Unlock()

		if found := u.readFromReplicas(ctx, replicas, cids); len(found) > 0 {
			return found, nil
		}

		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if !mayAppear {
			return nil, fmt.Errorf("block %s is no longer available on any node: %w", cids[0], ErrNotFound)
		}
		u.commitRequested.Store(true) // the local batch's blocks can be read only after a commit
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// mayBecomeDurableLocked reports whether the local disk, or the peer of a push other than p, may still make the
// upload's blocks durable. Late pushes do not count, since they are waiting for the blocks too.
func (u *Upload) mayBecomeDurableLocked(p *push) bool {
	if u.localBatch != nil || u.committingLocal {
		return true
	}
	for other := range u.pushes {
		if other != p && !u.latePushes[other] {
			return true
		}
	}
	return false
}

// readFromReplicas returns one or more leading blocks of cids from the local disk or from one of the replicas. It
// returns nil if none of them provides the first block.
func (u *Upload) readFromReplicas(ctx context.Context, replicas []placement.Copy, cids []cid.Cid) []blocks.Block {
	if b, err := u.c.cfg.Disk.Block(ctx, cids[0]); err == nil {
		return []blocks.Block{b}
	}
	for _, replica := range replicas {
		if replica.Node == u.c.cfg.Self {
			continue
		}
		var got []blocks.Block
		collect := func(b blocks.Block) { got = append(got, b) }
		_, err := u.c.fetchFrom(ctx, replica.Node, cids, peers.ForUpload, collect)
		if len(got) > 0 {
			return got
		}
		u.c.log.InfoContext(ctx, "fetching an upload's block from a peer failed", "peer", replica.Node, "error", err)
	}
	return nil
}

// commitLocalBatch commits the local batch and starts another, so that a late push can read its blocks.
func (u *Upload) commitLocalBatch(ctx context.Context) error {
	if err := u.localBatch.Commit(ctx); err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	cacheOnly := !u.inReplicaSet
	u.localBatch = u.c.cfg.NewBatch(cacheOnly)
	u.signal()
	return nil
}

// findSubstitutes turns p into a late push after its peer has failed, and returns substitutes if one is needed.
func (p *push) findSubstitutes(err error) []placement.Node {
	u := p.u
	if u.ctx.Err() != nil {
		return nil
	}
	u.c.log.WarnContext(u.ctx, "a node failed in the middle of an upload", "error", err)
	u.shared.leave(p)
	u.mu.Lock()
	p.late = true
	p.readAhead = nil
	u.latePushes[p] = true
	u.mu.Unlock()
	return u.substitutes(p)
}

// adaptToNewNodes raises the write quorum if nodes have joined since the upload began, and starts a late push to meet
// it.
func (u *Upload) adaptToNewNodes(members []placement.Node) error {
	quorum := u.c.writeQuorum(members)
	if quorum <= u.quorum {
		return nil
	}

	var joined []placement.Node
	for _, n := range members {
		sameStore := func(known placement.Node) bool { return known.ID == n.ID && known.Store == n.Store }
		if !slices.ContainsFunc(u.nodes, sameStore) {
			joined = append(joined, n)
		}
	}
	epochs, err := u.c.readEpochs(joined)
	if err != nil {
		return u.failure(err)
	}
	maps.Copy(u.epochs, epochs)

	p := &push{u: u, late: true}
	u.mu.Lock()
	u.quorum = quorum
	for _, n := range joined {
		// A node that was wiped replaces its earlier entry.
		others := slices.DeleteFunc(slices.Clone(u.nodes), func(known placement.Node) bool { return known.ID == n.ID })
		u.nodes = append(others, n)
		u.site[n.ID] = n.Site
	}
	u.latePushes[p] = true
	u.mu.Unlock()

	candidates := u.substitutes(p)
	if len(candidates) == 0 {
		u.mu.Lock()
		delete(u.pushes, p)
		u.mu.Unlock()
		return nil // either no node can help, or enough pushes are running
	}
	if !u.c.start(func() { p.runTo(candidates, nil) }) {
		return u.failure(ErrClosed)
	}
	return nil
}
