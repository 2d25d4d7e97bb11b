//go:build external

package mailservers

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	gosmtp "github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/internal/testutil/daemon"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/netlab"
)

// In these tests, the output of "valise config" goes into the mail servers' files without any change.

func TestPrintedSettingsServeARemotePostfixWhileANodeDies(t *testing.T) {
	t.Parallel()
	s := startRemoteSetup(t)
	s.setFilters(s.remoteFilter("lmtp"))
	s.startPostfix(mailSite, s.printedPostfixSettings("lmtp"), nil)
	s.checkPorts()
	s.wantOnlyNodesToRelay()

	s.wantDelivered(s.sendAndInterrupt(func() { s.KillNodes(0) }))

	// The node that Postfix tries first does not even refuse connections.
	s.lab.Isolate(nodeSites[0])
	s.wantDelivered(s.send(s.dial("587"), 300<<10))

	// Both remaining nodes defer the next message, and only one of them tells its sender.
	s.valise(1, "account quota", remoteSender, "1MiB")
	held := s.send(s.dial("587"), 300<<10)
	eventually(t, s.ctx, "the notice", func() error { return wantCount(s.notices(), 1) })
	s.valise(1, "account quota", remoteSender, "1GiB")
	s.wantDelivered(held)
	check(t, wantCount(s.notices(), 1))
}

func TestEveryOtherPrintedFormWorks(t *testing.T) {
	t.Parallel()
	s := startRemoteSetup(t)

	s.run("remote milter", func(s *remoteSetup) {
		s.setFilters(node.Filter{Listen: "0.0.0.0:25025", Protocol: "milter", Direction: "out", Peers: s.remoteFilter("").Peers})
		s.startPostfix(mailSite, s.valise(0, "config postfix"), nil)
		s.checkPorts()
	})
	s.run("local proxy", func(s *remoteSetup) {
		dir := filepath.Join(daemon.TempDir(s.t), "valise")
		s.shell("install -d -g postfix -m 2750 " + dir)
		s.setFilters(node.Filter{
			Listen: "unix:" + dir + "/out", Protocol: "smtp", Direction: "out", Login: "received", NextHop: "127.0.0.1:10026",
		})
		s.startPostfix(nodeSites[0], s.valise(0, "config postfix"), nil)
		s.checkPorts()
	})
	s.run("remote incoming filter", testRemoteIncomingFilter)
	s.run("remote SMTP filter", testRemoteSMTPFilter) // the last, because it kills nodes
}

func testRemoteSMTPFilter(s *remoteSetup) {
	s.setFilters(s.remoteFilter("smtp"))
	// These settings are meant for mail that leaves the organisation.
	s.startPostfix(mailSite, s.printedPostfixSettings("smtp"), map[string]string{
		"smtp_header_checks":   "regexp:{ {/^Received:.*Authenticated sender/ IGNORE} }",
		"smtp_tls_wrappermode": "yes",
		"smtp_fallback_relay":  "[127.0.0.1]:25",
	})
	s.checkPorts()
	s.wantOnlyNodesToRelay()
	s.wantDelivered(s.sendAndInterrupt(func() { s.KillNodes(0) }))

	s.KillNodes(1, 2)
	s.send(s.dial("587"), 300<<10)
	eventually(s.t, s.ctx, "the message to wait for the nodes, instead of going to the fallback relay", func() error {
		queue := run(s.t, s.ctx, "", daemon.Program(s.t, "postfix", "postqueue"), "-c", filepath.Join(s.postfix.dir, "conf"), "-j")
		if !strings.Contains(queue, "25025: Connection refused") {
			return fmt.Errorf("the queue has %s", queue)
		}
		return nil
	})
}

func testRemoteIncomingFilter(s *remoteSetup) {
	incoming := s.remoteFilter("lmtp")
	incoming.Listen = "0.0.0.0:25024"
	incoming.Direction = "in"
	incoming.Login = ""
	incoming.NextHop = "lmtp:" + s.lab.Address(mailSite) + ":24"
	s.setFilters(s.remoteFilter("lmtp"), incoming)

	dovecotConf, postfixConf, _ := strings.Cut(s.valise(0, "config dovecot"), "# Postfix's main.cf\n")
	mainConf, masterConf, _ := strings.Cut(postfixConf, "# Postfix's master.cf\n")
	inbox := s.startRemoteDovecot(dovecotConf)
	_, transport, _ := strings.Cut(strings.TrimSpace(mainConf), "virtual_transport = ")
	s.startPostfix(mailSite, masterConf, map[string]string{
		"virtual_transport": transport, "virtual_mailbox_domains": "example.org", "virtual_mailbox_maps": "static:x",
	})

	s.wantDefaultLimitAtPort25()
	client := gosmtp.NewClient(s.dial("25"))
	defer client.Close()
	message := compose(recipient, files{"plan.pdf": random(300 << 10)})
	check(s.t, client.SendMail(recipient, []string{remoteSender}, bytes.NewReader(message)))
	var delivered []string
	eventually(s.t, s.ctx, "the message in Dovecot's mailbox", func() error {
		s.retryDeferred()
		delivered, _ = filepath.Glob(filepath.Join(inbox, "new", "*"))
		if len(delivered) == 0 {
			return errors.New("it is empty")
		}
		return nil
	})
	data, err := os.ReadFile(delivered[0])
	check(s.t, err)
	if len(testnet.Links(data)) == 0 {
		s.t.Errorf("the message has no link:\n%.2000s", data)
	}
}

