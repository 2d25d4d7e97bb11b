package mailgw

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// These tests cover the SMTP dialogue up to the message header: TLS, logins and sender checks. They connect a raw
// client (dial) to a real gateway; c.expect sends a command and checks how the reply starts. A fakeHop is the
// next hop, the mail server that the gateway forwards to. A fakeBackend knows one user, ann@example.org, whose
// password is "tuesday".

// AUTH is offered only over TLS or on loopback, and STARTTLS only before TLS.
func TestEHLOExtensions(t *testing.T) {
	t.Parallel()
	cert, pool := testCA(t, "gw.example.org")
	backend := newFakeBackend(newFakeHop(t, hopOptions{}))
	tests := []struct {
		name   string
		source string // of the client
		tls    bool
		want   []string
	}{
		{name: "loopback", source: "127.0.0.1", want: []string{"STARTTLS", "AUTH PLAIN LOGIN"}},
		{name: "remote", source: "192.0.2.7", want: []string{"STARTTLS"}},
		{name: "remote with TLS", source: "192.0.2.7", tls: true, want: []string{"AUTH PLAIN LOGIN"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			addr := startGatewayWithClientIP(t, backend, tt.source, func(c *Config) { c.TLS = cert })
			c := dial(t, addr)
			c.readReply()
			if tt.tls {
				c = c.startTLS(pool)
			}

			got := strings.Split(c.command("EHLO client.example.org"), "\n")
			for i := range got {
				got[i] = got[i][len("250-"):]
			}
			want := append([]string{
				"gw.example.org", "PIPELINING", "8BITMIME", "ENHANCEDSTATUSCODES", "CHUNKING",
			}, tt.want...)
			want = append(want, "SIZE 1073741824", "LIMITS RCPTMAX=1000")
			if !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

// A remoteListener makes connections appear to come from ip.
type remoteListener struct {
	net.Listener
	ip string
}

func (l remoteListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return remoteConn{c, &net.TCPAddr{IP: net.ParseIP(l.ip), Port: 1}}, nil
}

type remoteConn struct {
	net.Conn
	from net.Addr
}

func (c remoteConn) RemoteAddr() net.Addr { return c.from }

func startGatewayWithClientIP(t *testing.T, backend *fakeBackend, ip string, change func(*Config)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return startGatewayOn(t, backend, remoteListener{l, ip}, change)
}

func (c *client) startTLS(pool *x509.CertPool) *client {
	c.t.Helper()
	c.expect("250", "EHLO client.example.org")
	c.expect("220", "STARTTLS")
	return newClient(c.t, tls.Client(c.Conn, &tls.Config{RootCAs: pool, ServerName: "gw.example.org"}))
}

// A remote client can log in and send mail only after STARTTLS.
func TestAuthRequiresTLS(t *testing.T) {
	t.Parallel()
	cert, pool := testCA(t, "gw.example.org")
	hop := newFakeHop(t, hopOptions{})
	backend := newFakeBackend(hop)
	c := dial(t, startGatewayWithClientIP(t, backend, "192.0.2.7", func(c *Config) { c.TLS = cert }))
	c.readReply()
	c.expect("250", "EHLO client.example.org")
	c.expect("538 5.7.11", "AUTH PLAIN %s", saslPlain("ann@example.org", "tuesday"))
	c.expect("530 5.7.0", "MAIL FROM:<ann@example.org>")
	if backend.loginCount() != 0 {
		t.Error("the Directory was asked about a password that came in the clear")
	}

	// State from before TLS is forgotten, and commands pipelined after STARTTLS are discarded.
	c.send("STARTTLS\r\nRSET\r\n")
	if a := c.readReply(); !strings.HasPrefix(a, "220") {
		t.Fatalf("STARTTLS: got %q, want 220", a)
	}
	secure := newClient(t, tls.Client(c.Conn, &tls.Config{RootCAs: pool, ServerName: "gw.example.org"}))
	secure.expect("502 5.5.1 Please introduce", "MAIL FROM:<ann@example.org>")
	if got := secure.expect("250", "EHLO client.example.org"); strings.Contains(got, "STARTTLS") {
		t.Errorf("STARTTLS is offered within TLS: %q", got)
	}

	secure.expect("502", "STARTTLS")
	secure.expect("235", "AUTH PLAIN %s", saslPlain("ann@example.org", "tuesday"))
	secure.sendEnvelope()
	if got := secure.sendDATA(simpleMessage); !strings.HasPrefix(got, "250") {
		t.Errorf("got reply %q, want 250", got)
	}

	got := hop.mails()[0].data
	if !strings.HasPrefix(got, "Received: from client.example.org ([192.0.2.7])\r\n\tby gw.example.org with ESMTPSA id ") {
		t.Errorf("got %.200q, want a Received field with the client's address and ESMTPSA", got)
	}
}

// Without close_notify, the connection looks truncated (RFC 5246, section 7.2.1), which OpenSSL 3 reports as an error.
func TestTLSEndsWithCloseNotify(t *testing.T) {
	t.Parallel()
	cert, pool := testCA(t, "gw.example.org")
	c := dial(t, startGateway(t, newFakeBackend(newFakeHop(t, hopOptions{})), func(c *Config) { c.TLS = cert }))
	c.readReply()
	c.expect("250", "EHLO client.example.org")
	c.expect("220", "STARTTLS")

	recorder := &recordingConn{Conn: c.Conn}
	secure := newClient(t, tls.Client(recorder, &tls.Config{
		RootCAs:    pool,
		ServerName: "gw.example.org",
		MaxVersion: tls.VersionTLS12,
	}))
	secure.expect("250", "EHLO client.example.org")
	secure.expect("221", "QUIT")
	secure.waitClosed()

	// A TLS record header has a type (1 byte), a version (2 bytes) and a length (2 bytes).
	const headerSize, alertRecord = 5, 21
	var lastType byte
	records := recorder.recorded.Bytes()
	for len(records) >= headerSize {
		lastType = records[0]
		length := int(records[3])*256 + int(records[4])
		records = records[headerSize+length:]
	}
	if lastType != alertRecord {
		t.Errorf("the last record is of type %d, want an alert (21)", lastType)
	}
}

// A recordingConn records everything that is read from it.
type recordingConn struct {
	net.Conn
	recorded bytes.Buffer
}

func (c *recordingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.recorded.Write(p[:n])
	return n, err
}

func TestSTARTTLSRejectsArguments(t *testing.T) {
	t.Parallel()
	cert, _ := testCA(t, "gw.example.org")
	backend := newFakeBackend(newFakeHop(t, hopOptions{}))
	c := dial(t, startGateway(t, backend, func(c *Config) { c.TLS = cert }))
	c.readReply()
	c.expect("250", "EHLO client.example.org")
	c.expect("501 5.5.4", "STARTTLS now")
	c.expect("501 5.5.4", "STARTTLSNOW")
	c.expect("250", "NOOP")
}

func TestImplicitTLS(t *testing.T) {
	t.Parallel()
	cert, pool := testCA(t, "gw.example.org")
	hop := newFakeHop(t, hopOptions{})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := startGatewayOn(t, newFakeBackend(hop), tls.NewListener(l, cert), nil)

	raw, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	c := newClient(t, tls.Client(raw, &tls.Config{RootCAs: pool, ServerName: "gw.example.org"})).login().sendEnvelope()
	got := c.sendBDAT(simpleMessage)
	if !strings.HasPrefix(got, "250") || !strings.Contains(hop.mails()[0].data, "with ESMTPSA id") {
		t.Errorf("got reply %q and messages %q, want 250 and a Received field with ESMTPSA", got, hop.mails())
	}
}

// Each case lists the client's lines and the reply to the last one. Ann's password is "tuesday".
func TestAuthPlainAndLogin(t *testing.T) {
	t.Parallel()
	b64 := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	good := saslPlain("ann@example.org", "tuesday")
	tests := []struct {
		name  string
		lines []string
		want  string
	}{
		{"PLAIN at once", []string{"AUTH PLAIN " + good}, "235"},
		{"PLAIN in two steps", []string{"AUTH PLAIN", good}, "235"},
		{"PLAIN, own identity", []string{"AUTH PLAIN " + b64("ann@example.org\x00ann@example.org\x00tuesday")}, "235"},
		{
			"PLAIN, another identity",
			[]string{"AUTH PLAIN " + b64("bob@example.org\x00ann@example.org\x00tuesday")},
			"535 5.7.8",
		},
		{"PLAIN, wrong", []string{"AUTH PLAIN " + saslPlain("ann@example.org", "monday")}, "535 5.7.8"},
		{"PLAIN, unknown", []string{"AUTH PLAIN " + saslPlain("eve@example.org", "tuesday")}, "535 5.7.8"},
		{"PLAIN, malformed", []string{"AUTH PLAIN " + b64("tuesday")}, "501 5.5.2"},
		{"PLAIN, empty", []string{"AUTH PLAIN ="}, "501 5.5.2"},
		{"PLAIN, not base64", []string{"AUTH PLAIN !"}, "501 5.5.2"},
		{"LOGIN", []string{"AUTH LOGIN", b64("ann@example.org"), b64("tuesday")}, "235"},
		{"LOGIN, user at once", []string{"AUTH LOGIN " + b64("ann@example.org"), b64("tuesday")}, "235"},
		{"LOGIN, wrong", []string{"AUTH LOGIN", b64("ann@example.org"), b64("monday")}, "535 5.7.8"},
		{"LOGIN, empty", []string{"AUTH LOGIN", "", ""}, "535 5.7.8"},
		{"LOGIN, cancelled", []string{"AUTH LOGIN", "*"}, "501"},
		{"unknown", []string{"AUTH CRAM-MD5"}, "504"},
		{"a BDAT for a password", []string{"AUTH LOGIN", "BDAT 100000"}, "501 5.5.2"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			c := dial(t, startGateway(t, newFakeBackend(newFakeHop(t, hopOptions{})), nil))
			c.readReply()
			c.expect("250", "EHLO client.example.org")

			for i, line := range tt.lines {
				want := "334"
				if i == len(tt.lines)-1 {
					want = tt.want
				}
				c.expect(want, "%s", line)
			}
			c.expect("250", "NOOP")

			if tt.want == "235" {
				c.expect("503", "AUTH PLAIN %s", good)
				c.sendEnvelope()
			} else {
				c.expect("530 5.7.0", "MAIL FROM:<ann@example.org>")
			}
		})
	}
}

func TestThirdFailedLoginClosesConnection(t *testing.T) {
	t.Parallel()
	c := dial(t, startGateway(t, newFakeBackend(newFakeHop(t, hopOptions{})), nil))
	c.readReply()
	c.expect("250", "EHLO client.example.org")
	c.expect("535", "AUTH PLAIN %s", saslPlain("ann@example.org", "1"))
	c.expect("250", "RSET")
	c.expect("535", "AUTH PLAIN %s", saslPlain("ann@example.org", "2"))
	c.expect("421 4.7.0", "AUTH PLAIN %s", saslPlain("ann@example.org", "3"))
	c.waitClosed()
}

// The limit applies across connections, and recovers over time.
func TestFailedLoginsAreLimitedPerSource(t *testing.T) {
	t.Parallel()
	backend := newFakeBackend(newFakeHop(t, hopOptions{}))
	var unixSeconds atomic.Int64
	unixSeconds.Store(1e9)
	clock := func() time.Time { return time.Unix(unixSeconds.Load(), 0) }
	addr := startGateway(t, backend, func(c *Config) {
		// The source may fail four times, and earns one more attempt per minute.
		c.Clock = clock
		c.Limits.SourceTries = 4
		c.Limits.SourceEvery = time.Minute
	})

	logInWith := func(password string) string {
		c := dial(t, addr)
		c.readReply()
		c.expect("250", "EHLO client.example.org")
		return c.command("AUTH PLAIN %s", saslPlain("ann@example.org", password))
	}

	for i := range 4 {
		if got := logInWith(fmt.Sprint("wrong", i)); !strings.HasPrefix(got, "535") {
			t.Fatalf("failed login %d: got %q, want 535", i, got)
		}
		// The fourth failure reaches the limit, so the correct password works only before it.
		if got := logInWith("tuesday"); i < 3 && !strings.HasPrefix(got, "235") {
			t.Fatalf("correct password between failures: got %q, want 235", got)
		}
	}

	// At the limit, even the correct password is rejected without being checked.
	checksBefore := backend.loginCount()
	if got := logInWith("tuesday"); !strings.HasPrefix(got, "454 4.7.0") || backend.loginCount() != checksBefore {
		t.Errorf("after the limit: got %q, Directory consulted: %v", got, backend.loginCount() != checksBefore)
	}

	unixSeconds.Add(60)
	if got := logInWith("tuesday"); !strings.HasPrefix(got, "235") {
		t.Errorf("after a minute: got %q, want 235", got)
	}
}

// Each case gives the argument of MAIL FROM, the gateway's reply, and the command that the next hop receives, if any.
func TestReversePathValidation(t *testing.T) {
	t.Parallel()
	tests := []struct{ path, want, wantForwarded string }{
		// Ann's own address, in any spelling, and the empty path of a bounce are accepted.
		{"<ann@example.org>", "250 2.1.0 sender fine", "MAIL FROM:<ann@example.org>"},
		{"<>", "250", "MAIL FROM:<>"},
		{"<> BODY=8BITMIME", "250", "MAIL FROM:<> BODY=8BITMIME"},
		{"<ann+lists@example.org> SIZE=500", "250", "MAIL FROM:<ann+lists@example.org>"},
		{"<Ann@EXAMPLE.org> AUTH=<> BODY=7BIT", "250", "MAIL FROM:<Ann@EXAMPLE.org>"},
		{" <ann@example.org>", "250", "MAIL FROM:<ann@example.org>"},
		{"ann@example.org", "250", "MAIL FROM:<ann@example.org>"},
		{"<@a.example,@b.example:ann@example.org>", "250", "MAIL FROM:<ann@example.org>"},
		{`<"ann"@example.org>`, "250", `MAIL FROM:<"ann"@example.org>`},
		// These addresses are not Ann's.
		{"<bob@example.net>", "553 5.7.1", ""},
		{"<ann@example.net>", "553 5.7.1", ""},
		// Non-ASCII addresses and these extensions are not supported.
		{"<änn@example.org>", "553 5.6.7", ""},
		{"<ann@exämple.org>", "553 5.6.7", ""},
		{"<ann@example.org> SMTPUTF8", "504 5.5.4", ""},
		{"<ann@example.org> BODY=BINARYMIME", "504 5.5.4", ""},
		{"<ann@example.org> REQUIRETLS", "504 5.5.4", ""},
		{"<ann@example.org> RET=FULL", "504 5.5.4", ""},
		// The size limit is 1 GiB, and must hold however many digits SIZE has.
		{"<ann@example.org> SIZE=2000000000", "552 5.3.4", ""},
		{"<ann@example.org> SIZE=4294967295", "552 5.3.4", ""},
		{"<ann@example.org> SIZE=4294967296", "552 5.3.4", ""},
		{"<ann@example.org> size=99999999999999999999", "552 5.3.4", ""}, // more than 64 bits hold
		{"<ann@example.org> SIZE=999999999999999999999", "501", ""},      // RFC 1870: at most 20 digits
		{"<ann@example.org> SIZE=00000000000000000500", "250", "MAIL FROM:<ann@example.org>"},
		{"<ann@example.org> SIZE=-5000000000", "501", ""},
		// These paths are malformed or too long. The code depends on whether go-smtp or the gateway notices.
		{"<ann>", "501", ""},
		{"<ann@b@example.org>", "553 5.1.3", ""},
		{"<ann@example.org", "501", ""},
		{"<" + strings.Repeat("a", 300) + "@example.org>", "553 5.1.3", ""},
		{"<ann@example.org\rRCPT TO:<x@example.org>>", "500", ""},
		{"<ann@example.org\x00>", "500", ""},
	}
	for _, tt := range tests {
		t.Run(tt.path, func(t *testing.T) {
			t.Parallel()
			hop := newFakeHop(t, hopOptions{})
			c := dial(t, startGateway(t, newFakeBackend(hop), nil)).login()
			c.expect(tt.want, "MAIL FROM:%s", tt.path)
			c.expect("250", "RSET")
			c.expect("221", "QUIT")

			if tt.wantForwarded == "" {
				if strings.Contains(hop.transcript(), "MAIL") {
					t.Errorf("the next hop received %s, want no MAIL", hop.transcript())
				}
			} else if !slices.Contains(strings.Split(hop.transcript(), "\n"), tt.wantForwarded) {
				t.Errorf("the next hop received %s, want %s", hop.transcript(), tt.wantForwarded)
			}
		})
	}
}

// A SIZE above 4 GiB is accepted if the configured limit allows it.
func TestSizeOver32Bits(t *testing.T) {
	t.Parallel()
	hop := newFakeHop(t, hopOptions{})
	addr := startGateway(t, newFakeBackend(hop), func(c *Config) { c.MaxMessageBytes = 6 << 30 })
	for size, want := range map[int64]string{5 << 30: "250", 6 << 30: "250", 6<<30 + 1: "552 5.3.4"} {
		c := dial(t, addr)
		c.readReply()
		c.expect("250", "EHLO client.example.org")
		c.expect("530", "MAIL FROM:<ann@example.org> SIZE=%d", size) // authentication is checked before size
		c.expect("235", "AUTH PLAIN %s", saslPlain("ann@example.org", "tuesday"))
		c.expect(want, "MAIL FROM:<ann@example.org> SIZE=%d", size)
	}
	if strings.Contains(hop.transcript(), "SIZE") {
		t.Errorf("SIZE was passed on: %s", hop.transcript())
	}
}

// Ann is logged in. No spelling of the header may let her send as ceo@example.org. The sender is the first of these
// fields that exists: Resent-Sender, Resent-From, Sender and From.
func TestHeaderSenderMustBelongToAccount(t *testing.T) {
	t.Parallel()
	const ok, rejected, unparsable = "250", "550 5.7.1", "550 5.1.7"
	tests := []struct{ name, header, want string }{
		{"From", "From: Ann <ann@example.org>", ok},
		{"+tag", "From: ann+lists@example.org", ok},
		{"foreign address", "From: ceo@example.org", rejected},
		{"folded", "From: Ann\r\n\t<ann@example.org>", ok},
		{"Sender before From", "From: ceo@example.org\r\nSender: ann@example.org", ok},
		{"another Sender", "From: ann@example.org\r\nSender: ceo@example.org", rejected},
		{"Resent-From before both", "From: ceo@example.org\r\nSender: ceo@example.org\r\nResent-From: ann@example.org", ok},
		{"Resent-Sender first of all", "Resent-Sender: ceo@example.org\r\nResent-From: ann@example.org", rejected},
		{"two authors, one foreign", "From: ann@example.org, ceo@example.org", rejected},
		{"a name that looks like ours", "From: \"ann@example.org\" <ceo@example.org>", rejected},
		{"two From fields", "From: ann@example.org\r\nFrom: ceo@example.org", rejected},
		{"unparseable", "From: the boss", unparsable},
		{"empty", "From:", unparsable},
		{"empty group", "From: undisclosed:;", unparsable},
		{"a name in raw octets", "From: \xb8\xbd\xbc\xfe <ann@example.org>", ok},
		{"a name in an unknown charset", "From: =?x-unknown?B?uL28/g==?= <ann@example.org>", ok},
		{"foreign address, name in raw octets", "From: \xb8\xbd\xbc\xfe <ceo@example.org>", rejected},
		{"an address in raw octets", "From: \xb8\xbd@example.org", rejected},
		{"quotes that depend on the charset", "From: \"\x95\\\" <ann@example.org>", unparsable},
		{"none", "Subject: x", ok},
		{"space before the colon", "From : ceo@example.org", rejected},
		{"resembles an mbox separator", "From : ceo@example.org\r\nX: y", rejected},
		{"spaces before the second field's colon", "From: ann@example.org\r\nSender \t: ceo@example.org", rejected},
		{"a name folded before the colon", "Subject: x\r\nFrom\r\n : ceo@example.org", rejected},
		{"blank continuation line", "From: ceo@example.org\r\n \r\nSubject: x", rejected},
		{"after a line that is not a field", "nothing\r\nFrom: ceo@example.org", rejected},
		{"after an mbox separator", "From ann@example.org Mon Oct  5 10:00:00 2026\r\nFrom: ceo@example.org", rejected},
		{"after a bare LF", "Subject: x\nFrom: ceo@example.org", rejected},
		// Normalisation turns the bare CR into a space, so the first "From:" is part of the subject.
		{"after a bare CR", "Subject: x\rFrom: ceo@example.org\r\nFrom: ann@example.org", ok},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			hop := newFakeHop(t, hopOptions{})
			c := dial(t, startGateway(t, newFakeBackend(hop), nil)).login().sendEnvelope()
			got := c.sendDATA(tt.header + "\r\n\r\nhello\r\n")
			if !strings.HasPrefix(got, tt.want) {
				t.Errorf("reply %q, want %s", got, tt.want)
			}
			if tt.want == ok {
				return
			}
			if !strings.Contains(got, "header") {
				t.Errorf("reply %q does not mention the header", got)
			}
			if strings.Contains(hop.transcript(), "DATA") {
				t.Errorf("the next hop received %s, want no DATA", hop.transcript())
			}
		})
	}
}

func TestTooManyReceivedFieldsAreRejected(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"Received: from here\r\n", "RECEIVED : from here\r\n", "Received: from here\r\n \t\r\n"} {
		for n, want := range map[int]string{100: "250", 101: "554 5.4.6"} {
			hop := newFakeHop(t, hopOptions{})
			c := dial(t, startGateway(t, newFakeBackend(hop), nil)).login().sendEnvelope()
			if got := c.sendDATA(strings.Repeat(line, n) + simpleMessage); !strings.HasPrefix(got, want) {
				t.Errorf("%d lines %q: %q, want %s", n, line, got, want)
			}
			if n > 100 && strings.Contains(hop.transcript(), "DATA") {
				t.Errorf("the next hop received %s", hop.transcript())
			}
		}
	}
}

