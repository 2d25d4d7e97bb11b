// This file adapts a client's connection for go-smtp. The library parses commands and enforces their order, but it
// never sees a message: the gateway reads the message itself, feeds go-smtp an empty one, and replaces some of its
// replies.
//
// The intended API (Backend, Session and the reader passed to Session.Data) is not enough. As of go-smtp v0.25.1:
//
//   - If the connection closes in the middle of a BDAT LAST chunk, the reader returns a plain io.EOF. The session
//     cannot tell, and would send a truncated message.
//   - With BDAT, Session.Data runs in its own goroutine, and RSET does not wait for it. It can overlap the next Mail.
//   - The success replies to AUTH, MAIL and RCPT are fixed texts. A session can supply a reply only as an error, which
//     also fails the command, so it cannot relay the next hop's acceptance verbatim.
//   - There is no hook for additional commands or EHLO keywords (XCLIENT, XFORWARD). Extensions are set per server, but
//     a filter port (which sits behind a mail server) must offer only those that its next hop has.
//   - MaxLineLength applies to the lines of DATA as well, so commands cannot be limited without rejecting real mail.
//   - ReadTimeout is renewed only per command, so it limits the whole of DATA instead of idle time.
//   - The DATA reader processes one byte at a time, misses a terminator that follows a stray CR, and discards the rest
//     of a rejected message without any size limit.
//   - A session gets only parsed arguments, not the path as the client wrote it. The parser rejects some valid input,
//     such as a SIZE above 32 bits and RCPT TO:<postmaster>.
//
// STARTTLS is intercepted as well, because go-smtp would put TLS on top of this adapter, which would then see only
// ciphertext.
//
// The adapter depends on these undocumented behaviours of go-smtp. Check them when upgrading:
//
//   - Without BDAT and LMTP, which it never sees, it makes all reads, writes and Session calls for a connection from
//     one goroutine.
//   - It reads only when it needs input, and flushes each reply before it reads again or calls the session.
//   - For DATA it writes 354, calls Session.Data, reads up to the terminator, writes one reply and resets the session,
//     in that order. It accepts ".\r\n" as an empty message.
//   - It sends exactly one reply per command. It uses 334 only for SASL challenges and 354 only for DATA.
//   - It treats "*" as cancelling AUTH, and counts an empty command line as a syntax error.
//   - The last line of its EHLO reply is never one of the extensions that filterEHLOLine removes.
//   - When reading a command, it closes the connection silently on io.EOF, after a 500 reply on smtp.ErrTooLongLine,
//     and after a 421 reply on a timeout.
//   - Conn.Conn returns the net.Conn that was accepted, which is how a session finds its clientConn.

package mailgw

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/internal/netio/smtpclient"
)

const (
	// maxCommandLine is the limit for AUTH lines (RFC 4954, section 4). All other commands are shorter.
	maxCommandLine        = 12288
	commandBufferSize     = 4 << 10
	initialBodyBufferSize = 16 << 10 // initial buffer for a message; enough for most
	maxBodyBufferSize     = 64 << 10
)

// errDraining ends a session that waits for a command while the gateway shuts down.
var errDraining = errors.New("shutting down")

// A clientConn is the net.Conn that go-smtp is given for a client. Read returns one command line at a time, so data
// that follows a command never ends up in go-smtp's buffer. The session reads messages directly from the body field,
// and BDAT is presented to go-smtp as DATA.
//
// Except for Drain and evict, its methods are called only from go-smtp's goroutine for the connection.
type clientConn struct {
	conn        net.Conn
	port        *Port
	isTLS       bool
	offerTLS    bool // intercept STARTTLS; see serveconn.go
	idleTimeout time.Duration
	closed      chan struct{} // closed by Close
	closeOnce   sync.Once

	// The client's input.
	buf              []byte // buf[bufStart:bufEnd] has been received but not consumed
	bufStart, bufEnd int
	sawInput         bool
	readErr          error // why no more commands can be read

	// Commands for go-smtp.
	libraryInput   []byte // pending input for go-smtp
	line           string // the last command line, without its line ending
	sizeTooLarge   bool   // the line has a SIZE that exceeds both 32 bits and maxMessageBytes
	pushedBack     string // a command line to be handled again
	inSASL         bool   // the next line is a response to a 334 challenge
	restartWithTLS bool   // the dialogue ended in order to restart with TLS

	// Replies from go-smtp.
	partialReply  []byte // an incomplete reply line
	dropReply     bool   // discard the next reply
	replyOverride []byte // sent instead of the next reply
	hangUp        bool   // close the connection after the next reply
	rewriteHello  bool   // the next reply line is the first one to HELO, EHLO or LHLO
	hostname      string

	// The current message.
	inTransaction   bool  // between MAIL and the end of the message
	smtpUTF8        bool  // its addresses may be UTF-8
	inBody          bool  // between 354 and the end of the message
	chunked         bool  // it is sent with BDAT
	chunkRemaining  int64 // unread bytes of the current BDAT chunk
	isLastChunk     bool
	body            *bodyReader
	meter           *transferMeter // measures the transfer rate; set while a message is being received
	maxMessageBytes int64

	// These fields are used only on a filter port, whose client is a trusted mail server.
	report        func(error)           // announces a temporary error that no session sees
	inEHLOReply   bool                  // the next reply is the one to EHLO
	hopExtensions map[string]string     // the extensions of the server to which mail is forwarded
	xclient       smtpclient.Attributes // from the latest XCLIENT
	xforward      smtpclient.Attributes // from XFORWARD, for one message

	// mu guards the fields below.
	mu              sync.Mutex
	awaitingCommand bool // blocked reading a command between messages
	draining        bool
	evictErr        error     // set by evict
	authDeadline    time.Time // the client must log in by then; zero means no deadline
}

