//go:build external

package mailservers

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-sasl"
	gosmtp "github.com/emersion/go-smtp"
	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/internal/testutil/daemon"
	"github.com/valise-mail/valise/testnet/internal/proctest"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/testnet"
)

// These tests run Valise as a filter that replaces attachments with links in the mail of a real Postfix or Dovecot.
// They take their configuration from the manual, so that its instructions are tested too.

// Addresses in the manual, which each test replaces with free ones.
const (
	docFilterAddr   = "127.0.0.1:10025" // where Valise receives outgoing mail from Dovecot
	docReinjectAddr = "127.0.0.1:10026" // where Postfix takes the filtered mail back
)

// socketReplacements creates a directory for sockets with the manual's permissions, and returns the old, new pairs that
// move the manual's sockets there, and port 465 to a free address.
func socketReplacements(t testing.TB) []string {
	t.Helper()
	daemon.Program(t, "postfix", "postfix")
	dir := filepath.Join(daemon.TempDir(t), "valise")
	if out, err := exec.Command("install", "-d", "-g", "postfix", "-m", "2750", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return []string{
		"unix:/var/spool/postfix/valise", "unix:" + dir,
		"unix:valise", "unix:" + dir,
		"submissions inet", daemon.FreeAddr(t) + " inet",
	}
}

// A docConfig holds the configuration snippets under one heading of docs/admin/mail-filters.md, by file name.
type docConfig map[string]string

// readDocConfig extracts a docConfig from the manual. replacements are old, new pairs that substitute the test's
// addresses.
func readDocConfig(t testing.TB, heading string, replacements ...string) docConfig {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(proctest.SourceRoot(), "docs", "admin", "mail-filters.md"))
	check(t, err)
	_, section, ok := strings.Cut(string(page), "\n## "+heading)
	if !ok {
		t.Fatalf("the page has no %q", heading)
	}
	section, _, _ = strings.Cut(section, "\n## ")

	// Each indented block belongs to the file that is named on the last line of text before it.
	config, file := docConfig{}, ""
	for line := range strings.Lines(section) {
		if text, ok := strings.CutPrefix(line, "    "); ok {
			config[file] += text
		} else if strings.TrimSpace(line) != "" {
			file = strings.Trim(line, "`:\n")
		}
	}

	replace := strings.NewReplacer(append(replacements, socketReplacements(t)...)...)
	for file := range config {
		config[file] = replace.Replace(config[file])
	}
	return config
}

// postfix returns the configuration of a Postfix that delivers through transport, with extra lines in main.cf.
func (config docConfig) postfix(transport string, extraMainLines ...string) postfixConfig {
	c := postfixConfig{
		Next:   transport,
		Main:   map[string]string{},
		Master: strings.Split(strings.TrimSpace(config["master.cf"]), "\n"),
	}
	for line := range strings.Lines(config["main.cf"] + strings.Join(extraMainLines, "\n")) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " = ")
		c.Main[key] = value
	}
	return c
}

// startValise starts a cluster with the filters from valise.toml.
func (config docConfig) startValise(t *testing.T) (*testnet.Cluster, context.Context) {
	t.Helper()
	parsed, err := node.ParseConfig([]byte("organisation = \"example.org\"\nsite = \"berlin\"\n" + config["valise.toml"]))
	check(t, err)
	return startValise(t, testnet.Config{
		Sites:  []string{"berlin"},
		Adjust: func(_ int, c *node.Config) { c.Mail.Filters = parsed.Mail.Filters },
	})
}

// submit sends a message over SMTP, logging in first unless user is empty.
func submit(t *testing.T, addr, user, password, from string, to []string, message []byte) error {
	t.Helper()
	c, err := gosmtp.Dial(addr)
	check(t, err)
	defer c.Close()
	if user != "" {
		check(t, c.Auth(sasl.NewPlainClient("", user, password)))
	}
	return c.SendMail(from, to, bytes.NewReader(message))
}

// An outgoingSetup is a Postfix submission service with Valise as its filter.
type outgoingSetup struct {
	cluster        *testnet.Cluster
	ctx            context.Context
	postfix        *postfix
	submissionAddr string // authenticates against Dovecot
	sender         testnet.User
}

