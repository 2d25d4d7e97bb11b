//go:build external

package mailservers

import (
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/daemon"
	"github.com/valise-mail/valise/internal/testutil/smtptest"
	"github.com/valise-mail/valise/testnet"
)

// A postfixConfig holds a test's changes to the default Postfix configuration.
type postfixConfig struct {
	// Next is the default transport; see smtp, lmtp and recipientMX.
	Next string
	// Main holds main.cf parameters that override postfixMain and postfixSubmission.
	Main map[string]string
	// Master holds extra lines for master.cf. A line that starts with a space continues the previous one.
	Master []string
	// TrustedRelay omits postfixSubmission, so that clients on loopback can send as anyone without a login.
	TrustedRelay bool
	// Files are copied into the configuration directory.
	Files []string
	// Wrapper, if set, is the command that runs Postfix on another machine, with its usual port 25. The caller waits for it.
	Wrapper []string
}

// A postfix is a running Postfix that receives mail at the loopback address Addr.
type postfix struct {
	Addr string
	dir  string
	pid  int
}

// smtp is the transport to an SMTP server at addr.
func smtp(addr string) string {
	host, port, _ := net.SplitHostPort(addr)
	return "smtp:[" + host + "]:" + port
}

// recipientMX makes sink act as the recipients' mail server, which requires no login, and returns the transport to it.
func recipientMX(sink *testnet.MailSink) string {
	sink.RequireSenderLogin("")
	return smtp(sink.Addr())
}

// lmtp is the transport to an LMTP server at addr.
func lmtp(addr string) string { return "lmtp:inet:" + addr }

// postfixMain configures a relay that does not modify messages.
var postfixMain = map[string]string{
	"compatibility_level":                "3.6",
	"maillog_file":                       "/dev/stdout",
	"myhostname":                         "mx.example.net",
	"mydestination":                      "",
	"mynetworks":                         "127.0.0.0/8",
	"smtpd_relay_restrictions":           "permit_mynetworks, reject",
	"inet_interfaces":                    "127.0.0.1",
	"inet_protocols":                     "ipv4",
	"smtp_dns_support_level":             "disabled",
	"alias_maps":                         "",
	"alias_database":                     "",
	"message_size_limit":                 "0",
	"mailbox_size_limit":                 "0",
	"local_header_rewrite_clients":       "",
	"message_drop_headers":               "",
	"smtp_line_length_limit":             "0",
	"header_size_limit":                  "10240000",
	"smtpd_client_connection_rate_limit": "0",
}

// postfixSubmission requires a login for relaying, and for every sender in example.org. The user name must be the
// sender's address or its local part. Mail from other domains to a domain that Postfix hosts needs no login.
var postfixSubmission = map[string]string{
	"smtpd_sasl_auth_enable":    "yes",
	"smtpd_sasl_type":           "dovecot",
	"smtpd_relay_restrictions":  "permit_sasl_authenticated, reject_unauth_destination",
	"smtpd_sender_restrictions": "reject_sender_login_mismatch",
	"smtpd_sender_login_maps": `regexp:{ {/^enquiries@example\.org$$/ ann@example.org, bob@example.org}, ` +
		`{/^(.+)@example\.org$$/ $${1}, $${1}@example.org} }`,
}

// allowAnySender is the main.cf line for tests of Valise's own sender check, which Postfix's would hide.
const allowAnySender = "smtpd_sender_restrictions = permit"

// postfixMaster has the services that any Postfix needs, none of them in a chroot.
const postfixMaster = `pickup unix n - n 60 1 pickup
cleanup unix n - n - 0 cleanup
qmgr unix n - n 300 1 qmgr
tlsmgr unix - - n 1000? 1 tlsmgr
rewrite unix - - n - - trivial-rewrite
bounce unix - - n - 0 bounce
defer unix - - n - 0 bounce
trace unix - - n - 0 bounce
verify unix - - n - 1 verify
flush unix n - n 1000? 0 flush
showq unix n - n - - showq
proxymap unix - - n - - proxymap
smtp unix - - n - - smtp
lmtp unix - - n - - lmtp
error unix - - n - - error
retry unix - - n - - error
discard unix - - n - - discard
anvil unix - - n - 1 anvil
scache unix - - n - 1 scache
postlog unix-dgram n - n - 1 postlogd
`

