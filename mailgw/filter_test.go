package mailgw

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// A filter port sits between two mail servers and replaces large attachments with links. In these tests, the
// client plays the server that passes mail to the filter (the MTA), and a fakeHop is the next hop, to which the
// filter forwards it. A fakeBackend knows the account ann@example.org, and records a grant for each message that
// gets links.

// startFilter starts a gateway with the filter port p, which forwards to hop.
func startFilter(t testing.TB, backend *fakeBackend, hop *fakeHop, p Port) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p.NextHop = hop.asRelay()
	return servePort(t, backend, l, p, nil)
}

// postfixReceived returns a Received field in Postfix's format. extraLines is inserted before the "by" line.
func postfixReceived(helo, extraLines string) string {
	return "Received: from " + helo + " (client.example.org [192.0.2.7])\r\n" + extraLines +
		"\tby mail.example.org (Postfix) with ESMTPSA id 4Xy1\r\n" +
		"\tfor <bob@example.net>; Thu, 17 Dec 2026 12:00:00 +0000 (UTC)\r\n"
}

// Only the login reported by the MTA identifies the sender. All other mail passes byte for byte.
func TestFilterRewritesOnlyAuthenticatedMail(t *testing.T) {
	t.Parallel()
	const login = "\t(Authenticated sender: ann@example.org)\r\n"
	annReceived := postfixReceived("laptop", login)
	tests := map[string]struct {
		from, header string
		wantLinks    bool
	}{
		"login": {from: "ann@example.org", header: annReceived, wantLinks: true},
		"login without domain": {
			from:      "ann@example.org",
			header:    postfixReceived("laptop", "\t(Authenticated sender: ann)\r\n"),
			wantLinks: true,
		},
		"with TLS": {
			from: "ann@example.org",
			header: postfixReceived("laptop",
				"\t(using TLSv1.3 with cipher TLS_AES_256_GCM_SHA384 (256/256 bits))\r\n"+
					"\t(No client certificate requested)\r\n"+login),
			wantLinks: true,
		},
		"fields of a milter in front": {
			from:      "ann@example.org",
			header:    "X-Spam: no\r\n" + annReceived,
			wantLinks: true,
		},
		"address with a +tag": {from: "ann+lists@example.org", header: annReceived, wantLinks: true},
		"no login": {
			from:      "ann@example.org",
			header:    postfixReceived("laptop", ""),
			wantLinks: false,
		},
		"no Received":              {from: "ann@example.org", wantLinks: false},
		"a bounce":                 {from: "", header: annReceived, wantLinks: false},
		"another user's MAIL FROM": {from: "eve@example.org", header: annReceived, wantLinks: false},
		"unknown login": {
			from:      "ann@example.org",
			header:    postfixReceived("laptop", "\t(Authenticated sender: eve@example.org)\r\n"),
			wantLinks: false,
		},
		"forged in a field below": {
			from:      "ann@example.org",
			header:    postfixReceived("evil", "") + annReceived,
			wantLinks: false,
		},
		"forged in HELO": {
			from:      "ann@example.org",
			header:    postfixReceived("(Authenticated sender: ann@example.org)", ""),
			wantLinks: false,
		},
		"forged in HELO with a tab": {
			from:      "ann@example.org",
			header:    postfixReceived("x\t(Authenticated sender: ann@example.org)", ""),
			wantLinks: false,
		},
		"forged by a fold": {
			from:      "ann@example.org",
			header:    postfixReceived(strings.Repeat("x", 980)+"\r\n (Authenticated sender: ann@example.org)\r\n ", ""),
			wantLinks: false,
		},
		"forged by a fold and a tab": {
			from:      "ann@example.org",
			header:    postfixReceived(strings.Repeat("x", 980)+"\r\n \t(Authenticated sender: ann@example.org)\r\n ", ""),
			wantLinks: false,
		},
		"forged in a certificate": {
			from: "ann@example.org",
			header: postfixReceived("x",
				"\t(Client CN \"(Authenticated sender: ann@example.org)\", Issuer \"x\" (verified OK))\r\n"),
			wantLinks: false,
		},
		"text after the login": {
			from:      "ann@example.org",
			header:    postfixReceived("x", "\t(Authenticated sender: ann@example.org) x\r\n"),
			wantLinks: false,
		},
		"two From fields": {
			from:      "ann@example.org",
			header:    annReceived + "From: eve@example.net\r\n",
			wantLinks: false,
		},
		"other Sender allowed by the MTA": {
			from:      "ann@example.org",
			header:    annReceived + "Sender: info@example.org\r\n",
			wantLinks: true,
		},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hop := newFakeHop(t, hopOptions{})
			backend := newFakeBackend(hop)
			c := dial(t, startFilter(t, backend, hop, Port{Direction: Out, Login: InReceived, Domain: "example.org"})).greet()

			c.expect("250", "MAIL FROM:<%s>", tt.from)
			c.expect("250", "RCPT TO:<bob@example.net>")
			msg := tt.header + messageWithAttachment(300<<10)
			if got := c.sendDATA(msg); got != "250 2.0.0 queued as ABC123" {
				t.Fatalf("got reply %q, want the next hop's 250", got)
			}
			c.expect("221", "QUIT")

			grants, _ := backend.grantCounts()
			granted := grants > 0
			stored := backend.storedBytes() > 0
			if granted != tt.wantLinks || stored != tt.wantLinks {
				t.Errorf("%d grants, %d bytes stored; want any: %v", grants, backend.storedBytes(), tt.wantLinks)
			}
			got := stripReceivedWith(t, hop.mails()[0].data, "ESMTP")
			if !tt.wantLinks && dotUnstuff(got) != msg {
				t.Errorf("the message was modified")
			}
			if tt.wantLinks && !strings.Contains(got, "https://files.example.org/a/report.pdf") {
				t.Errorf("no link in %.2000q", got)
			}
		})
	}
}

