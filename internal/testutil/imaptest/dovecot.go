//go:build external

package imaptest

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/valise-mail/valise/internal/testutil/daemon"
	"github.com/valise-mail/valise/internal/testutil/must"
)

// A Dovecot is a running Dovecot that accepts mail for any address.
type Dovecot struct {
	LMTP, POP3, IMAP string // host:port, without TLS
	Auth             string // the SASL service for Postfix
	Password         string // for all users, who log in with their address
}

// StartDovecot starts a private Dovecot. more is appended to its configuration.
func StartDovecot(t testing.TB, more ...string) *Dovecot {
	t.Helper()
	program := daemon.Program(t, "dovecot-imapd dovecot-pop3d dovecot-lmtpd", "dovecot")
	d := &Dovecot{
		LMTP: daemon.FreeAddr(t), POP3: daemon.FreeAddr(t), IMAP: daemon.FreeAddr(t), Auth: daemon.FreeAddr(t),
		Password: Password,
	}
	dir := daemon.TempDir(t)
	mail := filepath.Join(dir, "mail")
	must.OK(t, os.Mkdir(mail, 0o700))
	must.OK(t, os.Chown(mail, nobody, nobody))

	listener := func(name, addr string) string {
		host, port, _ := net.SplitHostPort(addr)
		return fmt.Sprintf("inet_listener %s {\n address = %s\n port = %s\n }", name, host, port)
	}
	conf := filepath.Join(dir, "dovecot.conf")
	must.OK(t, os.WriteFile(conf, fmt.Appendf(nil, `
base_dir = %[1]s/run
state_dir = %[1]s/state
log_path = /dev/stderr
protocols = imap pop3 lmtp
ssl = no
disable_plaintext_auth = no
mail_location = maildir:~/Maildir
first_valid_gid = 0
passdb {
 driver = static
 args = password=%[2]s
}
userdb {
 driver = static
 args = uid=%[3]d gid=%[3]d home=%[1]s/mail/%%u allow_all_users=yes
 result_success = continue-ok
}
namespace inbox {
 inbox = yes
 mailbox Sent {
  special_use = \Sent
  auto = subscribe
 }
}
service lmtp {
 %[4]s
}
service pop3-login {
 %[5]s
 inet_listener pop3s {
  port = 0
 }
}
service auth {
 %[7]s
}
service imap-login {
 %[6]s
 inet_listener imaps {
  port = 0
 }
}
%[8]s
`, dir, d.Password, nobody, listener("lmtp", d.LMTP), listener("pop3", d.POP3), listener("imap", d.IMAP),
		listener("auth", d.Auth), strings.Join(more, "\n")), 0o644))

	daemon.Serve(t, []string{d.LMTP, d.POP3, d.IMAP, d.Auth}, program, "-F", "-c", conf)
	return d
}

// NewDovecot starts a Dovecot with a master login and quotas. more is appended to its configuration.
func NewDovecot(t testing.TB, more ...string) *Server {
	t.Helper()
	dir := daemon.TempDir(t)
	must.OK(t, os.WriteFile(filepath.Join(dir, "masters"), []byte(MasterUser+":{PLAIN}"+MasterPassword+"\n"), 0o644))
	d := StartDovecot(t, fmt.Sprintf(`
auth_failure_delay = 0
mail_fsync = never
mail_max_userip_connections = 100
mail_plugins = quota
protocol imap {
 mail_plugins = quota imap_quota
}
service anvil {
 unix_listener anvil-auth-penalty {
  mode = 0
 }
}
namespace inbox {
 separator = /
}
passdb {
 driver = passwd-file
 args = %[1]s/masters
 master = yes
}
userdb {
 driver = passwd-file
 args = %[1]s/%%u.quota
}
plugin {
 quota = count:user
 quota_vsizes = yes
 quota_grace = 0
}`, dir), strings.Join(more, "\n"))

	s := &Server{Name: "Dovecot", Addr: d.IMAP}
	s.addUser = func(testing.TB, string) {} // the first login creates the mailbox
	s.setQuota = func(t testing.TB, address string, kib int64) {
		// Dovecot checks the file's time and size once a second.
		rule := fmt.Appendf(nil, "%s:::::::userdb_quota_rule=*:storage=%dk\n", address, kib)
		for deadline := time.Now().Add(daemon.Timeout); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
			must.OK(t, os.WriteFile(filepath.Join(dir, address+".quota"), rule, 0o644))
			c := s.Login(t, address)
			roots, err := c.GetQuotaRoot("INBOX").Wait()
			c.Close()
			must.OK(t, err)
			if len(roots) > 0 && roots[0].Resources[imap.QuotaResourceStorage].Limit == kib {
				return
			}
		}
		t.Fatalf("Dovecot did not apply the quota of %s", address)
	}
	return s
}
