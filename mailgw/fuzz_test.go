package mailgw

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/netio/smtpclient"
)

// The dialogue fuzzers run a real gateway. A fakeHop is its next hop, the mail server that it forwards to. A
// fakeBackend stands in for the store, and records a grant for each message whose attachments become links.

// FuzzDialogue sends arbitrary bytes to a gateway whose next hop accepts everything. The gateway must not panic or
// hang, acknowledged messages must be delivered, every grant must belong to a delivered message, and message content
// must never reach the next hop as a command.
func FuzzDialogue(f *testing.F) {
	login := "EHLO c\r\nAUTH PLAIN " + saslPlain("ann@example.org", "tuesday") + "\r\n"
	const envelope = "MAIL FROM:<ann@example.org>\r\nRCPT TO:<bob@example.net>\r\n"
	seeds := []string{
		login + envelope + "DATA\r\nFrom: ann@example.org\r\n\r\n..x\r\n.\r\nQUIT\r\n",
		login + envelope + "BDAT 5\r\nhelloBDAT 0 LAST\r\nQUIT\r\n",
		login + envelope + "BDAT 5\r\nhelloRSET\r\n" + envelope + "BDAT 2 LAST\r\n\r\n",
		login + envelope + "BDAT 50 LAST\r\nhello",
		login + envelope + "BDAT 1\r\nxSTARTTLS\r\nNOOP\r\n",
		login + envelope + "DATA\r\n\n.\n\r.\r\r\n.\r\r\n.\r\nNOOP\r\n",
		login + "AUTH LOGIN\r\nBDAT 10\r\n*\r\n" + envelope,
		login + envelope + "DATA\r\n" + messageWithAttachment(300),
		login + envelope + "DATA\r\n" + messageWithAttachment(300) + ".\r\n",
		"STARTTLS\r\nHELO x\r\n\r\n\r\n\r\nVRFY x\r\nBDAT\r\nDATA\r\n.\r\n",
		// Eve's logins are verified by the next hop, which accepts "monday" as her password or access token.
		"EHLO c\r\nAUTH PLAIN " + saslPlain("eve@example.com", "monday") +
			"\r\nMAIL FROM:<eve@example.com>\r\nRCPT TO:<bob@example.net>\r\nDATA\r\n" + messageWithAttachment(300) +
			".\r\nMAIL FROM:<>\r\n",
		"EHLO c\r\nAUTH XOAUTH2\r\n" + bearer(smtpclient.XOAuth2, "eve@example.com", "old") +
			"\r\n*\r\nAUTH OAUTHBEARER " + bearer(smtpclient.OAuthBearer, "eve@example.com", "monday") +
			"\r\nMAIL FROM:<ann@example.org>\r\n",
		"EHLO c\r\nAUTH XOAUTH2 " + bearer(smtpclient.XOAuth2, "eve@example.com", "old") +
			"\r\n\r\nMAIL FROM:<eve@example.com>\r\n",
	}
	for _, s := range seeds {
		f.Add([]byte(s))
	}

	hop := newFakeHop(f, hopOptions{
		extensions: []string{"8BITMIME", "AUTH PLAIN XOAUTH2 OAUTHBEARER"},
		users:      map[string]string{"upstream": "secret", "eve@example.com": "monday"},
	})
	backend := newFakeBackend(hop)
	backend.passThroughHop = smtpclient.NextHop{Addr: hop.addr(), TLS: authz.NoTLS}
	backend.acceptsTokens = true
	// Wrong passwords must not lock out later inputs.
	unlimited := Limits{SourceTries: 1 << 30, UserTries: 1 << 30}
	g, err := New(Config{
		Hostname:        "gw.example.org",
		Publisher:       backend,
		Directory:       backend,
		Table:           backend, // enables Eve's logins
		Limits:          unlimited,
		Threshold:       10,
		MaxMessageBytes: 64 << 10,
		SpoolDir:        f.TempDir(),
	})
	if err != nil {
		f.Fatal(err)
	}

	f.Fuzz(func(t *testing.T, input []byte) {
		replies := runScript(t, g, Port{}, hop, backend, input)
		accepted := strings.Count(replies, "queued as ABC123")
		mails := hop.mails()
		if accepted > len(mails) {
			t.Errorf("%d accepted, %d delivered", accepted, len(mails))
		}
		if grants, _ := backend.grantCounts(); grants > len(mails) {
			t.Errorf("%d grants, %d delivered", grants, len(mails))
		}
	})
}