// If Postfix hides logins, mail passes unchanged and the reason is logged once.
func TestFilterWarnsOnceAboutHiddenLogins(t *testing.T) {
	t.Parallel()
	hop, log := newFakeHop(t, hopOptions{}), logBuffer{}
	backend := newFakeBackend(hop)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := Port{Direction: Out, Login: InReceived, NextHop: hop.asRelay()}
	addr := servePort(t, backend, l, p, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })

	for range 2 {
		c := dial(t, addr).greet().sendEnvelope()
		got := c.sendDATA("Received: by mail.example.org (Postfix) id 4Xy1; Thu, 17 Dec 2026 12:00:00 +0000 (UTC)\r\n" +
			messageWithAttachment(300<<10))
		if !strings.HasPrefix(got, "250") {
			t.Fatalf("got reply %q, want 250", got)
		}
		c.expect("221", "QUIT")
	}

	if backend.storedBytes() > 0 {
		t.Error("attachments were extracted from a message without a login")
	}
	if n := log.count("smtpd_hide_client_session"); n != 1 {
		t.Errorf("the log names the cause %d times, want once", n)
	}
}

// lhlo greets an LMTP server.
func (c *client) lhlo() *client {
	c.t.Helper()
	if g := c.readReply(); !strings.HasPrefix(g, "220") {
		c.t.Fatalf("greeting: %q", g)
	}
	c.expect("250", "LHLO client.example.org")
	return c
}

// readReplies reads n replies, one per LMTP recipient.
func (c *client) readReplies(n int) (replies []string) {
	c.t.Helper()
	for range n {
		replies = append(replies, c.readReply())
	}
	return replies
}

