package message

// This file widens a text part: it converts ASCII text to UTF-8, so that the inserted Block of download links can
// contain other characters, for example in file names. The zero charset value means UTF-8.

import (
	"bytes"
	"io"
	"regexp"
	"slices"

	"golang.org/x/text/encoding/charmap"
)

// maxWidened is the size limit for re-encoding a text, which is done in memory.
const maxWidened = 64 << 10

// widened converts a text part to UTF-8 and quoted-printable if it cannot represent b otherwise. It returns the
// converted scan and the necessary edits, which are split at the insertion offset at.
//
// Only text that is entirely printable ASCII is converted, because no character can change its meaning then. In all
// other cases, t is returned unchanged.
func (m *Message) widened(t *textScan, b *Block, at int64) (*textScan, []edit) {
	if t.node.media != "text/plain" || t.nonPrintable || !t.charset.preservesASCII() {
		return t, nil
	}
	needsUTF8 := func(line string) bool {
		_, ok := t.encode(line)
		return !ok
	}
	if !slices.ContainsFunc(b.plain(alwaysEncodable), needsUTF8) {
		return t, nil
	}

	converted := *t.node
	if t.charset != (charset{}) {
		converted.charset = "utf-8"
	}
	if isIdentity(converted.encoding) {
		converted.encoding = "quoted-printable"
	}
	edits, ok := m.relabel(t.node, &converted)
	if !ok {
		return t, nil
	}

	if converted.encoding != t.node.encoding && converted.bodyStart < converted.bodyEnd {
		if converted.bodyEnd-converted.bodyStart > maxWidened {
			return t, nil
		}
		text, err := io.ReadAll(m.spool.section(converted.bodyStart, converted.bodyEnd))
		if err != nil {
			return t, nil // writing the message will hit the same error
		}
		before := text[:at-converted.bodyStart]
		if len(before) > 0 {
			edits = append(edits, edit{from: converted.bodyStart, to: at, replacement: encodeQP(before)})
		}
		if len(before) < len(text) {
			edits = append(edits, edit{from: at, to: converted.bodyEnd, replacement: encodeQP(text[len(before):])})
		}
	}

	wide := *t
	wide.node = &converted
	wide.charset = charset{}
	return &wide, edits
}

func alwaysEncodable(string) bool { return true }

// preservesASCII reports whether all clients show bytes below 0x80 as ASCII. In East Asian charsets, a backslash may
// appear as a currency sign.
func (c charset) preservesASCII() bool {
	_, single := c.enc.(*charmap.Charmap)
	return single || c.enc == nil
}

var (
	charsetParam = regexp.MustCompile(`(?i)(;\s*charset=)("[^"]*"|[^\s;"()]+)`)
	plainType    = regexp.MustCompile(`(?i)^content-type:\s*text/(plain|html)`)
)

// relabel returns the edits that give old's header the charset and encoding of target. It fails if the result would
// differ from target in any way.
func (m *Message) relabel(old, target *node) (edits []edit, ok bool) {
	raw, err := io.ReadAll(m.spool.section(old.headerStart, old.bodyStart))
	if err != nil {
		return nil, false
	}
	raw = bytes.TrimSuffix(raw, []byte("\r\n")) // the empty line
	h := parseHeader(raw)

	var added []byte // fields that the header lacks
	setField := func(name string, field []byte) {
		current, exists := h.First(name)
		if !exists {
			added = append(added, field...)
		} else if !bytes.Equal(field, current.Raw) {
			at := old.headerStart + current.off
			edits = append(edits, edit{from: at, to: at + int64(len(current.Raw)), replacement: field})
		}
	}
	if old.charset != target.charset {
		current, _ := h.First("Content-Type")
		setField("Content-Type", replaceCharset(current.Raw, old.charset, target.charset))
	}
	if old.encoding != target.encoding {
		setField("Content-Transfer-Encoding", []byte("Content-Transfer-Encoding: "+target.encoding+"\r\n"))
	}
	if added != nil {
		// This edit must sort before an edit of the first field.
		edits = slices.Insert(edits, 0, edit{from: old.headerStart, to: old.headerStart, replacement: added})
	}
	slices.SortStableFunc(edits, byOffset)

	// Verify the edits by parsing the resulting header.
	edited := parseHeader(applyEdits(raw, old.headerStart, edits))
	return edits, entityOf(&edited, old.parent, charset{}) == target.entity
}

// replaceCharset returns a Content-Type field that declares newCharset. field is nil if the part has none yet.
func replaceCharset(field []byte, oldCharset, newCharset string) []byte {
	switch {
	case field == nil:
		return []byte("Content-Type: text/plain; charset=" + newCharset + "\r\n")
	case oldCharset == "":
		return plainType.ReplaceAll(field, []byte("${0}; charset="+newCharset))
	}
	return charsetParam.ReplaceAll(field, []byte("${1}"+newCharset))
}

// applyEdits applies sorted edits to raw, which starts at the offset base of the message.
func applyEdits(raw []byte, base int64, edits []edit) []byte {
	var result []byte
	at := int64(0)
	for _, e := range edits {
		result = append(result, raw[at:e.from-base]...)
		result = append(result, e.replacement...)
		at = e.to - base
	}
	return append(result, raw[at:]...)
}
