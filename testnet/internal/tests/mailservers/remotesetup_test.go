//go:build external

package mailservers

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-sasl"
	gosmtp "github.com/emersion/go-smtp"
	"github.com/pelletier/go-toml/v2"

	"github.com/valise-mail/valise/internal/testutil/daemon"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/netlab"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

const (
	mailSite         = "mail"
	postfixSizeLimit = 10240000 // its default
	remoteSender     = "ann@example.org"
)

var nodeSites = []string{"berlin", "paris", "rome"}

// A remoteSetup has a machine for the mail servers and three nodes, each in its own network namespace.
type remoteSetup struct {
	*proctest.Cluster
	t           *testing.T
	ctx         context.Context
	lab         *netlab.Lab
	certs       string   // a directory, which is also every machine's trust store
	dovecot     *dovecot // checks the logins
	postfix     *postfix
	postfixSite string
}

// startRemoteSetup starts the nodes, without filters.
func startRemoteSetup(t *testing.T) *remoteSetup {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	s := &remoteSetup{t: t, ctx: ctx, certs: daemon.TempDir(t), dovecot: startDovecot(t)}
	s.lab = netlab.New(t, append([]string{mailSite}, nodeSites...)...)
	s.lab.ExposeMail(t, s.dovecot.Auth)
	s.Cluster = proctest.StartWith(t, ctx, proctest.Binary(t), s.lab, nodeSites, len(nodeSites))
	s.valise(0, "account add", remoteSender)
	s.valise(0, "sharing policy", "--max-expiry", "365d") // rules out the mail fallback

	s.certify(mailSite, "IP:"+s.lab.Address(mailSite))
	for i, site := range nodeSites {
		s.certify(site, "DNS:"+site+".example.org")
		s.Daemons[i].Env = append(s.Daemons[i].Env, "SSL_CERT_FILE="+filepath.Join(s.certs, "ca-certificates.crt"))
	}
	s.shell("cat *.pem >ca-certificates.crt")
	return s
}

// run runs a subtest that shares the nodes. The mail servers that it starts end with it.
func (s remoteSetup) run(name string, test func(s *remoteSetup)) {
	s.t.Run(name, func(t *testing.T) {
		s.t = t
		test(&s)
	})
}

func (s *remoteSetup) shell(script string) {
	s.t.Helper()
	s.Run(s.t, s.ctx, "", "sh", "-c", `cd "$0" && `+script, s.certs)
}

func (s *remoteSetup) certify(name, subjectAltName string) {
	s.shell(fmt.Sprintf("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=%[1]s "+
		"-addext subjectAltName=%[2]s -keyout %[1]s.key -out %[1]s.pem", name, subjectAltName))
}

// remoteFilter returns a filter for outgoing mail that serves the Postfix at mailSite.
func (s *remoteSetup) remoteFilter(protocol string) node.Filter {
	return node.Filter{
		Listen: "0.0.0.0:25025", Protocol: protocol, Direction: "out", Login: "received",
		NextHop:  s.lab.Address(mailSite) + ":10026",
		Peers:    []string{s.lab.Address(mailSite) + "/32"},
		ClientCA: filepath.Join(s.certs, "valise.crt"),
	}
}

// setFilters restarts all nodes with certificates and the given filters. If Postfix needs a client certificate, setFilters creates it
// with the printed command.
func (s *remoteSetup) setFilters(filters ...node.Filter) {
	for i := range nodeSites {
		s.changeConfig(i, func(c *node.Config) {
			c.TLS.Cert = filepath.Join(s.certs, nodeSites[i]+".pem")
			c.TLS.Key = filepath.Join(s.certs, nodeSites[i]+".key")
			c.Mail.Filters = slices.DeleteFunc(slices.Clone(filters), func(f node.Filter) bool {
				return i > 0 && strings.HasPrefix(f.Listen, "unix:") // the nodes share one file system
			})
		})
	}
	if _, err := os.Stat(filepath.Join(s.certs, "valise.crt")); err != nil && filters[0].ClientCA != "" {
		s.shell(regexp.MustCompile(`openssl .*`).FindString(s.valise(0, "config postfix")))
	}

	for i := range nodeSites {
		s.StopNode(s.t, i)
	}
	for i := range nodeSites {
		s.StartNode(s.t, i)
	}
	s.WaitReady(s.t, s.ctx)
}

// printedPostfixSettings returns the output of "valise config postfix" on the first node, once that knows the others' filters.
func (s *remoteSetup) printedPostfixSettings(protocol string) string {
	s.WaitStatus(s.t, s.ctx, 0, "to know all filters", func(status api.Status) bool {
		return !slices.ContainsFunc(status.Members, func(m api.MemberStatus) bool { return m.MailFilter.Protocol != protocol })
	})
	return s.valise(0, "config postfix")
}