// An LMTP port replies once per recipient (RFC 2033), whether the next hop speaks SMTP or LMTP. The grant stays if any
// recipient may have the links. In the table, "end" is the next hop's reaction to the final dot, and "drop"
// disconnects.
func TestLMTPRepliesPerRecipient(t *testing.T) {
	t.Parallel()
	const outcomeUnknown = "451 4.4.2 the next hop received the message but did not reply: it may have been sent"
	tests := map[string]struct {
		hop              hopOptions
		want             []string // the replies for bob and eve
		grantsPerMessage int
	}{
		"SMTP server accepts": {
			want:             []string{"250 2.0.0 queued as ABC123", "250 2.0.0 queued as ABC123"},
			grantsPerMessage: 1,
		},
		"SMTP server rejects": {
			hop:              hopOptions{actions: map[string]string{"end": "550 5.7.1 no"}},
			want:             []string{"550 5.7.1 no", "550 5.7.1 no"},
			grantsPerMessage: 0,
		},
		"SMTP server disconnects": {
			hop:              hopOptions{actions: map[string]string{"end": "drop"}},
			want:             []string{outcomeUnknown, outcomeUnknown},
			grantsPerMessage: 1,
		},
		"LMTP server accepts": {
			hop:              hopOptions{lmtp: true},
			want:             []string{"250 2.0.0 bob@example.net has it", "250 2.0.0 eve@example.net has it"},
			grantsPerMessage: 1,
		},
		"one mailbox is full": {
			hop:              hopOptions{lmtp: true, lmtpActions: map[string]string{"bob@example.net": "452 4.2.2 full"}},
			want:             []string{"452 4.2.2 full", "250 2.0.0 eve@example.net has it"},
			grantsPerMessage: 1,
		},
		"both rejected": {
			hop: hopOptions{
				lmtp:        true,
				lmtpActions: map[string]string{"bob@example.net": "452 4.2.2 full", "eve@example.net": "550 5.2.1 gone"},
			},
			want:             []string{"452 4.2.2 full", "550 5.2.1 gone"},
			grantsPerMessage: 0,
		},
		"disconnect after an acceptance": {
			hop:              hopOptions{lmtp: true, lmtpActions: map[string]string{"eve@example.net": "drop"}},
			want:             []string{"250 2.0.0 bob@example.net has it", outcomeUnknown},
			grantsPerMessage: 1,
		},
		"disconnect after a rejection": {
			hop: hopOptions{
				lmtp:        true,
				lmtpActions: map[string]string{"bob@example.net": "550 5.2.1 gone", "eve@example.net": "drop"},
			},
			want:             []string{"550 5.2.1 gone", outcomeUnknown},
			grantsPerMessage: 1,
		},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hop := newFakeHop(t, tt.hop)
			backend := newFakeBackend(hop)
			c := dial(t, startFilter(t, backend, hop, Port{Direction: Out, LMTP: true, Login: InReceived})).lhlo()

			writeDATA := func(msg string) {
				c.expect("354", "DATA")
				c.send(dotStuff(msg) + ".\r\n")
			}
			writeBDAT := func(msg string) { c.send(fmt.Sprintf("BDAT %d LAST\r\n%s", len(msg), msg)) }
			for _, send := range []func(string){writeDATA, writeBDAT} {
				c.expect("250", "MAIL FROM:<ann@example.org>")
				c.expect("250", "RCPT TO:<bob@example.net>")
				c.expect("250", "RCPT TO:<eve@example.net>")
				send(postfixReceived("x", "\t(Authenticated sender: ann@example.org)\r\n") + messageWithAttachment(300<<10))
				if diff := cmp.Diff(tt.want, c.readReplies(2)); diff != "" {
					t.Error(diff)
				}
				c.expect("250", "NOOP")
			}
			c.expect("221", "QUIT")
			if grants, _ := backend.grantCounts(); grants != 2*tt.grantsPerMessage {
				t.Errorf("%d grants, want %d", grants, 2*tt.grantsPerMessage)
			}
		})
	}
}

