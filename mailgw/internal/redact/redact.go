// Package redact overwrites secrets in a mail message, including copies in quoted-printable and base64 text.
//
// It does not parse MIME, but tries each encoding wherever the text allows it. It therefore also works on malformed
// messages, and on message source that was pasted into a body. The length of the message never changes, and neither does
// a message without a secret.
package redact

import (
	"bytes"
	"math"
)

// maxLayers is the number of nested transfer encodings that are searched. An attached .eml file may need two.
const maxLayers = 3

// A Redactor replaces each character of a secret with an asterisk. It is not safe for concurrent use.
type Redactor struct {
	patterns          []pattern
	shortest, longest int // lengths of the patterns
	found             int // copies overwritten so far
	scratch           [maxLayers]struct{ encoded, decoded []byte }
}

type pattern struct{ text, mask []byte }

// New returns a Redactor for secrets that consist of ASCII characters.
func New(secrets []string) *Redactor {
	r := &Redactor{shortest: math.MaxInt16}
	for _, secret := range secrets {
		if secret == "" {
			continue
		}
		ascii := pattern{[]byte(secret), bytes.Repeat([]byte("*"), len(secret))}
		wide := pattern{widen(ascii.text), widen(ascii.mask)}
		r.patterns = append(r.patterns, ascii, wide)
		r.shortest = min(r.shortest, len(ascii.text))
		r.longest = max(r.longest, len(wide.text))
	}
	return r
}

// widen puts a zero byte between characters. The result matches UTF-16 in either byte order.
func widen(text []byte) []byte { return bytes.Join(bytes.Split(text, nil), []byte{0}) }

// Found reports whether any secret has been overwritten.
func (r *Redactor) Found() bool { return r.found > 0 }

// Overwrite redacts data in place.
func (r *Redactor) Overwrite(data []byte) { r.overwrite(data, 0) }

// overwrite redacts data that has already been decoded layer times, and reports whether it changed anything.
func (r *Redactor) overwrite(data []byte, layer int) bool {
	before := r.found
	if layer < maxLayers {
		r.overwriteQuotedPrintable(data, layer)
		r.overwriteBase64(data, layer)
	}
	for _, p := range r.patterns {
		rest := data
		for at := bytes.Index(rest, p.text); at >= 0; at = bytes.Index(rest, p.text) {
			copy(rest[at:], p.mask)
			rest = rest[at+len(p.text):]
			r.found++
		}
	}
	return r.found > before
}
