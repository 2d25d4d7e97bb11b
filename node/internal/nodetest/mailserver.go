package nodetest

import (
	"io"
	"mime/quotedprintable"
	"net"
	"regexp"
	"sync"
	"testing"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"
)

// A FakeMailServer stores the messages that it receives. It accepts any login with the password "secret".
type FakeMailServer struct {
	Addr string

	Mu    sync.Mutex // guards the fields below
	To    []string
	Mails []string
}

// NewFakeMailServer starts an SMTP server on loopback.
func NewFakeMailServer(t *testing.T) *FakeMailServer {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	fake := &FakeMailServer{Addr: l.Addr().String()}
	s := smtp.NewServer(smtp.BackendFunc(func(*smtp.Conn) (smtp.Session, error) {
		return &fakeMailSession{server: fake}, nil
	}))
	s.AllowInsecureAuth = true
	go s.Serve(l)
	t.Cleanup(func() { s.Close() })
	return fake
}

// A fakeMailSession is one connection to a FakeMailServer.
type fakeMailSession struct {
	server *FakeMailServer
	to     string
}

func (c *fakeMailSession) AuthMechanisms() []string { return []string{sasl.Plain} }

func (c *fakeMailSession) Auth(string) (sasl.Server, error) {
	return sasl.NewPlainServer(func(_, _, password string) error {
		if password != "secret" {
			return smtp.ErrAuthFailed
		}
		return nil
	}), nil
}

func (c *fakeMailSession) Mail(string, *smtp.MailOptions) error { return nil }

func (c *fakeMailSession) Rcpt(to string, _ *smtp.RcptOptions) error { c.to = to; return nil }

func (c *fakeMailSession) Reset() {}

func (c *fakeMailSession) Logout() error { return nil }

func (c *fakeMailSession) Data(r io.Reader) error {
	text, err := io.ReadAll(quotedprintable.NewReader(r))
	c.server.Mu.Lock()
	defer c.server.Mu.Unlock()
	c.server.To = append(c.server.To, c.to)
	c.server.Mails = append(c.server.Mails, string(text))
	return err
}

var sixDigits = regexp.MustCompile(`(?m)^    (\d{6})\r?$`)

// LastCode returns the verification code in the last message, which must have been sent to the given address.
func (s *FakeMailServer) LastCode(t *testing.T, to string) string {
	t.Helper()
	s.Mu.Lock()
	defer s.Mu.Unlock()
	if len(s.Mails) == 0 || s.To[len(s.To)-1] != to {
		t.Fatalf("mails to %q, want one to %s", s.To, to)
	}
	found := sixDigits.FindStringSubmatch(s.Mails[len(s.Mails)-1])
	if found == nil {
		t.Fatalf("no code in\n%s", s.Mails[len(s.Mails)-1])
	}
	return found[1]
}
