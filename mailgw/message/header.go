package message

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"mime"
	"net/mail"
	"slices"
	"strings"
	"unicode/utf8"
)

// maxFields limits the fields of one header. A message with more is rejected, because a sender field could hide beyond
// the limit.
const maxFields = 10_000

// A Header is a list of header fields as received.
type Header struct {
	fields    []Field
	malformed bool // it has a line that parsers would interpret differently
	tooMany   bool // there are more than maxFields
}

// A Field is one header field.
type Field struct {
	Name string // as written, without white space before the colon
	Raw  []byte // the whole field, including continuation lines and the final CRLF
	off  int64  // of Raw in the header
}

// parseHeader splits raw, a header without its final empty line, into fields that alias raw. A line that only some
// parsers accept as a field marks the header as malformed but is still included, so that the sender check sees every
// From that a recipient might be shown.
func parseHeader(raw []byte) Header {
	var h Header
	for off := 0; off < len(raw); {
		end := fieldEnd(raw, off)
		f := raw[off:end]
		rawName, _, hasColon := bytes.Cut(f, []byte(":"))
		name := bytes.TrimRight(rawName, " \t\r\n")
		switch {
		case off == 0 && bytes.HasPrefix(f, []byte("From ")) && string(name) != "From": // a leading mbox separator
		case !hasColon || !isFieldName(name):
			h.malformed = true
		case len(h.fields) == maxFields:
			h.malformed = true
			h.tooMany = true
			return h
		default:
			// White space before the colon is obsolete syntax, and some parsers start the body there.
			h.malformed = h.malformed || len(name) < len(rawName) || hasBlankFold(f)
			h.fields = append(h.fields, Field{Name: string(name), Raw: f, off: int64(off)})
		}
		off = end
	}
	return h
}

// fieldEnd returns the end of the field that starts at off, including its continuation lines.
func fieldEnd(raw []byte, off int) int {
	for {
		i := bytes.IndexByte(raw[off:], '\n')
		if i < 0 {
			return len(raw)
		}
		off += i + 1
		if off == len(raw) || raw[off] != ' ' && raw[off] != '\t' {
			return off
		}
	}
}

func isFieldName(name []byte) bool {
	for _, c := range name {
		if c <= ' ' || c >= 0x7f {
			return false
		}
	}
	return len(name) > 0
}

// hasBlankFold reports whether f has a continuation line of only white space, which ends the header for some parsers.
func hasBlankFold(f []byte) bool {
	_, rest, _ := bytes.Cut(f, []byte("\n"))
	for line := range bytes.Lines(rest) {
		if len(bytes.TrimSpace(line)) == 0 {
			return true
		}
	}
	return false
}

// First returns the first field with the given case-insensitive name.
func (h *Header) First(name string) (Field, bool) {
	for _, f := range h.fields {
		if strings.EqualFold(f.Name, name) {
			return f, true
		}
	}
	return Field{}, false
}

// All returns the fields with the given case-insensitive name, in order.
func (h *Header) All(name string) []Field {
	var matches []Field
	for _, f := range h.fields {
		if strings.EqualFold(f.Name, name) {
			matches = append(matches, f)
		}
	}
	return matches
}

// Count returns the number of fields of that name.
func (h *Header) Count(name string) int { return len(h.All(name)) }

// hasSigField reports whether the header holds an end-to-end signature of its part
// (draft-ietf-mailmaint-unobtrusive-signatures).
func (h *Header) hasSigField() bool {
	return slices.ContainsFunc(h.All("Sig"), func(f Field) bool { return bytes.Contains(f.Raw, []byte("=")) })
}

// traceNames are the fields that servers prepend to a message. They reveal the sender's network address and login.
var traceNames = []string{"Received", "Return-Path", "Authentication-Results"}

func isTraceField(f Field) bool {
	return slices.ContainsFunc(traceNames, func(name string) bool { return strings.EqualFold(name, f.Name) })
}

// Trace returns the size in bytes of the trace fields at the start of the header. complete is false if there are more
// trace fields further down.
func (h *Header) Trace() (size int64, complete bool) {
	complete = true
	for _, f := range h.fields {
		if !isTraceField(f) {
			continue
		}
		if f.off == size {
			size += int64(len(f.Raw))
		} else {
			complete = false
		}
	}
	return size, complete
}

