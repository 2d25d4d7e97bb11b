package message

// This file removes the outer multipart/mixed of a message whose attachments are gone. Spam filters penalise one that
// holds only one or two texts (CTYPE_MIXED_BOGUS in rspamd).

import (
	"bytes"
	"io"
	"slices"
	"strings"
)

// unwrap extends the edits that replace the attachments by b. linkPart is the extracted part whose place b takes, or nil.
func (m *Message) unwrap(edits []edit, b *Block, linkPart *node) ([]edit, error) {
	if m.root.media != "multipart/mixed" {
		return edits, nil
	}
	body := remainingBody(m.root, linkPart)
	if body == linkPart {
		return m.rootEdits(b), nil
	}
	if body.media != "multipart/mixed" {
		return m.promote(edits, body)
	}

	leaves := appendLeaves(body, nil, func(n *node) bool { return stays(n, linkPart) })
	isFile := func(n *node) bool {
		return n != linkPart && (n.attachment || n.isFile() || !strings.HasPrefix(n.media, "text/"))
	}
	if len(leaves) != 2 || slices.ContainsFunc(leaves, isFile) {
		return edits, nil
	}
	if linkPart == nil {
		joined, err := m.join(leaves[0], leaves[1], b)
		if err != nil {
			return nil, err
		}
		if joined != nil {
			return m.promote(joined, leaves[0])
		}
	}
	// The two texts need their multipart, so a third one takes the place of the files. Outlook may show it as an
	// attachment, which then leads to them.
	end := body.children[len(body.children)-1].nextDelimiterStart
	return append(edits,
		edit{from: end, to: end, replacement: []byte("--" + body.boundary + "\r\n" + linkPartHeader + "\r\n")},
		edit{from: end, to: end, replacement: encodeQP(linkPartText(b))},
	), nil
}

// remainingBody descends from n through every multipart/mixed in which only one child stays.
func remainingBody(n, linkPart *node) *node {
	for n.media == "multipart/mixed" {
		left := slices.DeleteFunc(slices.Clone(n.children), func(c *node) bool { return !stays(c, linkPart) })
		if len(left) != 1 {
			break
		}
		n = left[0]
	}
	return n
}

// promote makes part the body of the message, and keeps only the edits within it.
func (m *Message) promote(edits []edit, part *node) ([]edit, error) {
	var headerEdits, bodyEdits []edit
	for _, e := range edits {
		switch {
		case e.from < part.headerStart || e.to > part.nextDelimiterStart:
		case e.from < part.bodyStart:
			headerEdits = append(headerEdits, e)
		default:
			bodyEdits = append(bodyEdits, e)
		}
	}
	raw, err := io.ReadAll(m.spool.section(part.headerStart, part.bodyStart-int64(len("\r\n"))))
	if err != nil {
		return nil, err
	}
	header := parseHeader(applyEdits(raw, part.headerStart, headerEdits))
	edited := entityOf(&header, nil, charset{})

	// The delimiter's CRLF stays if the last line needs it.
	end := part.nextDelimiterStart
	if m.endsInCRLF(part, bodyEdits) {
		end = part.bodyEnd
	}

	typeField, _ := header.First("Content-Type")
	contentType := typeField.Raw
	if edited.media == "text/plain" && edited.charset == "" && part.text != nil {
		contentType = replaceCharset(contentType, "", part.text.impliedCharset())
	}
	return slices.Concat(m.adoptContentFields(&header, contentType), bodyEdits, []edit{
		{from: m.root.bodyStart, to: part.bodyStart},
		{from: end, to: m.size},
	}), nil
}

// endsInCRLF reports whether the body of part ends in a line break once the edits are applied.
func (m *Message) endsInCRLF(part *node, edits []edit) bool {
	for _, e := range edits {
		if e.to == part.bodyEnd && len(e.replacement) > 0 { // the block precedes the edits of a widened text
			return bytes.HasSuffix(e.replacement, []byte("\n"))
		}
	}
	var last [1]byte
	_, _ = m.spool.ReadAt(last[:], part.bodyEnd-1) // writing the message will hit the same error
	return last[0] == '\n'
}

// impliedCharset returns the label for a text that has none. Spam filters expect one in the top-level header.
func (t *textScan) impliedCharset() string {
	switch {
	case !t.has8Bit:
		return "us-ascii"
	case !t.charset.ascii:
		return "utf-8"
	}
	return "unknown-8bit" // RFC 1428
}

// wrapperFields describe the multipart itself, unlike Content-Language, and are removed with it.
var wrapperFields = []string{"content-transfer-encoding", "content-disposition", "content-length", "content-md5"}

// adoptContentFields returns the edits that move the Content- fields of a part to the top-level header, with contentType
// as its Content-Type field. Other fields mean nothing in a part (RFC 2046, section 5.1), and must not gain a meaning.
func (m *Message) adoptContentFields(part *Header, contentType []byte) []edit {
	fields := bytes.Clone(contentType)
	if !m.root.hasMIMEVersion {
		fields = append([]byte("MIME-Version: 1.0\r\n"), fields...)
	}
	adopted := map[string]bool{}
	for _, f := range part.fields {
		name := strings.ToLower(f.Name)
		if strings.HasPrefix(name, "content-") && name != "content-type" && name != "content-length" {
			fields = append(fields, f.Raw...)
			adopted[name] = true
		}
	}

	var edits []edit
	for _, f := range m.header.fields {
		e := edit{from: f.off, to: f.off + int64(len(f.Raw))}
		name := strings.ToLower(f.Name)
		if name == "content-type" {
			e.replacement = fields
		} else if !adopted[name] && !slices.Contains(wrapperFields, name) {
			continue
		}
		edits = append(edits, e)
	}
	return edits
}
