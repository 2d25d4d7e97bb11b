package dht

import (
	"net"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/quic-go/quic-go"
)

// trafficOf returns the number of bytes that a connection has received and sent. TCP's acknowledgements do not count,
// because the kernel sends them for a hung process too.
func trafficOf(c network.Conn) (received, sent uint64) {
	var overTCP *countingConn
	if c.As(&overTCP) {
		return overTCP.received.Load(), overTCP.sent.Load()
	}
	var overQUIC *quic.Conn
	if c.As(&overQUIC) {
		stats := overQUIC.ConnectionStats()
		return stats.BytesReceived, stats.BytesSent
	}
	return 0, 0
}

// A countingMuxer counts the bytes that pass between TLS and the multiplexer.
type countingMuxer struct{ network.Multiplexer }

// NewConn implements network.Multiplexer.
func (m countingMuxer) NewConn(c net.Conn, isServer bool, scope network.PeerScope) (network.MuxedConn, error) {
	counter := &countingConn{Conn: c}
	muxed, err := m.Multiplexer.NewConn(counter, isServer, scope)
	if err != nil {
		return nil, err
	}
	return countedConn{muxed, counter}, nil
}

type countingConn struct {
	net.Conn
	received, sent atomic.Uint64
}

func (c *countingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.received.Add(uint64(n))
	return n, err
}

func (c *countingConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	c.sent.Add(uint64(n))
	return n, err
}

type countedConn struct {
	network.MuxedConn
	counter *countingConn
}

// As makes the counter accessible through libp2p's wrappers.
func (c countedConn) As(target any) bool {
	if counter, ok := target.(**countingConn); ok {
		*counter = c.counter
		return true
	}
	return c.MuxedConn.As(target)
}
