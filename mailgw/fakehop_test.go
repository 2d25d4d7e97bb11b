package mailgw

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"fmt"
	"io"
	"math/big"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/netio/smtpclient"
)

// A fakeHop is a small scriptable mail server that plays the next hop, to which the gateway forwards mail. It records
// messages exactly as received, with dot-stuffing. It requires a login that matches the sender, unless it is a relay.
type fakeHop struct {
	t        testing.TB
	listener net.Listener
	opts     hopOptions
	wg       sync.WaitGroup
	isRelay  atomic.Bool

	mu          sync.Mutex
	recorded    sync.Cond // broadcast at each command
	numConns    int       // connections so far
	conns       map[net.Conn]bool
	commands    []string
	delivered   []deliveredMessage // complete messages that were not rejected
	sawFinalDot chan struct{}
}

// hopOptions scripts a fakeHop. An action is one of:
//   - a reply, optionally followed by "; close" to disconnect afterwards
//   - "drop", to disconnect without replying
//   - "vanish", to disconnect and stop listening
//   - "hang", to never reply
type hopOptions struct {
	extensions []string // default: 8BITMIME, AUTH PLAIN LOGIN
	// actions overrides the server's behaviour at a stage. A stage is a command such as "MAIL", or "greeting", "further
	// MAIL" (any MAIL after a message), "after RCPT", "body" (during the message) or "end" (after it).
	actions            map[string]string
	rcptActions        map[string]string // by recipient
	startTLS           bool
	implicitTLS        bool
	tls                *tls.Config
	greetAfter         <-chan struct{}   // if not nil, the greeting waits for it
	discard            bool              // messages are not kept
	users              map[string]string // passwords or access tokens by user; default: "upstream" with "secret"
	noopActionMinRcpts int               // the NOOP action applies once a message has this many recipients
	lmtp               bool              // speaks LMTP
	lmtpActions        map[string]string // LMTP: the action after the final dot, for recipients whose delivery fails
	laterConns         []hopOptions      // for the second and later connections; the last entry repeats
}

// forConn returns the options for connection n, counting from 0.
func (o hopOptions) forConn(n int) hopOptions {
	n = min(n, len(o.laterConns))
	if n > 0 {
		return o.laterConns[n-1]
	}
	return o
}

type deliveredMessage struct {
	from string
	to   []string
	data string // as it came, without the final dot
}

// newFakeHop starts a fakeHop on a loopback port. It stops when the test ends.
func newFakeHop(t testing.TB, o hopOptions) *fakeHop {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	h := fakeHopOn(t, l, o)
	h.wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			if o.actions["body"] != "" { // so that the client soon notices that nobody is reading
				c.(*net.TCPConn).SetReadBuffer(8 << 10)
			}
			h.mu.Lock()
			h.conns[c] = true
			h.mu.Unlock()
			h.wg.Go(func() { h.serve(c) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		h.hangUp()
		h.wg.Wait()
	})
	return h
}

// fakeHopOn returns a fakeHop without starting an accept loop.
func fakeHopOn(t testing.TB, l net.Listener, o hopOptions) *fakeHop {
	h := &fakeHop{t: t, listener: l, opts: o, conns: make(map[net.Conn]bool), sawFinalDot: make(chan struct{}, 100)}
	h.recorded.L = &h.mu
	return h
}

// record appends a command or event to the transcript.
func (h *fakeHop) record(line string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.commands = append(h.commands, line)
	h.recorded.Broadcast()
}

// waitFor blocks until line has been recorded n times.
func (h *fakeHop) waitFor(line string, n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for h.countLocked(line) < n {
		h.recorded.Wait()
	}
}

// countLocked returns how often line was recorded. h.mu must be held.
func (h *fakeHop) countLocked(line string) (n int) {
	for _, c := range h.commands {
		if c == line {
			n++
		}
	}
	return n
}

// hangUp closes every connection.
func (h *fakeHop) hangUp() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for c := range h.conns {
		c.Close()
	}
}

// connCount returns the number of connections so far.
func (h *fakeHop) connCount() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.numConns
}

// openConnCount returns the number of connections that are still open.
func (h *fakeHop) openConnCount() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.conns)
}

