// Package faultproxy is an HTTP proxy that tests put between a client and a node. It counts the bytes transferred, and
// lets a test delay, change or drop requests.
package faultproxy

import (
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// An Interceptor answers a request. It calls pass to forward the request to the node.
type Interceptor func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error)

// A Proxy forwards requests to one node. Its methods are safe for concurrent use.
type Proxy struct {
	URL string // the address that clients use instead of the node's

	t           testing.TB
	server      *httptest.Server
	transport   http.RoundTripper
	interceptor atomic.Pointer[Interceptor]
	transferred atomic.Int64
	conns       sync.Map // the open *countingConn
}

// Start starts a proxy for the node at target, and stops it when the test ends.
func Start(t testing.TB, target string, transport http.RoundTripper) *Proxy {
	t.Helper()
	node, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{t: t, transport: transport}
	p.server = httptest.NewUnstartedServer(&httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(node) },
		Transport: p,
		ErrorLog:  slog.NewLogLogger(slog.DiscardHandler, 0),
	})
	p.server.Listener = countingListener{p.server.Listener, p}
	p.server.Start()
	t.Cleanup(p.server.Close)
	p.URL = p.server.URL
	return p
}

// RoundTrip passes a request to the current interceptor, or directly to the node if there is none.
func (p *Proxy) RoundTrip(r *http.Request) (*http.Response, error) {
	pass := func() (*http.Response, error) { return p.transport.RoundTrip(r) }
	if intercept := p.interceptor.Load(); intercept != nil {
		return (*intercept)(r, pass)
	}
	return pass()
}

// Intercept passes all further requests to intercept.
func (p *Proxy) Intercept(intercept Interceptor) { p.interceptor.Store(&intercept) }

// Restore ends the effect of Intercept, Before or Disconnect. It reports whether there was one.
func (p *Proxy) Restore() bool { return p.interceptor.Swap(nil) != nil }

// Disconnect closes the clients' connections and makes all further requests fail.
func (p *Proxy) Disconnect() {
	p.Intercept(func(*http.Request, func() (*http.Response, error)) (*http.Response, error) {
		panic(http.ErrAbortHandler)
	})
	p.server.CloseClientConnections()
}

// ServerFault returns a response with status 500, for an Interceptor.
func ServerFault() *http.Response {
	w := httptest.NewRecorder()
	http.Error(w, "internal error", http.StatusInternalServerError)
	return w.Result()
}

// Foreign returns a response such as a captive portal or a firewall sends, for an Interceptor.
func Foreign(status int, body string) *http.Response {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", http.DetectContentType([]byte(body)))
	w.WriteHeader(status)
	w.Body.WriteString(body)
	return w.Result()
}

// Before calls action just before the node receives the next request with this method whose path contains part. The
// test fails if no such request is made.
func (p *Proxy) Before(method, part string, action func()) {
	var done atomic.Bool
	p.Intercept(func(r *http.Request, pass func() (*http.Response, error)) (*http.Response, error) {
		if r.Method == method && strings.Contains(r.URL.Path, part) && !done.Swap(true) {
			action()
		}
		return pass()
	})
	p.t.Cleanup(func() {
		if !done.Load() {
			p.t.Errorf("there was no request %s %s", method, part)
		}
	})
}

// Transferred returns the number of bytes exchanged with clients so far, in both directions.
func (p *Proxy) Transferred() int64 { return p.transferred.Load() }

// TransfersAtMost fails the test if more than limit bytes are transferred while action runs.
func (p *Proxy) TransfersAtMost(limit int64, action func()) {
	p.t.Helper()
	before := p.Transferred()
	action()
	if n := p.Transferred() - before; n > limit {
		p.t.Errorf("%d bytes were transferred, want at most %d", n, limit)
	}
}

// countingListener lets the proxy track its connections and their traffic.
type countingListener struct {
	net.Listener
	proxy *Proxy
}

func (l countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	conn := &countingConn{Conn: c, proxy: l.proxy}
	l.proxy.conns.Store(conn, nil)
	return conn, nil
}

type countingConn struct {
	net.Conn
	proxy *Proxy
	lost  atomic.Bool // nothing reaches the client any more
}

func (c *countingConn) Close() error {
	c.proxy.conns.Delete(c)
	if c.lost.Load() {
		return nil
	}
	return c.Conn.Close()
}

func (c *countingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.proxy.transferred.Add(int64(n))
	return n, err
}

func (c *countingConn) Write(p []byte) (int, error) {
	c.proxy.transferred.Add(int64(len(p)))
	if c.lost.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}