func (s *remoteSetup) changeConfig(i int, change func(*node.Config)) {
	file := filepath.Join(s.Daemons[i].Dir, node.ConfigName)
	cfg, err := node.LoadConfig(file)
	check(s.t, err)
	change(&cfg)
	var text bytes.Buffer
	check(s.t, cfg.WriteTOML(&text))
	for _, f := range cfg.Mail.Filters { // WriteTOML turns them into comments
		text.WriteString("[[mail.filter]]\n")
		check(s.t, toml.NewEncoder(&text).Encode(f))
	}
	check(s.t, os.WriteFile(file, text.Bytes(), 0o600))
}

// startPostfix starts Postfix at a site, with master appended to master.cf, and with additional settings in main.cf.
func (s *remoteSetup) startPostfix(site, master string, main map[string]string) {
	config := postfixConfig{
		Next: "internet" + strings.TrimPrefix(recipientMX(s.Mail), "smtp"),
		// This transport stands for the rest of the world, whatever main.cf says about the SMTP client.
		Master: []string{"internet unix - - n - - smtp -o smtp_tls_wrappermode=no", master},
		Main: map[string]string{
			"inet_interfaces":       "all",
			"message_size_limit":    fmt.Sprint(postfixSizeLimit),
			"smtpd_peername_lookup": "no",
			"smtpd_sasl_path":       "inet:" + s.dovecot.Auth,
			"smtpd_tls_cert_file":   filepath.Join(s.certs, mailSite+".pem"),
			"smtpd_tls_key_file":    filepath.Join(s.certs, mailSite+".key"),
		},
		// "ip netns exec" also gives the command its own mounts.
		Wrapper: []string{
			"ip", "netns", "exec", s.lab.Namespace(site), "sh", "-c", `mount --bind "$0" /etc/ssl/certs && exec "$@"`, s.certs,
		},
	}
	config.Files, _ = filepath.Glob(filepath.Join(s.certs, "valise.*"))
	maps.Copy(config.Main, main)
	s.postfix = startPostfix(s.t, config)
	s.postfixSite = site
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
		conn, err = s.lab.Dial(s.postfixSite, net.JoinHostPort(s.lab.Address(s.postfixSite), port), time.Minute)
		return err
	})
	return conn
}

// A sentMail is a message with one attachment.
type sentMail struct {
	idField    []byte // its Message-ID
	attachment []byte
}

var messageIDField = regexp.MustCompile(`Message-ID: <.*>`)

// send logs in, and submits a message.
func (s *remoteSetup) send(conn net.Conn, attachmentSize int) sentMail {
	s.t.Helper()
	client := gosmtp.NewClient(conn)
	defer client.Close()
	check(s.t, client.Auth(sasl.NewPlainClient("", remoteSender, s.dovecot.Password)))
	attachment := random(attachmentSize)
	message := compose(remoteSender, files{"plan.pdf": attachment})
	check(s.t, client.SendMail(remoteSender, []string{recipient}, bytes.NewReader(message)))
	return sentMail{idField: messageIDField.Find(message), attachment: attachment}
}

// retryDeferred makes Postfix retry what the nodes have deferred, for example during an election.
func (s *remoteSetup) retryDeferred() {
	if deferred, _ := filepath.Glob(filepath.Join(s.postfix.dir, "queue/deferred/*/*")); len(deferred) > 0 {
		run(s.t, s.ctx, "", daemon.Program(s.t, "postfix", "postqueue"), "-c", filepath.Join(s.postfix.dir, "conf"), "-f")
	}
}

func (s *remoteSetup) copiesOf(sent sentMail) []testnet.ReceivedMessage {
	return slices.DeleteFunc(s.Mail.Messages(), func(m testnet.ReceivedMessage) bool {
		return m.To[0] != recipient || !bytes.Contains(m.Data, sent.idField)
	})
}

// wantDelivered waits until the recipient has the message, and downloads its attachment from the last node.
func (s *remoteSetup) wantDelivered(sent sentMail) {
	s.t.Helper()
	eventually(s.t, s.ctx, "the message", func() error {
		s.retryDeferred()
		return wantCount(s.copiesOf(sent), 1)
	})
	links := testnet.Links(s.copiesOf(sent)[0].Data)
	if len(links) == 0 {
		s.t.Fatal("the message has no link")
	}

	eventually(s.t, s.ctx, "the download", func() error {
		data, err := s.download(links[0])
		if err == nil && !bytes.Equal(data, sent.attachment) {
			return fmt.Errorf("got %.200q, want the attachment", data)
		}
		return err
	})
}

// download requests a link from the last node, whichever node issued it.
func (s *remoteSetup) download(link string) ([]byte, error) {
	last := len(nodeSites) - 1
	target, err := url.Parse(link)
	if err != nil {
		return nil, err
	}
	target.Scheme = "https"
	target.Host = s.Host(last).Config().Listen.Files
	client := http.Client{
		Timeout:   time.Minute,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true},
	}
	resp, err := client.Get(target.String())
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(resp.Body)
}

func wantCount(messages []testnet.ReceivedMessage, want int) error {
	if len(messages) != want {
		return fmt.Errorf("got %d messages, want %d", len(messages), want)
	}
	return nil
}
