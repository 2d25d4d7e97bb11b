package message

// This file decodes transfer encodings as a forgiving mail client does. Valid input gives the same bytes as in decode.go.

import (
	"bufio"
	"bytes"
	"io"
	"strings"
)

// decodeLeniently undoes a transfer encoding, which is given in lower case.
func decodeLeniently(r io.Reader, encoding string) io.Reader {
	switch encoding {
	case "base64":
		return &lenientBase64{r: r}
	case "quoted-printable":
		return lenientQP{bufio.NewReaderSize(r, 4*maxPendingSpace)}
	}
	return r
}

// base64Values maps each character to its six bits, or to -1.
var base64Values = func() (values [256]int8) {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
	for c := range values {
		values[c] = int8(strings.IndexByte(alphabet, byte(c)))
	}
	return values
}()

// lenientBase64 ignores characters outside the alphabet (RFC 2045, section 6.8), and continues after padding.
type lenientBase64 struct {
	r       io.Reader
	bits    uint
	numBits uint // the low bits that have not been returned yet
}

// Read decodes in place, since the output never overtakes the input.
func (d *lenientBase64) Read(p []byte) (n int, err error) {
	for n == 0 && err == nil && len(p) > 0 {
		var encoded int
		encoded, err = d.r.Read(p)
		for _, c := range p[:encoded] {
			if value := base64Values[c]; value >= 0 {
				d.bits = d.bits<<6 | uint(value)
				d.numBits += 6
			} else if c == '=' {
				d.numBits = 0
			}
			if d.numBits >= 8 {
				d.numBits -= 8
				p[n] = byte(d.bits >> d.numBits)
				n++
			}
		}
	}
	return n, err
}

// lenientQP decodes quoted-printable, and copies everything that is not a valid escape or soft line break.
type lenientQP struct{ r *bufio.Reader }

// Read implements io.Reader.
func (d lenientQP) Read(p []byte) (n int, err error) {
	const maxEscape = maxPendingSpace + len("=\r\n")
	for n < len(p) {
		window, err := d.r.Peek(max(d.r.Buffered(), maxEscape+1))
		end := len(window)
		if end == 0 {
			return n, err
		}
		if err == nil {
			end -= maxEscape // an escape that starts later is complete in the next window
		}
		end = min(end, len(p)-n)
		at := 0
		for at < end {
			literal := bytes.IndexByte(window[at:end], '=')
			if literal < 0 {
				n += copy(p[n:], window[at:end])
				at = end
				break
			}
			n += copy(p[n:], window[at:at+literal])
			at += literal
			value, length := decodeQPEscape(window[at:min(at+maxEscape, len(window))])
			if value >= 0 {
				p[n] = byte(value)
				n++
			}
			at += length
		}
		_, _ = d.r.Discard(at) // these bytes are buffered
	}
	return n, nil
}

// decodeQPEscape decodes the start of text, which is "=". The value of a soft line break is -1.
func decodeQPEscape(text []byte) (value, length int) {
	if len(text) > 2 && unhex(text[1]) >= 0 && unhex(text[2]) >= 0 {
		return unhex(text[1])<<4 | unhex(text[2]), 3
	}
	rest := text[1:]
	for len(rest) > 0 && (rest[0] == ' ' || rest[0] == '\t') {
		rest = rest[1:]
	}
	if rest, endsLine := bytes.CutPrefix(rest, []byte("\r\n")); endsLine || len(text) == 1 {
		return -1, len(text) - len(rest)
	}
	return '=', 1
}
