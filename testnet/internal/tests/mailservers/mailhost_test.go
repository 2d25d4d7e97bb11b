//go:build external

package mailservers

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/daemon"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

const (
	ourTenant   = "11111111-2222-3333-4444-555555555555"
	otherTenant = "99999999-2222-3333-4444-555555555555"
	ourSecret   = "0123456789abcdef0123456789abcdef"
)

// A mailHost is a Postfix that plays Microsoft 365 or Google Workspace, with a Valise process as its connector. It routes
// every message without the marker to Valise, even one that comes from there, and delivers the others to the mail sink.
type mailHost struct {
	*proctest.Cluster
	t                  *testing.T
	ctx                context.Context
	dir                string // the node's data directory
	ourAddr, theirAddr string // where each tenant's users submit mail
	toValise, toHost   *tripwire
	postfix            *postfix
	delivered          int
}

func startMailHost(t *testing.T, kind string) *mailHost { return startMailHostWith(t, kind, "") }

// startMailHostWith delivers through a transport instead of to the mail sink, unless it is empty.
func startMailHostWith(t *testing.T, kind, transport string) *mailHost {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	h := &mailHost{Cluster: proctest.Start(t, ctx, []string{"berlin"}), t: t, ctx: ctx, ourAddr: daemon.FreeAddr(t), theirAddr: daemon.FreeAddr(t)}
	h.dir = h.Daemons[0].Dir
	connectorAddr, returnAddr := daemon.FreeAddr(t), daemon.FreeAddr(t)
	h.toValise, h.toHost = startTripwire(t, connectorAddr), startTripwire(t, returnAddr)

	// The host's certificate is not marked for client use. Postfix requires that of the node's.
	certs := daemon.TempDir(t)
	for file, name := range map[string]string{"node": "valise.example.org", "host": "mail.protection.outlook.com"} {
		usage := "extendedKeyUsage=serverAuth"
		if file == "node" {
			usage += ",clientAuth"
		}
		run(t, ctx, "", "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN="+name,
			"-addext", "subjectAltName=IP:127.0.0.1,DNS:"+name, "-addext", usage, "-keyout", certs+"/"+file+".key", "-out", certs+"/"+file+".pem")
	}

	// Start from the section that the command prints.
	section := strings.NewReplacer("0.0.0.0:25", connectorAddr, "YOUR-TENANT-ID", ourTenant, "peers = []", `peers = ["127.0.0.0/8"]`,
		"YOUR-DOMAIN.mail.protection.outlook.com:25", h.toHost.addr, "# user", "user", "# password", "password").Replace(h.valise("config", kind))
	postfix := h.postfixConfig(kind, certs, returnAddr, cmp.Or(transport, recipientMX(h.Mail)))
	if kind == "google" {
		dovecot := startDovecot(t)
		postfix.Main["smtpd_sasl_type"], postfix.Main["smtpd_sasl_path"] = "dovecot", "inet:"+dovecot.Auth
		section += fmt.Sprintf("next-hop = %q\n", h.toHost.addr)
		h.write("relay-password", dovecot.Password+"\n")
	}
	h.postfix = startPostfix(t, postfix)

	h.StopNode(t, 0)
	cfg, err := node.LoadConfig(filepath.Join(h.dir, node.ConfigName))
	check(t, err)
	cfg.Mail.Hostname = "valise.example.org"
	cfg.TLS.Cert, cfg.TLS.Key = certs+"/node.pem", certs+"/node.key"
	var text strings.Builder
	check(t, cfg.WriteTOML(&text))
	h.write(node.ConfigName, text.String()+section)
	h.write("connector-secrets", ourSecret)
	h.Daemons[0].Env = append(h.Daemons[0].Env, "SSL_CERT_FILE="+certs+"/host.pem")
	h.StartNode(t, 0)
	h.WaitReady(t, ctx)
	return h
}

