// Package virusscan checks streams for viruses with clamd, the ClamAV daemon, or with an ICAP service.
//
// It implements the INSTREAM and PING commands of clamd(8) directly, because the protocol is small and the existing
// libraries are either unmaintained or immature.
//
// A scan has three verdicts: clean, infected, or unfinished because clamd hit one of its limits (StreamMaxLength, time,
// nesting depth, or those that AlertExceedsMax reports). Only the reply "OK" means clean. A missing or unrecognised
// reply is [ErrUnavailable]. The caller decides what each result means for a file.
//
// Without "AlertExceedsMax yes", which is not its default, clamd also replies "OK" when it reaches a limit other than
// StreamMaxLength. A caller that must be sure checks Verdict.IsLate, and uses package containers.
package virusscan

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// ErrUnavailable means that the scanner could not be reached or gave no verdict. A retry may succeed.
var ErrUnavailable = errors.New("the virus scanner is unavailable")

// A Verdict is the result of a scan. The zero value means clean.
type Verdict struct {
	Signature  string // name of the virus found, if any
	Unfinished string // the scanner's reason for not scanning everything, if any
	IsLate     bool   // the file has passed, but so late that the scanner may have given up
}

// An Engine is the client of a virus scanner. It is safe for concurrent use.
type Engine interface {
	// Scan streams r to the scanner and returns the verdict. Errors other than ErrUnavailable come from r.
	Scan(ctx context.Context, r io.Reader) (Verdict, error)
	// Ping checks that the scanner responds.
	Ping(ctx context.Context) error
}

// Clamd is an Engine that uses clamd. It opens one connection per call.
type Clamd struct {
	Addr string                                                            // host:port, or "unix:" and the path of a socket
	Dial func(ctx context.Context, network, addr string) (net.Conn, error) // nil means a net.Dialer
}

const (
	chunkSize = 64 << 10
	maxReply  = 4 << 10

	maxScanTime = 2 * time.Minute // the default of clamd's MaxScanTime
)

// Scan implements Engine.
func (s *Clamd) Scan(ctx context.Context, r io.Reader) (Verdict, error) {
	conn, done, err := s.sendCommand(ctx, "zINSTREAM\x00")
	if err != nil {
		return Verdict{}, err
	}
	defer done()

	// Each chunk has a 4-byte length prefix. A length of zero ends the stream.
	chunk := make([]byte, 4+chunkSize)
	var lastWrite time.Time
	for ended := false; !ended; {
		n, err := fill(r, chunk[4:])
		ended = err == io.EOF
		if err != nil && !ended {
			return Verdict{}, err
		}
		binary.BigEndian.PutUint32(chunk, uint32(n))
		frame := chunk[:4+n]
		if ended && n > 0 {
			frame = append(frame, 0, 0, 0, 0)
		}
		lastWrite = time.Now()
		if _, err := conn.Write(frame); err != nil {
			break // clamd replies and disconnects if the stream is too long, so read the reply
		}
	}

	reply, err := readReply(conn)
	if err != nil {
		return Verdict{}, unavailable(ctx, err)
	}
	verdict, err := parse(reply)
	if err == nil && verdict == (Verdict{}) {
		verdict.IsLate = time.Since(lastWrite) >= maxScanTime
	}
	return verdict, err
}

// fill is like io.ReadFull, but returns r's error unchanged. With io.ReadFull, a truncated input could not be told from
// a short last chunk, because both give io.ErrUnexpectedEOF.
func fill(r io.Reader, buf []byte) (filled int, err error) {
	for filled < len(buf) && err == nil {
		var n int
		n, err = r.Read(buf[filled:])
		filled += n
	}
	return filled, err
}

// Ping implements Engine.
func (s *Clamd) Ping(ctx context.Context) error {
	conn, done, err := s.sendCommand(ctx, "zPING\x00")
	if err != nil {
		return err
	}
	defer done()
	reply, err := readReply(conn)
	if err == nil && reply != "PONG" {
		err = fmt.Errorf("unexpected reply %q", reply)
	}
	if err != nil {
		return unavailable(ctx, err)
	}
	return nil
}

// sendCommand opens a connection that closes with ctx, and sends a command.
func (s *Clamd) sendCommand(ctx context.Context, command string) (conn net.Conn, done func(), err error) {
	network, addr := "tcp", s.Addr
	if path, ok := strings.CutPrefix(addr, "unix:"); ok {
		network, addr = "unix", path
	}
	dial := s.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	conn, err = dial(ctx, network, addr)
	if err != nil {
		return nil, nil, unavailable(ctx, err)
	}

	stop := context.AfterFunc(ctx, func() { conn.Close() })
	done = func() {
		stop()
		conn.Close()
	}
	if _, err := io.WriteString(conn, command); err != nil {
		done()
		return nil, nil, unavailable(ctx, err)
	}
	return conn, done, nil
}

func unavailable(ctx context.Context, err error) error {
	if ctx.Err() != nil { // the cancellation closed the connection
		err = context.Cause(ctx)
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, err)
}

// readReply reads one NUL-terminated reply.
func readReply(conn net.Conn) (string, error) {
	var reply []byte
	chunk := make([]byte, 512)
	for len(reply) < maxReply {
		n, err := conn.Read(chunk)
		reply = append(reply, chunk[:n]...)
		if text, _, ended := strings.Cut(string(reply), "\x00"); ended {
			return text, nil
		}
		if err != nil {
			return "", err
		}
	}
	return "", errors.New("reply is too long")
}

// limitsExceeded prefixes the signatures that AlertExceedsMax reports for incompletely scanned files.
const limitsExceeded = "Heuristics.Limits.Exceeded"

// IsEncrypted reports whether the signature names no virus, but a file that the scanner is set to reject as encrypted.
func (v Verdict) IsEncrypted() bool { return strings.HasPrefix(v.Signature, "Heuristics.Encrypted") }

// parse interprets clamd's reply to INSTREAM. An unrecognised reply is an error.
func parse(reply string) (Verdict, error) {
	text := strings.TrimPrefix(reply, "stream: ")
	if text == "OK" {
		return Verdict{}, nil
	}
	if found, ok := strings.CutSuffix(text, " FOUND"); ok && found != "" {
		if strings.HasPrefix(found, limitsExceeded) {
			return Verdict{Unfinished: found}, nil
		}
		return Verdict{Signature: found}, nil
	}
	reason, failed := strings.CutSuffix(text, " ERROR")
	// clamd reached its limit on size, time, files or depth, so a retry would not help.
	if failed && strings.Contains(strings.ToLower(reason), "limit") {
		return Verdict{Unfinished: reason}, nil
	}
	return Verdict{}, fmt.Errorf("%w: unexpected reply %q", ErrUnavailable, reply)
}
