package nodetest

import (
	"io"
	"mime/quotedprintable"
	"net"
	"regexp"
	"sync"
	"testing"

	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/internal/testutil/smtptest"
	"github.com/valise-mail/valise/node/api"
)

// A FakeMailServer stores the messages that it receives.
type FakeMailServer struct {
	Addr string

	Mu    sync.Mutex // guards the fields below
	From  []string
	To    []string
	Mails []string

	reject   func(command, to string) error
	searched map[string]int // for each address, the number of messages that LastCode has read
}

// Reject makes the server respond to the commands "RCPT" and "DATA" with the error that reply returns. reply may be nil.
func (s *FakeMailServer) Reject(reply func(command, to string) error) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.reject = reply
}

func (s *FakeMailServer) replyTo(command, to string) error {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	if s.reject == nil {
		return nil
	}
	return s.reject(command, to)
}

// NewFakeMailServer starts a submission server on loopback. It requires a login with smtptest.Password, and rejects a
// sender who does not match the login.
func NewFakeMailServer(t *testing.T) *FakeMailServer {
	t.Helper()
	return startMailServer(t, smtptest.Access{})
}

// NewTrustedRelay starts a server that accepts any sender without a login, like the next hop of a filter or connector.
func NewTrustedRelay(t *testing.T) *FakeMailServer {
	t.Helper()
	return startMailServer(t, smtptest.Access{TrustedRelay: true})
}

// MailboxAt returns the request that gives an account's own address a login at the fake submission server nextHop.
func MailboxAt(address, nextHop string) api.MailboxRequest {
	return api.MailboxRequest{
		Account:  address,
		Address:  address,
		NextHop:  nextHop,
		TLS:      "none",
		User:     address,
		Password: smtptest.Password,
	}
}

func startMailServer(t *testing.T, access smtptest.Access) *FakeMailServer {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	fake := &FakeMailServer{Addr: l.Addr().String(), searched: map[string]int{}}
	s := smtp.NewServer(smtp.BackendFunc(func(*smtp.Conn) (smtp.Session, error) {
		return &fakeMailSession{Access: access, server: fake}, nil
	}))
	s.AllowInsecureAuth = true
	go s.Serve(l)
	t.Cleanup(func() { s.Close() })
	return fake
}

// A fakeMailSession is one connection to a FakeMailServer.
type fakeMailSession struct {
	smtptest.Access
	server *FakeMailServer
	to     string
}

func (c *fakeMailSession) Rcpt(to string, _ *smtp.RcptOptions) error {
	c.to = to
	return c.server.replyTo("RCPT", to)
}

func (c *fakeMailSession) Reset() {}

func (c *fakeMailSession) Logout() error { return nil }

func (c *fakeMailSession) Data(r io.Reader) error {
	text, err := io.ReadAll(quotedprintable.NewReader(r))
	if err := c.server.replyTo("DATA", c.to); err != nil {
		return err
	}
	c.server.Mu.Lock()
	defer c.server.Mu.Unlock()
	c.server.From = append(c.server.From, c.From)
	c.server.To = append(c.server.To, c.to)
	c.server.Mails = append(c.server.Mails, string(text))
	return err
}

var sixDigits = regexp.MustCompile(`(?m)^    (\d{6})\r?$`)

// LastCode waits for a verification code to the given address that it has not returned yet, and returns the newest.
// It ignores other messages, because a node sends notices in the background at any time.
func (s *FakeMailServer) LastCode(t *testing.T, to string) (code string) {
	t.Helper()
	Eventually(t, "a code to "+to, func() bool {
		s.Mu.Lock()
		defer s.Mu.Unlock()
		for ; s.searched[to] < len(s.Mails); s.searched[to]++ {
			i := s.searched[to]
			if found := sixDigits.FindStringSubmatch(s.Mails[i]); found != nil && s.To[i] == to {
				code = found[1]
			}
		}
		return code != ""
	})
	return code
}
