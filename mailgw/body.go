package mailgw

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strconv"
	"strings"
	"time"
)

// A readPhase tells a read from the client where in the dialogue it happens. A shutdown interrupts only the reads
// between messages.
type readPhase bool

const (
	withinMessage   readPhase = false
	betweenMessages readPhase = true
)

// Errors that a bodyReader returns in addition to those of the connection.
var (
	// errTooLarge means that the message exceeds Config.MaxMessageBytes.
	errTooLarge = errors.New("message too large")
	// errAborted means that the client abandoned the message, for example between BDAT chunks. No reply is sent for it.
	errAborted = errors.New("client aborted the message")
)

// A bodyReader reads one message, either from DATA with dot-stuffing removed or from BDAT chunks. It returns io.EOF
// only if the message was properly terminated, and io.ErrUnexpectedEOF if the connection closed before that.
type bodyReader struct {
	cc          *clientConn // the client's connection, with its input buffer
	remaining   int64       // bytes until the size limit
	atLineStart bool        // DATA: the next byte is the first or follows CRLF
	afterCR     bool        // DATA: the last byte was CR
	afterDotLF  bool        // DATA: the input ends with a dot and a bare LF; see dotLFTimeout
	err         error       // sticky; io.EOF after a complete message
}

// Read returns the next bytes of the message, or errTooLarge once it exceeds the size limit.
func (b *bodyReader) Read(p []byte) (int, error) {
	if b.err != nil || len(p) == 0 {
		return 0, b.err
	}
	n, err := b.read(p)
	b.remaining -= int64(n)
	if b.remaining < 0 {
		n, err = 0, errTooLarge
	}
	b.err = err
	return n, err
}

func (b *bodyReader) read(p []byte) (int, error) {
	if b.cc.chunked {
		return b.readChunk(p)
	}
	return b.readData(p)
}

// readData reads the payload of DATA. Only CRLF.CRLF ends the message, and a dot is removed only after CRLF (RFC 5321,
// section 4.5.2). A bare LF or CR never counts as a line ending.
func (b *bodyReader) readData(p []byte) (int, error) {
	cc := b.cc
	if cc.bufStart == cc.bufEnd {
		if err := b.fill(); err != nil {
			return 0, err
		}
	}

	b.afterDotLF = false
	if b.atLineStart {
		end, err := b.skipLeadingDot()
		if err != nil {
			return 0, err
		}
		if end {
			return 0, io.EOF
		}
		if cc.bufStart == cc.bufEnd {
			return 0, nil // the buffer held only the dot
		}
	}

	// Stop before the next line that may start with a dot, so that the next call handles it.
	view := cc.buf[cc.bufStart:min(cc.bufEnd, cc.bufStart+len(p))]
	dotLine := indexLeadingDot(view)
	switch {
	case b.afterCR && view[0] == '\n': // a CRLF split between two reads
		view = view[:1]
	case dotLine >= 0:
		view = view[:dotLine+2]
	}

	n := copy(p, view)
	cc.bufStart += n
	view = view[:n]
	completesSplitCRLF := b.afterCR && n == 1 && view[0] == '\n'
	b.atLineStart = completesSplitCRLF || bytes.HasSuffix(view, []byte("\r\n"))
	b.afterCR = view[n-1] == '\r'
	return n, nil
}

// dotLFTimeout replaces the idle timeout after a client sends a dot and a bare LF. Some clients mean that as the
// terminator, but accepting it would allow SMTP smuggling. The short timeout spares them a long wait for the error.
const dotLFTimeout = 20 * time.Second

var errDotLF = errors.New("the message ended with a dot and a bare LF")

// fill waits for more input.
func (b *bodyReader) fill() error {
	if !b.afterDotLF {
		return b.cc.fill(withinMessage)
	}
	usualTimeout := b.cc.idleTimeout
	b.cc.idleTimeout = min(usualTimeout, dotLFTimeout)
	err := b.cc.fill(withinMessage)
	b.cc.idleTimeout = usualTimeout
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return errDotLF
	}
	return err
}

// indexLeadingDot returns the index of the first "\r\n." in p, or -1. It searches for the dot, which is fast because
// base64 contains none.
func indexLeadingDot(p []byte) int {
	for i := 0; ; i++ {
		n := bytes.IndexByte(p[i:], '.')
		if n < 0 {
			return -1
		}
		i += n
		if i >= 2 && p[i-1] == '\n' && p[i-2] == '\r' {
			return i - 2
		}
	}
}