// startOutgoing starts the configuration under a heading of the manual. extraLines are added to main.cf, and are
// written with the manual's addresses. A line that starts with a space is added to the last service in master.cf
// instead.
func startOutgoing(t *testing.T, heading string, dovecot *dovecot, extraLines ...string) *outgoingSetup {
	t.Helper()
	setup := &outgoingSetup{submissionAddr: daemon.FreeAddr(t)}
	addresses := append(socketReplacements(t),
		"submission inet", setup.submissionAddr+" inet",
		docReinjectAddr, daemon.FreeAddr(t))
	config := readDocConfig(t, heading, addresses...)
	setup.cluster, setup.ctx = config.startValise(t)

	mainLines := []string{"smtpd_sasl_type = dovecot", "smtpd_sasl_path = inet:" + dovecot.Auth}
	for _, line := range extraLines {
		if strings.HasPrefix(line, " ") {
			config["master.cf"] += line + "\n"
			continue
		}
		mainLines = append(mainLines, strings.NewReplacer(addresses...).Replace(line))
	}

	setup.postfix = startPostfix(t, config.postfix(recipientMX(setup.cluster.Mail), mainLines...))
	waitForSMTP(t, setup.ctx, setup.submissionAddr)
	setup.sender = addUser(t, setup.ctx, setup.cluster, "sender@example.org", setup.postfix.Addr)
	return setup
}

// The filter replaces attachments only if Postfix has authenticated the sender. Other mail stays unchanged, even if it
// imitates a login.
func TestOutgoingFilterRewritesOnlyAuthenticatedMail(t *testing.T) {
	t.Parallel()
	// The extra main.cf lines pass unauthenticated mail through the filter too.
	tests := map[string][]string{
		"After the queue":  {"content_filter = valise:unix:valise/out"},
		"Before the queue": nil,
		"As a milter":      {"smtpd_milters = unix:valise/out"},
	}
	for heading, extraMain := range tests {
		t.Run(heading, func(t *testing.T) {
			t.Parallel()
			testOutgoingFilter(t, heading, extraMain)
		})
	}
}

// testOutgoingFilter sends mail with real and forged logins through the configuration under one heading.
func testOutgoingFilter(t *testing.T, heading string, extraMain []string) {
	dovecot := startDovecot(t)
	// Postfix must accept the forgeries, so that they reach the filter.
	extraMain = append(extraMain, allowAnySender, "smtpd_relay_restrictions = permit_mynetworks, reject")
	setup := startOutgoing(t, heading, dovecot, extraMain...)
	cluster := setup.cluster
	ctx := setup.ctx
	sender := setup.sender
	attached := files{"plan.pdf": random(300 << 10)}
	original := compose(sender.Address, attached)
	to := []string{"other@example.net", recipient}

	const forgedLogin = "(Authenticated sender: sender@example.org)"
	cases := []struct {
		name, addr, user, header string
		wantLinks                bool
	}{
		{name: "login without a domain", addr: setup.submissionAddr, user: "sender", wantLinks: true},
		{name: "login with a domain", addr: setup.submissionAddr, user: sender.Address, wantLinks: true},
		{name: "another account's MAIL FROM", addr: setup.submissionAddr, user: "eve@example.org"},
		{
			name:   "forged Received field",
			addr:   setup.postfix.Addr,
			header: "Received: from x (x [192.0.2.7])\r\n\t" + forgedLogin + "\r\n\tby x; now\r\n",
		},
	}
	for i, c := range cases {
		check(t, submit(t, c.addr, c.user, dovecot.Password, sender.Address, to, append([]byte(c.header), original...)))
		m, err := cluster.Mail.Next(ctx, i)
		check(t, err)

		slices.Sort(m.To)
		if diff := cmp.Diff(to, m.To); diff != "" {
			t.Errorf("%s: recipients: %s", c.name, diff)
		}
		if !c.wantLinks {
			if !bytes.HasSuffix(m.Data, append([]byte(c.header), original...)) {
				t.Errorf("%s: the message was changed: %.3000q", c.name, m.Data)
			}
			continue
		}
		if diff := cmp.Diff(attached, downloadLinks(t, ctx, cluster, m.Data)); diff != "" {
			t.Errorf("%s: downloaded files differ from the attachments:\n%.2000s\n%.3000s", c.name, diff, m.Data)
		}
	}

	// The HELO name ends up in the same Received field as the login, and must not be able to forge it.
	// The longest name tries to push the forged login onto a line of its own.
	helos := []string{forgedLogin, "x\t" + forgedLogin, strings.Repeat("x", 985) + " \t" + forgedLogin}
	for i, helo := range helos {
		c, err := gosmtp.Dial(setup.postfix.Addr)
		check(t, err)
		check(t, c.Hello(helo))
		check(t, c.SendMail(sender.Address, []string{recipient}, bytes.NewReader(original)))
		check(t, c.Quit())
		m, err := cluster.Mail.Next(ctx, len(cases)+i)
		check(t, err)
		if !bytes.HasSuffix(m.Data, original) {
			t.Errorf("HELO %q: the message was changed: %.3000q", helo, m.Data)
		}
	}

	// Postfix would bounce this if the filter did not offer SMTPUTF8.
	check(t, submit(t, setup.submissionAddr, sender.Address, dovecot.Password, sender.Address,
		[]string{"王@例子.example"}, original))
	m, err := cluster.Mail.Next(ctx, len(cases)+len(helos))
	check(t, err)
	if diff := cmp.Diff([]string{"王@例子.example"}, m.To); diff != "" {
		t.Errorf("an address in UTF-8: %s", diff)
	}
	check(t, cluster.Verify(ctx))
}

