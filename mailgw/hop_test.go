package mailgw

import (
	"bufio"
	"bytes"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/netio/smtpclient"
)

// These tests cover the gateway's connection to the next hop, the mail server that it forwards to, which a
// fakeHop plays. backend.hop holds the gateway's settings for that server. trySend sends a message through the
// gateway, and returns the last reply and the command that got it.

// If TLS cannot be set up and verified, no password may be sent.
func TestNextHopTLSModes(t *testing.T) {
	t.Parallel()
	cert, pool := testCA(t, "host.example.net")
	_, otherPool := testCA(t, "host.example.net")
	tests := []struct {
		name string
		// The next hop offers STARTTLS or implicit TLS. The other fields are the gateway's settings and the expected
		// reply.
		startTLS, implicit bool
		mode               authz.TLSMode
		host               string
		roots              *x509.CertPool
		want               string
	}{
		{name: "STARTTLS", startTLS: true, mode: authz.StartTLS, host: "host.example.net", roots: pool, want: "250"},
		{name: "STARTTLS is the default", startTLS: true, mode: 0, host: "host.example.net", roots: pool, want: "250"},
		{name: "implicit", implicit: true, mode: authz.Implicit, host: "host.example.net", roots: pool, want: "250"},
		{name: "STARTTLS not offered", mode: authz.StartTLS, host: "host.example.net", roots: pool, want: "451 4.7.0"},
		{
			name:     "wrong host name",
			startTLS: true,
			mode:     authz.StartTLS,
			host:     "mail.example.net",
			roots:    pool,
			want:     "451 4.7.0",
		},
		{name: "host name defaults to the address", startTLS: true, mode: authz.StartTLS, roots: pool, want: "451 4.7.0"},
		{
			name:     "another authority",
			startTLS: true,
			mode:     authz.StartTLS,
			host:     "host.example.net",
			roots:    otherPool,
			want:     "451 4.7.0",
		},
		{
			name:     "implicit, another authority",
			implicit: true,
			mode:     authz.Implicit,
			host:     "host.example.net",
			roots:    otherPool,
			want:     "451 4.7.0",
		},
		{
			name:  "implicit against a plain-text server",
			mode:  authz.Implicit,
			host:  "host.example.net",
			roots: pool,
			want:  "451 4.7.0",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			hop := newFakeHop(t, hopOptions{tls: cert, startTLS: tt.startTLS, implicitTLS: tt.implicit})
			backend := newFakeBackend(hop)
			backend.hop.TLS = tt.mode
			backend.hop.Host = tt.host
			backend.hop.RootCAs = tt.roots
			c := dial(t, startGateway(t, backend, nil)).login()

			got, lastCommand := trySend(c, simpleMessage)
			if !strings.HasPrefix(got, tt.want) {
				t.Errorf("reply to %s: %q, want %s", lastCommand, got, tt.want)
			}
			if tt.want != "250" && strings.Contains(hop.transcript(), "AUTH") {
				t.Errorf("a password was sent: %s", hop.transcript())
			}
		})
	}
}

// Many servers delay their greeting to deter spam. The delay counts against Timeouts.Command, not against
// Timeouts.Connect or the later TLS handshake.
func TestNextHopMayDelayGreeting(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cert, pool := testCA(t, "host.example.net")
		greetNow := make(chan struct{})
		hop := newPipeHop(t, hopOptions{tls: cert, startTLS: true, greetAfter: greetNow})
		backend := newFakeBackend(hop)
		backend.hop.TLS = authz.StartTLS
		backend.hop.Host = "host.example.net"
		backend.hop.RootCAs = pool
		connect := servePipes(t, backend, hop, Port{}, func(c *Config) { c.Timeouts.Connect = time.Second })
		c := connect().login()

		time.AfterFunc(2*time.Second, func() { close(greetNow) })
		c.expect("250", "MAIL FROM:<ann@example.org>")
	})
}

// This is the client-side variant of the STARTTLS injection attack of 2011.
func TestRepliesInjectedAfterSTARTTLSAreIgnored(t *testing.T) {
	t.Parallel()
	cert, pool := testCA(t, "host.example.net")
	hop := newFakeHop(t, hopOptions{
		tls:        cert,
		startTLS:   true,
		extensions: []string{"AUTH PLAIN"},
		actions:    map[string]string{"STARTTLS": "220 go\n250-host.example.net\n250 8BITMIME"},
	})
	backend := newFakeBackend(hop)
	backend.hop.TLS = authz.StartTLS
	backend.hop.Host = "host.example.net"
	backend.hop.RootCAs = pool
	c := dial(t, startGateway(t, backend, nil)).login()

	// MAIL succeeds only with AUTH PLAIN, which only the real EHLO reply offers.
	c.expect("250", "MAIL FROM:<ann@example.org> BODY=8BITMIME")
	if strings.Contains(hop.transcript(), "BODY=8BITMIME") {
		t.Errorf("the injected extension was used: %s", hop.transcript())
	}
}