// skipLeadingDot consumes a dot at the start of a line. It reports whether the line terminates the message.
func (b *bodyReader) skipLeadingDot() (end bool, err error) {
	cc := b.cc
	const terminator = ".\r\n"
	matched, err := b.matchPrefix(terminator)
	if err != nil {
		return false, err
	}
	if matched == len(terminator) {
		cc.bufStart += matched
		return true, nil
	}

	if matched > 0 { // the line starts with a dot
		cc.bufStart++
		b.afterDotLF = string(cc.buf[cc.bufStart:cc.bufEnd]) == "\n"
	}
	b.atLineStart = false
	return false, nil
}

// matchPrefix returns how many leading bytes of want match the input. It consumes nothing, and waits for more
// input only while all bytes so far have matched.
func (b *bodyReader) matchPrefix(want string) (int, error) {
	cc := b.cc
	for i := range len(want) {
		for cc.bufStart+i >= cc.bufEnd {
			if err := cc.fill(withinMessage); err != nil {
				return 0, err
			}
		}
		if cc.buf[cc.bufStart+i] != want[i] {
			return i, nil
		}
	}
	return len(want), nil
}

// readChunk reads BDAT (RFC 3030).
func (b *bodyReader) readChunk(p []byte) (int, error) {
	cc := b.cc
	for cc.chunkRemaining == 0 {
		if cc.isLastChunk {
			return 0, io.EOF
		}
		if err := b.nextChunk(); err != nil {
			return 0, err
		}
	}
	if cc.chunkRemaining > b.remaining {
		return 0, errTooLarge
	}

	p = p[:min(int64(len(p)), cc.chunkRemaining)]
	var n int
	var err error
	if cc.bufStart < cc.bufEnd {
		n = copy(p, cc.buf[cc.bufStart:cc.bufEnd])
		cc.bufStart += n
	} else {
		n, err = cc.receive(p, withinMessage)
	}
	cc.chunkRemaining -= int64(n)
	return n, err
}

// nextChunk acknowledges a chunk and waits for the next BDAT. A command that aborts the transaction is pushed back, so
// that the go-smtp library handles it after the message.
func (b *bodyReader) nextChunk() error {
	cc := b.cc
	if err := cc.reply("250 2.0.0 chunk received\r\n"); err != nil {
		return err
	}
	const maxCommandsBetweenChunks = 100
	for range maxCommandsBetweenChunks {
		line, err := cc.readCommand(withinMessage)
		if err != nil {
			return err
		}

		verb, arg, _ := strings.Cut(line, " ")
		switch strings.ToUpper(verb) {
		case "BDAT":
			size, last, ok := parseChunk(arg)
			if !ok {
				err = cc.reply("501 5.5.4 syntax: BDAT size [LAST]\r\n")
				break
			}
			cc.chunkRemaining = size
			cc.isLastChunk = last
			return nil
		case "RSET", "QUIT", "EHLO", "HELO", "STARTTLS":
			cc.pushedBack = line
			// The client expects no reply to the aborted message, so go-smtp's is suppressed.
			cc.dropReply = true
			return errAborted
		case "NOOP":
			err = cc.reply("250 2.0.0 OK\r\n")
		default:
			err = cc.reply("503 5.5.1 message transfer in progress: expected BDAT or RSET\r\n")
		}
		if err != nil {
			return err
		}
	}
	cc.hangUp = true
	return errors.New("too many commands between chunks")
}

// discard skips the rest of the message, or with BDAT the rest of the current chunk, so that the reply can be sent.
func (b *bodyReader) discard() error {
	cc := b.cc
	if cc.chunked {
		return cc.skipChunk()
	}

	if b.err == errTooLarge {
		b.err = nil
	}
	b.remaining = cc.maxMessageBytes // tolerate as much again from clients that ignore SIZE
	if b.err == nil {
		scratch := make([]byte, 8<<10)
		for b.err == nil {
			b.Read(scratch)
		}
	}
	if b.err == io.EOF {
		return nil
	}
	cc.hangUp = true
	return b.err
}

// parseChunk parses the arguments of BDAT.
func parseChunk(arg string) (size int64, last, ok bool) {
	fields := strings.Fields(arg)
	if len(fields) == 2 && strings.EqualFold(fields[1], "LAST") {
		last = true
		fields = fields[:1]
	}
	if len(fields) != 1 || fields[0][0] == '+' {
		return 0, false, false
	}
	size, err := strconv.ParseInt(fields[0], 10, 63)
	return size, last, err == nil && size >= 0
}