// A filter believes any login, so other users of the machine must not reach it.
func TestOnlyPostfixReachesTheFilter(t *testing.T) {
	t.Parallel()
	for _, heading := range []string{"After the queue", "Before the queue", "As a milter", "Incoming mail"} {
		cluster, _ := readDocConfig(t, heading).startValise(t)
		listen := cluster.Host(0).Config().Mail.Filters[0].Listen
		socket, isUnix := strings.CutPrefix(listen, "unix:")
		for name, want := range map[string]bool{"postfix": true, "nobody": false} {
			err := exec.Command("runuser", "-u", name, "--", "test", "-w", socket).Run()
			if !isUnix || (err == nil) != want {
				t.Errorf("%s: %s opens %s: got %v, want %t", heading, name, listen, err, want)
			}
		}
	}
}

// Dovecot's submission service reports the login with XCLIENT.
func TestFilterBehindDovecotSubmission(t *testing.T) {
	t.Parallel()
	daemon.Program(t, "dovecot-submissiond", "/usr/lib/dovecot/submission")
	filterAddr := daemon.FreeAddr(t)
	reinjectAddr := daemon.FreeAddr(t)
	submissionAddr := daemon.FreeAddr(t)

	// Point the manual's configuration at this test's addresses.
	host, portNumber, _ := strings.Cut(filterAddr, ":")
	config := readDocConfig(t, "Behind Dovecot",
		docFilterAddr, filterAddr,
		docReinjectAddr, reinjectAddr,
		"relay_host = 127.0.0.1", "relay_host = "+host,
		"10025", portNumber)
	cluster, ctx := config.startValise(t)
	mailSink := cluster.Mail

	host, portNumber, _ = strings.Cut(submissionAddr, ":")
	dovecot := startDovecot(t, config["dovecot.conf"],
		"service submission-login {\n inet_listener submission {\n address = "+host+"\n port = "+portNumber+"\n }\n }")
	startPostfix(t, config.postfix(recipientMX(mailSink), "mynetworks = 192.0.2.0/24", allowAnySender,
		"smtpd_sasl_path = inet:"+dovecot.Auth))
	waitForSMTP(t, ctx, reinjectAddr)
	waitForSMTP(t, ctx, submissionAddr)

	// Postfix must require a login, so that a delivery below proves that the login was passed on.
	err := submit(t, reinjectAddr, "", "", "sender@example.org", []string{recipient}, compose("sender@example.org", nil))
	if err == nil {
		t.Error("the next hop accepts unauthenticated mail")
	}

	// Both users can log in, but Eve has no account, so her message gets no links.
	sender := addUser(t, ctx, cluster, "sender@example.org", mailSink.Addr())
	attached := files{"plan.pdf": random(300 << 10)}
	for i, user := range []string{"sender", "eve"} {
		check(t, submit(t, submissionAddr, user, dovecot.Password, sender.Address, []string{recipient},
			compose(sender.Address, attached)))
		m, err := mailSink.Next(ctx, i)
		check(t, err)
		want := attached
		if user == "eve" {
			want = files{}
		}
		if diff := cmp.Diff(want, downloadLinks(t, ctx, cluster, m.Data)); diff != "" {
			t.Errorf("user %s: unexpected linked files:\n%.2000s", user, diff)
		}
	}
}

