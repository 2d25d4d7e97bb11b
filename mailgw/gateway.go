package mailgw

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/netio/connlimit"
	"github.com/valise-mail/valise/internal/types/mailhooks"
)

// A Gateway accepts mail from mail clients and submits it to their own mail servers (the next hops). It is safe for
// concurrent use.
type Gateway struct {
	cfg          Config
	reloaded     atomic.Pointer[Config] // cfg as updated by SetPolicy; nil until then
	log          *slog.Logger
	limiter      *limiter
	messageLimit *messageLimit

	sentCopySlots chan struct{} // limits the copies that wait to be saved in Sent folders
}

// New returns a Gateway. It starts nothing until Serve is called.
func New(c Config) (*Gateway, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c = c.withDefaults()
	c.scanSlots = make(scanSlots, maxScans)
	return &Gateway{
		cfg:           c,
		log:           c.Logger,
		limiter:       newLimiter(c.Limits, c.Clock),
		messageLimit:  newMessageLimit(&c),
		sentCopySlots: make(chan struct{}, c.Limits.Filings),
	}, nil
}

// SetPolicy applies c's Threshold, Policy, LinkEach and Intro to subsequent messages.
func (g *Gateway) SetPolicy(c Config) {
	next := g.cfg
	next.Threshold = c.Threshold
	next.Policy = c.Policy
	next.LinkEach = c.LinkEach
	next.Intro = c.Intro
	g.reloaded.Store(&next)
}

// currentConfig returns the configuration for a new message.
func (g *Gateway) currentConfig() *Config { return cmp.Or(g.reloaded.Load(), &g.cfg) }

// Serve accepts sessions on l until ctx is cancelled or l fails. It then closes l and waits for all sessions to end:
// idle ones are closed at once, and a message in progress gets Timeouts.Drain to finish. It returns nil if ctx was
// cancelled, and otherwise the listener's error.
//
// A listener that returns *tls.Conn serves implicit TLS (RFC 8314). Serve may be called for several listeners, each
// with its own Port.
func (g *Gateway) Serve(ctx context.Context, l net.Listener, p Port) error {
	if err := p.Validate(); err != nil {
		l.Close()
		return err
	}

	_, p.composed = l.(mailhooks.ComposerListener)
	srv := newServer(ctx, g, p)
	stop := context.AfterFunc(ctx, func() { l.Close() })
	defer stop()
	err := g.accept(ctx, l, srv)
	l.Close()
	srv.close(g.cfg.Timeouts.Drain)

	if ctx.Err() != nil {
		return nil
	}
	return fmt.Errorf("accept mail on %s: %w", l.Addr(), err)
}

// accept serves connections until l fails permanently.
func (g *Gateway) accept(ctx context.Context, l net.Listener, srv *server) error {
	retry := backoff.Policy{First: 5 * time.Millisecond, Max: time.Second}
	var wait time.Duration
	for {
		conn, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return err
			}
			// This is usually a temporary shortage of file descriptors. No reply is possible, so the client waits in
			// the backlog.
			wait = retry.Next(wait)
			g.log.WarnContext(ctx, "accept mail connection", "err", err, "retry", wait)
			select {
			case <-ctx.Done():
				return err
			case <-time.After(wait):
			}
			continue
		}
		wait = 0

		src := connlimit.SourceOf(conn.RemoteAddr())
		if g.limiter.sessions.Enter(src) != connlimit.Admitted {
			g.log.WarnContext(ctx, "too many sessions", "remote", conn.RemoteAddr().String())
			srv.reportAttempt(conn.RemoteAddr(), nil, errTooManyConnections)
			rejectConn(conn, &srv.port)
			continue
		}
		srv.wg.Go(func() {
			defer g.limiter.sessions.Leave(src)
			srv.serveConn(conn)
		})
	}
}

// rejectConn closes a connection that exceeds the limits, with a 421 reply if that cannot block. With implicit TLS a
// reply needs a handshake, which would let a client stall the accept loop.
func rejectConn(conn net.Conn, p *Port) {
	defer conn.Close()
	if _, ok := conn.(*tls.Conn); ok || p.Milter {
		return
	}
	conn.SetWriteDeadline(time.Now().Add(time.Second))
	conn.Write(replyFor(errTooManyConnections).Wire())
}

// A drainer is a connection that can be asked to close once its current message, if any, is finished.
type drainer interface{ Drain() }

// A server holds the sessions of one call of Serve.
type server struct {
	gateway *Gateway
	port    Port
	tls     *tls.Config     // for STARTTLS
	ctx     context.Context // cancelled when the shutdown grace period ends
	cancel  context.CancelFunc

	// There are two go-smtp servers, because only the one for unencrypted connections may offer STARTTLS.
	plainSMTP    *smtp.Server
	tlsSMTP      *smtp.Server
	plainHandoff handoff        // the listener of plainSMTP
	tlsHandoff   handoff        // the listener of tlsSMTP
	servers      sync.WaitGroup // their Serve calls

	wg       sync.WaitGroup // connection handlers and their background goroutines
	shutdown chan struct{}  // closed when shutdown begins
	pool     hopPool        // idle connections to the next hop

	deferrals deferralSet // used only by a connector

	// mu guards the fields below.
	mu       sync.Mutex
	clients  map[drainer]bool
	conns    map[net.Conn]bool
	draining bool
}