func TestUnreachableNextHopIsTemporaryError(t *testing.T) {
	t.Parallel()
	hop := newFakeHop(t, hopOptions{})
	backend := newFakeBackend(hop)
	hop.listener.Close()
	c := dial(t, startGateway(t, backend, nil)).login()
	c.expect("451 4.4.1", "MAIL FROM:<ann@example.org>")
	c.expect("250", "NOOP")
}

// The gateway logs in with PLAIN or LOGIN. If it cannot, the client gets a temporary error.
func TestNextHopLogin(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name       string
		extensions []string
		user       string
		want       string
	}{
		{name: "PLAIN", extensions: []string{"8BITMIME", "AUTH PLAIN"}, user: "upstream", want: "250"},
		{name: "LOGIN", extensions: []string{"8bitmime", "auth login"}, user: "upstream", want: "250"},
		{name: "none needed", extensions: []string{"8BITMIME"}, want: "250"},
		{name: "none offered", extensions: []string{"8BITMIME"}, user: "upstream", want: "451 4.7.0"},
		{name: "others offered", extensions: []string{"AUTH GSSAPI XOAUTH2"}, user: "upstream", want: "451 4.7.0"},
		{name: "unknown user", user: "unknown", want: "451 4.7.0"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			hop := newFakeHop(t, hopOptions{extensions: tt.extensions})
			backend := newFakeBackend(hop)
			backend.hop.User = tt.user
			hop.isRelay.Store(tt.user == "")
			c := dial(t, startGateway(t, backend, nil)).login()
			if got, lastCommand := trySend(c, simpleMessage); !strings.HasPrefix(got, tt.want) {
				t.Errorf("reply to %s: %q, want %s", lastCommand, got, tt.want)
			}
		})
	}
}

func TestNextHopFallsBackToHELO(t *testing.T) {
	t.Parallel()
	hop := newFakeHop(t, hopOptions{actions: map[string]string{"EHLO": "502 what?"}})
	backend := newFakeBackend(hop)
	backend.hop = hop.asRelay()
	c := dial(t, startGateway(t, backend, nil)).login()
	got, _ := trySend(c, simpleMessage)
	if !strings.HasPrefix(got, "250") || !strings.Contains(hop.transcript(), "HELO gw.example.org") {
		t.Errorf("reply %q, dialogue %s; want 250 and HELO", got, hop.transcript())
	}
}

// BODY=8BITMIME is forwarded if the next hop supports it. Otherwise, a message is rejected only if it really contains
// 8-bit data.
func TestNextHop8BITMIME(t *testing.T) {
	t.Parallel()
	const eightBit, sevenBit = "From: ann@example.org\r\n\r\nGrüße\r\n", simpleMessage
	tests := []struct {
		name, param, msg string
		hopOffers8Bit    bool
		want, wantMAIL   string
	}{
		{
			name:          "declared",
			param:         " BODY=8BITMIME",
			msg:           eightBit,
			hopOffers8Bit: true,
			want:          "250",
			wantMAIL:      "MAIL FROM:<ann@example.org> BODY=8BITMIME",
		},
		{name: "not declared", msg: eightBit, hopOffers8Bit: true, want: "250", wantMAIL: "MAIL FROM:<ann@example.org>"},
		{
			name:          "declared 7BIT",
			param:         " BODY=7BIT",
			msg:           sevenBit,
			hopOffers8Bit: true,
			want:          "250",
			wantMAIL:      "MAIL FROM:<ann@example.org>",
		},
		{
			name:     "declared, not offered",
			param:    " BODY=8BITMIME",
			msg:      eightBit,
			want:     "554 5.6.3",
			wantMAIL: "MAIL FROM:<ann@example.org>",
		},
		{name: "not declared, not offered", msg: eightBit, want: "554 5.6.3", wantMAIL: "MAIL FROM:<ann@example.org>"},
		{
			name:     "declared, not offered, not needed",
			param:    " BODY=8BITMIME",
			msg:      sevenBit,
			want:     "250",
			wantMAIL: "MAIL FROM:<ann@example.org>",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			ext := []string{"AUTH PLAIN"}
			if tt.hopOffers8Bit {
				ext = append(ext, "8BITMIME")
			}
			hop := newFakeHop(t, hopOptions{extensions: ext})
			c := dial(t, startGateway(t, newFakeBackend(hop), nil)).login()

			c.expect("250", "MAIL FROM:<ann@example.org>%s", tt.param)
			c.expect("250", "RCPT TO:<bob@example.net>")
			if got := c.sendDATA(tt.msg); !strings.HasPrefix(got, tt.want) {
				t.Errorf("reply %q, want %s", got, tt.want)
			}
			if !slices.Contains(strings.Split(hop.transcript(), "\n"), tt.wantMAIL) {
				t.Errorf("next hop received %s, want %s", hop.transcript(), tt.wantMAIL)
			}
		})
	}
}

