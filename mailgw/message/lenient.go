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
	for n < len(p) {
		buffered, _ := d.r.Peek(min(d.r.Buffered(), len(p)-n))
		if literal, _, _ := bytes.Cut(buffered, []byte("=")); len(literal) > 0 {
			n += copy(p[n:], literal)
			d.r.Discard(len(literal))
			continue
		}
		c, err := d.r.ReadByte()
		if err != nil {
			return n, err
		}
		if c == '=' {
			next, err := d.r.Peek(maxPendingSpace + len("\r\n"))
			if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF { // the end is reported after the rest
				return n, err
			}
			rest, endsLine := bytes.CutPrefix(bytes.TrimLeft(next, " \t"), []byte("\r\n"))
			if endsLine || len(next) == 0 {
				d.r.Discard(len(next) - len(rest))
				continue
			}
			if len(next) >= 2 && unhex(next[0]) >= 0 && unhex(next[1]) >= 0 {
				c = byte(unhex(next[0])<<4 | unhex(next[1]))
				d.r.Discard(2)
			}
		}
		p[n] = c
		n++
	}
	return n, nil
}
