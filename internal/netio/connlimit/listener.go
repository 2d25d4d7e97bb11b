package connlimit

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"sync"
	"time"
)

// maxPerSource is the maximum number of connections to a web server from one source (an IPv4 address or an IPv6 /64
// network) or one logged-in user. It is reduced to half of the overall limit if that is smaller. A source can
// exceed it while the server is less than half full.
const maxPerSource = 128

// A Listener limits the connections to a web server. At a limit, a new connection replaces an idle one if possible.
// Connections beyond the per-source limit are closed immediately.
// Connections beyond the overall limit get status 503 with Retry-After. None is left waiting in the kernel's backlog,
// because clients that hold all the slots could then make everybody else wait until they time out.
type Listener struct {
	net.Listener
	sources  *Sources
	rejecter *rejecter
	idle     idleConns

	// MaxWaiting is the additional number of connections for MayWait. Set it before the first Accept.
	MaxWaiting int
}

// Listen limits the HTTP listener l to maxConns connections. If the server uses TLS, tlsConfig must be set so that 503
// responses can be sent.
func Listen(l net.Listener, tlsConfig *tls.Config, maxConns int) *Listener {
	return listen(l, tlsConfig, maxConns, rejectTimeout)
}

// listen is like Listen, with a configurable timeout for reading the request of a rejected client.
func listen(l net.Listener, tlsConfig *tls.Config, maxConns int, requestTimeout time.Duration) *Listener {
	sources := NewSources(maxConns, min(maxPerSource, maxConns/2))
	sources.Lenient = true
	return &Listener{
		Listener: l,
		sources:  sources,
		rejecter: newRejecter(l.Addr(), tlsConfig, min(maxRejecting, maxConns/4+1), requestTimeout),
	}
}

// Accept returns the next connection that is within the limits, and rejects the others.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}

		from := SourceOf(c.RemoteAddr())
		switch l.admit(from) {
		case Admitted:
			return &conn{Conn: c, listener: l, sources: l.sources, from: from}, nil
		case Full:
			l.rejecter.reject(c)
		case SourceFull:
			c.Close()
		}
	}
}

// Close closes the listener and all connections that are still being rejected.
func (l *Listener) Close() error {
	err := l.Listener.Close()
	l.rejecter.shutdown()
	return err
}

// A conn is counted until it is closed.
type conn struct {
	net.Conn
	sources  *Sources
	from     netip.Prefix
	listener *Listener

	mu        sync.Mutex
	user      string // set by AssignToUser
	closed    bool
	isWaiting bool   // set by MayWait
	leaveIdle func() // set between two requests
}

func (c *conn) Close() error {
	err := c.Conn.Close()

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return err
	}
	c.endIdle()
	if c.user != "" {
		c.sources.leaveUser(c.user, c.isWaiting, c.listener.MaxWaiting)
	} else {
		c.sources.Leave(c.from)
	}
	c.closed = true
	return err
}

type connKey struct{}

// ConnContext must be set as the http.Server's ConnContext for AssignToUser to work.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// AssignToUser counts the connection of the request with context ctx against a logged-in user instead of its source
// address, because an office behind one address may have hundreds of pages open. It returns false if the user is at the
// limit. A connection that a proxy shares among several users counts against the first.
func AssignToUser(ctx context.Context, user string) bool {
	c, _ := ctx.Value(connKey{}).(net.Conn)
	counted, ok := countedConn(c)
	if !ok {
		return true
	}

	counted.mu.Lock()
	defer counted.mu.Unlock()
	if counted.user != "" || counted.closed {
		return true
	}
	if !counted.sources.moveToUser(counted.from, user) {
		return false
	}
	counted.user = user
	return true
}

func countedConn(c net.Conn) (*conn, bool) {
	if tlsConn, ok := c.(*tls.Conn); ok {
		c = tlsConn.NetConn()
	}
	counted, ok := c.(*conn)
	return counted, ok
}

// MayWait reports whether a request may keep its connection open to wait for changes. It must follow AssignToUser. Such
// connections have their own limit from then on, so they never take the place of a login or a download.
func MayWait(ctx context.Context) bool {
	raw, _ := ctx.Value(connKey{}).(net.Conn)
	c, ok := countedConn(raw)
	return !ok || c.tryWait() || c.listener.idle.removeOldest(idleGroup{isWaiting: true}) && c.tryWait()
}

func (c *conn) tryWait() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isWaiting || c.closed || c.user == "" {
		return true
	}
	c.isWaiting = c.sources.moveToWaiting(c.listener.MaxWaiting, c.sources.maxConns/2)
	return c.isWaiting
}

// A Wrapper is a connection that gives access to the one beneath it, as a *tls.Conn does.
type Wrapper interface{ NetConn() net.Conn }

// A Lingerer is a connection that can discard its unsent data. Every wrapper of a web server's connections must be one.
type Lingerer interface{ SetLinger(sec int) error }

var _ Lingerer = (*conn)(nil)

// SetLinger lets the server abort a transfer and discard the data in the kernel's buffers.
func (c *conn) SetLinger(sec int) error {
	if l, ok := c.Conn.(Lingerer); ok {
		return l.SetLinger(sec)
	}
	return nil
}
