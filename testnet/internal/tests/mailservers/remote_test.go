//go:build external

package mailservers

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-sasl"
	gosmtp "github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/internal/testutil/daemon"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/netlab"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

const (
	postfixSite      = "mail"
	postfixSizeLimit = 10240000 // its default
	remoteSender     = "ann@example.org"
)

var nodeSites = []string{"berlin", "paris", "rome"}

// A remoteSetup has Postfix and three nodes, each in its own network namespace.
type remoteSetup struct {
	*proctest.Cluster
	t       *testing.T
	ctx     context.Context
	lab     *netlab.Lab
	certs   string // a directory, which is also every machine's trust store
	dovecot *dovecot
	postfix *postfix
}

// The output of "valise config postfix" goes into master.cf without any change.
func TestPrintedSettingsServeARemotePostfixWhileANodeDies(t *testing.T) {
	t.Parallel()
	s := startRemoteSetup(t)

	smtpClient := gosmtp.NewClient(s.dial("25"))
	if limit, _ := smtpClient.MaxMessageSize(); limit != postfixSizeLimit {
		t.Errorf("port 25 accepts %d bytes, want %d", limit, postfixSizeLimit)
	}
	check(t, smtpClient.Quit())
	untrustedClient, err := gosmtp.NewClientStartTLS(s.dial("10026"), &tls.Config{InsecureSkipVerify: true})
	check(t, err)
	err = untrustedClient.SendMail(remoteSender, []string{recipient}, bytes.NewReader(compose(remoteSender, nil)))
	if !strings.Contains(fmt.Sprint(err), "Access denied") {
		t.Errorf("a machine that is not a node relays through port 10026: got %v", err)
	}
	untrustedClient.Close()

	s.send(tls.Client(s.dial("465"), &tls.Config{InsecureSkipVerify: true}), postfixSizeLimit)
	s.waitForLinkedMessages(1)

	// The node that Postfix tries first does not even refuse connections.
	s.lab.Isolate(nodeSites[0])
	s.KillNodes(0)
	s.send(s.dial("587"), 300<<10)
	s.waitForLinkedMessages(2)

	// Both remaining nodes defer the next message, and only one of them tells its sender.
	s.valise(1, "account quota", remoteSender, "1MiB")
	s.send(s.dial("587"), 300<<10)
	eventually(t, s.ctx, "the notice", func() error { return wantCount(s.notices(), 1) })
	s.valise(1, "account quota", remoteSender, "1GiB")
	s.waitForLinkedMessages(3)
	check(t, wantCount(s.notices(), 1))
}

func startRemoteSetup(t *testing.T) *remoteSetup {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	s := &remoteSetup{t: t, ctx: ctx, certs: daemon.TempDir(t), dovecot: startDovecot(t)}
	s.lab = netlab.New(t, append([]string{postfixSite}, nodeSites...)...)
	s.lab.ExposeMail(t, s.dovecot.Auth)
	s.Cluster = proctest.StartWith(t, ctx, proctest.Binary(t), s.lab, nodeSites, len(nodeSites))
	s.valise(0, "account add", remoteSender)
	s.valise(0, "sharing policy", "--max-expiry", "365d") // rules out the mail fallback

	s.certify(postfixSite, "IP:"+s.lab.Address(postfixSite))
	for i, site := range nodeSites {
		s.certify(site, "DNS:"+site+".example.org")
		s.addFilter(i)
	}
	s.shell("cat *.pem >ca-certificates.crt")
	s.shell(regexp.MustCompile(`openssl .*`).FindString(s.valise(0, "config postfix")))
	for i, d := range s.Daemons {
		s.StopNode(t, i)
		d.Env = append(d.Env, "SSL_CERT_FILE="+filepath.Join(s.certs, "ca-certificates.crt"))
	}
	for i := range s.Daemons {
		s.StartNode(t, i)
	}
	s.WaitReady(t, ctx)
	s.WaitStatus(t, ctx, 0, "to know all filters", func(status api.Status) bool {
		return !slices.ContainsFunc(status.Members, func(m api.MemberStatus) bool { return m.MailFilter.Address == "" })
	})

	s.postfix = startPostfix(t, postfixConfig{
		Next:   recipientMX(s.Mail),
		Master: []string{s.valise(0, "config postfix")},
		Files:  []string{filepath.Join(s.certs, "valise.crt"), filepath.Join(s.certs, "valise.key")},
		Main: map[string]string{
			"inet_interfaces":       "all",
			"message_size_limit":    fmt.Sprint(postfixSizeLimit),
			"smtpd_peername_lookup": "no",
			"smtpd_sasl_path":       "inet:" + s.dovecot.Auth,
			"smtpd_tls_cert_file":   filepath.Join(s.certs, postfixSite+".pem"),
			"smtpd_tls_key_file":    filepath.Join(s.certs, postfixSite+".key"),
		},
		// "ip netns exec" also gives the command its own mounts.
		Wrapper: []string{
			"ip", "netns", "exec", s.lab.Namespace(postfixSite), "sh", "-c", `mount --bind "$0" /etc/ssl/certs && exec "$@"`, s.certs,
		},
	})
	return s
}