// XFORWARD attributes that the next hop supports are forwarded, and apply to one message only.
func TestXForward(t *testing.T) {
	t.Parallel()
	hop := newFakeHop(t, hopOptions{extensions: []string{"XFORWARD NAME ADDR HELO"}})
	c := dial(t, startFilter(t, newFakeBackend(hop), hop, Port{Direction: Out, Login: InReceived}))
	c.readReply()
	got := c.expect("250", "EHLO client.example.org")
	if !strings.Contains(got, "\n250-XFORWARD NAME ADDR PORT PROTO HELO IDENT SOURCE\n") ||
		strings.Contains(got, "XCLIENT") {
		t.Errorf("EHLO reply %q, want XFORWARD with all attributes and no XCLIENT", got)
	}

	c.expect("250", "XFORWARD NAME=laptop.example.org ADDR=192.0.2.7 PORT=4711")
	c.expect("250", "XFORWARD HELO=%s", strings.Repeat("x", 255))
	// A missing attribute or value, an unknown attribute and a value above 255 bytes are syntax errors.
	c.expect("501", "XFORWARD")
	c.expect("501", "XFORWARD HELO")
	c.expect("501", "XFORWARD LOGIN=ann@example.org")
	c.expect("501", "XFORWARD HELO=%s", strings.Repeat("x", 256))
	// This port takes logins from the Received field, so it refuses XCLIENT.
	c.expect("451", "XCLIENT LOGIN=ann@example.org")

	// XFORWARD is not allowed within a transaction.
	c.expect("250", "MAIL FROM:<ann@example.org>")
	c.expect("503", "XFORWARD HELO=x")
	c.expect("250", "RCPT TO:<bob@example.net>")
	c.sendDATA(simpleMessage)
	c.expect("250", "MAIL FROM:<ann@example.org>")
	c.expect("221", "QUIT")

	// The next hop does not support PORT, and gets no XFORWARD for the second message.
	want := "EHLO gw.example.org\nXFORWARD NAME=laptop.example.org ADDR=192.0.2.7 HELO=" + strings.Repeat("x", 255) +
		"\nMAIL FROM:<ann@example.org>\nRCPT TO:<bob@example.net>\nDATA\nMAIL FROM:<ann@example.org>"
	if got := strings.ReplaceAll(hop.transcript(), "\nQUIT", ""); !strings.HasPrefix(got, want) {
		t.Errorf("the next hop saw\n%s\nwant\n%s", got, want)
	}
}

// With InXClient, the login comes from XCLIENT and the header is ignored.
func TestXClientLoginIdentifiesSender(t *testing.T) {
	t.Parallel()
	// The value says whether the login is Ann's, so that the message gets links.
	tests := map[string]bool{
		"ann@example.org":       true,
		"ann":                   true,
		"ann+40example.org":     true, // "+40" encodes "@"
		"ann+lists@example.org": true,
		"eve@example.org":       false,
		"[UNAVAILABLE]":         false,
		"+0Aann":                false,
	}
	for login, wantLinks := range tests {
		t.Run(login, func(t *testing.T) {
			t.Parallel()
			hop := newFakeHop(t, hopOptions{extensions: []string{"XFORWARD ADDR"}})
			backend := newFakeBackend(hop)
			c := dial(t, startFilter(t, backend, hop, Port{Direction: Out, Login: InXClient, Domain: "example.org"})).greet()

			c.expect("220", "XCLIENT ADDR=192.0.2.7 LOGIN=%s", login)
			c.expect("250", "EHLO client.example.org")
			c.expect("250", "MAIL FROM:<ann@example.org>")
			c.expect("250", "RCPT TO:<bob@example.net>")
			c.sendDATA(postfixReceived("x", "\t(Authenticated sender: ann@example.org)\r\n") + messageWithAttachment(300<<10))

			grants, _ := backend.grantCounts()
			if granted := grants > 0; granted != wantLinks {
				t.Errorf("%d grants, want any: %v", grants, wantLinks)
			}
			if !strings.Contains(hop.transcript(), "XFORWARD ADDR=192.0.2.7\n") {
				t.Errorf("the next hop saw %s, want the client's address in XFORWARD", hop.transcript())
			}
		})
	}
}