func (h *mailHost) postfixConfig(kind, certs, returnAddr, transport string) postfixConfig {
	rule := func(field, tenant string) (restrictions string) {
		fields := []string{field}
		if kind == "microsoft365" {
			fields = append(fields, "X-MS-Exchange-CrossTenant-id: "+tenant, "X-MS-Exchange-CrossTenant-AuthAs: Internal")
		}
		for _, field := range fields {
			restrictions += "check_client_access static:{PREPEND " + field + "}, "
		}
		return restrictions
	}
	authentication, clientCert := " -o smtpd_sasl_auth_enable=yes", ""
	if kind == "microsoft365" {
		authentication = " -o smtpd_tls_req_ccert=yes"
		clientCert = " -o smtp_tls_chain_files=$smtpd_tls_chain_files"
	}
	return postfixConfig{
		Next:         transport,
		TrustedRelay: true, // returnAddr authenticates the connector, which may then send as any user
		Main: map[string]string{
			"content_filter":        "valise" + strings.TrimPrefix(smtp(h.toValise.addr), "smtp"),
			"header_checks":         "regexp:{ {/^X-Valise-Processed: true/ FILTER " + transport + "} }",
			"our_rule":              rule("X-Valise-Secret: "+ourSecret, ourTenant),
			"their_rule":            rule("X-Other: rule", otherTenant),
			"unknown_user":          "check_recipient_access inline:{ {nobody@example.org = 550 5.1.1 no such user}, {busy@example.org = 452 4.5.3 later} }",
			"smtpd_tls_chain_files": certs + "/host.key, " + certs + "/host.pem",
			"smtpd_tls_CAfile":      certs + "/node.pem",
			"smtp_tls_CAfile":       certs + "/node.pem",
			"smtputf8_enable":       "no",
		},
		Master: []string{
			h.ourAddr + " inet n - n - - smtpd -o smtpd_data_restrictions=$our_rule",
			h.theirAddr + " inet n - n - - smtpd -o smtpd_data_restrictions=$their_rule",
			"valise unix - - n - - smtp -o smtp_tls_security_level=secure -o smtp_tls_secure_cert_match=valise.example.org" + clientCert,
			returnAddr + " inet n - n - - smtpd -o smtpd_tls_security_level=encrypt -o smtpd_recipient_restrictions=$unknown_user" + authentication,
			" -o smtpd_relay_restrictions=permit_tls_all_clientcerts,permit_sasl_authenticated,reject",
		},
	}
}

func (h *mailHost) write(name, text string) {
	check(h.t, os.WriteFile(filepath.Join(h.dir, name), []byte(text), 0o600))
}

func (h *mailHost) valise(args ...string) string {
	return h.Run(h.t, h.ctx, "", h.Binary, append(args, "--dir", h.dir)...)
}

func (h *mailHost) send(from string, message []byte, others ...string) {
	h.t.Helper()
	check(h.t, submit(h.t, h.ourAddr, "", "", from, append(others, recipient), message))
}

// retryUntilDelivered flushes the queue until a message leaves the host. A short backoff time would not do: if a retry finds
// the queue file still locked, Postfix postpones the message.
func (h *mailHost) retryUntilDelivered() {
	for h.ctx.Err() == nil {
		h.postqueue("-f")
		ctx, cancel := context.WithTimeout(h.ctx, time.Second)
		_, err := h.Mail.Next(ctx, h.delivered)
		cancel()
		if err == nil {
			return
		}
	}
}

func (h *mailHost) postqueue(flag string) string {
	return run(h.t, h.ctx, "", daemon.Program(h.t, "postfix", "postqueue"), "-c", filepath.Join(h.postfix.dir, "conf"), flag)
}

// next returns the next message that leaves the host.
func (h *mailHost) next() string {
	h.t.Helper()
	m, err := h.Mail.Next(h.ctx, h.delivered)
	check(h.t, err)
	h.delivered++
	if strings.Contains(string(m.Data), ourSecret) {
		h.t.Errorf("the secret has leaked:\n%.2000s", m.Data)
	}
	return string(m.Data)
}

func (h *mailHost) waitForLog(pattern string) {
	eventually(h.t, h.ctx, "the log", func() error {
		if log, _ := os.ReadFile(h.LogFile(0)); !regexp.MustCompile(pattern).Match(log) {
			return fmt.Errorf("no line matches %q", pattern)
		}
		return nil
	})
}

// A tripwire forwards TCP connections. It can run an action in the middle of a large message.
type tripwire struct {
	addr   string
	down   atomic.Bool
	action atomic.Pointer[func()] // runs once, when a client has sent a megabyte
}

func startTripwire(t *testing.T, target string) *tripwire {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { l.Close() })
	w := &tripwire{addr: l.Addr().String()}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			go w.forward(client, target)
		}
	}()
	return w
}

func (w *tripwire) forward(client net.Conn, target string) {
	defer client.Close()
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer server.Close()
	if w.down.Load() {
		return
	}
	go func() {
		_, _ = io.Copy(client, server)
		client.Close()
	}()
	for {
		if _, err := io.CopyN(server, client, 1<<20); err != nil {
			return
		}
		if action := w.action.Swap(nil); action != nil {
			(*action)()
			return
		}
	}
}
