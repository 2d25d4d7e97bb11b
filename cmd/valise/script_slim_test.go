//go:build external

package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/valise-mail/valise/internal/testutil/disktest"
	"github.com/valise-mail/valise/internal/testutil/imaptest"
)

// TestSlimScript runs the slimming commands against Dovecot. Each mailbox has one old message, and Bob's is full.
func TestSlimScript(t *testing.T) {
	t.Parallel()
	server := imaptest.NewDovecot(t)
	for _, address := range []string{"ann@example.org", "bob@example.org", "cat@example.org"} {
		message := fmt.Appendf(nil, "From: x@example.net\r\nTo: %s\r\nSubject: Plans\r\nMIME-Version: 1.0\r\n"+
			"Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\r\nHello\r\n--b\r\n"+
			"Content-Type: application/octet-stream; name=plans.bin\r\nContent-Transfer-Encoding: base64\r\n\r\n%s--b--\r\n",
			address, strings.Repeat(strings.Repeat("YWJj", 19)+"\r\n", 6000))
		server.AddUser(t, address)
		imaptest.Append(t, server.Login(t, address), "INBOX", message, time.Now().AddDate(-1, 0, 0))
	}
	server.SetQuota(t, "bob@example.org", 100)
	otherDisk := disktest.OtherTempDir(t)

	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/script/slim",
		RequireExplicitExec: true,
		Cmds:                map[string]func(*testscript.TestScript, bool, []string){"waitup": waitUp},
		Setup: func(e *testscript.Env) error {
			e.Setenv("OTHERDISK", otherDisk)
			e.Setenv("IMAP", server.Addr)
			e.Setenv("PASSWORD", imaptest.Password)
			e.Setenv("MASTER", imaptest.MasterUser)
			e.Setenv("MASTERPASSWORD", imaptest.MasterPassword)
			return setUpScript(e)
		},
	})
}
