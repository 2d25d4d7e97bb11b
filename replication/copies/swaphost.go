package copies

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	bsnetwork "github.com/ipfs/boxo/bitswap/network"
	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"
	ipld "github.com/ipfs/go-ipld-format"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multiaddr"
)

// swapStreams is how many streams of one peer are read at a time, a message of at most 4 MiB each: peers.PeerBudget.
const swapStreams = 8

var errNoMember = errors.New("not a member")

// A swapHost is what bitswap sees of a host: only members are connected, spoken to and listened to, in the
// cluster's protocols only, and what a peer can have this node hold or wait for is bounded. It is also what
// tells bitswap who is connected.
type swapHost struct {
	host.Host
	c     *Copies
	met   *bsnetwork.ConnectEventManager
	moved atomic.Int64 // bytes that came

	handler network.StreamHandler

	mu    sync.Mutex // guards the fields below
	in    map[peer.ID]int
	freed chan struct{} // closed and replaced when a stream of somebody's has ended
}

// Connect connects to a member.
func (h *swapHost) Connect(ctx context.Context, to peer.AddrInfo) error {
	if !h.c.isMember(to.ID) {
		return fmt.Errorf("connect to %s: %w", to.ID, errNoMember)
	}
	return h.Host.Connect(ctx, to)
}

// NewStream opens a stream to a member. Bitswap would measure by libp2p's public ping, which is not spoken here.
func (h *swapHost) NewStream(ctx context.Context, id peer.ID, names ...protocol.ID) (network.Stream, error) {
	if !h.c.isMember(id) {
		return nil, fmt.Errorf("open stream to %s: %w", id, errNoMember)
	}
	for _, name := range names {
		if !strings.HasPrefix(string(name), string(h.c.cfg.Prefix)+"/") {
			return nil, fmt.Errorf("open stream to %s: %s is not of this cluster", id, name)
		}
	}
	s, err := h.Host.NewStream(ctx, id, names...)
	if err != nil {
		return nil, err
	}
	return &swapStream{Stream: s, h: h}, nil
}

// SetStreamHandler notes how bitswap serves its one protocol.
func (h *swapHost) SetStreamHandler(_ protocol.ID, serve network.StreamHandler) { h.handler = serve }

// serve hands a stream to bitswap. A peer's streams beyond swapStreams wait for their turn unread.
func (h *swapHost) serve(s network.Stream) {
	stop := context.AfterFunc(h.c.life, func() { _ = s.Reset() })
	defer stop()
	from := s.Conn().RemotePeer()
	if err := h.enter(from); err != nil {
		return
	}
	defer h.leave(from)
	h.met.Connected(from)
	h.handler(&swapStream{Stream: s, h: h})
}

// enter waits until the peer has fewer than swapStreams streams that are read.
func (h *swapHost) enter(from peer.ID) error {
	for {
		h.mu.Lock()
		if h.in[from] < swapStreams {
			h.in[from]++
			h.mu.Unlock()
			return nil
		}
		freed := h.freed
		h.mu.Unlock()
		select {
		case <-freed:
		case <-h.c.life.Done():
			return ErrClosed
		}
	}
}

func (h *swapHost) leave(from peer.ID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.in[from]--; h.in[from] == 0 {
		delete(h.in, from)
	}
	close(h.freed)
	h.freed = make(chan struct{})
}

// Network is the host's, but for its notices: this host passes on those about members.
func (h *swapHost) Network() network.Network { return quiet{h.Host.Network()} }

type quiet struct{ network.Network }

func (quiet) Notify(network.Notifiee)     {}
func (quiet) StopNotify(network.Notifiee) {}

// Connected tells bitswap of a member.
func (h *swapHost) Connected(_ network.Network, c network.Conn) {
	if h.c.isMember(c.RemotePeer()) {
		h.met.Connected(c.RemotePeer())
	}
}

// Disconnected tells bitswap that a peer is gone.
func (h *swapHost) Disconnected(n network.Network, c network.Conn) {
	if n.Connectedness(c.RemotePeer()) != network.Connected {
		h.met.Disconnected(c.RemotePeer())
	}
}

// Listen and ListenClose implement network.Notifiee.
func (h *swapHost) Listen(network.Network, multiaddr.Multiaddr)      {}
func (h *swapHost) ListenClose(network.Network, multiaddr.Multiaddr) {}

// A swapStream ends with the Copies, or when a peer does not take a piece in time: bitswap would wait two
// minutes, and a few such peers would keep it from all others.
type swapStream struct {
	network.Stream
	h *swapHost
}

// Read asks anew whose stream it is: bitswap keeps one open for all that a peer will ever ask.
func (s *swapStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	if from := s.Conn().RemotePeer(); n > 0 && !s.h.c.isMember(from) {
		return 0, fmt.Errorf("stream of %s: %w", from, errNoMember)
	}
	s.h.moved.Add(int64(n))
	return n, err
}

func (s *swapStream) Write(p []byte) (n int, err error) {
	stop := context.AfterFunc(s.h.c.life, func() { _ = s.Reset() })
	defer stop()
	for len(p) > 0 && err == nil {
		if err := s.Stream.SetWriteDeadline(time.Now().Add(s.h.c.cfg.timing.progress)); err != nil {
			return n, err
		}
		var m int
		m, err = s.Stream.Write(p[:min(len(p), pieceSize)])
		n, p = n+m, p[m:]
	}
	return n, err
}

// SetWriteDeadline does nothing: every piece has its own.
func (s *swapStream) SetWriteDeadline(time.Time) error { return nil }

// A swapStore is the disk as bitswap's server sees it. What is durable and not about to go is there, if it can
// be read and verified: also to say that it is, it is read, because whoever asks does not turn to another node
// after one that said so.
type swapStore struct{ disk Disk }

func (s swapStore) Has(ctx context.Context, c cid.Cid) (bool, error) {
	_, err := s.Get(ctx, c)
	return err == nil, nil
}

func (s swapStore) GetSize(ctx context.Context, c cid.Cid) (int, error) {
	b, err := s.Get(ctx, c)
	if err != nil {
		return 0, err
	}
	return len(b.RawData()), nil
}

func (s swapStore) Get(ctx context.Context, c cid.Cid) (blocks.Block, error) {
	if _, ok := s.disk.Size(c); !ok {
		return nil, ipld.ErrNotFound{Cid: c}
	}
	b, err := s.disk.Block(ctx, c)
	if err != nil {
		return nil, ipld.ErrNotFound{Cid: c} // the disk's own log says more
	}
	return b, nil
}

var errReadOnly = errors.New("bitswap writes nothing here")

func (swapStore) Put(context.Context, blocks.Block) error       { return errReadOnly }
func (swapStore) PutMany(context.Context, []blocks.Block) error { return errReadOnly }
func (swapStore) DeleteBlock(context.Context, cid.Cid) error    { return errReadOnly }
func (swapStore) AllKeysChan(context.Context) (<-chan cid.Cid, error) {
	return nil, errReadOnly
}
