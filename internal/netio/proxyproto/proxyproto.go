// Package proxyproto reads versions 1 and 2 of the PROXY protocol, in which a load balancer reports the client's
// address.
package proxyproto

import (
	"bufio"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/valise-mail/valise/internal/netio/connlimit"
)

const (
	headerTimeout = 5 * time.Second // a load balancer sends the header immediately
	maxPending    = 1024            // connections waiting for their header
)

type acceptResult struct {
	conn net.Conn
	err  error
}

type listener struct {
	net.Listener
	balancers []netip.Prefix
	log       *slog.Logger
	warned    atomic.Bool // a missing header has been logged

	ready   chan acceptResult
	ctx     context.Context // cancelled by Close
	cancel  context.CancelFunc
	workers sync.WaitGroup
}

// Listen wraps l so that connections from the load balancers' networks report the client in their PROXY header as
// RemoteAddr. Such a connection is closed if it has no header. Connections from other addresses pass through unchanged,
// so a header that they send reaches the server as invalid input.
func Listen(l net.Listener, balancers []netip.Prefix, log *slog.Logger) net.Listener {
	if len(balancers) == 0 {
		return l
	}
	wrapped := &listener{Listener: l, balancers: balancers, log: log, ready: make(chan acceptResult)}
	wrapped.ctx, wrapped.cancel = context.WithCancel(context.Background())
	wrapped.workers.Go(wrapped.run)
	return wrapped
}

// run accepts connections and reads their headers concurrently, so that a slow header does not delay other connections.
// A connection that is still waiting after maxPending newer ones have arrived is closed.
func (l *listener) run() {
	var cancels [maxPending]context.CancelFunc // a ring with the newest connections
	next := 0
	for l.ctx.Err() == nil {
		c, err := l.Listener.Accept()
		if err != nil || !l.isFromBalancer(c) {
			l.deliver(l.ctx, c, err)
			continue
		}

		if cancelOldest := cancels[next]; cancelOldest != nil {
			cancelOldest()
		}
		ctx, cancel := context.WithCancel(l.ctx)
		cancels[next], next = cancel, (next+1)%maxPending
		l.workers.Go(func() {
			defer cancel()
			l.acceptProxied(ctx, c)
		})
	}
}

func (l *listener) isFromBalancer(c net.Conn) bool {
	peer := connlimit.IPOf(c.RemoteAddr())
	return slices.ContainsFunc(l.balancers, func(network netip.Prefix) bool { return network.Contains(peer) })
}

// acceptProxied reads the PROXY header of c and passes c to Accept. It closes c if the header is missing.
func (l *listener) acceptProxied(ctx context.Context, c net.Conn) {
	stop := context.AfterFunc(ctx, func() { c.Close() })
	proxied, err := readHeader(c)
	stop()
	if err != nil {
		c.Close()
		if l.ctx.Err() == nil && !l.warned.Swap(true) {
			l.log.Warn("closing connections from a load balancer that sends no PROXY header",
				"from", c.RemoteAddr().String(), "port", l.Addr().String(), "err", err)
		}
		return
	}
	l.deliver(ctx, proxied, nil)
}

// deliver passes a result to Accept. It closes c if ctx ends first.
func (l *listener) deliver(ctx context.Context, c net.Conn, err error) {
	select {
	case l.ready <- acceptResult{c, err}:
	case <-ctx.Done():
		if c != nil {
			c.Close()
		}
	}
}

// Accept returns the next connection, with any PROXY header already consumed.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.ready:
		return a.conn, a.err
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close closes the listener and the connections that still wait for their header.
func (l *listener) Close() error {
	l.cancel()
	defer l.workers.Wait()
	return l.Listener.Close()
}

// A conn is a client's connection through a load balancer.
type conn struct {
	net.Conn
	reader *bufio.Reader
	client net.Addr
}

var (
	_ connlimit.Lingerer = (*conn)(nil)
	_ connlimit.Wrapper  = (*conn)(nil)
)

// NetConn returns the connection to the load balancer.
func (c *conn) NetConn() net.Conn { return c.Conn }

func readHeader(c net.Conn) (net.Conn, error) {
	proxied := &conn{Conn: c, reader: bufio.NewReader(c), client: c.RemoteAddr()}
	_ = c.SetReadDeadline(time.Now().Add(headerTimeout)) // if c is closed, the read fails too
	h, readErr := proxyproto.Read(proxied.reader)
	deadlineErr := c.SetReadDeadline(time.Time{})
	if err := errors.Join(readErr, deadlineErr); err != nil {
		return nil, err
	}
	if client, ok := h.SourceAddr.(*net.TCPAddr); ok && h.Command.IsProxy() { // otherwise it is a health check
		proxied.client = client
	}
	return proxied, nil
}

// Read reads the data that follows the header.
func (c *conn) Read(p []byte) (int, error) { return c.reader.Read(p) }

// RemoteAddr returns the address of the client, not of the load balancer.
func (c *conn) RemoteAddr() net.Addr { return c.client }

// SetLinger lets the server abort a revoked download immediately.
func (c *conn) SetLinger(sec int) error {
	if l, ok := c.Conn.(connlimit.Lingerer); ok {
		return l.SetLinger(sec)
	}
	return nil
}