// startRemoteDovecot starts Dovecot at mailSite, with settings appended to its configuration. It returns the maildir that gets
// all mail.
func (s *remoteSetup) startRemoteDovecot(settings string) (maildir string) {
	dir := daemon.TempDir(s.t)
	maildir = filepath.Join(dir, "mail")
	s.shell("install -d -o nobody " + maildir)
	conf := filepath.Join(dir, "dovecot.conf")
	check(s.t, os.WriteFile(conf, fmt.Appendf(nil, `
base_dir = %[1]s/run
state_dir = %[1]s/state
log_path = /dev/stderr
protocols =
ssl_cert = <%[2]s.pem
ssl_key = <%[2]s.key
mail_location = maildir:%[3]s
passdb {
 driver = static
}
userdb {
 driver = static
 args = uid=nobody gid=nogroup allow_all_users=yes
}
%[4]s`, dir, filepath.Join(s.certs, mailSite), maildir, settings), 0o644))
	program := daemon.Program(s.t, "dovecot-lmtpd", "dovecot")
	daemon.Serve(s.t, nil, "ip", "netns", "exec", s.lab.Namespace(mailSite), program, "-F", "-c", conf)
	return maildir
}

// checkPorts checks that ports 465 and 587 are filtered, and that only they accept large messages.
func (s *remoteSetup) checkPorts() {
	s.t.Helper()
	s.wantDefaultLimitAtPort25()
	s.wantDelivered(s.send(tls.Client(s.dial("465"), &tls.Config{InsecureSkipVerify: true}), postfixSizeLimit))
	s.wantDelivered(s.send(s.dial("587"), 300<<10))
}

func (s *remoteSetup) wantDefaultLimitAtPort25() {
	s.t.Helper()
	client := gosmtp.NewClient(s.dial("25"))
	if limit, _ := client.MaxMessageSize(); limit != postfixSizeLimit {
		s.t.Errorf("port 25 accepts %d bytes, want %d", limit, postfixSizeLimit)
	}
	check(s.t, client.Quit())
}

func (s *remoteSetup) wantOnlyNodesToRelay() {
	s.t.Helper()
	client, err := gosmtp.NewClientStartTLS(s.dial("10026"), &tls.Config{InsecureSkipVerify: true})
	check(s.t, err)
	defer client.Close()
	err = client.SendMail(remoteSender, []string{recipient}, bytes.NewReader(compose(remoteSender, nil)))
	if !strings.Contains(fmt.Sprint(err), "Access denied") {
		s.t.Errorf("a machine that is not a node relays through port 10026: got %v", err)
	}
}

// sendAndInterrupt submits a large message, and calls interrupt when Postfix has passed its beginning to a node.
func (s *remoteSetup) sendAndInterrupt(interrupt func()) sentMail {
	s.t.Helper()
	const size, beginning = 12 << 20, 2 << 20
	s.lab.SetLink(s.t, mailSite, netlab.Link{Up: 20 * netlab.Mbit})
	defer s.lab.SetLink(s.t, mailSite, netlab.Link{})

	before := s.lab.Sent(mailSite)
	sent := s.send(s.dial("587"), size)
	eventually(s.t, s.ctx, "the beginning of the transfer", func() error {
		if passed := s.lab.Sent(mailSite) - before; passed < beginning {
			return fmt.Errorf("only %d bytes have been sent", passed)
		}
		return nil
	})
	interrupt()
	return sent
}

// notices returns the notices about the quota.
func (s *remoteSetup) notices() []testnet.ReceivedMessage {
	return slices.DeleteFunc(s.Mail.Messages(), func(m testnet.ReceivedMessage) bool {
		return m.To[0] != remoteSender || !bytes.Contains(m.Data, []byte("Its attachments do not fit"))
	})
}