// Digest returns a hash of the header without the fields added in transit, so it is the same for all deliveries of a
// message.
func (h *Header) Digest() []byte {
	hash := sha256.New()
	for _, f := range h.fields {
		addedOnDelivery := strings.EqualFold(f.Name, "Delivered-To") || strings.EqualFold(f.Name, "X-Original-To")
		if !isTraceField(f) && !addedOnDelivery {
			hash.Write(f.Raw)
		}
	}
	return hash.Sum(nil)[:16]
}

// Responsible returns the originator field: the first present of Resent-Sender, Resent-From, Sender and From (RFC 5322,
// section 3.6.6).
func (h *Header) Responsible() (Field, bool) {
	for _, name := range []string{"Resent-Sender", "Resent-From", "Sender", "From"} {
		if f, ok := h.First(name); ok {
			return f, true
		}
	}
	return Field{}, false
}

// value returns the value of the named field, or "" if it is absent. It returns false if the field is repeated and
// therefore ambiguous.
func (h *Header) value(name string) (string, bool) {
	if n := h.Count(name); n != 1 {
		return "", n == 0
	}
	f, _ := h.First(name)
	return f.Value(), true
}

// Value returns the body of the field, unfolded and trimmed, not decoded.
func (f Field) Value() string {
	_, body, _ := bytes.Cut(f.Raw, []byte(":"))
	body = bytes.ReplaceAll(body, []byte("\r\n"), nil)
	return strings.Trim(string(body), " \t")
}

// errAmbiguousQuoting means that a field's quoting depends on its unknown charset.
var errAmbiguousQuoting = errors.New("field contains both invalid UTF-8 and a backslash")

// Addresses parses the field as a non-empty address list. Display names may use unknown charsets or invalid UTF-8,
// which decode to U+FFFD. Invalid UTF-8 combined with a backslash is an error, however: in some charsets that byte can
// be half of a character, which makes the quoting ambiguous.
func (f Field) Addresses() ([]*mail.Address, error) {
	v := f.Value()
	if !utf8.ValidString(v) && strings.Contains(v, `\`) {
		return nil, errAmbiguousQuoting
	}
	p := mail.AddressParser{WordDecoder: &mime.WordDecoder{CharsetReader: anyCharset}}
	list, err := p.ParseList(strings.ToValidUTF8(v, "\ufffd"))
	if err == nil && len(list) == 0 {
		err = errors.New("no address")
	}
	return list, err
}

// anyCharset is like charsetReader, but decodes text in an unknown charset to U+FFFD.
func anyCharset(name string, r io.Reader) (io.Reader, error) {
	if known, err := charsetReader(name, r); err == nil {
		return known, nil
	}
	return strings.NewReader("\ufffd"), nil
}

// Addresses returns the addresses in the first field of each name. It skips a field that cannot be parsed.
func (h *Header) Addresses(names ...string) (all []*mail.Address) {
	for _, name := range names {
		if field, ok := h.First(name); ok {
			addresses, _ := field.Addresses()
			all = append(all, addresses...)
		}
	}
	return all
}

// Subject returns the decoded Subject field as it is sent, or "" if there is none.
func (m *Message) Subject() string {
	field, ok := m.header.First("Subject")
	if !ok {
		return ""
	}
	if len(m.tagEdits) > 0 {
		field.Raw = m.tagEdits[0].replacement
	}
	return decodeUnstructured(field.Value())
}

// Subject returns the decoded Subject field as it was received.
func (h *Header) Subject() string {
	field, _ := h.First("Subject")
	return decodeUnstructured(field.Value())
}

// RespondsTo reports whether the header is that of a reply to, or a forward of, the message with the given Message-ID
// (without angle brackets) and decoded subject. Either may be empty.
func (h *Header) RespondsTo(messageID, subject string) bool {
	for _, f := range slices.Concat(h.All("In-Reply-To"), h.All("References"), h.All("X-Forwarded-Message-Id")) {
		if messageID != "" && strings.Contains(f.Value(), "<"+messageID+">") {
			return true
		}
	}
	// Some mail clients only add a prefix such as "Fwd:".
	field, _ := h.First("Subject")
	prefix, found := strings.CutSuffix(decodeUnstructured(field.Value()), subject)
	prefix = strings.TrimSpace(prefix)
	return found && subject != "" && (strings.HasSuffix(prefix, ":") || strings.HasSuffix(prefix, "："))
}
