package copies

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	blocks "github.com/ipfs/go-block-format"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/base/bufpool"
	"github.com/valise-mail/valise/replication/copies/internal/peers"
	"github.com/valise-mail/valise/replication/copies/internal/placement"
	"github.com/valise-mail/valise/replication/copies/internal/wire"
)

// A push streams one upload's blocks to one peer. If that peer fails and the upload needs another replica, the push
// restarts with a substitute node. A push normally reads from a buffer that all pushes of the upload share. A late
// push, one that starts after blocks have left that buffer, first reads those from a disk (see latepush.go).
type push struct {
	u         *Upload
	node      placement.Node // owned by run
	late      bool           // it is not reading from the shared buffer; owned by run
	readAhead []blocks.Block // read-ahead of a late push; owned by run
}

// run sends the upload to the push's node. It reports the outcome with exactly one call of Upload.finishPush.
func (p *push) run() {
	store, accepted, err := p.streamAtOnce()
	switch {
	case err == nil:
		p.succeed(store)
	case accepted:
		p.runTo(p.afterFailure(err))
	case p.u.ctx.Err() != nil:
		p.runTo(nil, err)
	default:
		p.runTo(p.u.substitutes(p), err)
	}
}

// streamAtOnce sends the upload without waiting until the peer has accepted the push, which saves a round trip. Until
// then, all blocks stay in the shared buffer for a substitute.
func (p *push) streamAtOnce() (store [16]byte, accepted bool, err error) {
	u := p.u
	conn, err := u.c.dialPush(u.ctx, p.node.ID)
	if err != nil {
		return store, false, u.c.handshakeResult(u.ctx, p.node.ID, err)
	}

	pin := new(push)
	u.shared.rejoin(pin, 0)
	defer u.shared.leave(pin)
	var handshakeErr error
	store, err = p.stream(conn, func() error {
		handshakeErr = u.c.handshakeResult(u.ctx, p.node.ID, conn.awaitReady())
		if handshakeErr == nil {
			u.shared.leave(pin)
		}
		return handshakeErr
	})
	if handshakeErr != nil {
		u.shared.rejoin(p, 0)
		return store, false, handshakeErr
	}
	return store, true, err
}

// runTo is like run, but pushes to whichever candidate responds first. failure is the error of any earlier attempt.
func (p *push) runTo(candidates []placement.Node, failure error) {
	for len(candidates) > 0 {
		conn, err := p.connect(candidates)
		if err != nil {
			failure = errors.Join(failure, err)
			break
		}
		store, err := p.stream(conn, func() error { return nil })
		if err == nil {
			p.succeed(store)
			return
		}
		candidates, err = p.afterFailure(err)
		failure = errors.Join(failure, err)
	}
	p.u.finishPush(p, placement.Copy{}, failure)
	p.u.shared.leave(p)
}

func (p *push) succeed(store [16]byte) {
	p.u.finishPush(p, placement.Copy{Node: p.node.ID, Store: store}, nil)
	p.u.shared.leave(p)
}

// afterFailure handles the failure of a peer that had accepted the push. It returns substitutes and the wrapped error.
func (p *push) afterFailure(err error) ([]placement.Node, error) {
	if !isRejection(err) && p.u.ctx.Err() == nil {
		p.u.c.ranks.Failed(p.node.ID)
	}
	err = fmt.Errorf("replicate to %s: %w", p.node.ID, err)
	return p.findSubstitutes(err), err
}

// isRejection reports whether err is an error status that a peer sent, which shows that the peer is alive.
func isRejection(err error) bool {
	_, ok := errors.AsType[*wire.StatusError](err)
	return ok
}

// connect opens a stream to one of the candidates, or failing that to a substitute.
func (p *push) connect(candidates []placement.Node) (*pushStream, error) {
	var errs []error
	for len(candidates) > 0 {
		conn, node, err := p.u.c.dialFirst(p.u.ctx, candidates)
		if err == nil {
			p.node = node
			p.u.useSubstitute(p, node, candidates)
			return conn, nil
		}
		errs = append(errs, err)
		if p.u.ctx.Err() != nil {
			break
		}
		candidates = p.u.substitutes(p)
	}
	return nil, errors.Join(errs...)
}

// stream sends all blocks, waits until the peer has made them durable, and returns the ID of the peer's store. It runs
// handshake concurrently, before it reads anything else.
func (p *push) stream(conn *pushStream, handshake func() error) (store [16]byte, err error) {
	defer func() { conn.end(err) }()
	result := make(chan pushResult, 1)
	var rootSent atomic.Bool
	var reader sync.WaitGroup
	defer reader.Wait()
	ctx, cancel := context.WithCancelCause(p.u.ctx)
	defer cancel(nil)

	// Read concurrently, so that a rejection interrupts both writing and waiting for more blocks.
	handshakeEnded := make(chan struct{})
	reader.Go(func() {
		var storeID [16]byte
		err := handshake()
		close(handshakeEnded)
		if err == nil {
			storeID, err = conn.awaitAck()
		}
		if err == nil && !rootSent.Load() {
			err = fmt.Errorf("peer acknowledged before receiving the root: %w", wire.ErrMalformed)
		}
		result <- pushResult{storeID, err}
		if err != nil {
			_ = conn.stream.Raw.Reset()
			cancel(err)
		}
	})

	if err := p.send(ctx, conn, &rootSent); err != nil {
		<-handshakeEnded // a reset would discard the peer's rejection
		_ = conn.stream.Raw.Reset()
		ack := <-result
		if isRejection(ack.err) || errors.Is(ack.err, wire.ErrMalformed) {
			return store, ack.err // the peer's error is more informative
		}
		return store, err
	}
	ack := <-result
	return ack.store, ack.err
}