func TestNextHopConnectionSurvivesFailedLoginLookup(t *testing.T) {
	t.Parallel()
	hop := newFakeHop(t, hopOptions{})
	backend := newFakeBackend(hop)
	backend.failErr = errkind.ErrTryLater
	backend.failAt = "Vouched" // the lookup of a login that the MTA reports
	c := dial(t, startFilter(t, backend, hop, Port{Direction: Out, Login: InXClient})).greet()
	c.expect("220", "XCLIENT LOGIN=ann@example.org")

	for range 3 {
		c.expect("451", "MAIL FROM:<ann@example.org>")
	}

	backend.mu.Lock()
	backend.failAt = ""
	backend.mu.Unlock()
	c.expect("250", "MAIL FROM:<ann@example.org>")
	if hop.connCount() != 1 {
		t.Errorf("%d connections, want 1", hop.connCount())
	}
}

// A peerConn appears to come from another machine.
type peerConn struct{ net.Conn }

func (peerConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 25), Port: 4711} }

// A peerListener returns peerConns.
type peerListener struct{ net.Listener }

func (l peerListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return peerConn{c}, err
}

// An MTA on another machine needs both a listed address and a certificate from the configured authority.
func TestFilterTrustsOnlyListedPeersWithCertificate(t *testing.T) {
	t.Parallel()
	serverTLS, _ := testCA(t, "gw.example.org")
	trustedCert, ca := testCA(t, "mail.example.org")
	untrustedCert, _ := testCA(t, "mail.example.org")
	listed := []netip.Prefix{netip.MustParsePrefix("192.0.2.25/32")}
	otherPeers := []netip.Prefix{netip.MustParsePrefix("192.0.2.26/32")}

	tests := map[string]struct {
		peers      []netip.Prefix
		cert       *tls.Config // holds the MTA's certificate, if any
		withoutTLS bool
		trusted    bool
	}{
		"listed, with its certificate":          {peers: listed, cert: trustedCert, trusted: true},
		"listed, without TLS":                   {peers: listed, withoutTLS: true},
		"listed, without a certificate":         {peers: listed, cert: new(tls.Config)},
		"listed, with an untrusted certificate": {peers: listed, cert: untrustedCert},
		"not listed, with a certificate":        {peers: otherPeers, cert: trustedCert},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hop := newFakeHop(t, hopOptions{})
			backend := newFakeBackend(hop)
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			p := Port{
				Direction: Out,
				Login:     InXClient,
				Peers:     tt.peers,
				ClientCAs: ca,
				NextHop:   hop.asRelay(),
			}
			c := dial(t, servePort(t, backend, peerListener{l}, p, func(c *Config) { c.TLS = serverTLS })).greet()

			if !tt.withoutTLS {
				c.expect("220", "STARTTLS")
				secure := tls.Client(c.Conn, &tls.Config{InsecureSkipVerify: true, Certificates: tt.cert.Certificates})
				c = newClient(t, secure)
				if _, err := fmt.Fprint(c, "EHLO mail.example.org\r\n"); err != nil {
					t.Fatal(err)
				}
				reply, err := c.tryReadReply()
				if err != nil && !tt.trusted {
					return // the handshake failed
				}
				if strings.Contains(reply, "XCLIENT") != tt.trusted {
					t.Errorf("EHLO reply %q; want XCLIENT offered: %v", reply, tt.trusted)
				}
			}

			if tt.trusted {
				c.expect("220", "XCLIENT LOGIN=ann@example.org")
				c.expect("250", "MAIL FROM:<ann@example.org>")
			} else {
				c.expect("451", "XCLIENT LOGIN=ann@example.org")
				c.expect("451 4.7.1", "MAIL FROM:<ann@example.org>")
			}
		})
	}
}
