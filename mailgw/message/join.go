package message

// This file joins the two texts that remain of a message. Apple Mail splits its text at an attachment, and mailing lists
// add their footer as a part. Neither text is converted to another charset.

import (
	"bytes"
	"html"
	"io"
	"regexp"
	"slices"
)

// maxJoined is the size limit for both texts together, which are joined in memory.
const maxJoined = 256 << 10

var (
	// flowedLine matches a line whose meaning depends on format=flowed (RFC 3676).
	flowedLine  = regexp.MustCompile(`(?m)^ |[^-] \r?$`)
	documentTag = regexp.MustCompile(`(?i)</?(html|head|body|meta|!doctype)(\s[^>]*)?>`)
	documentEnd = regexp.MustCompile(`(?i)(</(body|html)>\s*)+$`)
)

// join returns the edits that insert b into first and append second to it, or nil if that would change how either reads.
func (m *Message) join(first, second *node, b *Block) ([]edit, error) {
	if !canJoin(first, second) {
		return nil, nil
	}
	target := *first
	target.encoding = "quoted-printable"
	target.charset = commonCharset(first.text, second.text)
	edits, ok := m.relabel(first, &target)
	if !ok || target.charset == "" {
		return nil, nil
	}
	t := *first.text
	t.node = &target
	t.charset, _ = charsetOf(target.charset)
	pos := t.end
	if t.hasQuotation {
		pos = t.top
	}

	above, err := m.decodeRange(first, first.bodyStart, pos.from)
	if err != nil {
		return nil, err
	}
	below, err := m.decodeRange(first, pos.to, first.bodyEnd)
	if err != nil {
		return nil, err
	}
	added, err := m.decodeRange(second, second.bodyStart, second.bodyEnd)
	if err != nil || (first.flowed || second.flowed) && flowedLine.Match(added) {
		return nil, err
	}
	above = append(above, pos.before...)
	below = slices.Concat(pos.after, below)
	if first.media == "text/html" {
		end := len(below) - len(documentEnd.Find(below))
		below = slices.Insert(below, end, second.text.htmlFragment(added)...)
	} else {
		below = slices.Concat(below, []byte("\r\n"), added)
	}
	if !bytes.HasSuffix(below, []byte("\r\n")) {
		below = append(below, "\r\n"...)
	}

	// The block is an edit of its own, because unslimming compares everything else byte for byte.
	start := first.bodyStart
	return append(edits,
		edit{from: start, to: start, replacement: encodeQPLines(above)},
		edit{from: start, to: start, replacement: encodeQPLines(t.blockAt(b, pos, t.hasQuotation))},
		edit{from: start, to: first.bodyEnd, replacement: encodeQPLines(below)},
	), nil
}

func canJoin(first, second *node) bool {
	for _, n := range []*node{first, second} {
		if n.text == nil || !n.text.writable || n.text.shifted {
			return false
		}
	}
	size := first.bodyEnd - first.bodyStart + second.bodyEnd - second.bodyStart
	// Plain text can become HTML, except that "<" may be half of a character in ISO 2022.
	return size <= maxJoined && (first.media == second.media || first.media == "text/html" && !second.text.charset.shift)
}

// commonCharset returns a label that is correct for both texts, or "".
func commonCharset(a, b *textScan) string {
	isNeutral := func(t *textScan) bool { return !t.nonPrintable && t.charset.preservesASCII() }
	if isNeutral(a) {
		a, b = b, a
	}
	switch {
	case !isNeutral(b) && a.charset != b.charset:
		return ""
	case isNeutral(a) || a.charset == charset{}:
		return "utf-8"
	}
	return a.node.charset
}

// htmlFragment returns the decoded text as an element for the body of another document.
func (t *textScan) htmlFragment(text []byte) []byte {
	var fragment string
	if t.node.media == "text/html" {
		fragment = "<div>" + documentTag.ReplaceAllString(string(text), "") + "</div>"
	} else {
		fragment = `<pre style="white-space:pre-wrap">` + html.EscapeString(string(text)) + "</pre>"
	}
	if t.charset == (charset{}) { // that document may declare ASCII in a meta element
		fragment = escapeNonASCII(fragment)
	}
	return []byte(fragment)
}

// decodeRange returns the content of the raw bytes [from, to) of n.
func (m *Message) decodeRange(n *node, from, to int64) ([]byte, error) {
	return io.ReadAll(decodeLeniently(m.spool.section(from, to), n.encoding))
}

// encodeQPLines is like encodeQP, but ends an incomplete line with a soft line break.
func encodeQPLines(data []byte) []byte {
	if len(data) == 0 || bytes.HasSuffix(data, []byte("\r\n")) {
		return encodeQP(data)
	}
	return append(encodeQP(data), "=\r\n"...)
}
