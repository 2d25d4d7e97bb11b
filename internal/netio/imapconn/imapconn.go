// Package imapconn is a small IMAP client (RFC 3501) that pipelines commands and streams messages.
//
// It exists because go-imap's client spends a round trip on each APPEND above 4 KiB, allows five minutes for a message
// of any size, hides the MODIFIED and READ-ONLY codes, and disconnects on a body structure that it cannot parse.
package imapconn

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/valise-mail/valise/authz"
)

const (
	bufferSize  = 64 << 10
	dialTimeout = 30 * time.Second
	// A server may be silent for minutes while it indexes or searches a large folder.
	defaultTimeout = 5 * time.Minute
)

// Config names a server and a login.
type Config struct {
	Addr     string        // host:port; the certificate must be valid for the host
	TLS      authz.TLSMode // NoTLS only on loopback
	User     string
	Password string // never logged
	// Identity is the user whose mailbox is opened, if User is a master login (RFC 4616, section 2).
	Identity string
	// Token, if set, returns an OAuth access token to use instead of Password. If the server rejects the token, it is
	// called once more, with that token.
	Token func(ctx context.Context, rejected string) (string, error)

	Dial    func(ctx context.Context, network, addr string) (net.Conn, error) // nil means a net.Dialer
	RootCAs *x509.CertPool                                                    // nil means the system's roots
	// Timeout fails a command if no byte moves in either direction for this long. Zero means five minutes.
	Timeout time.Duration
}

// ErrLost means that the connection failed. Commands that were in progress may have been executed.
var ErrLost = errors.New("the connection to the IMAP server failed")

// A Conn is an authenticated connection. Only Abort may be called concurrently.
type Conn struct {
	// Server is the server's greeting, followed by its description of itself (RFC 2971).
	Server string

	net     *progressConn
	in      *bufio.Reader
	out     *bufio.Writer
	lastTag int
	caps    []string // in upper case
}

// Open connects and logs in. The context does not affect the connection afterwards.
func Open(ctx context.Context, cfg Config) (*Conn, error) { return open(ctx, cfg, true) }

// Probe checks the server's greeting and certificate, without logging in.
func Probe(ctx context.Context, cfg Config) error {
	c, err := open(ctx, cfg, false)
	if err == nil {
		c.Abort()
	}
	return err
}

func open(ctx context.Context, cfg Config, logIn bool) (*Conn, error) {
	dial := cfg.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: dialTimeout}).DialContext
	}
	raw, err := dial(ctx, "tcp", cfg.Addr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrLost, err)
	}

	c := &Conn{net: &progressConn{Conn: raw, timeout: cmp.Or(cfg.Timeout, defaultTimeout)}}
	stopWatching := context.AfterFunc(ctx, c.Abort)
	err = c.greet(ctx, cfg)
	if err == nil && logIn {
		err = c.logIn(ctx, cfg)
	}
	cancelled := !stopWatching()
	if cancelled || err != nil {
		c.Abort()
		return nil, errors.Join(err, ctx.Err())
	}
	return c, nil
}

// greet sets up TLS as configured and waits for the server's greeting.
func (c *Conn) greet(ctx context.Context, cfg Config) error {
	host, _, err := net.SplitHostPort(cfg.Addr)
	if err != nil {
		return err
	}
	// With the wrong TLS mode for the port, each side waits for the other.
	silence := time.AfterFunc(dialTimeout, c.Abort)
	defer silence.Stop()

	c.use(c.net)
	switch cfg.TLS {
	case authz.StartTLS:
		if err := c.readGreeting(); err != nil {
			return err
		}
		if _, err := c.Do(Line("STARTTLS"), nil); err != nil {
			return fmt.Errorf("STARTTLS: %w", err)
		}
		return c.startTLS(ctx, host, cfg.RootCAs)
	case authz.NoTLS:
		addr, err := netip.ParseAddrPort(c.net.RemoteAddr().String())
		if err == nil && !addr.Addr().Unmap().IsLoopback() {
			return errors.New("a server without TLS must have a loopback address")
		}
	default:
		if err := c.startTLS(ctx, host, cfg.RootCAs); err != nil {
			return err
		}
	}
	return c.readGreeting()
}

func (c *Conn) startTLS(ctx context.Context, host string, roots *x509.CertPool) error {
	t := tls.Client(c.net, &tls.Config{ServerName: host, RootCAs: roots, MinVersion: tls.VersionTLS12})
	if err := t.HandshakeContext(ctx); err != nil {
		return fmt.Errorf("%w: TLS: %w", ErrLost, err)
	}
	c.use(t)
	return nil
}

// use switches to a transport. It discards input and capabilities that arrived before (RFC 3501, section 6.2.1).
func (c *Conn) use(transport net.Conn) {
	c.in = bufio.NewReaderSize(transport, bufferSize)
	c.out = bufio.NewWriterSize(transport, bufferSize)
	c.caps = nil
}

func (c *Conn) readGreeting() error {
	r, err := readResponse(c.in, nil)
	if err != nil {
		return fmt.Errorf("%w: read the greeting: %w", ErrLost, err)
	}
	if r.Tag != "*" || r.Name != "OK" { // includes PREAUTH, which would skip STARTTLS and the login
		return fmt.Errorf("%w: unexpected greeting %.100q", ErrLost, r.Name+" "+r.Text)
	}
	c.Server = r.Text
	c.noteCapabilities(r)
	return nil
}

func (c *Conn) noteCapabilities(r Response) {
	if r.Name == "CAPABILITY" || r.Code == "CAPABILITY" {
		c.caps = strings.Fields(strings.ToUpper(strings.Join(r.Args.Texts(), " ")))
	}
}

// Has reports whether the server has a capability, given in upper case.
func (c *Conn) Has(capability string) bool { return slices.Contains(c.caps, capability) }

// AppendLimit returns the size of the largest message that the server accepts, if it states one (RFC 7889).
func (c *Conn) AppendLimit() (limit int64, ok bool) {
	for _, capability := range c.caps {
		if text, ok := strings.CutPrefix(capability, "APPENDLIMIT="); ok {
			return Value{Text: text}.Int(), true
		}
	}
	return 0, false
}

// DiscardOnClose makes the system drop unsent data when the connection closes or the process dies. Otherwise a command
// could still reach the server long afterwards.
func (c *Conn) DiscardOnClose() {
	if tcp, ok := c.net.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // fails only if the connection is closed
	}
}

// Abort closes the connection without waiting. It may be called at any time.
func (c *Conn) Abort() { c.net.Close() }

// Refused reports whether err is a rejection by the server that a new connection would not fix.
func Refused(err error) bool {
	imapErr, ok := errors.AsType[*imap.Error](err)
	return ok && imapErr.Type != imap.StatusResponseTypeBye && imapErr.Code != imap.ResponseCodeUnavailable
}

// Failed reports whether err is a failure of the connection, or any rejection by the server.
func Failed(err error) bool {
	_, rejected := errors.AsType[*imap.Error](err)
	return rejected || errors.Is(err, ErrLost)
}