func newServer(ctx context.Context, g *Gateway, p Port) *server {
	p.warnNoLogin = new(sync.Once)
	srv := &server{
		gateway:      g,
		port:         p,
		tls:          p.tlsConfig(g.cfg.TLS),
		clients:      make(map[drainer]bool),
		conns:        make(map[net.Conn]bool),
		plainHandoff: newHandoff(),
		tlsHandoff:   newHandoff(),
		shutdown:     make(chan struct{}),
	}

	srv.ctx, srv.cancel = context.WithCancel(context.WithoutCancel(ctx))
	srv.plainSMTP = srv.newSMTPServer()
	srv.tlsSMTP = srv.newSMTPServer()
	srv.plainSMTP.TLSConfig = srv.tls
	srv.servers.Go(func() { srv.plainSMTP.Serve(srv.plainHandoff) })
	srv.servers.Go(func() { srv.tlsSMTP.Serve(srv.tlsHandoff) })
	return srv
}

// newSMTPServer returns a go-smtp server with most checks disabled. clientConn handles deadlines, line lengths and TLS,
// and the session decides who may log in.
func (srv *server) newSMTPServer() *smtp.Server {
	s := smtp.NewServer(smtp.BackendFunc(srv.newSession))
	s.Domain = srv.gateway.cfg.Hostname
	s.MaxRecipients = srv.gateway.cfg.Limits.Recipients
	if srv.port.Connector != nil {
		s.MaxRecipients = maxHostedRecipients
	}
	s.MaxMessageBytes = srv.gateway.cfg.MaxMessageBytes
	s.MaxLineLength = 0
	// Ports that filter mail for an MTA offer these extensions if the next hop does; see extensions.go.
	s.EnableDSN = srv.port.isFilter()
	s.EnableSMTPUTF8 = srv.port.isFilter()
	s.AllowInsecureAuth = true
	s.ErrorLog = smtpLog{srv.gateway.log}
	return s
}

// close ends all sessions. Those with a message in progress get the grace period to finish it.
func (srv *server) close(grace time.Duration) {
	srv.mu.Lock()
	srv.draining = true
	for client := range srv.clients {
		client.Drain()
	}
	srv.mu.Unlock()
	close(srv.shutdown)

	forceClose := time.AfterFunc(grace, func() {
		srv.cancel()
		srv.mu.Lock()
		defer srv.mu.Unlock()
		for conn := range srv.conns {
			conn.Close()
		}
	})
	srv.wg.Wait()
	forceClose.Stop()
	srv.cancel()

	// No sessions are left, so this waits only for their goroutines to return.
	srv.plainHandoff.Close()
	srv.tlsHandoff.Close()
	srv.plainSMTP.Shutdown(context.Background())
	srv.tlsSMTP.Shutdown(context.Background())
	srv.servers.Wait()
}

// track registers a client and its underlying connection for shutdown.
func (srv *server) track(client drainer, conn net.Conn) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	srv.clients[client] = true
	srv.conns[conn] = true
	if srv.draining {
		client.Drain()
	}
}

func (srv *server) untrack(client drainer, conn net.Conn) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	delete(srv.clients, client)
	delete(srv.conns, conn)
}

// A handoff is an in-memory listener that passes clientConns to a go-smtp server.
type handoff struct {
	conns chan net.Conn
	done  chan struct{}
	once  *sync.Once
}

func newHandoff() handoff {
	return handoff{conns: make(chan net.Conn), done: make(chan struct{}), once: new(sync.Once)}
}

// Accept implements net.Listener.
func (h handoff) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (h handoff) Close() error {
	h.once.Do(func() { close(h.done) })
	return nil
}

// Addr implements net.Listener.
func (h handoff) Addr() net.Addr { return &net.TCPAddr{} }

// smtpLog adapts go-smtp's error log. Apart from panics, its errors are just client disconnects, so they are logged at
// debug level.
type smtpLog struct{ log *slog.Logger }

// Printf implements smtp.Logger.
func (l smtpLog) Printf(format string, v ...any) {
	if strings.HasPrefix(format, "panic") {
		l.log.Error("panic in an SMTP session", "what", fmt.Sprintf(format, v...))
		return
	}
	l.log.Debug("mail dialogue", "what", fmt.Sprintf(format, v...))
}

// Println implements smtp.Logger.
func (l smtpLog) Println(v ...any) { l.log.Debug("mail dialogue", "what", fmt.Sprintln(v...)) }