func newClientConn(conn net.Conn, p *Port, isTLS, offerTLS bool, c *Config) *clientConn {
	return &clientConn{
		conn:            conn,
		port:            p,
		isTLS:           isTLS,
		offerTLS:        offerTLS,
		idleTimeout:     c.Timeouts.Idle,
		maxMessageBytes: c.MaxMessageBytes,
		hostname:        c.Hostname,
		closed:          make(chan struct{}),
	}
}

// Read gives go-smtp at most one command line.
func (cc *clientConn) Read(p []byte) (int, error) {
	for len(cc.libraryInput) == 0 {
		select {
		case <-cc.closed:
			return 0, net.ErrClosed
		default:
		}
		if err := cc.nextInput(); err != nil {
			return 0, err
		}
	}
	n := copy(p, cc.libraryInput)
	cc.libraryInput = cc.libraryInput[n:]
	return n, nil
}

// nextInput prepares go-smtp's next input in cc.libraryInput. It leaves that empty if it handles a command itself.
func (cc *clientConn) nextInput() error {
	if cc.inBody { // Data has returned, and go-smtp is looking for the terminator
		return cc.finishBody()
	}

	if cc.hangUp {
		return io.EOF
	}
	if cc.readErr != nil { // go-smtp keeps reading after an error during AUTH
		return cc.translateReadError(cc.readErr)
	}
	if err := cc.skipChunk(); err != nil {
		return err
	}

	line, err := cc.readCommand(betweenMessages)
	if err != nil {
		return cc.translateReadError(err)
	}
	if cc.inSASL {
		cc.feedSASLResponse(line)
		return nil
	}
	return cc.handleCommand(line)
}

// finishBody discards any unread part of the message, and gives go-smtp the terminator of an empty message.
func (cc *clientConn) finishBody() error {
	if err := cc.body.discard(); err != nil {
		return err
	}
	cc.inBody = false
	cc.chunked = false
	cc.body = nil
	cc.shrink()
	cc.libraryInput = []byte(".\r\n")
	return nil
}

// feedSASLResponse passes the client's response to a 334 challenge on to go-smtp.
func (cc *clientConn) feedSASLResponse(line string) {
	cc.inSASL = false
	if !isSASLResponse(line) {
		// go-smtp would report a server error, but RFC 4954, section 4 requires 501.
		cc.replyOverride = malformedAuthReply
		line = "*" // cancels AUTH
	}
	cc.libraryInput = []byte(line + "\r\n")
}

