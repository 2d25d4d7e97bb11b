package connlimit

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/i18n"
)

const (
	// maxRejecting is how many rejected clients at a time may send their request before they get the 503. Many clients
	// treat a response that precedes the request as a protocol error.
	maxRejecting = 512
	// rejectTimeout limits reading such a request, including the TLS handshake. The response gets the same time again.
	rejectTimeout = time.Second
)

// busyText is the body of the 503 response. It is in several languages because it may be sent before the request is read.
var busyText = sync.OnceValue(func() (text string) {
	for _, lang := range i18n.Languages() {
		text += lang.T("error.server_busy") + "\n"
	}
	return text
})

// busyResponse is the raw response for clients beyond maxRejecting. It fits into the send buffer of a new connection.
var busyResponse = sync.OnceValue(func() []byte {
	return fmt.Appendf(nil,
		"HTTP/1.1 503 Service Unavailable\r\nRetry-After: 10\r\nConnection: close\r\nCache-Control: no-store\r\n"+
			"Content-Type: text/plain; charset=utf-8\r\nContent-Length: %d\r\n\r\n%s", len(busyText()), busyText())
})

// A rejecter is a web server that responds to every request with status 503. Retry-After is short because the main
// server starts to drop slow clients within seconds.
type rejecter struct {
	server *http.Server
	useTLS bool
	addr   net.Addr
	conns  chan net.Conn // for Accept
	slots  chan struct{} // holds one element for each open connection
	ctx    context.Context
	cancel context.CancelFunc
	done   chan struct{} // closed when the server has stopped
}

// newRejecter starts a rejecter that serves up to maxConns connections at a time.
func newRejecter(addr net.Addr, tlsConfig *tls.Config, maxConns int, requestTimeout time.Duration) *rejecter {
	r := &rejecter{
		addr:   addr,
		useTLS: tlsConfig != nil,
		conns:  make(chan net.Conn),
		slots:  make(chan struct{}, maxConns),
		done:   make(chan struct{}),
	}
	r.ctx, r.cancel = context.WithCancel(context.Background())

	r.server = &http.Server{
		ReadTimeout:                  requestTimeout,
		WriteTimeout:                 2 * requestTimeout,
		MaxHeaderBytes:               16 << 10,
		DisableGeneralOptionsHandler: true,
		ErrorLog:                     slog.NewLogLogger(slog.DiscardHandler, 0),
		Handler:                      http.HandlerFunc(respondBusy),
	}
	r.server.SetKeepAlivesEnabled(false)

	l := net.Listener(r)
	if tlsConfig != nil {
		tlsConfig = tlsConfig.Clone()
		tlsConfig.NextProtos = []string{"http/1.1"}
		l = tls.NewListener(l, tlsConfig)
	}
	go func() {
		defer close(r.done)
		_ = r.server.Serve(l)
	}()
	return r
}

func respondBusy(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Retry-After", "10")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(http.StatusServiceUnavailable)
	_, _ = io.WriteString(w, busyText())
}

// reject passes c to the rejecter's server. If that is full too, it writes busyResponse without reading the request. A
// TLS connection would need a handshake first, so it is just closed.
func (r *rejecter) reject(c net.Conn) {
	select {
	case r.slots <- struct{}{}:
		r.passToServer(c)
	default:
		if !r.useTLS {
			_ = c.SetDeadline(time.Now().Add(time.Second))
			_, _ = c.Write(busyResponse())
		}
		c.Close()
	}
}

// passToServer hands c, which must hold a slot, to Accept. It closes c if the rejecter stops first.
func (r *rejecter) passToServer(c net.Conn) {
	releaseSlot := sync.OnceFunc(func() { <-r.slots })
	select {
	case r.conns <- &slotConn{Conn: c, release: releaseSlot}:
	case <-r.ctx.Done():
		c.Close()
	}
}

// A slotConn releases its slot when it is closed.
type slotConn struct {
	net.Conn
	release func()
}

func (c *slotConn) Close() error {
	err := c.Conn.Close()
	c.release()
	return err
}

// Accept returns the next rejected connection. The rejecter is its own server's net.Listener.
func (r *rejecter) Accept() (net.Conn, error) {
	select {
	case c := <-r.conns:
		return c, nil
	case <-r.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Addr implements net.Listener.
func (r *rejecter) Addr() net.Addr { return r.addr }

// Close implements net.Listener.
func (r *rejecter) Close() error { r.cancel(); return nil }

// shutdown stops the server and closes its connections.
func (r *rejecter) shutdown() {
	r.cancel()
	<-r.done
	r.server.Close()
}
