package redact

import (
	"bytes"
	"iter"
	"strings"
)

const hexDigits = "0123456789ABCDEF"

// overwriteQuotedPrintable redacts data as quoted-printable text (RFC 2045, section 6.7).
func (r *Redactor) overwriteQuotedPrintable(data []byte, layer int) {
	decoded := r.scratch[layer].decoded[:0]
	for literal, digits := range quotedPieces(data) {
		if len(literal) == len(data) {
			return // nothing is encoded
		}
		decoded = append(decoded, literal...)
		if digits != nil {
			decoded = append(decoded, byte(hexValue(digits[0])<<4|hexValue(digits[1])))
		}
	}
	r.scratch[layer].decoded = decoded
	if !r.overwrite(decoded, layer+1) {
		return
	}

	for literal, digits := range quotedPieces(data) {
		decoded = decoded[copy(literal, decoded):]
		if digits != nil {
			digits[0], digits[1] = hexDigits[decoded[0]>>4], hexDigits[decoded[0]&0xf]
			decoded = decoded[1:]
		}
	}
}

// quotedPieces splits data at escapes and soft line breaks. It yields each piece of literal text, and the two digits of
// the escape that follows it, if any.
func quotedPieces(data []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(literal, digits []byte) bool) {
		for start, next := 0, 0; ; {
			before, after, ok := bytes.Cut(data[next:], []byte("="))
			if !ok {
				yield(data[start:], nil)
				return
			}
			literal := data[start : next+len(before)]
			next += len(before) + 1

			var digits []byte
			switch {
			case bytes.HasPrefix(after, []byte("\r\n")):
				next += 2
			case bytes.HasPrefix(after, []byte("\n")): // in a file with Unix line endings
				next++
			case len(after) >= 2 && hexValue(after[0]) >= 0 && hexValue(after[1]) >= 0:
				digits = after[:2]
				next += 2
			default:
				continue
			}
			if !yield(literal, digits) {
				return
			}
			start = next
		}
	}
}

func hexValue(digit byte) int { return strings.IndexByte(hexDigits, digit) }