func (h *fakeHop) addr() string { return h.listener.Addr().String() }

// asRelay makes the server trust its clients, as an MTA trusts its filter, and returns the route to it.
func (h *fakeHop) asRelay() smtpclient.NextHop {
	h.isRelay.Store(true)
	return smtpclient.NextHop{Addr: h.addr(), TLS: authz.NoTLS, LMTP: h.opts.lmtp}
}

func (h *fakeHop) mails() []deliveredMessage {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]deliveredMessage(nil), h.delivered...)
}

func (h *fakeHop) transcript() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return strings.Join(h.commands, "\n")
}

// A hopSession is one connection to a fakeHop.
type hopSession struct {
	*fakeHop
	opts       hopOptions // of this connection
	conn       net.Conn
	reader     *bufio.Reader
	hadMessage bool
	login      string
	envelope   deliveredMessage // the sender and recipients of the current message
}

// perform carries out the scripted action for a stage, or fallback if there is none.
func (session *hopSession) perform(stage, fallback string) (reply string, keepOpen bool) {
	action, ok := session.opts.actions[stage]
	if !ok {
		action = fallback
	}
	switch action {
	case "vanish":
		session.listener.Close()
		session.record("vanished")
		return "drop", false
	case "drop":
		return action, false
	case "hang":
		io.Copy(io.Discard, session.conn)
		return action, false
	}
	action, closes := strings.CutSuffix(action, "; close")
	fmt.Fprint(session.conn, strings.ReplaceAll(action, "\n", "\r\n")+"\r\n")
	return action, !closes && !strings.HasPrefix(action, "421")
}

// respond is like perform, for callers that do not need the reply.
func (session *hopSession) respond(stage, fallback string) (keepOpen bool) {
	_, keepOpen = session.perform(stage, fallback)
	return keepOpen
}

// serve runs the SMTP or LMTP dialogue on one connection.
func (h *fakeHop) serve(c net.Conn) {
	defer func() {
		c.Close()
		h.mu.Lock()
		delete(h.conns, c)
		h.mu.Unlock()
	}()

	h.mu.Lock()
	session := &hopSession{fakeHop: h, opts: h.opts.forConn(h.numConns), conn: c}
	h.numConns++
	h.mu.Unlock()
	if session.opts.implicitTLS {
		session.conn = tls.Server(c, session.opts.tls)
	}
	session.reader = bufio.NewReaderSize(session.conn, 64<<10)

	if session.opts.greetAfter != nil {
		select {
		case <-session.opts.greetAfter:
		case <-h.t.Context().Done():
			return
		}
	}
	keepOpen := session.respond("greeting", "220 host.example.net ESMTP")
	for keepOpen {
		line, err := session.reader.ReadString('\n')
		if err != nil {
			return
		}
		line = strings.TrimSuffix(line, "\r\n")
		h.record(line)
		keepOpen = session.handleCommand(line)
	}
}

// handleCommand responds to one command line.
func (session *hopSession) handleCommand(line string) (keepOpen bool) {
	verb, _, _ := strings.Cut(strings.ToUpper(line), " ")
	switch verb {
	case "EHLO", "LHLO":
		if isLMTP := verb == "LHLO"; isLMTP != session.opts.lmtp {
			session.t.Errorf("%s is the wrong greeting for this server's protocol", verb)
		}
		return session.respond("EHLO", session.ehloReply())
	case "HELO":
		return session.respond("HELO", "250 hello")
	case "XFORWARD":
		return session.respond("XFORWARD", "250 2.0.0 noted")
	case "XCLIENT":
		return session.respond("XCLIENT", "220 host.example.org")
	case "STARTTLS":
		return session.handleStartTLS()
	case "AUTH":
		return session.auth(line)
	case "MAIL":
		return session.handleMail(line[len("MAIL FROM:"):])
	case "RCPT":
		return session.handleRcpt(strings.Trim(line[len("RCPT TO:"):], "<>"))
	case "NOOP":
		if len(session.envelope.to) < session.opts.noopActionMinRcpts {
			fmt.Fprint(session.conn, "250 2.0.0 awake\r\n")
			return true
		}
		return session.respond("NOOP", "250 2.0.0 awake")
	case "DATA":
		return session.handleData()
	case "RSET":
		session.envelope = deliveredMessage{}
		return session.respond("RSET", "250 2.0.0 fine")
	case "QUIT":
		fmt.Fprint(session.conn, "221 2.0.0 bye\r\n")
		return false
	default:
		fmt.Fprint(session.conn, "500 5.5.2 what?\r\n")
		return true
	}
}