// FuzzFilter is like FuzzDialogue for two filter ports: outgoing with XCLIENT, and incoming with LMTP.
func FuzzFilter(f *testing.F) {
	const envelope = "MAIL FROM:<ann@example.org> RET=HDRS ENVID=x SMTPUTF8\r\nRCPT TO:<ann@example.org> NOTIFY=NEVER\r\n" +
		"RCPT TO:<b@example.net>\r\n"
	seeds := []string{
		"EHLO c\r\nXCLIENT LOGIN=ann+40example.org ADDR=192.0.2.1\r\nEHLO c\r\n" + envelope + "DATA\r\n" +
			messageWithAttachment(300) + ".\r\n",
		"LHLO c\r\nXFORWARD NAME=a HELO=+0A\r\n" + envelope + "DATA\r\n" + externalMessage(300) + ".\r\n" + envelope +
			"BDAT 2 LAST\r\n\r\nRSET\r\n",
		"LHLO c\r\n" + envelope + "BDAT 1\r\nxXCLIENT LOGIN=x\r\nRSET\r\nXFORWARD =\r\nDATA\r\n",
		"XCLIENT\r\nXFORWARD\r\nHELO c\r\nLHLO\r\nEHLO\r\n" + envelope + "DATA\r\n" + messageWithAttachment(300),
	}
	for _, s := range seeds {
		f.Add([]byte(s))
	}

	hop := newFakeHop(f, hopOptions{extensions: []string{"8BITMIME", "DSN", "SMTPUTF8", "XFORWARD NAME ADDR HELO"}})
	backend := newFakeBackend(hop)
	g, err := New(Config{
		Hostname:        "gw.example.org",
		Publisher:       backend,
		Directory:       backend,
		Threshold:       10,
		MaxMessageBytes: 64 << 10,
		SpoolDir:        f.TempDir(),
	})
	if err != nil {
		f.Fatal(err)
	}
	next := hop.asRelay()

	f.Fuzz(func(t *testing.T, input []byte) {
		ports := []Port{
			{Direction: Out, Login: InXClient, Domain: "example.org", NextHop: next},
			{Direction: In, LMTP: true, NextHop: next},
		}
		for _, p := range ports {
			runScript(t, g, p, hop, backend, input)
			if grants, _ := backend.grantCounts(); grants > len(hop.mails()) {
				t.Errorf("%d grants, %d delivered", grants, len(hop.mails()))
			}
		}
	})
}

// runScript sends input to a port and returns the replies. It checks that the next hop received only expected commands
// and well-formed messages.
func runScript(t *testing.T, g *Gateway, p Port, hop *fakeHop, backend *fakeBackend, input []byte) string {
	hop.mu.Lock()
	hop.delivered = nil
	hop.commands = nil
	hop.mu.Unlock()
	backend.mu.Lock()
	clear(backend.grants)
	backend.mu.Unlock()

	gatewayEnd, clientEnd := net.Pipe()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	l := &oneConnListener{conn: loopbackConn{gatewayEnd}, ctx: ctx}
	done := make(chan error, 1)
	go func() { done <- g.Serve(ctx, l, p) }()

	clientEnd.SetDeadline(time.Now().Add(time.Minute))
	go func() {
		clientEnd.Write(input)
		// End any unfinished message, and then the session.
		clientEnd.Write([]byte("\r\n.\r\nQUIT\r\n"))
		clientEnd.Close()
	}()
	var replies bytes.Buffer
	if _, err := io.Copy(&replies, clientEnd); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the session does not end")
	}

	cancel()
	select {
	case <-done:
	case <-time.After(time.Minute):
		t.Fatal("Serve did not return")
	}

	checkNextHopInput(t, hop)
	return replies.String()
}

// checkNextHopInput checks that hop received only well-formed messages and expected commands.
func checkNextHopInput(t *testing.T, hop *fakeHop) {
	t.Helper()
	for _, m := range hop.mails() {
		if !strings.HasPrefix(m.data, "Received: from ") || len(m.to) == 0 {
			t.Errorf("delivered %q, want a Received field and a recipient", m)
		}
		if bare := strings.ReplaceAll(m.data, "\r\n", ""); strings.ContainsAny(bare, "\r\n") {
			t.Errorf("bare CR or LF: %q", m.data)
		}
	}

	for line := range strings.Lines(hop.transcript()) {
		verb, _, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch verb {
		case "", "AQ==": // acknowledgements of a rejected token
		case "EHLO", "AUTH", "XFORWARD", "MAIL", "RCPT", "DATA", "QUIT":
		default:
			t.Errorf("the next hop received %q", line)
		}
	}
}

// A oneConnListener returns one connection and then blocks until ctx ends.
type oneConnListener struct {
	conn net.Conn
	ctx  context.Context
}

func (l *oneConnListener) Accept() (net.Conn, error) {
	if c := l.conn; c != nil {
		l.conn = nil
		return c, nil
	}
	<-l.ctx.Done()
	return nil, net.ErrClosed
}