// A bad header is rejected before the message is complete. The rest is not parsed as commands, and the session
// continues.
func TestHeaderIsCheckedBeforeAnythingIsStored(t *testing.T) {
	t.Parallel()
	tests := map[string]struct{ header, want string }{
		"foreign sender": {"Sender: ceo@example.org\r\n", "550 5.7.1"},
		"two senders":    {"From: ann@example.org\r\n", "550 5.7.1"},
		"mail loop":      {strings.Repeat("Received: from here\r\n", 101), "554 5.4.6"},
		"valid":          {"", "250"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hop := newFakeHop(t, hopOptions{})
			backend := newFakeBackend(hop)
			c := dial(t, startGateway(t, backend, nil)).login()

			for _, send := range []func(string) string{c.sendDATA, c.sendBDAT} {
				c.sendEnvelope()
				if got := send(tt.header + messageWithAttachment(1<<20)); !strings.HasPrefix(got, tt.want) {
					t.Errorf("reply %q, want %s", got, tt.want)
				}
			}
			c.expect("250", "NOOP")
			wantStored := tt.want == "250"
			if stored := backend.storedBytes(); (stored > 0) != wantStored {
				t.Errorf("%d bytes were stored; want any: %v", stored, wantStored)
			}

			// With BDAT, the rejection is the reply to the chunk that completes the header.
			c.sendEnvelope()
			head := tt.header + messageHead
			c.send(fmt.Sprintf("BDAT %d\r\n%s", len(head), head))
			if got := c.readReply(); tt.want != "250" && !strings.HasPrefix(got, tt.want) {
				t.Errorf("reply to the first chunk: %q, want %s", got, tt.want)
			}
		})
	}
}
