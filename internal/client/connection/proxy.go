package connection

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"sync"
	"time"
)

// maxProxyResponse limits the bytes of a proxy's response to CONNECT, including an error page.
const maxProxyResponse = 1 << 20

// hasProxyVariable reports whether the environment configures proxies. If so, the system's settings do not apply.
func hasProxyVariable() bool {
	for _, name := range []string{"HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy", "NO_PROXY", "no_proxy"} {
		if os.Getenv(name) != "" {
			return true
		}
	}
	return false
}

// environmentProxy is like http.ProxyFromEnvironment, which recognises only one spelling of localhost.
func environmentProxy(r *http.Request) (*url.URL, error) {
	if isLoopback(net.JoinHostPort(r.URL.Hostname(), r.URL.Port())) {
		return nil, nil
	}
	return http.ProxyFromEnvironment(r)
}

// A proxyDialer connects to servers through the system's proxy. It treats each as an HTTPS server, because clients use
// plain HTTP only on loopback.
//
// It sends CONNECT itself, because http.Transport can neither try a second proxy nor exchange several messages on one
// connection, as NTLM requires.
type proxyDialer struct {
	dialer   *net.Dialer
	routes   routeCache
	newLogin loginFunc // nil if the system has no login for proxies

	rejections sync.Map // the time at which a proxy last rejected the login, by its address
}

func newProxyDialer(dialer *net.Dialer, find routeFinder, newLogin loginFunc) *proxyDialer {
	return &proxyDialer{dialer: dialer, routes: routeCache{find: find, lookups: map[string]*lookup{}}, newLogin: newLogin}
}

// dial returns a TCP connection that leads to target. It uses the first proxy of the route that is reachable.
func (d *proxyDialer) dial(ctx context.Context, network, target string) (net.Conn, error) {
	if isLoopback(target) {
		return d.dialer.DialContext(ctx, network, target)
	}
	r, err := d.routes.get(ctx, target)
	if err != nil {
		return nil, err
	}
	if len(r.proxies) == 0 {
		return d.dialer.DialContext(ctx, network, target)
	}

	for i, proxy := range r.proxies {
		dialer := *d.dialer
		if i < len(r.proxies)-1 || r.orDirect {
			dialer.Timeout /= 4 // leaves time for the alternatives
		}
		conn, dialErr := dialer.DialContext(ctx, network, proxy)
		if dialErr == nil {
			return d.openTunnel(ctx, conn, tunnel{proxy: proxy, target: target, discovered: r.discovered})
		}
		err = fmt.Errorf("connect to the system's proxy %s: %w", proxy, dialErr)
	}
	if r.orDirect {
		if conn, directErr := d.dialer.DialContext(ctx, network, target); directErr == nil {
			return conn, nil
		}
	}
	return nil, err
}

// A tunnel describes a connection through a proxy. Both addresses are host:port.
type tunnel struct {
	proxy, target string
	discovered    bool // see route
}

// openTunnel turns a connection to a proxy into one to the target, or closes it.
func (d *proxyDialer) openTunnel(ctx context.Context, conn net.Conn, t tunnel) (net.Conn, error) {
	resp, err := d.connect(ctx, conn, t, "")
	if err == nil && isEstablished(resp) {
		return conn, nil
	}
	conn.Close()
	switch {
	case err != nil:
		return nil, err
	case resp.StatusCode == http.StatusProxyAuthRequired && d.newLogin != nil:
		return d.openTunnelWithLogin(ctx, t, resp)
	}
	return nil, Foreign(resp)
}

// isEstablished reports whether a response to CONNECT has opened the tunnel (RFC 9110, section 9.3.6).
func isEstablished(resp *http.Response) bool { return resp.StatusCode/100 == 2 }

// connect sends one CONNECT request. It leaves the response's body unread, except for a challenge during a login, after
// which the connection carries the next request.
func (d *proxyDialer) connect(ctx context.Context, conn net.Conn, t tunnel, authorization string) (*http.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, d.dialer.Timeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })

	resp, err := exchange(conn, t.target, authorization)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		// The cause is not wrapped, so that a proxy's timeout is not mistaken for the caller's.
		return nil, fmt.Errorf("open a tunnel through the system's proxy %s: %v", t.proxy, err)
	}
	return resp, nil
}

func exchange(conn net.Conn, target, authorization string) (*http.Response, error) {
	request := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: target}, Host: target, Header: http.Header{}}
	if authorization != "" {
		request.Header.Set("Proxy-Authorization", authorization)
		request.Header.Set("Proxy-Connection", "keep-alive")
	}
	if err := request.Write(conn); err != nil {
		return nil, err
	}

	// The buffer cannot take any of the tunnel's data, because the client speaks first.
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxProxyResponse)), request)
	if err == nil && authorization != "" && resp.StatusCode == http.StatusProxyAuthRequired && !resp.Close {
		_, err = io.Copy(io.Discard, resp.Body)
	}
	return resp, err
}
