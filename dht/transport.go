package dht

import (
	"cmp"
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/sec"
	"github.com/libp2p/go-libp2p/p2p/host/eventbus"
	"github.com/libp2p/go-libp2p/p2p/host/peerstore/pstoremem"
	"github.com/libp2p/go-libp2p/p2p/muxer/yamux"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/libp2p/go-libp2p/p2p/net/upgrader"
	libp2pquic "github.com/libp2p/go-libp2p/p2p/transport/quic"
	"github.com/libp2p/go-libp2p/p2p/transport/quicreuse"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	goyamux "github.com/libp2p/go-yamux/v5"
	"github.com/multiformats/go-multiaddr"
	"github.com/quic-go/quic-go"
)

const (
	// handshakeTimeout limits the time to authenticate and admit an incoming connection, or to establish an outgoing
	// one.
	handshakeTimeout = 10 * time.Second
	// connectTimeout bounds a TCP connect within that.
	connectTimeout = 5 * time.Second
	// tcpHeadStart is how long a TCP address is tried alone before QUIC ones,
	// which cost two and a half times the processor time.
	tcpHeadStart = 300 * time.Millisecond
	// writeTimeout closes a connection that receives but cannot send. yamux may apply as little as half of it. It is
	// long, because the kernel wakes a blocked writer only after a third of a socket buffer of megabytes has drained.
	writeTimeout = 2 * time.Minute
	// ticketKeepAlive is netConfig.keepAlive for a node that is joining.
	ticketKeepAlive = 15 * time.Second
)

// netConfig configures newSwarm.
type netConfig struct {
	key       crypto.PrivKey
	gater     connmgr.ConnectionGater
	resources network.ResourceManager
	listen    []multiaddr.Multiaddr
	quic      bool
	notifier  notifier
	// handshake bounds incoming handshakes over TCP; default handshakeTimeout.
	handshake time.Duration
	// keepAlive enables yamux's own keep-alive, for a host whose connections no Network watches. It closes a connection
	// whose response is late, even if other data arrives.
	keepAlive time.Duration
}

// newSwarm builds a minimal libp2p network: TCP with TLS 1.3 and yamux, and optionally QUIC. It has no relay, port
// mapping or observed addresses. The returned function closes everything.
func newSwarm(c netConfig) (_ *swarm.Swarm, _ event.Bus, _ func() error, err error) {
	id, err := peer.IDFromPrivateKey(c.key)
	if err != nil {
		return nil, nil, nil, err
	}

	var closers []io.Closer
	closeAll := func() error {
		var errs []error
		for i := len(closers) - 1; i >= 0; i-- {
			errs = append(errs, closers[i].Close())
		}
		return errors.Join(errs...)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, closeAll())
		}
	}()

	closers = append(closers, c.resources)
	ps, err := pstoremem.NewPeerstore()
	if err != nil {
		return nil, nil, nil, err
	}
	closers = append(closers, ps)
	if err := errors.Join(ps.AddPrivKey(id, c.key), ps.AddPubKey(id, c.key.GetPublic())); err != nil {
		return nil, nil, nil, err
	}

	bus := eventbus.NewBus()
	s, err := swarm.NewSwarm(id, ps, bus,
		swarm.WithConnectionGater(c.gater),
		swarm.WithResourceManager(c.resources),
		swarm.WithDialRanker(rankTCPFirst),
		swarm.WithDialTimeout(handshakeTimeout),
		// Disable black hole detection. With so few peers, some of them being down must not disable a transport.
		swarm.WithUDPBlackHoleSuccessCounter(nil),
		swarm.WithIPv6BlackHoleSuccessCounter(nil),
	)
	if err != nil {
		return nil, nil, nil, err
	}
	closers = append(closers, s)

	if err := addTCPTransport(s, c); err != nil {
		return nil, nil, nil, err
	}

	if c.quic {
		cm, err := addQUICTransport(s, c)
		if err != nil {
			return nil, nil, nil, err
		}
		closers = append([]io.Closer{cm}, closers...) // so that it is closed last
	}

	for _, a := range c.listen {
		if err := s.Listen(a); err != nil {
			return nil, nil, nil, hint(fmt.Errorf("listen on %s: %w", a, err),
				`the port may be in use, or the address may not belong to this machine; `+
					`check libp2p and ledger in the [listen] section of valise.toml, `+
					`or choose other ports by running "valise init" or "valise join" with --listen-base N`)
		}
	}
	return s, bus, closeAll, nil
}

