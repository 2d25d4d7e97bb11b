package message

// This file writes the rewritten message as a list of edits to the original bytes. The edits remove the extracted
// attachments and insert a Block, the text with their download link. If no existing text can hold the block, a new part
// replaces one of the attachments.
//
// "Raw" bytes are still in their transfer encoding. A quantum is a group of four base64 characters.

import (
	"bytes"
	"cmp"
	"io"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/format/maillayout"
)

// maxLine is the longest line that this package writes. RFC 5322 allows 998 bytes before the CRLF, and servers break
// longer lines.
const maxLine = 990

// An edit replaces the bytes [from, to) of the original.
type edit struct {
	from, to    int64
	replacement []byte
}

func byOffset(a, b edit) int { return cmp.Compare(a.from, b.from) }

// WriteRewritten writes the header lines in trace, such as Received, and then the outgoing message, with the
// Options.Drop fields removed and the extracted parts replaced by b. If nothing was extracted, b is ignored. It may be
// called repeatedly with different Blocks.
func (m *Message) WriteRewritten(w io.Writer, trace []byte, b Block) error {
	pieces, err := m.Pieces(b)
	if err != nil {
		return err
	}
	if _, err := w.Write(trace); err != nil {
		return err
	}
	for _, p := range pieces {
		if err := m.WritePiece(w, p); err != nil {
			return err
		}
	}
	return nil
}

// dropEdits returns the edits that remove the Options.Drop fields, the subject tag, and the signatures that rewriting
// has broken.
func (m *Message) dropEdits() []edit {
	edits := slices.Clone(m.tagEdits)
	isRewritten := len(m.extracted) > 0 || len(m.tagEdits) > 0
	for _, f := range m.header.fields {
		isBroken := m.resigned && isRewritten && (isDomainSignature(f.Name) || strings.HasPrefix(strings.ToUpper(f.Name), "ARC-"))
		if isBroken || slices.ContainsFunc(m.drop, func(name string) bool { return strings.EqualFold(name, f.Name) }) {
			edits = append(edits, edit{from: f.off, to: f.off + int64(len(f.Raw)), replacement: nil})
		}
	}
	return edits
}

// edits returns the edits that remove the extracted parts and insert b, into the existing texts if possible and
// otherwise as a new part.
func (m *Message) edits(b *Block) ([]edit, error) {
	var edits []edit
	partToReplace := m.replaceablePart
	if len(m.texts) > 0 {
		inserts, fits := m.textEdits(b)
		// Overlong lines are accepted if there is no other place for the block.
		if fits || partToReplace == nil {
			edits = inserts
			partToReplace = nil // no new part is needed
		}
	}

	if partToReplace != nil && partToReplace.parent == nil {
		return m.rootEdits(b), nil
	}
	if partToReplace != nil {
		body := encodeQP(linkPartText(b))
		part := slices.Concat([]byte(linkPartHeader+"\r\n"), bytes.TrimSuffix(body, []byte("\r\n")),
			m.missingCRLF(partToReplace))
		edits = append(edits, edit{from: partToReplace.headerStart, to: partToReplace.bodyEnd, replacement: part})
	}

	removed, _ := m.partsToRemove(partToReplace)
	for _, n := range removed {
		edits = append(edits, edit{from: n.delimiterStart, to: n.nextDelimiterStart, replacement: nil})
	}
	if m.layout == maillayout.First {
		return edits, nil
	}
	return m.unwrap(edits, b, partToReplace)
}

// linkPartHeader is the header of a new part that holds only the link block.
const linkPartHeader = "Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: quoted-printable\r\n"

func linkPartText(b *Block) []byte {
	lines := b.plain(alwaysEncodable)
	return []byte(strings.Join(lines, "\r\n") + "\r\n")
}

// missingCRLF returns the CRLF to append to a new body of n, if the following delimiter has none before it.
func (m *Message) missingCRLF(n *node) []byte {
	if n.nextDelimiterStart-n.bodyEnd < 2 {
		return []byte("\r\n")
	}
	return nil
}

// rootEdits turns a message that consists only of attachments into a text message.
func (m *Message) rootEdits(b *Block) []edit {
	var edits []edit
	header := linkPartHeader
	if !m.root.hasMIMEVersion {
		header = "MIME-Version: 1.0\r\n" + header
	}

	emptyLineStart := m.root.bodyStart - 2 // the empty line after the header
	// The new fields replace the first Content-* field, and the other Content-* fields are removed.
	const prefix = "Content-"
	for _, f := range m.header.fields {
		if len(f.Name) > len(prefix) && strings.EqualFold(f.Name[:len(prefix)], prefix) {
			edits = append(edits, edit{from: f.off, to: f.off + int64(len(f.Raw)), replacement: []byte(header)})
			header = ""
		}
	}
	if header != "" {
		edits = append(edits, edit{from: emptyLineStart, to: emptyLineStart, replacement: []byte(header)})
	}
	return append(edits, edit{from: m.root.bodyStart, to: m.size, replacement: encodeQP(linkPartText(b))})
}

