// Package connection connects a user's computer to a node. It finds the proxy, detects connections that a change of
// network has broken, and names what answers in the node's place.
package connection

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"syscall"
	"time"
)

// Timeout is how long a connection may go without any packet from its peer. A slow link or a busy server still
// acknowledges packets, so this does not limit the duration of a request.
const Timeout = 24 * time.Second

// ErrLost means that a connection has stopped working. A new one may work.
var ErrLost = errors.New("the connection was lost")

// NewTransport returns a transport whose connections fail within timeout of their peer's last packet. It takes the proxy
// from the environment if HTTPS_PROXY, HTTP_PROXY or NO_PROXY is set, and otherwise from the settings of Windows or GNOME.
// Connections to loopback addresses are always direct. All other requests must use HTTPS.
func NewTransport(timeout time.Duration) *http.Transport {
	dialer := net.Dialer{
		Control:         limitUnsent,
		Timeout:         timeout * 5 / 6,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: timeout / 3, Interval: timeout / 6, Count: 4},
	}
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.TLSHandshakeTimeout = timeout
	dial := dialer.DialContext
	t.Proxy = environmentProxy
	if !hasProxyVariable() {
		t.Proxy = nil
		dial = newProxyDialer(&dialer, findSystemRoute, systemLogin()).dial
	}
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		socket, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &Conn{Conn: socket, transport: t, timeout: timeout}, nil
	}
	t.OnProxyConnectResponse = func(_ context.Context, _ *url.URL, _ *http.Request, resp *http.Response) error {
		if resp.StatusCode != http.StatusOK {
			return Foreign(resp)
		}
		return nil
	}
	return t
}

// A Conn watches its data until the peer has acknowledged it, because the kernel sends no keep-alive packets meanwhile.
// TCP_USER_TIMEOUT would not do: it also closes a healthy connection whose peer is slow to read.
type Conn struct {
	net.Conn
	transport *http.Transport
	timeout   time.Duration

	watching, lost atomic.Bool
	acknowledged   atomic.Uint64
	progress       atomic.Uint64
}

// Of returns the Conn below a connection of an HTTP request, or nil.
func Of(c net.Conn) *Conn {
	if secured, ok := c.(*tls.Conn); ok {
		return Of(secured.NetConn())
	}
	conn, _ := c.(*Conn)
	return conn
}

// Progress counts the bytes that have arrived, and those that were delivered while more were waiting in the buffer.
func (c *Conn) Progress() uint64 { return c.progress.Load() }

// Abandon closes a connection that has stopped working. It also closes the idle ones, which have probably stopped too.
func (c *Conn) Abandon() {
	c.lost.Store(true)
	c.Close()
	c.transport.CloseIdleConnections()
}

func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.progress.Add(uint64(n))
	return n, c.describe(err)
}

func (c *Conn) Write(p []byte) (int, error) {
	c.watch()
	n, err := c.Conn.Write(p)
	c.watch() // a check may have just found nothing to watch
	return n, c.describe(err)
}

func (c *Conn) describe(err error) error {
	if errors.Is(err, syscall.ETIMEDOUT) && !c.lost.Swap(true) {
		go c.transport.CloseIdleConnections() // the caller may hold one of the transport's locks
	}
	if err != nil && c.lost.Load() {
		return ErrLost
	}
	return err
}

func (c *Conn) checkInterval() time.Duration { return c.timeout / 12 }

func (c *Conn) watch() {
	if !c.watching.Swap(true) {
		time.AfterFunc(c.checkInterval(), c.check)
	}
}

// A sendState is the kernel's view of a connection.
type sendState struct {
	hasData      bool // that the peer has not acknowledged
	isRetrying   bool
	acknowledged uint64        // bytes
	silence      time.Duration // since the peer's last packet
}

func (c *Conn) check() {
	c.watching.Store(false)
	state := sendStateOf(c.Conn)
	delivered := state.acknowledged - c.acknowledged.Swap(state.acknowledged)
	switch {
	case !state.hasData:
	case state.isRetrying && state.silence >= c.timeout-c.checkInterval():
		c.Abandon()
	default:
		if state.silence < c.checkInterval() {
			c.progress.Add(delivered)
		}
		c.watch()
	}
}