func (s *remoteSetup) shell(script string) {
	s.t.Helper()
	s.Run(s.t, s.ctx, "", "sh", "-c", `cd "$0" && `+script, s.certs)
}

func (s *remoteSetup) certify(name, subjectAltName string) {
	s.shell(fmt.Sprintf("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=%[1]s "+
		"-addext subjectAltName=%[2]s -keyout %[1]s.key -out %[1]s.pem", name, subjectAltName))
}

func (s *remoteSetup) addFilter(i int) {
	file := filepath.Join(s.Daemons[i].Dir, node.ConfigName)
	cfg, err := node.LoadConfig(file)
	check(s.t, err)
	cfg.TLS.Cert = filepath.Join(s.certs, nodeSites[i]+".pem")
	cfg.TLS.Key = filepath.Join(s.certs, nodeSites[i]+".key")
	var text bytes.Buffer
	check(s.t, cfg.WriteTOML(&text))
	fmt.Fprintf(&text, `
[[mail.filter]]
listen = "0.0.0.0:25025"
protocol = "lmtp"
direction = "out"
login = "received"
next-hop = "%[1]s:10026"
peers = ["%[1]s/32"]
client-ca = "%[2]s/valise.crt"
`, s.lab.Address(postfixSite), s.certs)
	check(s.t, os.WriteFile(file, text.Bytes(), 0o600))
}

// valise runs a command in the network namespace of node i.
func (s *remoteSetup) valise(i int, command string, args ...string) string {
	s.t.Helper()
	inNamespace := []string{"netns", "exec", s.lab.Namespace(nodeSites[i]), s.Binary}
	return s.Run(s.t, s.ctx, "", "ip", slices.Concat(inNamespace, strings.Fields(command), []string{"--dir", s.Daemons[i].Dir}, args)...)
}

// dial connects to a port of Postfix from its own machine.
func (s *remoteSetup) dial(port string) (conn net.Conn) {
	s.t.Helper()
	eventually(s.t, s.ctx, "port "+port, func() (err error) {
		conn, err = s.lab.Dial(postfixSite, net.JoinHostPort(s.lab.Address(postfixSite), port), time.Minute)
		return err
	})
	return conn
}

func (s *remoteSetup) send(conn net.Conn, attachmentSize int) {
	s.t.Helper()
	client := gosmtp.NewClient(conn)
	defer client.Close()
	check(s.t, client.Auth(sasl.NewPlainClient("", remoteSender, s.dovecot.Password)))
	message := compose(remoteSender, files{"plan.pdf": random(attachmentSize)})
	check(s.t, client.SendMail(remoteSender, []string{recipient}, bytes.NewReader(message)))
}

// waitForLinkedMessages makes Postfix retry what the nodes defer, for example during an election.
func (s *remoteSetup) waitForLinkedMessages(want int) {
	s.t.Helper()
	postqueue := daemon.Program(s.t, "postfix", "postqueue")
	eventually(s.t, s.ctx, "a message with a link", func() error {
		if deferred, _ := filepath.Glob(filepath.Join(s.postfix.dir, "queue/deferred/*/*")); len(deferred) > 0 {
			run(s.t, s.ctx, "", postqueue, "-c", filepath.Join(s.postfix.dir, "conf"), "-f")
		}
		linked := slices.DeleteFunc(s.Mail.Messages(), func(m testnet.ReceivedMessage) bool {
			return m.To[0] != recipient || len(testnet.Links(m.Data)) == 0
		})
		return wantCount(linked, want)
	})
}

// notices returns the notices about the quota.
func (s *remoteSetup) notices() []testnet.ReceivedMessage {
	return slices.DeleteFunc(s.Mail.Messages(), func(m testnet.ReceivedMessage) bool {
		return m.To[0] != remoteSender || !bytes.Contains(m.Data, []byte("Its attachments do not fit"))
	})
}

func wantCount(messages []testnet.ReceivedMessage, want int) error {
	if len(messages) != want {
		return fmt.Errorf("got %d messages, want %d", len(messages), want)
	}
	return nil
}
