package extract

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"regexp"
	"strings"

	"github.com/valise-mail/valise/mailgw/message"
)

// Limits for the files inside an archive or a message, at all depths together.
const (
	maxDepth    = 4
	maxMembers  = 1000
	maxHeld     = 32 << 20 // bytes of one file and the files around it, which are unpacked into memory
	maxUnpacked = 256 << 20
)

// A member is a file in an archive, a message or a document.
type member struct {
	name               string // it is searchable; may be empty
	format             Format // what its name or its container says
	mediaType, charset string // if they are declared
	open               func() (io.Reader, error)
}

func memberOf(name string, content io.Reader) member {
	return member{name: name, format: FormatOf(name), open: func() (io.Reader, error) { return content, nil }}
}

// readMember adds a contained file. Its faults are only noted, so that the other files are still read.
func (r *reader) readMember(ctx context.Context, m member) error {
	if err := r.out.addField(m.name); err != nil {
		return err
	}
	if err := r.Yield(ctx); err != nil {
		return err
	}
	switch {
	case mediaExtensions[extensionOf(m.name)]:
		return nil
	case r.members >= maxMembers || r.unpacked > maxUnpacked:
		return errLimit
	case m.format == PDF && r.Pass == Direct: // it need not be unpacked yet
		r.postpone(Conversion)
		return nil
	}

	data, err := r.unpack(&m)
	if err == nil && len(data) > 0 {
		r.members++
		r.held += len(data)
		err = r.descend(func() error {
			return r.read(ctx, m.format, io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))))
		})
		r.held -= len(data)
	}
	if errors.Is(err, errSandbox) {
		return err
	}
	r.skip(err)
	return nil
}

func (r *reader) descend(read func() error) error {
	if r.depth == maxDepth {
		return errLimit
	}
	r.depth++
	defer func() { r.depth-- }()
	return read()
}

// textless matches the media types that have no text to search, so skipping them leaves nothing unread.
var textless = regexp.MustCompile(`^(image|audio|video|font)/|-signature$|^application/applefile$`)

// unpack returns the content of a document, and nothing for a textless file. It sets the format of an unnamed text.
func (r *reader) unpack(m *member) ([]byte, error) {
	content, err := m.open()
	if err != nil {
		return nil, err
	}
	start, err := io.ReadAll(io.LimitReader(content, signatureSize))
	if err != nil || len(start) == 0 {
		return nil, err
	}
	r.unpacked += len(start)
	content = io.MultiReader(bytes.NewReader(start), content)

	// Drawings and models are often text too. They would fill MaxText with numbers.
	mayBeText := extensionOf(m.name) == "" || strings.HasPrefix(m.mediaType, "text/")
	hasSignature := formatOfContent(start, m.format) != Unsupported
	switch sniffed := http.DetectContentType(start); {
	case hasSignature, m.format != Unsupported:
	case textless.MatchString(m.mediaType), textless.MatchString(sniffed):
		return nil, nil
	case mayBeText && strings.HasPrefix(sniffed, "text/html"):
		m.format = HTML
	case mayBeText && strings.HasPrefix(sniffed, "text/"):
		m.format = Text
	default:
		return nil, errUnsupported
	}
	data, err := readUpTo(content, maxHeld-r.held)
	r.unpacked += len(data) - len(start)
	if !hasSignature && (m.format == Text || m.format == HTML) {
		data = message.DecodeText(data, m.charset)
	}
	return data, err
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
