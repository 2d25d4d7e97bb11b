package message

// This file reads the files that stay in a message, for a virus scanner.

import (
	"bufio"
	"io"
	"iter"
	"strings"

	"github.com/valise-mail/valise/internal/types/mailreport"
)

// maxDecoration is the size up to which an embedded image or a signature counts as part of the text.
const maxDecoration = 64 << 10

// mailMagic is a first line by which ClamAV recognises a stream as mail, and unpacks it.
const mailMagic = "Received: by valise\r\n"

// Attached yields the content of every file that is not in Taken, for a virus scanner. Only the message's text, with its
// small embedded images and its signature, is omitted. Sizes are -1, and the readers are valid until Close.
//
// Damaged encodings are decoded as far as possible. A part that contains other parts, or that mail clients may decode
// differently, is yielded in MIME form, instead or in addition. If the message could not be parsed to its end, all of it
// follows in that form, with the Index -1.
func (m *Message) Attached() iter.Seq2[Attachment, io.Reader] {
	return func(yield func(Attachment, io.Reader) bool) {
		for _, n := range m.leaves {
			isLinked := n.extracted && len(m.extracted) > 0
			if isLinked || m.belongsToText(n) {
				continue
			}
			file := Attachment{Index: n.index, Name: n.name, MediaType: n.media, Size: -1}
			end := n.bodyStart + m.encodedSize(n)
			hasParts := strings.HasPrefix(n.media, "message/") || strings.HasPrefix(n.media, "multipart/")
			if (!hasParts || !isIdentity(n.encoding)) && !yield(file, m.lenientReader(n)) {
				return
			}
			_, knownEncoding := newDecoder(n.encoding)
			if (hasParts || n.ambiguous || !knownEncoding) && !yield(file, m.asMail(n.headerStart, end)) {
				return
			}
		}
		if m.unparsed {
			yield(Attachment{Index: -1, Size: -1}, m.asMail(0, m.size))
		}
	}
}

// belongsToText reports whether n is a part that even a message without attachments may have.
func (m *Message) belongsToText(n *node) bool {
	if n.ambiguous {
		return false
	}
	if n.reason == mailreport.Text {
		return !n.hasFileName && !n.attachment
	}
	if n.parent == nil || estimateSize(n.encoding, m.encodedSize(n)) > maxDecoration {
		return false
	}
	isEmbedded := n.parent.media == "multipart/related" && strings.HasPrefix(n.media, "image/") && !n.attachment
	isSignature := n.parent.media == "multipart/signed" && strings.HasSuffix(n.media, "-signature")
	return isEmbedded || isSignature
}

func (m *Message) asMail(from, to int64) io.Reader {
	return io.MultiReader(strings.NewReader(mailMagic), m.spool.section(from, to))
}

// lenientReader returns the decoded body of n.
func (m *Message) lenientReader(n *node) io.Reader {
	body := m.spool.section(n.bodyStart, n.bodyStart+m.encodedSize(n))
	switch {
	case strings.Contains(n.encoding, "base64"):
		return &lenientBase64{r: body}
	case strings.Contains(n.encoding, "quoted-printable"):
		return lenientQP{bufio.NewReaderSize(body, 32<<10)}
	}
	return &originalReader{r: body, undoer: m.changes.undoerAt(n.changeStart), at: n.bodyStart}
}
