package mailgw

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/mailgw/message"
)

// With an X-Valise header field, a sender asks the gateway to keep attachments in the message or to replace them
// with links, and sets options for those links. In these tests, a fakeHop is the mail server behind the gateway.
// A fakeBackend stores the attachments, and records a grant for each message that gets links.

// headerOf parses fields as the header of an empty message.
func headerOf(t testing.TB, fields string) *message.Header {
	t.Helper()
	m, err := message.Read(t.Context(), strings.NewReader(fields+"\r\n"), message.Options{Threshold: -1}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	return m.Header()
}

// A request is the set of options that a sender gives in X-Valise header fields.
func TestParseRequest(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	tests := map[string]request{
		"":                            {},
		"Subject: X-Valise: keep\r\n": {},
		"X-Valise:\r\n":               {},
		"X-Valise: keep\r\n":          {keep: true},
		"x-valise:LINK\r\n":           {link: true},
		"X-Valise: link; pinned; expires=30d\r\n":              {link: true, pinned: true, expires: 30 * day},
		"X-Valise: link pinned,Expires=12H\r\n":                {link: true, pinned: true, expires: 12 * time.Hour},
		"X-Valise: link;\r\n\t following ;\r\n expires=2w\r\n": {link: true, following: true, expires: 14 * day},
		"X-Valise: link\r\nTo: x\r\nX-VALISE: expires=1y\r\n":  {link: true, expires: 365 * day},
		"X-Valise: keep\r\nX-Valise: keep\r\n":                 {keep: true},
		"X-Valise: expires=1d\r\nX-Valise: expires=24h\r\n":    {expires: day},
		"X-Valise : pinned\r\n":                                {pinned: true},
		"X-Valise: expires=36500d\r\n":                         {expires: 36500 * day},
	}
	for in, want := range tests {
		if got, err := parseRequest(headerOf(t, in)); err != nil || got != want {
			t.Errorf("%q: %+v, %v; want %+v", in, got, err, want)
		}
	}

	// Invalid requests get a short, printable 554 reply that explains the problem.
	invalid := map[string]string{
		"yes":                          `unknown option "yes"`,
		"links":                        `unknown option "links"`,
		"keep link":                    "both keep and link",
		"pinned; following":            "both pinned and following",
		"keep; expires=30d":            "keep cannot be combined with link options",
		"keep pinned":                  "keep cannot be combined with link options",
		"expires":                      `"expires" is not a valid duration`,
		"expires=":                     `"expires=" is not a valid duration`,
		"expires=30":                   `"expires=30" is not a valid duration`,
		"expires=0d":                   `"expires=0d" is not a valid duration`,
		"expires=-1d":                  `"expires=-1d" is not a valid duration`,
		"expires=36501d":               `is not a valid duration`,
		"expires=9223372036854775807h": `is not a valid duration`,
		"expires=1d expires=2d":        "expires is given twice",
		"expires = 30d":                `"expires" is not a valid duration`,
		"=?utf-8?q?keep?=":             "unknown option",
		"保留":                           `unknown option "\u4fdd\u7559"`,
		strings.Repeat("x", 500):       `unknown option "` + strings.Repeat("x", 40) + `"`,
	}
	for in, want := range invalid {
		_, err := parseRequest(headerOf(t, "X-Valise: "+in+"\r\n"))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", in, err, want)
			continue
		}

		reply := replyFor(err)
		unprintable := strings.ContainsFunc(reply.Text(), func(r rune) bool { return r < ' ' || r > '~' })
		if reply.Code != 554 || unprintable || len(reply.Text()) > 400 {
			t.Errorf("%q got reply %d %q, want a short, printable 554", in, reply.Code, reply.Text())
		}
	}
}

