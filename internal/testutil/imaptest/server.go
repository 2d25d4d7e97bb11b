//go:build external

package imaptest

import (
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-imap/v2/imapclient"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/smtptest"
)

const (
	// Password is the password of all users, who log in with their address.
	Password = smtptest.Password
	// MasterUser can open any mailbox, with SASL PLAIN and the mailbox's address as the authorisation identity.
	MasterUser = "master"
	// MasterPassword is the password of MasterUser.
	MasterPassword = "master-secret"
)

// nobody is the user and group that own the mail.
const nobody = 65534

// A Server is a running IMAP server. Its hierarchy delimiter is "/". It stops when the test ends.
type Server struct {
	Name string // "Dovecot" or "Cyrus"
	Addr string // host:port, without TLS

	addUser  func(t testing.TB, address string)
	setQuota func(t testing.TB, address string, kib int64)
}

// Each runs test with each kind of server, in parallel subtests.
func Each(t *testing.T, test func(*testing.T, *Server)) {
	for name, start := range map[string]func(testing.TB, ...string) *Server{"Dovecot": NewDovecot, "Cyrus": NewCyrus} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, start(t))
		})
	}
}

// AddUser creates a mailbox without a quota. It has the folders INBOX and Sent.
func (s *Server) AddUser(t testing.TB, address string) {
	t.Helper()
	s.addUser(t, address)
}

// SetQuota limits a mailbox to kib KiB, which must be positive. Connections that are already open may ignore it.
func (s *Server) SetQuota(t testing.TB, address string, kib int64) {
	t.Helper()
	s.setQuota(t, address, kib)
}

// Login returns a client that is logged in to a mailbox. It is closed when the test ends.
func (s *Server) Login(t testing.TB, address string) *imapclient.Client {
	t.Helper()
	return s.login(t, address, Password)
}

func (s *Server) login(t testing.TB, user, password string) *imapclient.Client {
	t.Helper()
	c, err := imapclient.DialInsecure(s.Addr, nil)
	must.OK(t, err)
	t.Cleanup(func() { c.Close() })
	must.OK(t, c.Login(user, password).Wait())
	return c
}

// Append adds a message to a folder, with date as its INTERNALDATE.
func Append(t testing.TB, c *imapclient.Client, folder string, message []byte, date time.Time, flags ...imap.Flag) imap.UID {
	t.Helper()
	uid, err := TryAppend(c, folder, message, date, flags...)
	must.OK(t, err)
	return uid
}

// TryAppend is Append for a message that the server may reject.
func TryAppend(c *imapclient.Client, folder string, message []byte, date time.Time, flags ...imap.Flag) (imap.UID, error) {
	cmd := c.Append(folder, int64(len(message)), &imap.AppendOptions{Time: date, Flags: flags})
	_, _ = cmd.Write(message) // Wait reports a failure
	_ = cmd.Close()
	data, err := cmd.Wait()
	if err != nil {
		return 0, err
	}
	return data.UID, nil
}
