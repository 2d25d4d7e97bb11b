package extract

import (
	"bytes"
	"compress/zlib"
	"io"
	"regexp"
	"strconv"

	"github.com/valise-mail/valise/internal/format/pdfsecurity"
)

// Poppler's programs do not print comments. A comment is a string under the key Contents, whereas a page has a
// reference there, so this file finds them without parsing the document's structure.

const (
	pdfWindow        = 1 << 20
	pdfMargin        = 256 << 10 // on both sides of a window; it limits the size of a packed object stream
	maxPDFObjects    = 16 << 20  // bytes of comments and packed object streams
	maxObjectStreams = 64 << 20  // unpacked bytes
)

var (
	commentStart = regexp.MustCompile(`/Contents\s*[(<]`)
	streamStart  = regexp.MustCompile(`/ObjStm(?s:.{0,300}?)stream\r?\n`)
	attachedFile = regexp.MustCompile(`/E(mbeddedFile\b|F\s*<<)`)
	objectStart  = regexp.MustCompile(`(\d{1,9})\s+(\d{1,5})\s*$`)
)

// A pdfObject is a comment or an object stream, and may be encrypted.
type pdfObject struct {
	number, generation int
	data               []byte
	isStream           bool
}

func readPDFComments(out *textBuilder, file *io.SectionReader) error {
	objects, security, err := findPDFObjects(file)
	decrypt, hasKey := security.Decrypter()
	if !hasKey {
		return errUnsupported
	}

	remaining := maxObjectStreams
	for _, object := range objects {
		comments := []pdfObject{{data: decrypt(object.number, object.generation, object.data)}}
		if object.isStream {
			var unpacked []byte
			if stream, err := zlib.NewReader(bytes.NewReader(comments[0].data)); err == nil {
				unpacked, _ = readUpTo(stream, maxSource)
			}
			if remaining -= len(unpacked); remaining < 0 {
				return errLimit
			}
			comments = objectsIn(unpacked, 0, len(unpacked), commentStart)
		}
		for _, comment := range comments {
			// A string without a byte order mark is in PDFDocEncoding, whose Western letters are those of Windows-1252.
			text, binaryErr := toUTF8(comment.data, "windows-1252")
			if binaryErr != nil { // a signature has binary data under the same key
				continue
			}
			if err := out.addField(string(text)); err != nil {
				return err
			}
		}
	}
	return err
}

// findPDFObjects returns what it has found even with an error. It reports attached files, which are not read.
func findPDFObjects(file *io.SectionReader) (objects []pdfObject, security pdfsecurity.Handler, err error) {
	const overhead = 64
	buffer, size := make([]byte, min(file.Size(), pdfWindow+2*pdfMargin)), 0
	for offset := int64(0); offset < file.Size(); offset += pdfWindow {
		from := int(min(offset, pdfMargin))
		n, _ := file.ReadAt(buffer, offset-int64(from)) // Read reports a failure of the storage
		window := buffer[:n]
		security.Find(window)
		if err == nil && attachedFile.Match(window) {
			err = errUnsupported
		}
		for _, start := range []*regexp.Regexp{commentStart, streamStart} {
			for _, object := range objectsIn(window, from, from+pdfWindow, start) {
				if size += overhead + len(object.data); size > maxPDFObjects {
					err = errLimit
					break
				}
				objects = append(objects, object)
			}
		}
	}
	return objects, security, err
}

// objectsIn returns the comments or the streams that start in a range of data.
func objectsIn(data []byte, from, to int, start *regexp.Regexp) (objects []pdfObject) {
	object := pdfObject{isStream: start == streamStart}
	for at, searched := min(from, len(data)), 0; ; searched = at {
		match := start.FindIndex(data[at:])
		if match == nil || at+match[0] >= to {
			return objects
		}
		at += match[1]
		if keyword := bytes.LastIndex(data[searched:at], []byte("obj")); keyword >= 0 {
			end := searched + keyword
			if numbers := objectStart.FindSubmatch(data[max(0, end-20):end]); numbers != nil {
				object.number, _ = strconv.Atoi(string(numbers[1]))
				object.generation, _ = strconv.Atoi(string(numbers[2]))
			}
		}

		var length int
		if object.isStream {
			packed, _, _ := bytes.Cut(data[at:], []byte("endstream"))
			object.data, length = bytes.Clone(packed), len(packed)
		} else {
			object.data, length = pdfsecurity.String(data[at-1:])
		}
		at += length
		objects = append(objects, object)
	}
}