// startPostfix starts a private Postfix instance. A Dovecot of its own checks the logins, unless c sets smtpd_sasl_path.
func startPostfix(t testing.TB, c postfixConfig) *postfix {
	t.Helper()
	control := daemon.Program(t, "postfix", "postfix")
	if os.Getuid() != 0 {
		t.Fatal("Postfix must be started as root")
	}

	mta := &postfix{Addr: daemon.FreeAddr(t), dir: daemon.TempDir(t)}
	if c.Wrapper != nil {
		mta.Addr = "smtp"
	}
	data := filepath.Join(mta.dir, "data")
	for _, dir := range []string{"conf", "queue", "data"} {
		check(t, os.Mkdir(filepath.Join(mta.dir, dir), 0o755))
	}
	owner, err := user.Lookup("postfix")
	check(t, err)
	uid, err := strconv.Atoi(owner.Uid)
	check(t, err)
	check(t, os.Chown(data, uid, -1))

	main := maps.Clone(postfixMain)
	main["queue_directory"] = filepath.Join(mta.dir, "queue")
	main["data_directory"] = data
	main["default_transport"] = c.Next
	if !c.TrustedRelay {
		maps.Copy(main, postfixSubmission)
		if c.Main["smtpd_sasl_path"] == "" {
			main["smtpd_sasl_path"] = "inet:" + startDovecot(t).Auth
		}
	}
	maps.Copy(main, c.Main)
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(main)) {
		fmt.Fprintf(&text, "%s = %s\n", key, main[key])
	}
	conf := filepath.Join(mta.dir, "conf")
	check(t, os.WriteFile(filepath.Join(conf, "main.cf"), []byte(text.String()), 0o644))
	master := mta.Addr + " inet n - n - - smtpd\n" + postfixMaster + strings.Join(c.Master, "\n") + "\n"
	check(t, os.WriteFile(filepath.Join(conf, "master.cf"), []byte(master), 0o644))

	for _, file := range c.Files {
		content, err := os.ReadFile(file)
		check(t, err)
		check(t, os.WriteFile(filepath.Join(conf, filepath.Base(file)), content, 0o600))
	}

	prepare := exec.CommandContext(t.Context(), control, "-c", conf, "check") // creates the queue directories
	prepare.Stdout = t.Output()
	prepare.Stderr = t.Output()
	check(t, prepare.Run())

	// Run the master daemon directly, and wait for all of its TCP services.
	postconf := filepath.Join(filepath.Dir(control), "postconf")
	daemonDir, err := exec.CommandContext(t.Context(), postconf, "-c", conf, "-h", "daemon_directory").Output()
	check(t, err)
	addrs := []string{mta.Addr}
	for _, line := range c.Master {
		// The line of a TCP service starts with "HOST:PORT inet".
		if f := strings.Fields(line); len(f) > 1 && f[1] == "inet" && strings.Contains(f[0], ":") {
			addrs = append(addrs, f[0])
		}
	}

	// The daemon loses its parent-death signal, so -e limits its lifetime in seconds.
	program := filepath.Join(strings.TrimSpace(string(daemonDir)), "master")
	command := append(slices.Clone(c.Wrapper), program, "-s", "-e", "1200", "-c", conf)
	if c.Wrapper != nil {
		addrs = nil
	}
	mta.pid = daemon.Serve(t, addrs, command[0], command[1:]...)
	return mta
}

func TestPostfixRequiresTheSendersLogin(t *testing.T) {
	t.Parallel()
	mta := startPostfix(t, postfixConfig{Next: "discard"})
	tests := []struct {
		user, from string
		accepted   bool
	}{
		{"ann", "ann@example.org", true},
		{"ann@example.org", "ann@example.org", true},
		{"ann", "bob@example.org", false},
		{"ann", "ann@example.com", false},
		{"", "ann@example.org", false},
		{"", "ann@example.com", false},
	}
	for _, tt := range tests {
		err := submit(t, mta.Addr, tt.user, smtptest.Password, tt.from, []string{recipient}, compose(tt.from, nil))
		if (err == nil) != tt.accepted {
			t.Errorf("%+v: got %v", tt, err)
		}
	}
}
