//go:build linux

package netlab

import (
	"context"
	"io"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"
)

// The test process is outside the lab. Ports on its loopback interface are forwarded to the sites, so that it can reach
// a node like a local user, even while the site is cut off.

// AddNode forwards the four ports on which a node serves clients, which start at base.
func (l *Lab) AddNode(t testing.TB, site string, base int) {
	t.Helper()
	for port := base; port < base+4; port++ {
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
		l.Serve(t, outside, addr, func(from net.Conn) { l.Forward(from, site, addr) })
	}
}

// ExposeMail forwards addr on each site's loopback interface to the mail sink.
func (l *Lab) ExposeMail(t testing.TB, addr string) {
	t.Helper()
	for _, site := range l.sites {
		l.Serve(t, site.name, addr, func(from net.Conn) { l.Forward(from, outside, addr) })
	}
}

// Serve accepts connections at a site until the lab is closed.
func (l *Lab) Serve(t testing.TB, site, addr string, handle func(net.Conn)) {
	t.Helper()
	var listener net.Listener
	err := inNamespace(l.Namespace(site), func() (err error) {
		listener, err = net.Listen("tcp", addr)
		return err
	})
	if err != nil {
		t.Fatalf("listen at %s of %q: %v", addr, site, err)
	}
	context.AfterFunc(l.ctx, func() { listener.Close() })

	l.wg.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			l.wg.Go(func() {
				defer conn.Close()
				handle(conn)
			})
		}
	})
}

// Forward forwards a connection to an address at a site, without delay.
func (l *Lab) Forward(from net.Conn, site, addr string) {
	to, err := l.Dial(site, addr, time.Minute)
	if err != nil {
		return
	}
	defer to.Close()
	closeBoth := func() {
		from.Close()
		to.Close()
	}
	stop := context.AfterFunc(l.ctx, closeBoth)
	defer stop()

	copyAndClose := func(dst, src net.Conn) {
		_, _ = io.Copy(dst, src)
		closeBoth()
	}
	var wg sync.WaitGroup
	wg.Go(func() { copyAndClose(to, from) })
	wg.Go(func() { copyAndClose(from, to) })
	wg.Wait()
}

// Dial connects to addr from a site.
func (l *Lab) Dial(site, addr string, timeout time.Duration) (conn net.Conn, err error) {
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel()
	err = inNamespace(l.Namespace(site), func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", addr)
		return err
	})
	return conn, err
}
