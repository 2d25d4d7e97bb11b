// Package p2ptest builds standard libp2p hosts for tests.
//
// It replaces libp2p.New, whose package also compiles WebRTC, WebTransport and a dependency injection framework.
package p2ptest

import (
	"crypto/rand"
	"errors"
	"sync"
	"testing"

	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/sec"
	"github.com/libp2p/go-libp2p/core/transport"
	basichost "github.com/libp2p/go-libp2p/p2p/host/basic"
	"github.com/libp2p/go-libp2p/p2p/host/eventbus"
	"github.com/libp2p/go-libp2p/p2p/host/peerstore/pstoremem"
	"github.com/libp2p/go-libp2p/p2p/muxer/yamux"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/libp2p/go-libp2p/p2p/net/upgrader"
	libp2ptls "github.com/libp2p/go-libp2p/p2p/security/tls"
	libp2pquic "github.com/libp2p/go-libp2p/p2p/transport/quic"
	"github.com/libp2p/go-libp2p/p2p/transport/quicreuse"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	"github.com/multiformats/go-multiaddr"
	"github.com/quic-go/quic-go"

	"github.com/valise-mail/valise/internal/testutil/must"
)

// Config configures NewHost. All fields are optional.
type Config struct {
	Key    crypto.PrivKey // by default, a new one
	Gater  connmgr.ConnectionGater
	Listen bool    // on a TCP port of the loopback interface
	Memory *Memory // replaces TCP
}

// NewHost returns a host that dials TCP and QUIC, runs the identify and ping protocols, and has no resource limits.
// The caller closes it.
func NewHost(t testing.TB, c Config) host.Host {
	t.Helper()
	if c.Key == nil {
		key, _, err := crypto.GenerateEd25519Key(rand.Reader)
		must.OK(t, err)
		c.Key = key
	}
	id, err := peer.IDFromPrivateKey(c.Key)
	must.OK(t, err)
	peers, err := pstoremem.NewPeerstore()
	must.OK(t, err)
	must.OK(t, peers.AddPrivKey(id, c.Key))
	must.OK(t, peers.AddPubKey(id, c.Key.GetPublic()))

	bus := eventbus.NewBus()
	network, err := swarm.NewSwarm(id, peers, bus, swarm.WithConnectionGater(c.Gater))
	must.OK(t, err)
	must.OK(t, network.AddTransport(newTCPTransport(t, c)))
	sockets, err := quicreuse.NewConnManager(quic.StatelessResetKey{}, quic.TokenGeneratorKey{})
	must.OK(t, err)
	overQUIC, err := libp2pquic.NewTransport(c.Key, sockets, nil, c.Gater, nil)
	must.OK(t, err)
	must.OK(t, network.AddTransport(overQUIC))

	h, err := basichost.NewHost(network, &basichost.HostOpts{EventBus: bus, EnablePing: true})
	must.OK(t, err)
	if c.Listen {
		must.OK(t, network.Listen(multiaddr.StringCast("/ip4/127.0.0.1/tcp/0")))
	}
	h.Start()
	return &closingHost{BasicHost: h, sockets: sockets}
}

func newTCPTransport(t testing.TB, c Config) transport.Transport {
	t.Helper()
	muxers := []upgrader.StreamMuxer{{ID: yamux.ID, Muxer: yamux.DefaultTransport}}
	tls, err := libp2ptls.New(libp2ptls.ID, c.Key, muxers)
	must.OK(t, err)
	connUpgrader, err := upgrader.New([]sec.SecureTransport{tls}, muxers, nil, nil, c.Gater)
	must.OK(t, err)
	if c.Memory != nil {
		return &memoryTransport{c.Memory, connUpgrader}
	}
	overTCP, err := tcp.NewTCPTransport(connUpgrader, nil, nil)
	must.OK(t, err)
	return overTCP
}

// A closingHost also closes its QUIC sockets. It may be closed more than once.
type closingHost struct {
	*basichost.BasicHost
	sockets *quicreuse.ConnManager
	once    sync.Once
}

func (h *closingHost) Close() (err error) {
	h.once.Do(func() { err = errors.Join(h.BasicHost.Close(), h.sockets.Close()) })
	return err
}