type pushResult struct {
	store [16]byte
	err   error
}

// send writes the header, all blocks, a zero byte that ends them, and the root's CID.
func (p *push) send(ctx context.Context, conn *pushStream, rootSent *atomic.Bool) error {
	u := p.u
	if _, err := conn.stream.Out.WriteString(wire.CARHeader); err != nil {
		return err
	}

	for index := 0; ; index++ {
		b, err := p.next(ctx, index, conn.stream.Out.Flush)
		if err != nil {
			return err
		}
		if b == nil {
			break
		}
		if err := u.c.slots.Acquire(ctx, p.node.ID, peers.ForUpload); err != nil {
			return err
		}
		err = wire.WriteSection(conn.stream.Out, b)
		u.c.slots.Release(p.node.ID)
		bufpool.Release(b)
		if err != nil {
			return err
		}
	}

	rootSent.Store(true)
	_ = conn.stream.Out.WriteByte(0) // the buffered writer returns any error again below
	if err := wire.WriteCID(conn.stream.Out, u.root()); err != nil {
		return err
	}
	if err := conn.stream.Out.Flush(); err != nil {
		return err
	}
	return conn.stream.Raw.CloseWrite()
}

// A pushStream is the stream of a push.
type pushStream struct {
	stream    *wire.Stream
	c         *Copies
	dialStart time.Time
	stop      func() bool // stops watching the context
	cancel    func()      // cancels the context, if this stream owns it
}

// openPush opens a stream and waits for the peer's readiness, all within timing.dial.
func (c *Copies) openPush(ctx context.Context, id peer.ID) (*pushStream, error) {
	conn, err := c.dialPush(ctx, id)
	if err == nil {
		if err = conn.awaitReady(); err != nil {
			conn.end(err)
		}
	}
	if err := c.handshakeResult(ctx, id, err); err != nil {
		return nil, err
	}
	return conn, nil
}

// handshakeResult updates a peer's ranking after an attempt to start a push, and wraps the attempt's error.
func (c *Copies) handshakeResult(ctx context.Context, id peer.ID, err error) error {
	switch {
	case err == nil:
		c.ranks.Succeeded(id)
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case !isRejection(err):
		c.ranks.Failed(id)
	}
	return fmt.Errorf("reach %s: %w", id, err)
}

// dialPush opens a stream and sends the protocol version.
func (c *Copies) dialPush(ctx context.Context, id peer.ID) (*pushStream, error) {
	start := time.Now()
	stream, stop, err := c.dial(ctx, id, wire.PushProtocol, wire.MessageBuffer, wire.BlockBuffer)
	if err != nil {
		return nil, err
	}
	conn := &pushStream{stream: stream, c: c, dialStart: start, stop: stop, cancel: func() {}}
	_ = stream.Out.WriteByte(wire.Version) // Flush returns any error
	if err := stream.Out.Flush(); err != nil {
		conn.end(err)
		return nil, err
	}
	return conn, nil
}

// awaitReady reads the peer's first status. The peer gets the rest of the dial timeout to respond, but at least a
// quarter of it.
func (p *pushStream) awaitReady() error {
	timeout := p.c.cfg.timing.dial
	p.stream.SetReadTimeout(max(timeout-time.Since(p.dialStart), timeout/4))
	status, err := wire.ReadStatus(p.stream.In)
	if err != nil {
		return err
	}
	return status.Err()
}

// awaitAck returns the peer's store ID and final status, skipping its heartbeats.
func (p *pushStream) awaitAck() ([16]byte, error) {
	for {
		p.stream.SetReadTimeout(p.c.cfg.timing.progress)
		s, err := wire.ReadStatus(p.stream.In)
		if err != nil {
			return s.Store, err
		}
		if s.Code != wire.CodeWorking {
			return s.Store, s.Err()
		}
	}
}

// end closes the stream, or resets it if err is not nil.
func (p *pushStream) end(err error) {
	p.stop()
	p.cancel()
	if err != nil {
		_ = p.stream.Raw.Reset()
		return
	}
	_ = p.stream.Raw.Close()
}

// dialFirst dials all nodes concurrently and returns a push stream to the first that is ready.
func (c *Copies) dialFirst(ctx context.Context, nodes []placement.Node) (*pushStream, placement.Node, error) {
	if len(nodes) == 1 {
		conn, err := c.openPush(ctx, nodes[0].ID)
		return conn, nodes[0], err
	}

	type result struct {
		conn      *pushStream
		nodeIndex int
		err       error
	}
	results := make(chan result)
	cancels := make([]context.CancelFunc, len(nodes))
	for i, n := range nodes {
		var dialCtx context.Context
		dialCtx, cancels[i] = context.WithCancel(ctx)
		go func() {
			conn, err := c.openPush(dialCtx, n.ID)
			results <- result{conn: conn, nodeIndex: i, err: err}
		}()
	}

	// The first success cancels the other dials. Wait for all of them, so that no stream is left open.
	var winner *result
	var errs []error
	for range nodes {
		r := <-results
		switch {
		case r.err != nil:
			cancels[r.nodeIndex]()
			errs = append(errs, r.err)
		case winner != nil:
			cancels[r.nodeIndex]()
			r.conn.end(context.Canceled)
		default:
			winner = &r
			r.conn.cancel = cancels[r.nodeIndex]
			for i, cancel := range cancels {
				if i != r.nodeIndex {
					cancel()
				}
			}
		}
	}
	if winner == nil {
		return nil, placement.Node{}, errors.Join(errs...)
	}
	return winner.conn, nodes[winner.nodeIndex], nil
}