// handleCommand either answers a command itself or puts it into cc.libraryInput, in a form that go-smtp accepts.
func (cc *clientConn) handleCommand(line string) error {
	line = strings.TrimRight(line, " \t") // allowed by RFC 5321, section 4.1.1, but not by go-smtp
	cc.line = line
	cc.sizeTooLarge = false
	verb, arg, _ := strings.Cut(line, " ")
	cc.rewriteHello = strings.EqualFold(verb, "EHLO") || strings.EqualFold(verb, "HELO") || strings.EqualFold(verb, "LHLO")
	if cc.port.isFilter() && !hasControls(line) {
		if done, err := cc.handleFilterCommand(verb, arg); done {
			return err
		}
	}

	switch {
	case strings.HasPrefix(strings.ToUpper(line), "STARTTLS") && cc.offerTLS:
		if !strings.EqualFold(strings.TrimSpace(line), "STARTTLS") {
			return cc.reply("501 5.5.4 STARTTLS takes no argument\r\n")
		}
		cc.restartWithTLS = true
		return io.EOF
	case strings.EqualFold(verb, "BDAT"):
		size, last, ok := parseChunk(arg)
		if !ok {
			return cc.reply("501 5.5.4 syntax: BDAT size [LAST]\r\n")
		}
		cc.chunked = true
		cc.chunkRemaining = size
		cc.isLastChunk = last
		cc.libraryInput = []byte("DATA\r\n")
	case hasControls(line):
		cc.libraryInput = []byte("\r\n") // go-smtp replies "bad syntax" and counts the error
	case strings.EqualFold(verb, "AUTH") && hasMalformedInitialResponse(arg):
		return cc.reply(string(malformedAuthReply))
	default:
		cc.chunked = false
		cc.libraryInput = []byte(cc.hideUnsupportedSyntax(verb, line) + "\r\n")
	}
	return nil
}

// hideUnsupportedSyntax rewrites the valid parts of a command that go-smtp would reject. The session finds the
// original in cc.line.
func (cc *clientConn) hideUnsupportedSyntax(verb, line string) string {
	if cc.port.Connector != nil && strings.EqualFold(verb, "RCPT") {
		return "RCPT TO:<recipient@connector.invalid>" // a connector must not reject even a malformed recipient
	}
	if strings.EqualFold(verb, "MAIL") {
		line = longSize.ReplaceAllStringFunc(line, cc.hideLongSize)
	}
	if cc.port.isFilter() {
		line = dsnParam.ReplaceAllString(line, "")
	}
	return postmaster.ReplaceAllString(line, "$1@postmaster.invalid>")
}

// hasMalformedInitialResponse checks the argument of AUTH, which has the form "MECHANISM [RESPONSE]".
func hasMalformedInitialResponse(arg string) bool {
	fields := strings.Fields(arg)
	return len(fields) > 1 && !isSASLResponse(fields[1])
}

// malformedAuthReply rejects a SASL response that is not valid base64.
var malformedAuthReply = smtpclient.NewReply(501, smtp.EnhancedCode{5, 5, 2},
	"malformed authentication data: not in base64").Wire()

// isSASLResponse reports whether text is a valid SASL response: base64, "=" for an empty response, or "*" to cancel.
func isSASLResponse(text string) bool {
	_, err := base64.StdEncoding.DecodeString(text)
	return err == nil || text == "=" || text == "*"
}

// postmaster matches the only recipient that needs no domain (RFC 5321, section 4.5.1), which go-smtp rejects.
var postmaster = regexp.MustCompile(`(?i)^(RCPT TO:\s*<postmaster)>`)

var errUnexpectedTLS = errors.New("client started a TLS handshake on a plain-text port")

// longSize matches a SIZE that may exceed go-smtp's limit of 32 bits. RFC 1870, section 4 allows 20 digits.
var longSize = regexp.MustCompile(`(?i)\bSIZE=[0-9]{10,20}\b`)

// hideLongSize replaces a SIZE that go-smtp cannot parse, and records whether it exceeds the message size limit.
func (cc *clientConn) hideLongSize(param string) string {
	n, err := strconv.ParseUint(param[len("SIZE="):], 10, 64)
	if err == nil && n <= math.MaxUint32 {
		return param
	}
	if err != nil || n > uint64(cc.maxMessageBytes) {
		cc.sizeTooLarge = true
	}
	return "SIZE=0"
}

// translateReadError converts an error from reading a command into the error for go-smtp. It first sends a final reply
// if one is needed.
func (cc *clientConn) translateReadError(err error) error {
	if errors.Is(err, errDraining) {
		cc.hangUp = true
		cc.reply("421 4.3.2 shutting down, please try again later\r\n")
		return io.EOF
	}
	if errors.Is(err, errUnexpectedTLS) {
		cc.reply("500 5.5.1 this port does not use implicit TLS: choose STARTTLS, or connect to the TLS port\r\n")
		return io.EOF
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return io.EOF
	}
	return err
}