// addTCPTransport adds TCP, with TLS for security and yamux for multiplexing.
func addTCPTransport(s *swarm.Swarm, c netConfig) error {
	muxers := []upgrader.StreamMuxer{{ID: yamux.ID, Muxer: newMuxer(c.keepAlive)}}
	tls, err := newTLS(c.key, s.LocalPeer(), yamux.ID)
	if err != nil {
		return err
	}
	tls.notifier = c.notifier
	connUpgrader, err := upgrader.New([]sec.SecureTransport{tls}, muxers, nil, c.resources, c.gater,
		upgrader.WithAcceptTimeout(cmp.Or(c.handshake, handshakeTimeout)))
	if err != nil {
		return err
	}

	// Disable port reuse, so that a second daemon on the same port fails. Without hole punching, dials need no
	// particular source port.
	transport, err := tcp.NewTCPTransport(connUpgrader, c.resources, nil, tcp.DisableReuseport(),
		tcp.WithConnectionTimeout(connectTimeout))
	if err != nil {
		return err
	}
	return s.AddTransport(transport)
}

// newMuxer returns yamux with libp2p's 16 MiB window, so that one stream can saturate a high-latency link.
func newMuxer(keepAlive time.Duration) network.Multiplexer {
	c := *yamux.DefaultTransport.Config()
	c.EnableKeepAlive = keepAlive > 0
	c.KeepAliveInterval = cmp.Or(keepAlive, c.KeepAliveInterval)
	c.ConnectionWriteTimeout = cmp.Or(keepAlive, writeTimeout)
	return countingMuxer{(*yamux.Transport)((*goyamux.Config)(&c))}
}

// addQUICTransport adds the QUIC transport. It validates every client's source address first, so that a spoofed address cannot
// use up another's handshake limit.
func addQUICTransport(s *swarm.Swarm, c netConfig) (*quicreuse.ConnManager, error) {
	raw, err := c.key.Raw()
	if err != nil {
		return nil, err
	}

	// Derive QUIC's keys from the node key, so that they survive a restart.
	var resetKey quic.StatelessResetKey
	var tokenKey quic.TokenGeneratorKey
	keysByLabel := map[string][]byte{
		"valise quic stateless reset 1": resetKey[:],
		"valise quic address token 1":   tokenKey[:],
	}
	for label, into := range keysByLabel {
		key, err := hkdf.Key(sha256.New, raw, nil, label, len(into))
		if err != nil {
			return nil, err
		}
		copy(into, key)
	}

	// Dials share a socket. With DisableReuseport each has its own, which the library never closes.
	cm, err := quicreuse.NewConnManager(resetKey, tokenKey,
		quicreuse.VerifySourceAddress(func(net.Addr) bool { return true }),
		// Count each incoming connection against the resource limits before its handshake starts.
		quicreuse.ConnContext(func(ctx context.Context, info *quic.ClientInfo) (context.Context, error) {
			from, err := quicreuse.ToQuicMultiaddr(info.RemoteAddr, quic.Version1)
			if err != nil {
				return ctx, err
			}
			scope, err := c.resources.OpenConnection(network.DirInbound, false, from)
			if err != nil {
				return ctx, err
			}
			context.AfterFunc(ctx, scope.Done)
			return network.WithConnManagementScope(ctx, scope), nil
		}))
	if err != nil {
		return nil, err
	}

	overQUIC, err := libp2pquic.NewTransport(c.key, cm, nil, c.gater, c.resources,
		libp2pquic.WithTLSIdentityOption(nonExpiringCert()))
	if err != nil {
		return nil, errors.Join(err, cm.Close())
	}
	if err := s.AddTransport(overQUIC); err != nil {
		return nil, errors.Join(err, cm.Close())
	}
	return cm, nil
}

// rankTCPFirst dials TCP addresses as libp2p ranks them, QUIC ones after them.
func rankTCPFirst(addrs []multiaddr.Multiaddr) []network.AddrDelay {
	var quics, others []multiaddr.Multiaddr
	for _, a := range addrs {
		if isQUIC(a) {
			quics = append(quics, a)
		} else {
			others = append(others, a)
		}
	}

	ranked := swarm.DefaultDialRanker(others)
	var quicDelay time.Duration
	for _, r := range ranked {
		quicDelay = max(quicDelay, r.Delay+tcpHeadStart)
	}
	for _, r := range swarm.DefaultDialRanker(quics) {
		ranked = append(ranked, network.AddrDelay{Addr: r.Addr, Delay: r.Delay + quicDelay})
	}
	return ranked
}

func isQUIC(a multiaddr.Multiaddr) bool {
	_, err := a.ValueForProtocol(multiaddr.P_QUIC_V1)
	return err == nil
}