func TestNextHopWithoutTLSMustBeLoopback(t *testing.T) {
	t.Parallel()
	hop := &smtpclient.Hop{
		Conn: remoteConn{&replayConn{Reader: strings.NewReader("220 hi\r\n")}, &net.TCPAddr{IP: net.ParseIP("192.0.2.1")}},
	}
	hop.SetConn(hop.Conn)
	err := hop.Open(t.Context(), "gw", smtpclient.NextHop{TLS: authz.NoTLS})
	if got := replyFor(err); got.Code != 451 || got.EnhancedCode[1] != 7 {
		t.Errorf("got %v, want an error that maps to 451 4.7.x", err)
	}
}

// Each case is a next hop's reply and the form in which it is relayed. An empty want means that it is malformed.
func TestReply(t *testing.T) {
	t.Parallel()
	tests := []struct{ in, want string }{
		// A reply gets the generic enhanced code X.0.0 unless it has a valid one of its own class.
		{"250 ok\r\n", "250 2.0.0 ok\r\n"},
		{"250 2.1.5 ok\n", "250 2.1.5 ok\r\n"},
		{"250\r\n", "250 2.0.0 \r\n"},
		{"550-5.1.1 a\r\n550-5.1.1 b\r\n550 5.1.1 c\r\n", "550-5.1.1 a\r\n550-5.1.1 b\r\n550 5.1.1 c\r\n"},
		{"550 4.1.1 class differs\r\n", "550 5.0.0 4.1.1 class differs\r\n"},
		{"550 5.1.1\r\n", "550 5.1.1\r\n"},
		{"550 5.1 x\r\n", "550 5.0.0 5.1 x\r\n"},
		// Control characters are replaced, but UTF-8 is kept.
		{"550 5.1.1 a\rb\x00c\x7f\r\n", "550 5.1.1 a?b?c?\r\n"},
		{"550 5.1.1 größe\r\n", "550 5.1.1 größe\r\n"},
		// These have an inconsistent or invalid code, or a wrong separator.
		{"550-a\r\n551 b\r\n", ""},
		{"150 a\r\n", ""},
		{"650 a\r\n", ""},
		{"25 a\r\n", ""},
		{"2x0 a\r\n", ""},
		{"250_a\r\n", ""},
		// These are incomplete or too long.
		{"", ""},
		{"250-a\r\n", ""},
		{"250 no end", ""},
		{"250 " + strings.Repeat("x", 3000) + "\r\n", ""},
		{strings.Repeat("250-x\r\n", 1000) + "250 x\r\n", ""},
	}
	for _, tt := range tests {
		got, err := smtpclient.ReadReply(bufio.NewReader(strings.NewReader(tt.in)))
		if err != nil {
			if tt.want != "" {
				t.Errorf("%q: %v", tt.in, err)
			}
			continue
		}
		if string(got.Wire()) != tt.want {
			t.Errorf("%.100q: got %q, want %q", tt.in, got.Wire(), tt.want)
		}
	}
}

func TestDotWriter(t *testing.T) {
	t.Parallel()
	for _, in := range []string{"", ".", "..", "a.b\r\n", ".\r\n", "a\r\n.b\r\n..\r\n\r\n.", "\r\n.\r\n.\r\n"} {
		for split := range len(in) + 1 {
			var b bytes.Buffer
			d := &smtpclient.DotWriter{W: &b}
			for _, p := range []string{in[:split], in[split:]} {
				if n, err := d.Write([]byte(p)); n != len(p) || err != nil {
					t.Fatalf("Write %q: %d, %v", p, n, err)
				}
			}
			if got := b.String(); got != dotStuff(in) {
				t.Errorf("%q split at %d: %q, want %q", in, split, got, dotStuff(in))
			}
		}
	}
}

// Values that hold passwords must not reveal them through slog or any fmt verb.
func TestSecretsAreNotShown(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	log := slog.New(slog.NewJSONHandler(&b, nil))
	hop := smtpclient.NextHop{Addr: "mail.example.net:587", User: "u", Password: "sesame"}
	login := Login{User: "u", Password: "sesame"}
	log.Info("x", "hop", hop, "login", login, "pointer", &hop)
	fmt.Fprintf(&b, "%v %+v %#v %s %v %+v %#v %s", hop, hop, hop, hop, login, login, login, login)
	if strings.Contains(b.String(), "sesame") {
		t.Errorf("shown: %s", b.String())
	}

	// Nor may a failed dialogue log them.
	b.Reset()
	h := newFakeHop(t, hopOptions{})
	backend := newFakeBackend(h)
	backend.hop.Password = "sesame"
	c := dial(t, startGateway(t, backend, func(c *Config) { c.Logger = log }))
	c.readReply()
	c.expect("250", "EHLO client.example.org")
	c.expect("535", "AUTH PLAIN %s", saslPlain("ann@example.org", "sesame"))
	c.expect("235", "AUTH PLAIN %s", saslPlain("ann@example.org", "tuesday"))
	// The next hop rejects the stored password "sesame".
	c.expect("451", "MAIL FROM:<ann@example.org>")
	c.expect("221", "QUIT")
	c.waitClosed()

	for _, secret := range []string{"sesame", "tuesday", saslPlain("ann@example.org", "sesame")} {
		if strings.Contains(b.String(), secret) {
			t.Errorf("the log contains the secret %q: %s", secret, b.String())
		}
	}
}