// readCommand reads a line of at most maxCommandLine bytes and strips its line ending. Between messages, Drain
// interrupts the wait. Any error ends the session, because further input may start in the middle of a line.
func (cc *clientConn) readCommand(phase readPhase) (line string, err error) {
	defer func() { cc.readErr = err }()
	if cc.pushedBack != "" {
		line := cc.pushedBack
		cc.pushedBack = ""
		return line, nil
	}

	var partial []byte
	for {
		view := cc.buf[cc.bufStart:cc.bufEnd]
		if len(view) > 0 && !cc.sawInput {
			const handshake = 0x16 // the type of TLS's first record (RFC 8446, 5.1)
			cc.sawInput = true
			if view[0] == handshake && !cc.isTLS {
				return "", errUnexpectedTLS
			}
		}

		i := bytes.IndexByte(view, '\n')
		if i >= 0 {
			view = view[:i+1]
		}
		if len(partial)+len(view) > maxCommandLine {
			return "", smtp.ErrTooLongLine
		}
		cc.bufStart += len(view)
		if i >= 0 {
			line := strings.TrimSuffix(string(append(partial, view...)), "\n")
			return strings.TrimSuffix(line, "\r"), nil
		}
		partial = append(partial, view...)
		if err := cc.fill(phase); err != nil {
			return "", err
		}
	}
}

// fill reads from the client once. The idle timeout applies to each read, so a message that makes progress has no
// overall time limit.
func (cc *clientConn) fill(phase readPhase) error {
	if cc.bufStart == cc.bufEnd {
		cc.bufStart = 0
		cc.bufEnd = 0
	}
	if cc.buf == nil {
		cc.buf = make([]byte, commandBufferSize)
	}
	if cc.bufEnd == len(cc.buf) {
		cc.bufEnd = copy(cc.buf, cc.buf[cc.bufStart:cc.bufEnd])
		cc.bufStart = 0
	}

	n, err := cc.receive(cc.buf[cc.bufEnd:], phase)
	cc.bufEnd += n
	if n > 0 {
		// A message that fills the buffer is a large one, so read it in larger steps.
		if cc.bufEnd == len(cc.buf) && cc.meter != nil {
			cc.grow(maxBodyBufferSize)
		}
		return nil
	}
	return err
}

// grow enlarges the buffer to at least size bytes.
func (cc *clientConn) grow(size int) {
	if len(cc.buf) < size {
		grown := make([]byte, size)
		cc.bufEnd = copy(grown, cc.buf[cc.bufStart:cc.bufEnd])
		cc.buf = grown
		cc.bufStart = 0
	}
}

// receive reads from the connection under its deadline.
func (cc *clientConn) receive(p []byte, phase readPhase) (int, error) {
	if err := cc.beginRead(phase); err != nil {
		return 0, err
	}

	read := func() (int, error) { return cc.conn.Read(p) }
	var n int
	var err error
	if cc.meter != nil {
		n, err = cc.meter.read(read)
	} else {
		n, err = read()
	}
	return n, cc.endRead(phase, err)
}

// beginRead sets the deadline for a read. It fails if Drain or evict has ended the session.
func (cc *clientConn) beginRead(phase readPhase) error {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	if phase == betweenMessages && cc.draining {
		return errDraining
	}
	if cc.evictErr != nil {
		return cc.evictErr
	}

	deadline := time.Now().Add(cc.idleTimeout)
	if !cc.authDeadline.IsZero() && cc.authDeadline.Before(deadline) {
		deadline = cc.authDeadline
	}
	cc.conn.SetReadDeadline(deadline)
	cc.awaitingCommand = phase == betweenMessages
	return nil
}

// endRead returns the error to report for a read that ended with err.
func (cc *clientConn) endRead(phase readPhase, err error) error {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	cc.awaitingCommand = false
	switch {
	case err == nil:
		return nil
	case phase == betweenMessages && cc.draining:
		return errDraining
	case cc.evictErr != nil:
		return cc.evictErr
	case err == io.EOF:
		return io.ErrUnexpectedEOF // a proper end is signalled by the protocol, not by EOF
	}
	return err
}

// shrink frees the buffer if it is empty.
func (cc *clientConn) shrink() {
	if cc.bufStart == cc.bufEnd {
		cc.buf = nil
		cc.bufStart = 0
		cc.bufEnd = 0
	}
}

// skipChunk discards the rest of the current BDAT chunk. A chunk far above the message size limit ends the session
// instead.
func (cc *clientConn) skipChunk() error {
	if cc.chunkRemaining > 4*cc.maxMessageBytes {
		return io.EOF
	}
	for cc.chunkRemaining > 0 {
		if cc.bufStart == cc.bufEnd {
			if err := cc.fill(withinMessage); err != nil {
				return err
			}
		}
		n := min(cc.chunkRemaining, int64(cc.bufEnd-cc.bufStart))
		cc.bufStart += int(n)
		cc.chunkRemaining -= n
	}
	return nil
}

