package extract

import (
	"bytes"
	"compress/zlib"
	"encoding/hex"
	"io"
	"regexp"
	"strings"
)

// Poppler's programs do not print comments. A comment is a string under the key Contents, whereas a page has a reference there,
// so this file finds them without parsing the document's structure.

const (
	pdfWindow        = 1 << 20
	maxComment       = 64 << 10
	maxObjectStreams = 64 << 20 // unpacked bytes
)

var (
	commentStart = regexp.MustCompile(`/Contents\s*[(<]`)
	streamStart  = regexp.MustCompile(`/ObjStm(?s:.{0,300}?)stream\r?\n`)
	encryption   = regexp.MustCompile(`/Encrypt[\s<]`)
)

func readPDFComments(out *textBuilder, file *io.SectionReader) error {
	var comments textBuilder
	remaining := int64(maxObjectStreams)
	buffer := make([]byte, min(file.Size(), pdfWindow+maxComment))
	for offset := int64(0); offset < file.Size(); offset += pdfWindow {
		n, _ := file.ReadAt(buffer, offset) // Read reports a failure of the storage
		window := buffer[:n]
		if encryption.Match(window) { // its strings are encrypted even if it needs no password
			return nil
		}
		addComments(&comments, window, pdfWindow)
		for _, match := range streamStart.FindAllIndex(window, -1) {
			if match[0] >= pdfWindow || remaining <= 0 {
				break
			}
			packed := &io.LimitedReader{R: io.NewSectionReader(file, offset+int64(match[1]), file.Size()), N: remaining}
			var objects []byte
			if stream, err := zlib.NewReader(packed); err == nil {
				objects, _ = io.ReadAll(io.LimitReader(stream, maxSource))
			}
			remaining = packed.N - int64(len(objects))
			addComments(&comments, objects, len(objects))
		}
	}
	return out.addField(string(comments.text))
}

// addComments adds the comments that start before an offset.
func addComments(out *textBuilder, data []byte, before int) {
	for at := 0; ; {
		match := commentStart.FindIndex(data[at:])
		if match == nil || at+match[0] >= before {
			return
		}
		at += match[1]
		parse := literalString
		if data[at-1] == '<' {
			parse = hexString
		}
		text, length := parse(data[at:min(len(data), at+maxComment)])
		at += length
		if text, err := toUTF8(text); err == nil { // a signature has binary data under the same key
			_ = out.addField(string(text)) // the document's own builder reports the limit
		}
	}
}

func hexString(data []byte) (text []byte, length int) {
	digits, _, _ := bytes.Cut(data, []byte(">"))
	text, _ = hex.AppendDecode(nil, bytes.Join(bytes.Fields(digits), nil))
	return text, len(digits)
}

// literalString reads up to the matching parenthesis.
func literalString(data []byte) (text []byte, length int) {
	isOctal := func(i int) bool { return i < len(data) && data[i] >= '0' && data[i] <= '7' }
	for i, depth := 0, 1; i < len(data); i++ {
		c := data[i]
		switch {
		case c == '(':
			depth++
		case c == ')':
			if depth--; depth == 0 {
				return text, i
			}
		case c == '\\' && isOctal(i+1):
			c = 0
			for end := i + 3; i < end && isOctal(i+1); i++ {
				c = c<<3 | (data[i+1] - '0')
			}
		case c == '\\' && i+1 < len(data):
			i++
			if c = data[i]; c == '\r' || c == '\n' { // the string continues on the next line
				if bytes.HasPrefix(data[i:], []byte("\r\n")) {
					i++
				}
				continue
			}
			if n := strings.IndexByte("nrtbf", c); n >= 0 {
				c = "\n\r\t\b\f"[n]
			}
		}
		text = append(text, c)
	}
	return nil, len(data)
}
