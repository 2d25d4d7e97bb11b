// Package imapconn opens authenticated IMAP connections, which time out only if they stop making progress.
package imapconn

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/valise-mail/valise/authz"
)

const (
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
	// Timeout closes the connection if no byte moves in either direction for this long. Zero means five minutes.
	Timeout time.Duration
}

// A Conn is an authenticated connection.
type Conn struct {
	*imapclient.Client
	// Server is the name that the server software reports (RFC 2971), if any.
	Server string

	net net.Conn
}

// Open connects and logs in. The context does not affect the connection afterwards.
func Open(ctx context.Context, cfg Config) (*Conn, error) {
	dial := cfg.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: dialTimeout}).DialContext
	}
	raw, err := dial(ctx, "tcp", cfg.Addr)
	if err != nil {
		return nil, err
	}

	c := &Conn{net: &progressConn{Conn: raw, timeout: cmp.Or(cfg.Timeout, defaultTimeout)}}
	stopWatching := context.AfterFunc(ctx, c.Abort)
	err = c.greet(ctx, cfg)
	if err == nil {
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

	tlsConfig := &tls.Config{ServerName: host, RootCAs: cfg.RootCAs, MinVersion: tls.VersionTLS12}
	switch cfg.TLS {
	case authz.StartTLS:
		c.Client, err = imapclient.NewStartTLS(c.net, &imapclient.Options{TLSConfig: tlsConfig})
		if err != nil {
			return fmt.Errorf("STARTTLS: %w", err)
		}
	case authz.NoTLS:
		addr, err := netip.ParseAddrPort(c.net.RemoteAddr().String())
		if err == nil && !addr.Addr().Unmap().IsLoopback() {
			return errors.New("a server without TLS must have a loopback address")
		}
		c.Client = imapclient.New(c.net, nil)
	default:
		t := tls.Client(c.net, tlsConfig)
		if err := t.HandshakeContext(ctx); err != nil {
			return fmt.Errorf("TLS: %w", err)
		}
		c.Client = imapclient.New(t, nil)
	}
	return c.WaitGreeting()
}

// Abort closes the connection without waiting. It may be called at any time.
func (c *Conn) Abort() { c.net.Close() }

// Refused reports whether err is a rejection by the server that a new connection would not fix.
func Refused(err error) bool {
	imapErr, ok := errors.AsType[*imap.Error](err)
	return ok && imapErr.Type != imap.StatusResponseTypeBye && imapErr.Code != imap.ResponseCodeUnavailable
}