func (session *hopSession) handleStartTLS() (keepOpen bool) {
	reply, keepOpen := session.perform("STARTTLS", "220 go")
	if strings.HasPrefix(reply, "220") {
		session.conn = tls.Server(session.conn, session.opts.tls)
		session.reader = bufio.NewReaderSize(session.conn, 64<<10)
	}
	return keepOpen
}

func (session *hopSession) handleMail(from string) (keepOpen bool) {
	session.envelope = deliveredMessage{from: from}
	stage := "MAIL"
	if session.hadMessage {
		stage = "further MAIL"
	}
	switch {
	case session.isRelay.Load():
	case session.login == "":
		return session.respond(stage, "530 5.7.0 authentication required")
	case !ownsSender(session.login, from):
		return session.respond(stage, "553 5.7.1 the sender does not match the login")
	}
	return session.respond(stage, "250 2.1.0 sender fine")
}

// ownsSender reports whether login may use the argument of a MAIL command. "upstream" is Ann's login.
func ownsSender(login, from string) bool {
	address, _, _ := strings.Cut(strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(from, "<"), `"`, "")), ">")
	if login == "upstream" {
		return address == "" || address == "ann@example.org" || address == "ann+lists@example.org"
	}
	return address == "" || address == login || strings.HasPrefix(address, login+"@")
}

func (session *hopSession) handleRcpt(to string) (keepOpen bool) {
	fallback := "250 2.1.5 recipient fine"
	if action, ok := session.opts.rcptActions[to]; ok {
		fallback = action
	}
	reply, keepOpen := session.perform("RCPT", fallback)
	if reply[0] != '2' {
		return keepOpen
	}

	session.envelope.to = append(session.envelope.to, to)
	if action, ok := session.opts.actions["after RCPT"]; ok {
		return session.respond("after RCPT", action)
	}
	return keepOpen
}

func (session *hopSession) handleData() (keepOpen bool) {
	reply, keepOpen := session.perform("DATA", "354 go on")
	if !strings.HasPrefix(reply, "354") {
		return keepOpen
	}
	session.hadMessage = true
	return session.receiveMessage(session.envelope)
}

// challenge sends a SASL challenge and returns the client's response, still in base64.
func (session *hopSession) challenge(text string) (response string, err error) {
	fmt.Fprintf(session.conn, "334 %s\r\n", base64.StdEncoding.EncodeToString([]byte(text)))
	line, err := session.reader.ReadString('\n')
	return strings.TrimSuffix(line, "\r\n"), err
}

func (session *hopSession) ehloReply() string {
	ext := session.opts.extensions
	if ext == nil {
		ext = []string{"8BITMIME", "AUTH PLAIN LOGIN", "SIZE 1000"}
	}
	if _, encrypted := session.conn.(*tls.Conn); session.opts.startTLS && !encrypted {
		ext = []string{"STARTTLS"}
	}
	lines := append([]string{"host.example.net"}, ext...)
	for i := range lines {
		sep := "-"
		if i == len(lines)-1 {
			sep = " "
		}
		lines[i] = "250" + sep + lines[i]
	}
	return strings.Join(lines, "\n")
}

