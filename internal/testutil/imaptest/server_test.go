//go:build external

package imaptest

import (
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2/imapclient"
	"github.com/emersion/go-sasl"

	"github.com/valise-mail/valise/internal/testutil/must"
)

func TestServersHaveMasterLoginAndQuota(t *testing.T) {
	Each(t, func(t *testing.T, s *Server) {
		const address = "anna@example.org"
		message := []byte("Subject: 30 kB\r\n\r\n" + strings.Repeat("x\r\n", 10_000))
		s.AddUser(t, address)
		Append(t, s.Login(t, address), "Sent", message, time.Now())

		s.SetQuota(t, address, 40)
		if _, err := TryAppend(s.Login(t, address), "INBOX", message, time.Now()); err == nil {
			t.Error("a full mailbox accepted a message")
		}
		s.SetQuota(t, address, 90)
		Append(t, s.Login(t, address), "Sent", message, time.Now())

		master, err := imapclient.DialInsecure(s.Addr, nil)
		must.OK(t, err)
		defer master.Close()
		if master.Authenticate(sasl.NewPlainClient(address, MasterUser, Password)) == nil {
			t.Fatal("a wrong password was accepted")
		}
		must.OK(t, master.Authenticate(sasl.NewPlainClient(address, MasterUser, MasterPassword)))
		sent, err := master.Select("Sent", nil).Wait()
		must.OK(t, err)
		if sent.NumMessages != 2 {
			t.Errorf("the master sees %d messages, want 2", sent.NumMessages)
		}
	})
}
