package p2ptest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/transport"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
)

// A Memory is a network without sockets, so its hosts can run in a synctest bubble. They still use TLS and yamux.
// The zero value is ready to use.
type Memory struct {
	mu        sync.Mutex
	listeners map[string]*memoryListener
	lastPort  int
}

func (m *Memory) newAddress() multiaddr.Multiaddr {
	m.lastPort++
	return multiaddr.StringCast(fmt.Sprint("/ip4/127.0.0.1/tcp/", m.lastPort))
}

// A memoryTransport takes the place of a host's TCP transport.
type memoryTransport struct {
	network  *Memory
	upgrader transport.Upgrader
}

func (*memoryTransport) CanDial(multiaddr.Multiaddr) bool { return true }
func (*memoryTransport) Protocols() []int                 { return []int{multiaddr.P_TCP} }
func (*memoryTransport) Proxy() bool                      { return false }

func (t *memoryTransport) Listen(multiaddr.Multiaddr) (transport.Listener, error) {
	m := t.network
	m.mu.Lock()
	defer m.mu.Unlock()
	l := &memoryListener{address: m.newAddress(), incoming: make(chan manet.Conn), closed: make(chan struct{})}
	if m.listeners == nil {
		m.listeners = map[string]*memoryListener{}
	}
	m.listeners[l.address.String()] = l
	return t.upgrader.UpgradeGatedMaListener(t, t.upgrader.GateMaListener(l)), nil
}

func (t *memoryTransport) Dial(ctx context.Context, address multiaddr.Multiaddr, id peer.ID) (transport.CapableConn, error) {
	m := t.network
	m.mu.Lock()
	l, local := m.listeners[address.String()], m.newAddress()
	m.mu.Unlock()
	if l == nil {
		return nil, errRefused
	}

	near, far := bufferedPipe()
	select {
	case l.incoming <- &memoryConn{Conn: far, local: address, remote: local}:
	case <-l.closed:
		return nil, errors.Join(errRefused, near.Close(), far.Close())
	case <-ctx.Done():
		return nil, errors.Join(ctx.Err(), near.Close(), far.Close())
	}
	conn := &memoryConn{Conn: near, local: local, remote: address}
	return t.upgrader.Upgrade(ctx, t, conn, network.DirOutbound, id, &network.NullScope{})
}

var errRefused = errors.New("connection refused")

// bufferedPipe is like net.Pipe, but both ends can write before either reads.
func bufferedPipe() (net.Conn, net.Conn) {
	near, nearInside := net.Pipe()
	far, farInside := net.Pipe()
	relay := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
		from.Close()
	}
	go relay(farInside, nearInside)
	go relay(nearInside, farInside)
	return near, far
}

type memoryListener struct {
	address  multiaddr.Multiaddr
	incoming chan manet.Conn
	closed   chan struct{}
	once     sync.Once
}

func (l *memoryListener) Multiaddr() multiaddr.Multiaddr { return l.address }

func (l *memoryListener) Addr() net.Addr {
	address, _ := manet.ToNetAddr(l.address) // it is a TCP address
	return address
}

func (l *memoryListener) Accept() (manet.Conn, error) {
	select {
	case conn := <-l.incoming:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *memoryListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

type memoryConn struct {
	net.Conn
	local, remote multiaddr.Multiaddr
}

func (c *memoryConn) LocalMultiaddr() multiaddr.Multiaddr  { return c.local }
func (c *memoryConn) RemoteMultiaddr() multiaddr.Multiaddr { return c.remote }