// auth runs the SASL exchange that line starts. It reports whether the connection stays open.
func (session *hopSession) auth(line string) bool {
	decode := func(s string) string {
		b, _ := base64.StdEncoding.DecodeString(strings.TrimSpace(s))
		return string(b)
	}
	users := session.opts.users
	if users == nil {
		users = map[string]string{"upstream": "secret"}
	}

	fields := strings.Fields(line[:min(len(line), 2048)]) // truncate as Postfix does
	if len(fields) == 2 && fields[1] != "LOGIN" {         // the command has no initial response
		line, err := session.challenge("")
		if err != nil {
			return false
		}
		fields = append(fields, strings.TrimSpace(line))
	}

	var user, password string
	switch fields[1] {
	case "PLAIN":
		_, user, _ = strings.Cut(decode(fields[2]), "\x00")
		user, password, _ = strings.Cut(user, "\x00")
	case "LOGIN":
		for _, credential := range []*string{&user, &password} {
			line, err := session.challenge("")
			if err != nil {
				return false
			}
			*credential = decode(line)
		}
	default: // an access token
		user, password, _ = smtpclient.ParseBearer(fields[1], []byte(decode(fields[2])))
		if users[user] != password {
			acknowledgement, err := session.challenge(`{"status":"401"}`)
			if err != nil {
				return false
			}
			session.record(acknowledgement)
		}
	}

	fallback := "235 2.7.0 welcome"
	if want, known := users[user]; !known || want != password {
		fallback = "535 5.7.8 go away"
	}
	reply, keepOpen := session.perform("AUTH", fallback)
	if strings.HasPrefix(reply, "235") {
		session.login = user
	}
	return keepOpen
}

// receiveMessage reads a message up to its final dot and replies. It reports whether the connection stays open.
func (session *hopSession) receiveMessage(m deliveredMessage) bool {
	if action := session.opts.actions["body"]; action != "" {
		io.CopyN(io.Discard, session.reader, 10)
		session.respond("body", action)
		return false // the rest of the message is never read
	}

	var b bytes.Buffer
	atLineStart := true
	for {
		line, err := session.reader.ReadSlice('\n')
		if err != nil && err != bufio.ErrBufferFull {
			return false
		}
		if atLineStart && string(line) == ".\r\n" {
			break
		}
		atLineStart = bytes.HasSuffix(line, []byte("\r\n"))
		if !session.opts.discard {
			b.Write(line)
		}
	}
	m.data = b.String()
	if session.opts.lmtp {
		return session.deliverEach(m)
	}

	action := session.opts.actions["end"]
	if !strings.HasPrefix(action, "4") && !strings.HasPrefix(action, "5") {
		session.mu.Lock()
		session.delivered = append(session.delivered, m)
		session.mu.Unlock()
	}
	select {
	case session.sawFinalDot <- struct{}{}:
	default: // the test is not reading
	}
	return session.respond("end", "250 2.0.0 queued as ABC123")
}

// deliverEach sends one LMTP reply per recipient.
func (session *hopSession) deliverEach(m deliveredMessage) bool {
	recipients := m.to
	m.to = nil
	for _, to := range recipients {
		if session.opts.lmtpActions[to] == "" {
			m.to = append(m.to, to)
		}
	}
	if len(m.to) > 0 {
		session.mu.Lock()
		session.delivered = append(session.delivered, m)
		session.mu.Unlock()
	}
	for _, to := range recipients {
		_, keepOpen := session.perform("end", cmp.Or(session.opts.lmtpActions[to], "250 2.0.0 "+to+" has it"))
		if !keepOpen {
			return false
		}
	}
	return true
}

// dotUnstuff removes dot-stuffing.
func dotUnstuff(data string) string {
	return strings.TrimPrefix(strings.ReplaceAll("\r\n"+data, "\r\n.", "\r\n"), "\r\n")
}

// testCA makes a certificate authority and a certificate for names.
func testCA(t testing.TB, names ...string) (*tls.Config, *x509.CertPool) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}

	now := time.Now()
	ca := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "test CA"},
		NotBefore:             now.Add(-time.Hour),
		NotAfter:              now.Add(time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	leaf := &x509.Certificate{
		SerialNumber: big.NewInt(2),
		Subject:      pkix.Name{CommonName: "host"},
		NotBefore:    ca.NotBefore,
		NotAfter:     ca.NotAfter,
		DNSNames:     names,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}

	caDER, err := x509.CreateCertificate(rand.Reader, ca, ca, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	leafDER, err := x509.CreateCertificate(rand.Reader, leaf, ca, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}

	root, err := x509.ParseCertificate(caDER)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(root)
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{leafDER}, PrivateKey: key}}}, pool
}
