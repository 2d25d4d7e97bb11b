package mailgw

import (
	"crypto/tls"
	"encoding/base64"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/mailgw/internal/redact"
	"github.com/valise-mail/valise/mailgw/message"
)

const (
	oldSecret, newSecret = "0123456789abcdef0123456789abcdef", "fedcba9876543210fedcba9876543210"

	secretLine = "x-valise-secret:\r\n " + newSecret + "\r\n"
	tenantLine = "X-MS-Exchange-CrossTenant-id: OURS\r\n"
)

type connectorTest struct {
	*testing.T
	hop       *fakeHop
	backend   *fakeBackend
	addr      string
	clientTLS *tls.Config
}

func startConnector(t *testing.T, options hopOptions, changes ...func(*Port, *fakeBackend)) *connectorTest {
	serverTLS, serverCA := testCA(t, "gw.example.org")
	hostTLS, hostCA := testCA(t, "host.example.com")
	c := &connectorTest{T: t, hop: newFakeHop(t, options)}
	c.backend = newFakeBackend(c.hop)
	c.clientTLS = &tls.Config{RootCAs: serverCA, ServerName: "gw.example.org", Certificates: hostTLS.Certificates}
	port := Port{Direction: Out, NextHop: c.hop.asRelay(), ClientCAs: hostCA, Connector: &Connector{
		Secrets: func() ([]string, error) { return []string{oldSecret, newSecret}, nil },
		Tenant:  "ours", ClientName: "host.example.com", Domains: []string{"example.org"}, DSN: true,
	}}
	for _, change := range changes {
		change(&port, c.backend)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.OK(t, err)
	c.addr = servePort(t, c.backend, l, port, func(c *Config) { c.TLS, c.Threshold = serverTLS, 100 })
	return c
}

func (c *connectorTest) connect() *client {
	plain := dial(c.T, c.addr).greet()
	plain.expect("220", "STARTTLS")
	secure := newClient(c.T, tls.Client(plain.Conn, c.clientTLS))
	secure.expect("250", "EHLO host.example.com")
	return secure
}

// send returns the messages that reach the next hop as a result.
func (c *connectorTest) send(want, from, text string) []deliveredMessage {
	c.Helper()
	before := len(c.hop.mails())
	host := c.connect()
	defer host.Close()
	host.expect("250", "MAIL FROM:<%s>", from)
	host.expect("250", "RCPT TO:<bob@example.net>")
	host.expect("250", "RCPT TO:<carl@example.com>")
	reply := host.sendBDAT(text)
	if !strings.HasPrefix(reply, want) {
		c.Fatalf("got the reply %q, want %s", reply, want)
	}
	mails := c.hop.mails()[before:]
	for _, m := range mails {
		if strings.Contains(m.data, oldSecret) || strings.Contains(m.data, newSecret) || strings.Count(m.data, markerLine) != 1 {
			c.Errorf("want one marker and no secret:\n%s", m.data)
		}
	}
	return mails
}

func TestConnectorNeverContactsTheNextHopForOthers(t *testing.T) {
	t.Parallel()
	c := startConnector(t, hopOptions{})
	const otherTenant = tenantField + ": theirs\r\n"
	for header, want := range map[string]string{
		"":                                    "550 5.7.1",
		otherTenant + SecretField + ": x\r\n": "550 5.7.1",
		"\r\n" + secretLine + tenantLine:      "550 5.7.1",
		secretLine:                            "451 4.7.1",
		secretLine + otherTenant:              "451 4.7.1",
		secretLine + tenantLine + otherTenant: "451 4.7.1",
		tenantLine:                            "451 4.7.1",
		tenantLine + SecretField + ":\r\n":    "451 4.7.1",
	} {
		c.send(want, "ann@example.org", header+messageWithAttachment(1000))
	}
	c.connect().expect("451", "XFORWARD NAME=other")
	if c.hop.connCount() > 0 || c.backend.storedBytes() > 0 {
		t.Errorf("%d connections to the next hop, %d bytes stored", c.hop.connCount(), c.backend.storedBytes())
	}
}

func TestConnectorChecksEachMessageOfAConnection(t *testing.T) {
	t.Parallel()
	c := startConnector(t, hopOptions{})
	host := c.connect()
	for _, header := range []string{secretLine + tenantLine, "", SecretField + ": " + oldSecret + "\r\n" + tenantLine} {
		if reply := host.sendEnvelope().sendDATA(header + messageWithAttachment(10)); strings.HasPrefix(reply, "250") != (header != "") {
			t.Errorf("header %q: %s", header, reply)
		}
	}
	if len(c.hop.mails()) != 2 || c.hop.connCount() != 1 {
		t.Errorf("%d messages on %d connections, want 2 on 1", len(c.hop.mails()), c.hop.connCount())
	}
}

func TestConnectorChecksTheHost(t *testing.T) {
	t.Parallel()
	const denied, mail = "451 4.7.1", "MAIL FROM:<ann@example.org>"
	_, otherCA := testCA(t, "host.example.com")
	for _, change := range []func(*Port, *fakeBackend){
		func(p *Port, _ *fakeBackend) { p.Connector.ClientName = "other.example.com" },
		func(p *Port, _ *fakeBackend) { p.ClientCAs = otherCA },
		func(p *Port, _ *fakeBackend) { p.Peers = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")} },
	} {
		startConnector(t, hopOptions{}, change).connect().expect(denied, mail)
	}
	c := startConnector(t, hopOptions{})
	dial(t, c.addr).greet().expect(denied, mail)
	c.clientTLS.Certificates = nil
	c.connect().expect(denied, mail)
}

func TestConnectorOnlyMarksMailWithoutAnOwner(t *testing.T) {
	t.Parallel()
	c := startConnector(t, hopOptions{})
	text := tenantLine + "Bcc: x@example.net\r\n" + messageWithAttachment(1000)
	for _, m := range []struct{ from, text string }{
		{"", text},
		{"shared-mailbox@example.org", text},
		{"outsider@example.net", text},
		{"ann@example.org", strings.Replace(text, "ann@example.org", "outsider@example.net", 1)},
		{"ann@example.org", "X-MS-Exchange-CrossTenant-AuthAs: Anonymous\r\n" + text},
	} {
		if got := c.send("250", m.from, secretLine+m.text)[0]; got.data != markerLine+m.text {
			t.Errorf("from <%s>:\n%s", m.from, got.data)
		}
	}
	c.send("250", "", secretLine+tenantLine+"\r\nThe original header was:\r\n"+secretLine)
}

func TestConnectorOverwritesEncodedCopiesOfTheSecret(t *testing.T) {
	t.Parallel()
	c := startConnector(t, hopOptions{})
	forwardedNotice := func(secret string) string {
		notice := "Content-Transfer-Encoding: quoted-printable\r\n\r\n" + secret[:9] + "=\r\n" + secret[9:] + "\r\n"
		return tenantLine + "Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n" + notice +
			"--b\r\nContent-Transfer-Encoding: base64\r\n\r\n" + base64.StdEncoding.EncodeToString([]byte(notice)) + "\r\n--b--\r\n"
	}
	got := c.send("250", "ann@example.org", secretLine+forwardedNotice(oldSecret))[0].data
	if want := forwardedNotice(strings.Repeat("*", len(oldSecret))); !strings.HasSuffix(got, want) {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestConnectorRemovesOnlyTheSignaturesThatTheHostReplaces(t *testing.T) {
	t.Parallel()
	c := startConnector(t, hopOptions{})
	const own = "ARC-Seal: i=1; d=microsoft.com\r\nARC-Message-Signature: i=1; d=microsoft.com\r\nDKIM-Signature: v=1;\r\n d=Example.org\r\n"
	large := messageWithAttachment(1000)
	for _, unchanged := range []string{
		own + messageWithAttachment(10),
		own + "DKIM-Signature: d=example.net\r\n" + large,
		own + strings.ReplaceAll(large, "report.pdf", "winmail.dat"),
	} {
		if got := c.send("250", "ann@example.org", secretLine+tenantLine+unchanged)[0].data; !strings.HasSuffix(got, unchanged) {
			t.Errorf("the message was changed:\n%s", got)
		}
	}
	got := c.send("250", "ann@example.org", secretLine+tenantLine+own+large)[0].data
	if strings.Contains(got, "ARC-") || strings.Contains(got, "DKIM") || c.backend.storedBytes() != 1000 {
		t.Errorf("want a link and no signature:\n%s", got)
	}
}

// The host would answer a permanent rejection with a bounce that quotes the secret.
func TestConnectorDefersOrBouncesInsteadOfRejecting(t *testing.T) {
	t.Parallel()
	const unknown = "550 5.1.1 no such user"
	rcpt := func(reply string) map[string]string { return map[string]string{"bob@example.net": reply} }
	at := func(stage, action string) map[string]string { return map[string]string{stage: action} }
	for name, test := range map[string]struct {
		hop                hopOptions
		storeErr           error
		reply              string
		delivered, bounced int // recipients
	}{
		"host down":         {hop: hopOptions{actions: at("greeting", "drop")}, reply: "451"},
		"sender denied":     {hop: hopOptions{actions: at("MAIL", "550 5.7.0 relay denied")}, reply: "451"},
		"relay denied":      {hop: hopOptions{actions: at("RCPT", "550 5.7.64 unknown tenant"), laterConns: []hopOptions{{}}}, reply: "451"},
		"daily limit":       {hop: hopOptions{actions: at("end", "550 5.4.5 limit"), laterConns: []hopOptions{{}}}, reply: "451"},
		"recipient delayed": {hop: hopOptions{rcptActions: rcpt("450 4.2.0 later")}, reply: "450"},
		"no quorum":         {storeErr: ErrNoQuorum, reply: "451"},
		"unknown recipient": {hop: hopOptions{rcptActions: rcpt(unknown)}, reply: "250", delivered: 1, bounced: 1},
		"content rejected":  {hop: hopOptions{actions: at("end", "552 5.7.0 blocked"), laterConns: []hopOptions{{}}}, reply: "250", bounced: 2},
		"quota":             {storeErr: errkind.ErrQuota, reply: "250", bounced: 2},
		"tenant's limit":    {hop: hopOptions{actions: at("DATA", "550 5.7.1 limit"), laterConns: []hopOptions{{}}}, reply: "451"},
		"all rejected":      {hop: hopOptions{actions: at("RCPT", "550 5.4.1 access denied")}, reply: "451"},
		"recipient blocked": {hop: hopOptions{rcptActions: rcpt("550 5.7.1 blocked")}, reply: "250", delivered: 1, bounced: 1},
		"bounce rejected": {
			hop: hopOptions{rcptActions: rcpt(unknown), laterConns: []hopOptions{{actions: at("end", "554 5.6.0 no")}, {}}}, reply: "451",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := startConnector(t, test.hop, func(_ *Port, b *fakeBackend) {
				if test.storeErr != nil {
					b.failAt, b.failErr = "Put", test.storeErr
				}
			})
			var delivered, bounced int
			for _, m := range c.send(test.reply, "ann@example.org", secretLine+tenantLine+messageWithAttachment(300_000)) {
				if failed := strings.Count(m.data, "Action: failed"); failed > 0 {
					bounced += failed
					if strings.Count(m.data, "Status: 5.") != failed || strings.Contains(m.data, "some recipients") != (test.delivered > 0) {
						t.Errorf("the bounce has the wrong status or subject:\n%s", m.data)
					}
				} else {
					delivered += len(m.to)
				}
			}
			if delivered != test.delivered || bounced != test.bounced {
				t.Errorf("%d delivered and %d bounced, want %d and %d", delivered, bounced, test.delivered, test.bounced)
			}
		})
	}
}

func TestConnectorSeparatesADeferredRecipientFromTheOthers(t *testing.T) {
	t.Parallel()
	text := secretLine + tenantLine + messageWithAttachment(1000)
	for _, reply := range []string{"452 4.5.3 too many recipients", "552 5.5.3 too many recipients", "450 4.2.1 busy"} {
		c := startConnector(t, hopOptions{rcptActions: map[string]string{"bob@example.net": reply}})
		c.send("45", "ann@example.org", text)

		host := c.connect()
		host.expect("250", "MAIL FROM:<ann@example.org>")
		host.expect("451", "RCPT TO:<bob@example.net>")
		host.expect("250", "RCPT TO:<carl@example.com>")
		if got := host.sendBDAT(text); !strings.HasPrefix(got, "250") {
			t.Errorf("the retry after %q: %s", reply, got)
		}
		for range 2 { // from now on, each retry reaches the next hop
			host.expect("250", "MAIL FROM:<ann@example.org>")
			host.expect("250", "RCPT TO:<bob@example.net>")
			if got := host.sendBDAT(text); got[0] != '4' || !strings.Contains(got, reply) {
				t.Errorf("got %q, want a temporary failure with %q", got, reply)
			}
		}
		if mails := c.hop.mails(); len(mails) != 1 || len(mails[0].to) != 1 {
			t.Errorf("want one message for one recipient: %v", mails)
		}
	}
}

func TestConnectorDeferralsExpire(t *testing.T) {
	t.Parallel()
	var d deferralSet
	now := time.Now()
	d.add("ann", []string{"bob"}, now)
	if !d.contains("ann", "bob", now) || d.contains("carl", "bob", now) || d.contains("ann", "bob", now.Add(deferralLifetime)) {
		t.Error("a deferral must apply to one sender, and only until it expires")
	}
}

func TestConnectorBouncesMalformedRecipients(t *testing.T) {
	t.Parallel()
	c := startConnector(t, hopOptions{})
	host := c.connect()
	host.expect("250", "MAIL FROM:<ann@example.org>")
	for _, path := range []string{"<bob smith@example.net>", "<bob>", "<bob@>", "<>", "<carl@example.com> XUNKNOWN=1"} {
		host.expect("250", "RCPT TO:%s", path)
	}
	reply := host.sendBDAT(secretLine + tenantLine + messageWithAttachment(10))
	mails := c.hop.mails()
	if len(mails) != 2 || strings.Count(mails[0].data, "Status: 5.1.3") != 4 || len(mails[1].to) != 1 {
		t.Errorf("want a bounce for four recipients and a message for one; got %s, %v", reply, mails)
	}
}

// frenchDirectory is a Directory in which Ann reads notices in French.
type frenchDirectory struct{ *fakeBackend }

func (frenchDirectory) NoticeLanguage(address string) string {
	return map[string]string{"ann@example.org": "fr"}[address]
}

func TestConnectorBouncesInTheSendersLanguage(t *testing.T) {
	t.Parallel()
	c := startConnector(t, hopOptions{}, func(_ *Port, backend *fakeBackend) {
		backend.configure = func(c *Config) { c.Directory = frenchDirectory{backend} }
	})
	host := c.connect()
	host.expect("250", "MAIL FROM:<ann@example.org>")
	host.expect("250", "RCPT TO:<bob>")
	host.expect("250", "RCPT TO:<carl@example.com>")
	host.sendBDAT(secretLine + tenantLine + messageWithAttachment(10))
	mails := c.hop.mails()
	if len(mails) != 2 || !strings.Contains(mails[0].data, "Votre message") {
		t.Errorf("want a bounce in French and a message; got %v", mails)
	}
}

func FuzzConnectorRemovesOnlyTheSecret(f *testing.F) {
	f.Add("A: b\r\n c\r\n\r\nbody", "")
	f.Add("A: b\n\n0123", "x")
	f.Add("A: ", "\r")
	f.Fuzz(func(t *testing.T, before, after string) {
		normal, _ := io.ReadAll(message.Normalise(strings.NewReader("R: " + before + oldSecret + after)))
		h, body, err := readHostedHeader(strings.NewReader(secretLine + string(normal)))
		must.OK(t, err)
		redactor := redact.New([]string{oldSecret})
		redactor.Overwrite(h.raw)
		rest, err := io.ReadAll(redactor.Reader(iotest.OneByteReader(body)))
		must.OK(t, err)

		got, want := string(h.raw)+string(rest), strings.ReplaceAll(string(normal), oldSecret, strings.Repeat("*", 32))
		hasOwnFields := strings.Contains(strings.ToUpper(want), "X-VALISE")
		if h.secrets[0] != newSecret || strings.Contains(got, oldSecret) || got != want && !hasOwnFields {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
