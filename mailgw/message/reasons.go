package message

// This file reports why each part, and the message as a whole, was linked or left unchanged.

import (
	"cmp"

	"github.com/valise-mail/valise/internal/types/mailreport"
)

// Parts describes every leaf of the message, in the order of Attachment.Index. If the structure is malformed or exceeds
// a limit, the list ends where parsing stopped.
func (m *Message) Parts() []mailreport.Part {
	var parts []mailreport.Part
	for _, n := range m.leaves {
		part := mailreport.Part{
			Name:        n.name,
			Size:        n.size,
			EncodedSize: m.encodedSize(n),
			Linked:      n.extracted && len(m.extracted) > 0,
			Reason:      m.reasonOf(n),
		}
		if isMediaType(n.media) {
			part.MediaType = n.media
		}
		if !n.extracted && n.size == 0 {
			part.Size = estimateSize(n.encoding, part.EncodedSize)
		}
		parts = append(parts, part)
	}
	return parts
}

// Reason says why the message gets links or, if Taken is empty, why it does not. The reason "disabled" stands for a
// negative Options.Threshold, whose cause only the caller knows.
func (m *Message) Reason() mailreport.Reason {
	if len(m.extracted) > 0 {
		return m.reasonOf(m.extracted[0])
	}
	var largest *node
	for _, n := range m.leaves {
		if n.extracted {
			return m.reasonOf(n)
		}
		if n.reason != mailreport.Text && (largest == nil || m.encodedSize(n) > m.encodedSize(largest)) {
			largest = n
		}
	}
	switch {
	case m.unparsed:
		return m.vetoKind
	case largest == nil:
		return mailreport.NoAttachments
	}
	return m.reasonOf(largest)
}

func (m *Message) reasonOf(n *node) mailreport.Reason {
	switch {
	case n.reason == mailreport.Text:
		return n.reason
	case m.vetoKind != "":
		return m.vetoKind
	case m.holdOn(n) != "" && !n.forced:
		return m.holdOn(n)
	case !n.extracted:
		return cmp.Or(n.reason, mailreport.Small)
	case len(m.extracted) == 0: // see PutBack
		return mailreport.StoreUnavailable
	case n.forced:
		return mailreport.AlwaysList
	case m.linksRequested:
		return mailreport.LinksRequested
	}
	return mailreport.Large
}

// encodedSize returns the size of n's body. A part in which parsing stopped extends to the end of the message.
func (m *Message) encodedSize(n *node) int64 { return cmp.Or(n.bodyEnd, m.size) - n.bodyStart }

// estimateSize returns the approximate size of a body that was not decoded.
func estimateSize(encoding string, encoded int64) int64 {
	if encoding == "base64" {
		const bytesPerLine, lineLength = 57, 78
		return encoded * bytesPerLine / lineLength
	}
	return encoded
}