// Write collects go-smtp's output and handles each complete reply line.
func (cc *clientConn) Write(p []byte) (int, error) {
	cc.partialReply = append(cc.partialReply, p...)
	for {
		i := bytes.IndexByte(cc.partialReply, '\n')
		if i < 0 {
			return len(p), nil
		}
		err := cc.handleReplyLine(cc.partialReply[:i+1])
		cc.partialReply = append(cc.partialReply[:0], cc.partialReply[i+1:]...)
		if err != nil {
			return 0, err
		}
	}
}

// handleReplyLine forwards, rewrites or drops one reply line from go-smtp.
func (cc *clientConn) handleReplyLine(line []byte) error {
	final := len(line) > 3 && line[3] != '-'

	// RFC 5321, section 4.1.1.1 requires the server's name, but go-smtp echoes the client's
	if cc.rewriteHello && line[0] == '2' {
		line = fmt.Appendf(nil, "%s%s\r\n", line[:4], cc.hostname)
	}
	cc.rewriteHello = false

	if cc.inEHLOReply {
		cc.inEHLOReply = !final
		if line[0] == '2' {
			line = cc.filterEHLOLine(line, final)
		}
	}

	if cc.replyOverride != nil {
		if !final {
			return nil
		}
		line = cc.replyOverride
		cc.replyOverride = nil
	}

	if final {
		cc.inSASL = bytes.HasPrefix(line, []byte("334"))
		if bytes.HasPrefix(line, []byte("354")) {
			cc.startBody()
			if cc.chunked {
				return nil // a client that sent BDAT expects no 354
			}
		}
	}
	if cc.dropReply {
		cc.dropReply = !final
		return nil
	}
	return cc.reply(string(line))
}

// reply writes to the client.
func (cc *clientConn) reply(s string) error {
	s = cc.port.reword(s)
	cc.conn.SetWriteDeadline(time.Now().Add(cc.idleTimeout))
	_, err := io.WriteString(cc.conn, s)
	return err
}

func (cc *clientConn) startBody() {
	cc.inBody = true
	cc.body = &bodyReader{cc: cc, remaining: cc.maxMessageBytes, atLineStart: true}
}

// beginTransfer prepares to receive a message that the messageLimit has admitted. meter measures its transfer rate.
func (cc *clientConn) beginTransfer(meter *transferMeter) {
	cc.meter = meter
	cc.grow(initialBodyBufferSize)
}

// endTransfer reverts beginTransfer.
func (cc *clientConn) endTransfer() {
	cc.meter = nil
	cc.shrink()
	cc.mu.Lock()
	defer cc.mu.Unlock()
	if cc.body.err == io.EOF {
		cc.evictErr = nil // the message was complete before the eviction took effect
	}
}

// clearAuthDeadline lifts the time limit for unauthenticated clients.
func (cc *clientConn) clearAuthDeadline() {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	cc.authDeadline = time.Time{}
}

// Drain ends the session as soon as it is waiting for a command. A message in transfer is allowed to finish.
func (cc *clientConn) Drain() {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	cc.draining = true
	if cc.awaitingCommand {
		cc.interruptRead()
	}
}

// evict ends the session in the middle of a message.
func (cc *clientConn) evict(cause error) {
	cc.mu.Lock()
	defer cc.mu.Unlock()
	cc.evictErr = cause
	cc.interruptRead()
}

// interruptRead makes a blocked read fail, by moving its deadline into the past.
func (cc *clientConn) interruptRead() { cc.conn.SetReadDeadline(time.Unix(1, 0)) }

// Close implements net.Conn for go-smtp. The underlying connection is closed by serveConn.
func (cc *clientConn) Close() error {
	cc.closeOnce.Do(func() { close(cc.closed) })
	return nil
}

// LocalAddr implements net.Conn.
func (cc *clientConn) LocalAddr() net.Addr { return cc.conn.LocalAddr() }

// RemoteAddr implements net.Conn.
func (cc *clientConn) RemoteAddr() net.Addr { return cc.conn.RemoteAddr() }

// SetDeadline does nothing, because a clientConn manages its own deadlines.
func (cc *clientConn) SetDeadline(time.Time) error { return nil }

// SetReadDeadline does nothing.
func (cc *clientConn) SetReadDeadline(time.Time) error { return nil }

// SetWriteDeadline does nothing.
func (cc *clientConn) SetWriteDeadline(time.Time) error { return nil }

// hasControls reports whether a command line contains control characters. No command needs them, and servers disagree
// about which of them end a line.
func hasControls(line string) bool {
	return strings.ContainsFunc(line, func(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f })
}