func (l *oneConnListener) Close() error   { return nil }
func (l *oneConnListener) Addr() net.Addr { return &net.TCPAddr{} }

// A loopbackConn appears to come from loopback.
type loopbackConn struct{ net.Conn }

func (loopbackConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }

// FuzzReply checks that every reply that parses is relayed as a well-formed reply with the same code.
func FuzzReply(f *testing.F) {
	seeds := []string{
		"250 ok\r\n", "550-5.1.1 a\r\n550 5.1.1 b\r\n", "421\r\n", "250-\n250 \n", "550 5.1.1\x00\r\r\n", "55",
		"550-a\r\n551 b\r\n", "550 9.9.9 x\r\n",
	}
	for _, s := range seeds {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		reply, err := smtpclient.ReadReply(bufio.NewReader(strings.NewReader(s)))
		if err != nil {
			return
		}

		out := string(reply.Wire())
		reparsed, err := smtpclient.ReadReply(bufio.NewReader(strings.NewReader(out)))
		if err != nil || reparsed.Code != reply.Code || len(reparsed.Lines) != len(reply.Lines) {
			t.Errorf("%q became %q: %v", s, out, err)
		}
		if bare := strings.ReplaceAll(out, "\r\n", ""); strings.ContainsAny(bare, "\r\n\x00") {
			t.Errorf("%q became %q, which has a bare CR, LF or NUL", s, out)
		}
		if reparsed.EnhancedCode[0] != reply.Code/100 {
			t.Errorf("%q: no enhanced code in %q", s, out)
		}

		// Whatever command it answers, the reply must translate into a valid final reply for the client.
		for stage := smtpclient.StageGreeting; stage <= smtpclient.StageEnd; stage++ {
			clientReply := replyForStageError(&smtpclient.StageError{Stage: stage, Reply: reply})
			failureHidden := clientReply.Code/100 < 4 && reply.Code/100 >= 4
			intermediate := clientReply.Code/100 == 3
			if failureHidden || intermediate || bytes.Count(clientReply.Wire(), []byte("\n")) > smtpclient.MaxReplyLines {
				t.Errorf("%q at %s got reply %q", s, stage, clientReply.Wire())
			}
		}
	})
}

// FuzzRequest parses X-Valise fields. A valid request must survive a round trip, and an invalid one must produce a
// short single-line reply.
func FuzzRequest(f *testing.F) {
	seeds := []string{
		"keep", "link; pinned; expires=30d", "following,\r\n\texpires=1y", "keep link", "expires=99999999999999999999h",
		"\x00\xff=", "x\r\nX-Valise: link",
	}
	for _, s := range seeds {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		r, err := parseRequest(headerOf(t, "X-Valise: "+s+"\r\n"))
		if err != nil {
			reply := replyFor(err)
			wire := reply.Wire()
			if reply.Code != 554 || bytes.Count(wire, []byte("\n")) != 1 || len(wire) > 500 {
				t.Errorf("%q got reply %q, want one short line with code 554", s, wire)
			}
			return
		}

		formatted := ""
		flags := map[string]bool{
			"keep":      r.keep,
			"link":      r.link,
			"pinned":    r.pinned,
			"following": r.following,
		}
		for word, set := range flags {
			if set {
				formatted += word + " "
			}
		}
		if r.expires != 0 {
			formatted += fmt.Sprintf("expires=%dh", r.expires/time.Hour)
		}

		if again, err := parseRequest(headerOf(t, "X-Valise: "+formatted+"\r\n")); err != nil || again != r {
			t.Errorf("%q is %+v, and %q is %+v, %v", s, r, formatted, again, err)
		}
	})
}

// FuzzPath checks that an accepted path is safe in a command and parses to itself.
func FuzzPath(f *testing.F) {
	seeds := []string{
		"<a@b>", "<>", "<> BODY=7BIT", `<"a b\"@"@c> X`, "<@a,@b:c@d>", "a@b", "<a@b@c>", "<a@b\r\nDATA>", "<ä@b>",
		`<"@a>`, `<a"b"@c>`, "<@>",
	}
	for _, s := range seeds {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		path, err := parsePath(s)
		if err != nil || path == "" {
			return
		}
		for _, c := range []byte(path) {
			if c < ' ' || c >= 0x7f {
				t.Errorf("%q parses to %q, which is not printable ASCII", s, path)
			}
		}
		again, err := parsePath("<" + path + "> BODY=8BITMIME")
		if err != nil || again != path {
			t.Errorf("%q: %q, then %q, %v", s, path, again, err)
		}
		if _, err := authz.ParseAddress(path); err == nil && strings.Count(path, "@") == 0 {
			t.Errorf("%q parses to %q, which is accepted as an address without an @", s, path)
		}
	})
}