// The X-Valise field takes effect within the limits of the policy, and is never forwarded.
func TestXValise(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name, field string
		size        int // of the attachment; by default, those above 256 KiB become links
		change      func(*Config)
		wantGrants  int
		pinned      bool
		lifetime    time.Duration
	}{
		{name: "no request", size: 300 << 10, wantGrants: 1},
		{name: "keep", field: "X-Valise: keep\r\n", size: 300 << 10},
		{name: "link", field: "X-Valise:\r\n link\r\n", size: 10, wantGrants: 1},
		{name: "following", field: "X-Valise: following\r\n", size: 300 << 10, wantGrants: 1},
		{
			name: "pinned, for a month", field: "X-Valise: pinned;\r\n\texpires=30d\r\n", size: 300 << 10,
			wantGrants: 1, pinned: true, lifetime: 30 * 24 * time.Hour,
		},
		{name: "two fields", field: "X-Valise: pinned\r\nX-Other: x\r\nX-VALISE: link\r\n", size: 10, wantGrants: 1, pinned: true},
		{name: "pinned and too small", field: "X-Valise: pinned\r\n", size: 10},
		{
			name: "Never overrides link", field: "X-Valise: link\r\n", size: 300 << 10,
			change: func(c *Config) { c.Policy.Never = []string{"*.pdf"} },
		},
		{
			name: "Always overrides keep", field: "X-Valise: keep\r\n", size: 10, wantGrants: 1,
			change: func(c *Config) { c.Policy.Always = []string{"*.pdf"} },
		},
		{name: "Always", size: 10, wantGrants: 1, change: func(c *Config) { c.Policy.Always = []string{"application/*"} }},
		// A rule's default threshold of 0 links every attachment. The recipient is external.
		{name: "external rule", size: 10, wantGrants: 1, change: func(c *Config) { c.Policy.Rules = []Rule{{To: External}} }},
		{name: "internal rule", size: 10, change: func(c *Config) { c.Policy.Rules = []Rule{{To: Internal}} }},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			hop := newFakeHop(t, hopOptions{})
			backend := newFakeBackend(hop)
			conn := dial(t, startGateway(t, backend, tt.change)).login().sendEnvelope()
			withoutField := messageWithAttachment(tt.size)

			if got := conn.sendDATA(tt.field + withoutField); !strings.HasPrefix(got, "250") {
				t.Fatalf("got reply %q, want 250", got)
			}

			out := stripReceived(t, dotUnstuff(hop.mails()[0].data))
			if strings.Contains(strings.ToLower(out), "x-valise") {
				t.Errorf("the field was forwarded: %.300q", out)
			}
			if tt.wantGrants == 0 && out != withoutField {
				t.Errorf("the message changed: %.300q", out)
			}
			if len(backend.grants) != tt.wantGrants {
				t.Fatalf("%d grants, want %d", len(backend.grants), tt.wantGrants)
			}

			for _, s := range backend.grants {
				lifetime := time.Duration(0)
				if !s.Expires.IsZero() {
					lifetime = s.Expires.Sub(s.Date)
				}
				if s.Pinned != tt.pinned || lifetime != tt.lifetime {
					t.Errorf("pinned %v for %v, want %v for %v", s.Pinned, lifetime, tt.pinned, tt.lifetime)
				}
			}
		})
	}
}

func TestInvalidXValiseIsRejectedBeforeStoring(t *testing.T) {
	t.Parallel()
	hop := newFakeHop(t, hopOptions{})
	backend := newFakeBackend(hop)
	c := dial(t, startGateway(t, backend, nil)).login().sendEnvelope()

	got := c.sendDATA("X-Valise: kepe\r\n" + messageWithAttachment(300<<10))
	want := `554 5.6.0 X-Valise: unknown option "kepe": valid options are keep, link, pinned, following and expires=30d`
	if got != want {
		t.Errorf("reply %q, want %q", got, want)
	}
	if len(hop.mails()) > 0 || backend.storedBytes() > 0 {
		t.Errorf("%d messages sent, %d bytes stored; want none", len(hop.mails()), backend.storedBytes())
	}
}

// Bounces and receipts, which use the null reverse path, quote somebody else's mail.
func TestBounceAttachmentsAreNeverExtracted(t *testing.T) {
	t.Parallel()
	hop := newFakeHop(t, hopOptions{})
	backend := newFakeBackend(hop)
	c := dial(t, startGateway(t, backend, func(c *Config) { c.Policy.Always = []string{"*"} })).login()
	c.expect("250", "MAIL FROM:<>")
	c.expect("250", "RCPT TO:<bob@example.net>")

	msg := messageWithAttachment(300 << 10)
	if got := c.sendDATA("X-Valise: link\r\n" + msg); !strings.HasPrefix(got, "250") {
		t.Fatalf("got reply %q, want 250", got)
	}
	if out := stripReceived(t, dotUnstuff(hop.mails()[0].data)); out != msg || backend.storedBytes() > 0 {
		t.Errorf("%d bytes stored, sent %.300q; want the attachment left in place", backend.storedBytes(), out)
	}
}

