package icap

import "bytes"

const (
	encodingField = "content-transfer-encoding"
	encodedValue  = "base64"
	overlap       = 64 // the longest such header field that is found across two chunks
)

// plainText follows whether a stream is text that a scanner reads without decoding it.
type plainText struct {
	holds bool
	tail  []byte // the last bytes so far
}

// inspect clears holds if a chunk has binary data, or the header of an encoded part of a message.
func (p *plainText) inspect(chunk []byte) {
	seam := append(p.tail, chunk[:min(len(chunk), overlap)]...)
	p.holds = p.holds && bytes.IndexByte(chunk, 0) < 0 && !hasEncodedPart(seam) && !hasEncodedPart(chunk)
	if len(chunk) > overlap {
		seam = chunk
	}
	p.tail = append(p.tail[:0], seam[max(0, len(seam)-overlap):]...)
}

// hasEncodedPart goes from colon to colon, because a regular expression would double the time of a scan.
func hasEncodedPart(text []byte) bool {
	for {
		name, rest, found := bytes.Cut(text, []byte(":"))
		if !found {
			return false
		}
		if bytes.EqualFold(name[max(0, len(name)-len(encodingField)):], []byte(encodingField)) {
			value := bytes.TrimLeft(rest, " \t\r\n")
			if bytes.EqualFold(value[:min(len(value), len(encodedValue))], []byte(encodedValue)) {
				return true
			}
		}
		text = rest
	}
}
