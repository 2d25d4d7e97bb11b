// Package extract reads the text of documents, within fixed limits.
package extract

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MaxText is the number of bytes of a document's text that are kept, about 1,500 pages.
const MaxText = 4 << 20

// A Format says how a file is read. Nodes exchange its values.
type Format uint8

// The formats. Those from PDF on need a converter.
const (
	Unsupported Format = iota
	Text
	HTML
	Office // Office Open XML and OpenDocument
	PDF
	LegacyWord
	LegacyExcel
	LegacyPowerPoint
)

// FormatOf returns the format for a file name.
func FormatOf(name string) Format {
	switch strings.ToLower(strings.TrimPrefix(path.Ext(name), ".")) {
	case "txt", "text", "md", "markdown", "rst", "tex", "csv", "tsv", "log", "json", "xml", "yaml", "yml", "ics", "vcf",
		"ini", "toml", "sql":
		return Text
	case "html", "htm", "xhtml":
		return HTML
	case "docx", "docm", "dotx", "xlsx", "xlsm", "xltx", "pptx", "pptm", "ppsx", "potx",
		"odt", "ott", "ods", "ots", "odp", "otp", "odg":
		return Office
	case "pdf":
		return PDF
	case "doc", "rtf":
		return LegacyWord
	case "xls":
		return LegacyExcel
	case "ppt", "pps":
		return LegacyPowerPoint
	}
	return Unsupported
}

// An Outcome says how much of a document could be read. Nodes store and exchange its values.
type Outcome uint8

// The outcomes. Only Complete and Partial come with text.
const (
	NotRead Outcome = iota
	Complete
	Partial
	NoText
	Encrypted
	Damaged
	TooLarge
)

var (
	errEncrypted = errors.New("the document is encrypted")
	errDamaged   = errors.New("the document is damaged")
	errLimit     = errors.New("the document exceeds a limit")
	errSandbox   = errors.New("cannot run the converter")
)

// Read returns a document's text as valid UTF-8, with single spaces. An error is not the document's fault, so a later
// attempt may succeed.
func Read(ctx context.Context, format Format, file io.ReaderAt, size int64) (string, Outcome, error) {
	source := &watchedReader{ReaderAt: file}
	var out textBuilder
	err := read(ctx, &out, format, io.NewSectionReader(source, 0, size))
	if errors.Is(err, errSandbox) || source.err != nil || ctx.Err() != nil {
		return "", NotRead, errors.Join(source.err, ctx.Err(), err)
	}

	text := string(bytes.TrimSpace(out.text))
	switch {
	case size == 0, err == nil && (text != "" || format == Text):
		return text, Complete, nil
	case text != "":
		return text, Partial, nil
	case err == nil:
		return "", NoText, nil
	case errors.Is(err, errEncrypted):
		return "", Encrypted, nil
	case errors.Is(err, errLimit):
		return "", TooLarge, nil
	}
	return "", Damaged, nil
}

func read(ctx context.Context, out *textBuilder, format Format, file *io.SectionReader) error {
	if format == Text || format == HTML {
		return readText(out, file, format == HTML)
	}
	start, err := io.ReadAll(io.NewSectionReader(file, 0, 1024))
	if err != nil {
		return err
	}
	isCompound := bytes.HasPrefix(start, []byte("\xd0\xcf\x11\xe0"))
	switch {
	case format == PDF && bytes.Contains(start, []byte("%PDF-")):
		return readPDF(ctx, out, file)
	case bytes.HasPrefix(start, []byte("PK\x03\x04")):
		return readOffice(out, file)
	case format == Office && isCompound: // the container of a password-protected document
		return errEncrypted
	case format == Office, format == PDF:
		return errDamaged
	case isCompound, bytes.HasPrefix(start, []byte(`{\rtf`)):
		return readLegacy(ctx, out, format, file)
	}
	return readText(out, file, true) // web applications export HTML and CSV as .doc and .xls
}

// A watchedReader remembers a failure of the storage, which a parser would report as damage.
type watchedReader struct {
	io.ReaderAt
	err error
}

func (r *watchedReader) ReadAt(p []byte, offset int64) (int, error) {
	n, err := r.ReaderAt.ReadAt(p, offset)
	if err != nil && n < len(p) {
		r.err = err
	}
	return n, err
}

// A textBuilder collects up to MaxText bytes. It replaces each run of spaces and control characters with one space.
type textBuilder struct{ text []byte }

func (b *textBuilder) add(text []byte) error {
	for _, r := range string(text) {
		switch {
		case len(b.text)+utf8.UTFMax >= MaxText:
			return errLimit
		case unicode.IsSpace(r), unicode.IsControl(r):
			b.separate()
		case r < 0x600 || !unicode.Is(unicode.Bidi_Control, r):
			b.text = utf8.AppendRune(b.text, r)
		}
	}
	return nil
}

func (b *textBuilder) separate() {
	if len(b.text) > 0 && b.text[len(b.text)-1] != ' ' {
		b.text = append(b.text, ' ')
	}
}
