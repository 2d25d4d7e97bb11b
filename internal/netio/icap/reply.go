package icap

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"net/http/httputil"
	"net/textproto"
	"strconv"
	"strings"
	"unicode"

	"github.com/valise-mail/valise/internal/format/textinput"
)

const (
	maxHeaderSize   = 64 << 10
	maxReasonLength = 150
)

// A reply is a scanner's answer to a file.
type reply struct {
	reason      string // from the headers; may be empty
	isRejection bool
	isUnscanned bool
	hasContent  bool // the file passes only if digest is its own
	digest      uint64
}

func (r reply) verdict(sent *body) Verdict {
	switch {
	case r.isUnscanned:
		return Verdict{Unscanned: r.reason}
	case r.isRejection:
		return Verdict{Blocked: cmp.Or(r.reason, "the scanner gave no reason")}
	case r.hasContent && (!sent.isSent || r.digest != sent.digest.Sum64()):
		return Verdict{Blocked: "the scanner changed or shortened it"}
	case !sent.isSent:
		return Verdict{Unscanned: "the scanner did not read all of it"}
	}
	return Verdict{}
}

// readReply reads only as far as the verdict needs, and never waits for the connection to close.
func readReply(in *bufio.Reader, method string, seed maphash.Seed, maxSize int64) (reply, error) {
	status, header, err := readHeader(in, "ICAP/1.0")
	if err != nil {
		return reply{}, err
	}
	// The status says little: some scanners report a threat with 201, and an encrypted file with 204 or 500.
	if r, found := reportOf(header); found {
		return r, nil
	}
	r := reply{reason: printable(cmp.Or(header.Get("X-Response-Desc"), header.Get("X-Response-Info")))}
	switch code := header.Get(errorCodeField); {
	case code != "":
		return reply{}, fmt.Errorf("it replied with the error %q", printable(code))
	case status == 413:
		return reply{isUnscanned: true, reason: "it is too large for the scanner"}, nil
	case status == 204:
		return r, nil
	case status != 200 && status != 201:
		return reply{}, statusError(status)
	}

	response, bodyName, err := readSections(in, header.Get("Encapsulated"))
	if err != nil {
		return r, err
	}
	if response != nil {
		innerStatus, _, err := readHeader(bufio.NewReader(bytes.NewReader(response)), "HTTP/1.")
		if err != nil {
			return r, err
		}
		if innerStatus >= 500 { // the scanner's own error page
			return r, fmt.Errorf("it replied with HTTP status %d", innerStatus)
		}
		r.isRejection = method == ReqMod || innerStatus != 200
	}
	if r.isRejection {
		return r, nil
	}

	var digest maphash.Hash
	digest.SetSeed(seed)
	if bodyName != "null-body" {
		if _, err := io.Copy(&digest, io.LimitReader(httputil.NewChunkedReader(in), maxSize+1)); err != nil {
			return r, fmt.Errorf("read the returned file: %w", err)
		}
	}
	r.hasContent = true
	r.digest = digest.Sum64()
	return r, nil
}

// readSections reads the HTTP headers that an Encapsulated field lists (RFC 3507, section 4.4.1). It returns the response's
// header, if any, and the name of the body that follows.
func readSections(in io.Reader, encapsulated string) (response []byte, bodyName string, err error) {
	errMalformed := fmt.Errorf("malformed Encapsulated field %q", printable(encapsulated))
	var name string
	var offset int
	for entry := range strings.SplitSeq(encapsulated, ",") {
		nextName, number, _ := strings.Cut(strings.TrimSpace(entry), "=")
		next, err := strconv.Atoi(number)
		isFirst, followsHeader := name == "" && next == 0, (name == "req-hdr" || name == "res-hdr") && next > offset
		if err != nil || nextName == "" || next > maxHeaderSize || !isFirst && !followsHeader {
			return nil, "", errMalformed
		}
		section := make([]byte, next-offset)
		if _, err := io.ReadFull(in, section); err != nil {
			return nil, "", fmt.Errorf("read the returned header: %w", err)
		}
		if name == "res-hdr" {
			response = section
		}
		name = nextName
		offset = next
	}
	if name != "req-body" && name != "res-body" && (name != "null-body" || offset == 0) {
		return nil, "", errMalformed
	}
	return response, name, nil
}

// readHeader reads a status line that starts with protocol, and the fields after it.
func readHeader(in *bufio.Reader, protocol string) (status int, header textproto.MIMEHeader, err error) {
	var block []byte
	for !bytes.HasSuffix(block, []byte("\n\r\n")) && !bytes.HasSuffix(block, []byte("\n\n")) {
		line, err := in.ReadSlice('\n')
		if err != nil {
			return 0, nil, fmt.Errorf("read the reply: %w", err)
		}
		block = append(block, line...)
		if len(block) > maxHeaderSize {
			return 0, nil, errors.New("the reply's header is too long")
		}
	}

	text := textproto.NewReader(bufio.NewReader(bytes.NewReader(block)))
	line, _ := text.ReadLine()
	version, rest, _ := strings.Cut(line, " ")
	code, _, _ := strings.Cut(rest, " ")
	status, err = strconv.Atoi(code)
	if err != nil || len(code) != 3 || !strings.HasPrefix(version, protocol) {
		return 0, nil, fmt.Errorf("unexpected reply %q", printable(line))
	}
	header, err = text.ReadMIMEHeader()
	return status, header, err
}

func statusError(status int) error {
	if status == 404 {
		return errors.New("it has no such service (status 404)")
	}
	return fmt.Errorf("it replied with status %d", status)
}

// printable makes a scanner's text fit for logs, replies and the ledger.
func printable(text string) string {
	return textinput.Truncate(strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text), maxReasonLength)
}