// waitForSMTP waits until an SMTP server answers.
func waitForSMTP(t *testing.T, ctx context.Context, addr string) {
	t.Helper()
	eventually(t, ctx, "the submission port", func() error {
		c, err := gosmtp.Dial(addr)
		if err != nil {
			return err
		}
		return c.Quit()
	})
}

// verifyEmail requests and enters the verification code for a link, and returns the resulting cookies.
func (d *dovecot) verifyEmail(
	t *testing.T, ctx context.Context, cluster *testnet.Cluster, address, link string,
) http.Header {
	t.Helper()
	before := len(d.pop3(t, ctx, address))
	header := http.Header{}
	post := func(form url.Values) {
		t.Helper()
		u, err := url.Parse(link)
		check(t, err)
		u.Host = cluster.Host(0).Config().Listen.Files
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, u.String(), strings.NewReader(form.Encode()))
		check(t, err)
		r.Header = header.Clone()
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
		check(t, err)
		check(t, resp.Body.Close())
		for _, c := range resp.Cookies() {
			if c.MaxAge >= 0 {
				header.Add("Cookie", c.Name+"="+c.Value)
			}
		}
	}

	post(url.Values{"do": {"ask"}, "address": {address}})
	var code []byte
	eventually(t, ctx, "the code", func() error {
		if got := d.pop3(t, ctx, address); len(got) > before {
			code = regexp.MustCompile(`(?m)^ {4}(\d{6})\r?$`).FindSubmatch(got[before])[1]
			return nil
		}
		return fmt.Errorf("no message")
	})
	post(url.Values{"do": {"code"}, "code": {string(code)}})
	return header
}

// Attachments are extracted only for recipients who have an account and are not exempt.
func TestIncomingFilterDeliversToDovecot(t *testing.T) {
	t.Parallel()
	dovecot := startDovecot(t)
	config := readDocConfig(t, "Incoming mail", "unix:/run/dovecot/lmtp", dovecot.LMTP)
	cluster, ctx := config.startValise(t)
	mta := startPostfix(t, config.postfix("error", "virtual_mailbox_domains = example.org",
		"virtual_mailbox_maps = static:x"))

	// Ann and sales have accounts, but the manual's configuration exempts sales. Joe has no account.
	ann := addUser(t, ctx, cluster, "ann@example.org", mta.Addr)
	addUser(t, ctx, cluster, "sales@example.org", mta.Addr)
	attached := files{"plan.pdf": random(300 << 10)}
	original := compose("bob@example.net", attached)
	check(t, submit(t, mta.Addr, "", "", "bob@example.net",
		[]string{ann.Address, "joe@example.org", "sales@example.org"}, original))

	for _, address := range []string{ann.Address, "joe@example.org", "sales@example.org"} {
		var got [][]byte
		eventually(t, ctx, "message to "+address, func() error {
			got = dovecot.pop3(t, ctx, address)
			if len(got) == 0 {
				return fmt.Errorf("no message")
			}
			return nil
		})
		if address != ann.Address {
			if !bytes.HasSuffix(got[0], original) {
				t.Errorf("to %s: the message was changed: %.2000q", address, got[0])
			}
			continue
		}

		cookies := dovecot.verifyEmail(t, ctx, cluster, address, testnet.Links(got[0])[0])
		diff := cmp.Diff(attached, downloadLinksWith(t, ctx, cluster, got[0], cookies))
		if diff != "" {
			t.Errorf("to %s: downloaded files differ from the attachments:\n%.2000s\n%.3000s", address, diff, got[0])
		}
		if bytes.Contains(got[0], []byte(base64.StdEncoding.EncodeToString(attached["plan.pdf"])[:60])) {
			t.Errorf("to %s: the attachment is still in the message", address)
		}
	}
	check(t, cluster.Verify(ctx))
}