// In mail that belongs to no account, the field is ignored and left in place.
func TestFilterHonoursXValiseOnlyForKnownLogins(t *testing.T) {
	t.Parallel()
	for login, knownLogin := range map[string]bool{"ann@example.org": true, "eve@example.org": false} {
		t.Run(login, func(t *testing.T) {
			t.Parallel()
			hop := newFakeHop(t, hopOptions{})
			backend := newFakeBackend(hop)
			c := dial(t, startFilter(t, backend, hop, Port{Direction: Out, Login: InReceived})).greet().sendEnvelope()
			msg := postfixReceived("laptop", "\t(Authenticated sender: "+login+")\r\n") + "X-Valise: link\r\n" +
				messageWithAttachment(10)
			if got := c.sendDATA(msg); !strings.HasPrefix(got, "250") {
				t.Fatalf("got reply %q, want 250", got)
			}

			out := dotUnstuff(stripReceivedWith(t, hop.mails()[0].data, "ESMTP"))
			if knownLogin && (len(backend.grants) != 1 || strings.Contains(out, "X-Valise")) {
				t.Errorf("%d grants, sent %.500q; want one grant and no X-Valise field", len(backend.grants), out)
			}
			if !knownLogin && out != msg {
				t.Errorf("the message was modified: %.500q", out)
			}
		})
	}
}

// A message with two From fields keeps its attachment, even if the policy says to link every file.
func TestAmbiguousSenderOverridesAlwaysList(t *testing.T) {
	t.Parallel()
	hop := newFakeHop(t, hopOptions{lmtp: true})
	backend := newFakeBackend(hop)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := Port{Direction: In, LMTP: true, NextHop: hop.asRelay()}
	c := dial(t, servePort(t, backend, l, p, func(c *Config) { c.Policy.Always = []string{"*"} })).lhlo()

	wantStoredBytes := map[string]int64{
		externalMessage(10): 10,
		"From: eve@example.net\r\n" + externalMessage(10): 0,
	}
	for msg, want := range wantStoredBytes {
		backend.sizes = make(map[string]int64)
		if replies := c.sendLMTP("bob@example.net", msg, "ann@example.org"); !strings.HasPrefix(replies[0], "250") {
			t.Errorf("%.80q: got replies %q, want 250", msg, replies)
		}
		if got := backend.storedBytes(); got != want {
			t.Errorf("%.80q: %d bytes stored, want %d", msg, got, want)
		}
	}
}

// The fields are removed even if the attachments stay.
func TestMilterHonoursXValise(t *testing.T) {
	t.Parallel()
	tests := map[string]int{
		"X-Valise: keep\r\n": 0,
		"X-Valise: link;\r\n\tpinned\r\nX-Valise: expires=1d\r\n": 1,
	}
	msg := messageWithAttachment(10)
	for field, wantGrants := range tests {
		backend := newFakeBackend(newFakeHop(t, hopOptions{}))
		mailServer := newMTA(t, startMilter(t, backend, nil)).login("ann")
		out, _, reply := mailServer.submit("ann@example.org", field+msg)

		if grants, _ := backend.grantCounts(); reply != "Accept" || grants != wantGrants {
			t.Errorf("%q: reply %s, %d grants; want Accept and %d", field, reply, grants, wantGrants)
		}
		if strings.Contains(out, "X-Valise") {
			t.Errorf("%q: the field was not removed: %.1000q", field, out)
		}
		if wantGrants == 0 && out != msg {
			t.Errorf("%q: the rest of the message was modified: %.1000q", field, out)
		}
	}

	backend := newFakeBackend(newFakeHop(t, hopOptions{}))
	mailServer := newMTA(t, startMilter(t, backend, nil)).login("ann")
	_, _, reply := mailServer.submit("ann@example.org", "X-Valise: kepe\r\n"+msg)
	if !strings.Contains(reply, "554 5.6.0 X-Valise: ") || !strings.Contains(reply, "kepe") {
		t.Errorf("invalid field: got reply %q, want a 554 that names the option", reply)
	}
}

// A policy rule can turn per-recipient links on or off, whatever the default. With such links, the copies for two of
// the three recipients are queued.
func TestRuleOverridesLinkEach(t *testing.T) {
	t.Parallel()
	for _, byDefault := range []bool{false, true} {
		rule := Rule{To: External, Choice: Choice{Each: !byDefault}}
		hop := newFakeHop(t, hopOptions{})
		backend, outbox := newFakeBackend(hop), newFakeOutbox()
		c := dial(t, startGateway(t, backend, func(c *Config) {
			c.Outbox = outbox
			c.LinkEach = byDefault
			c.Policy.Rules = []Rule{rule}
		})).login()
		if got := c.sendTo(messageWithAttachment(300<<10), threeRecipients...); got[:3] != "250" {
			t.Fatalf("got reply %q, want 250", got)
		}
		if each := len(outbox.queued) == 2; each != rule.Each {
			t.Errorf("%d copies are queued; want two: %v", len(outbox.queued), rule.Each)
		}
	}
}
