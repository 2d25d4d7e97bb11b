package source

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/cloudsoda/go-smb2"
)

const smbTimeout = 2 * time.Minute // without any progress

// The statuses of a session that the server has ended (MS-ERREF, section 2.3.1).
const (
	statusShareDeleted   = 0xc00000c9
	statusSessionDeleted = 0xc0000203
	statusSessionExpired = 0xc000035c
)

// An account has everything that is needed to log in to a share.
type account struct {
	address, share         string
	domain, user, password string
}

// A session is a TCP connection on which an account is logged in.
type session struct {
	*watchedConn
	files, pipes *smb2.Share
}

// A watchedConn is lost if the server sends nothing for smbTimeout while a response is awaited. A single request has no timeout,
// because on a slow link it waits for the responses to all others.
type watchedConn struct {
	net.Conn
	lost context.Context
	lose context.CancelFunc

	mu      sync.Mutex
	waiting int
	timeout *time.Timer
}

func watch(conn net.Conn) *watchedConn {
	lost, lose := context.WithCancel(context.Background())
	c := &watchedConn{Conn: conn, lost: lost, lose: lose, timeout: time.AfterFunc(smbTimeout, lose)}
	c.timeout.Stop()
	return c
}

func (c *watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.lose() // go-smb2 does not wake the requests that wait for credits
	} else if c.waiting > 0 {
		c.timeout.Reset(smbTimeout)
	}
	return n, err
}

// await expects data from the server until done is called.
func (c *watchedConn) await() (done func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.waiting++; c.waiting == 1 {
		c.timeout.Reset(smbTimeout)
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.waiting--; c.waiting == 0 {
			c.timeout.Stop()
		}
	}
}

// bind returns a context that also ends when the connection is lost.
func (c *watchedConn) bind(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(c.lost, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

func (a account) logIn(ctx context.Context) (_ *session, err error) {
	ctx, cancel := context.WithTimeout(ctx, smbTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", a.address)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			conn.Close()
		}
	}()

	dialer := smb2.Dialer{
		Initiator:  &smb2.NTLMInitiator{Domain: a.domain, User: a.user, Password: a.password},
		Negotiator: smb2.Negotiator{RequireMessageSigning: true},
	}
	watched := watch(conn)
	server, err := dialer.DialConn(ctx, watched, a.address)
	if err != nil {
		return nil, err
	}
	files, err := server.WithContext(ctx).Mount(a.share)
	if err != nil {
		return nil, err
	}
	pipes, err := server.WithContext(ctx).Mount("IPC$")
	return &session{watchedConn: watched, files: files, pipes: pipes}, err
}

// A connection replaces its session when that is lost. Servers end idle ones. It is safe for concurrent use.
type connection struct {
	account account

	mu      sync.Mutex
	current *session
	err     error // a failed login is not repeated, because that could lock the account
}

// do runs a request, and repeats it once in a new session if the present one is lost.
func (c *connection) do(ctx context.Context, request func(context.Context, *session) error) error {
	var lost *session
	for {
		s, err := c.sessionAfter(ctx, lost)
		if err != nil {
			return err
		}
		requestCtx, cancel := s.bind(ctx)
		done := s.await()
		err = request(requestCtx, s)
		done()
		cancel()
		if !isLost(err) || lost != nil || ctx.Err() != nil {
			return err
		}
		lost = s
	}
}

// sessionAfter returns a session other than lost.
func (c *connection) sessionAfter(ctx context.Context, lost *session) (*session, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil || c.current != lost {
		return c.current, c.err
	}
	lost.Close()
	s, err := c.account.logIn(ctx)
	if err != nil {
		c.err = fmt.Errorf("%w: %w", ErrUnreachable, err)
		return nil, c.err
	}
	c.current = s
	return s, nil
}

func (c *connection) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current.Close()
	c.err = net.ErrClosed
}

// isLost reports whether an error is about the session, so that it says nothing about a file.
func isLost(err error) bool {
	if response, ok := errors.AsType[*smb2.ResponseError](err); ok {
		return response.Code == statusShareDeleted || response.Code == statusSessionDeleted || response.Code == statusSessionExpired
	}
	_, isBroken := errors.AsType[*smb2.TransportError](err)
	return isBroken || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}
