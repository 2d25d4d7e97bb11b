package extract

import (
	"archive/zip"
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"io"
	"regexp"
	"slices"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Limits in bytes. Images and videos are not read, so the size of the file does not matter.
const (
	maxZipDirectory = 2 << 20
	maxXML          = 128 << 20 // all unpacked parts together
	maxXMLToken     = 1 << 20
)

// maxParts limits the seeks, each of which may read a whole chunk from the store.
const maxParts = 3000

var textParts = regexp.MustCompile(`(?i)^(content|styles|Object \d+/content|` +
	`word/(document|header|footer|footnotes|endnotes|comments)\d*|` +
	`xl/(sharedStrings|styles|workbook|comments\d*|(worksheets|drawings|comments|threadedComments)/[^/]+)|` +
	`ppt/(slides|notesSlides|comments)/[^/]+|(word|xl|ppt)/(charts/chart|diagrams/data)\d*)\.xml$`)

// readOffice reads Office Open XML and OpenDocument.
func (x *xmlReader) readOffice(file *io.SectionReader) error {
	archive, err := openZIP(file)
	if err != nil {
		return err
	}

	var parts []*zip.File
	for _, part := range archive.File {
		if part.Name == "META-INF/manifest.xml" && listsEncryptedParts(part) {
			return errEncrypted
		}
		if textParts.MatchString(part.Name) {
			parts = append(parts, part)
		}
	}
	if len(parts) == 0 {
		return errDamaged
	}
	// This order puts slide 2 before slide 10, and a workbook's styles and words before its numbers.
	slices.SortFunc(parts, func(a, b *zip.File) int { return cmp.Or(len(a.Name)-len(b.Name), cmp.Compare(a.Name, b.Name)) })

	x.reset()
	for i, part := range parts {
		if i == maxParts {
			return errLimit
		}
		content, err := part.Open()
		if err != nil {
			return err
		}
		if err := errors.Join(x.readPart(content), content.Close()); err != nil {
			return err
		}
	}
	return nil
}

func listsEncryptedParts(manifest *zip.File) bool {
	content, err := manifest.Open()
	if err != nil {
		return false
	}
	defer content.Close()
	start, _ := io.ReadAll(io.LimitReader(content, 64<<10))
	return bytes.Contains(start, []byte(":encryption-data"))
}

type limitedReaderAt struct {
	io.ReaderAt
	remaining int
}

func (r *limitedReaderAt) ReadAt(p []byte, offset int64) (int, error) {
	if r.remaining -= len(p); r.remaining < 0 {
		return 0, errLimit
	}
	return r.ReaderAt.ReadAt(p, offset)
}

// An xmlReader joins the runs of a paragraph, and separates paragraphs and cells.
type xmlReader struct {
	out       *textBuilder
	remaining int64

	textDepth, skipDepth int  // the numbers of open elements whose character data is text, or is skipped
	isSharedString       bool // the current cell's value is only an index
	workbook             workbook
}

// reset prepares for the next document, which shares the limit.
func (x *xmlReader) reset() { *x = xmlReader{out: x.out, remaining: x.remaining} }

func (x *xmlReader) readPart(part io.Reader) error {
	limited := &io.LimitedReader{R: transform.NewReader(part, unicode.BOMOverride(transform.Nop))}
	tokens := xml.NewDecoder(limited)
	tokens.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	defer func() { x.remaining -= tokens.InputOffset() }()
	for {
		limited.N = min(maxXMLToken, x.remaining-tokens.InputOffset())
		token, err := tokens.RawToken()
		switch token := token.(type) {
		case xml.StartElement:
			err = x.start(token)
		case xml.EndElement:
			x.crossTag(token.Name, -1)
		case xml.CharData:
			if x.textDepth > 0 && x.skipDepth == 0 {
				err = x.out.add(x.workbook.show(token))
			}
		}
		switch {
		case limited.N <= 0:
			return errLimit
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
	}
}

func (x *xmlReader) start(e xml.StartElement) error {
	x.crossTag(e.Name, 1)
	x.workbook.start(e)
	switch e.Name.Local {
	case "c":
		x.isSharedString = attribute(e, "t") == "s"
	case "sheet":
		return x.out.add([]byte(attribute(e, "name")))
	case "noBreakHyphen":
		return x.out.add([]byte("-"))
	}
	return nil
}

// crossTag handles a start tag, whose step is 1, or an end tag, whose step is -1.
func (x *xmlReader) crossTag(name xml.Name, step int) {
	switch name.Local {
	case "t":
		x.textDepth += step
	case "v":
		if !x.isSharedString {
			x.textDepth += step
		}
		x.out.separate()
	case "text", "oddHeader", "oddFooter", "evenHeader", "evenFooter", "firstHeader", "firstFooter":
		if name.Space != "office" { // a comment, and not the body of an OpenDocument text
			x.textDepth += step
			x.out.separate()
		}
	case "p", "h":
		if name.Space == "text" { // OpenDocument
			x.textDepth += step
		}
		x.out.separate()
	case "c":
		x.isSharedString = false
		x.out.separate()
	case "si", "sheet", "comment", "br", "cr", "tab", "ptab", "s", "line-break", "note", "creator", "date", "title", "desc":
		x.out.separate()
	case "Fallback", "rPh", "rt", "ruby-text", "tracked-changes", "binary-data", "sheet-name", "page-number", "page-count":
		// These are duplicates, readings, deleted text and placeholders.
		x.skipDepth += step
	}
}

func attribute(e xml.StartElement, name string) string {
	for _, a := range e.Attr {
		if a.Name.Local == name {
			return a.Value
		}
	}
	return ""
}