// textEdits inserts the block into each text: at the top if any of them contains a quotation, and otherwise at the end.
// fits is false if a line would be too long.
func (m *Message) textEdits(b *Block) (edits []edit, fits bool) {
	atTop := slices.ContainsFunc(m.texts, func(n *node) bool { return n.text.hasQuotation })
	fits = true
	for _, n := range m.texts {
		pos := n.text.end
		if atTop {
			pos = n.text.top
		}
		t, widenEdits := m.widened(n.text, b, pos.from) // converts the text to UTF-8 if b needs that
		n = t.node

		block := t.blockAt(b, pos, atTop)
		if isIdentity(n.encoding) {
			for line := range bytes.Lines(block) {
				fits = fits && len(line) <= maxLine
			}
		}

		e := t.insert(m.spool, pos, block)
		if e.to == n.bodyEnd {
			e.replacement = append(e.replacement, m.missingCRLF(n)...)
		}
		edits = append(edits, e) // first, so that a block at the top precedes the re-encoded text
		edits = append(edits, widenEdits...)
	}
	return edits, fits
}

// blockAt returns b in the text's format and charset, for insertion at pos.
func (t *textScan) blockAt(b *Block, pos point, atTop bool) []byte {
	var block []byte
	if pos.shifted {
		block = []byte("\x1b(B") // switch ISO 2022 back to ASCII
	}
	if t.node.media == "text/html" {
		return append(block, b.HTML()+"\r\n"...)
	}
	return append(block, t.plainBlock(b, pos, atTop)...)
}

// encode converts s to the text's charset. It fails if the charset or the transfer encoding cannot represent s.
func (t *textScan) encode(s string) ([]byte, bool) {
	enc, ok := t.charset.encode(s)
	// A text that is labelled 7-bit but already has 8-bit bytes may get more of them.
	sevenBit := (t.node.encoding == "" || t.node.encoding == "7bit") && !t.has8Bit
	if sevenBit && !isASCII(string(enc)) {
		return enc, false
	}
	return enc, ok
}

// plainBlock returns the block with surrounding empty lines, in the text's charset.
func (t *textScan) plainBlock(b *Block, pos point, atTop bool) []byte {
	lines := b.plain(func(s string) bool { _, ok := t.encode(s); return ok })
	var out []byte
	if !atTop && t.decodedLen > 0 {
		if !pos.startsDecodedLine {
			out = append(out, "\r\n"...)
		}
		// in format=flowed, a trailing space joins the next line to this one
		if t.node.flowed && pos.afterTrailingSpace {
			out = append(out, "\r\n"...)
		}
		out = append(out, "\r\n"...)
	}

	for i, l := range lines {
		enc, _ := t.encode(l)
		out = append(out, enc...)
		// At the end of a text that had no final line break, the block gets none either.
		if i < len(lines)-1 || atTop || pos.startsDecodedLine {
			out = append(out, "\r\n"...)
		}
	}
	// An empty line separates the block from the text or the signature below it.
	if atTop || t.hasSignature {
		out = append(out, "\r\n"...)
	}
	return out
}

// insert returns the edit that inserts text at a point. text is in the part's charset, but not yet transfer-encoded.
func (t *textScan) insert(s *spool, pos point, text []byte) edit {
	e := edit{from: pos.from, to: pos.to}
	atEnd := pos.to == t.node.bodyEnd
	switch {
	case isIdentity(t.node.encoding):
		if !pos.startsRawLine && t.node.media == "text/html" {
			e.replacement = []byte("\r\n")
		}
		e.replacement = append(e.replacement, text...)
	case t.node.encoding == "quoted-printable":
		switch {
		case pos.endsInQPBreak: // complete the text's final soft line break
			e.replacement = []byte("\r\n")
		case !pos.startsRawLine && !bytes.HasPrefix(text, []byte("\r\n")):
			// Start a new raw line with a soft line break, which does not show in the decoded text.
			e.replacement = []byte("=\r\n")
		}
		e.replacement = append(e.replacement, encodeQP(text)...)
	default:
		e.replacement = t.insertBase64(s, pos, text, atEnd)
	}
	return e
}

// insertBase64 re-encodes only the quantum that contains the point. It pads text with empty lines to a multiple of
// three bytes, so that the following base64 stays unchanged.
func (t *textScan) insertBase64(s *spool, pos point, text []byte, atEnd bool) []byte {
	var nextRawByte [1]byte
	isLastQuantum := atEnd
	if !atEnd {
		_, _ = s.ReadAt(nextRawByte[:], pos.to)
		// Only white space follows a quantum with "=" padding. After the scan, t.here is that quantum.
		isLastQuantum = t.padded && pos.to >= t.here.to
	}
	for !isLastQuantum && (len(pos.before)+len(text)+len(pos.after))%3 != 0 {
		text = append(text, "\r\n"...)
	}

	var out []byte
	if !pos.startsRawLine {
		out = append(out, "\r\n"...)
	}
	out = append(out, encodeBase64(slices.Concat(pos.before, text, pos.after))...)
	if !atEnd && nextRawByte[0] != '\r' {
		out = append(out, "\r\n"...)
	}
	return out
}
