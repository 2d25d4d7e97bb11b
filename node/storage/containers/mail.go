package containers

import (
	"context"
	"io"
	"regexp"
	"strings"

	"github.com/emersion/go-message"
)

const (
	leadingSpace      = "\ufeff \t\r\n" // may precede the header of a saved message
	maxMultipartDepth = 20
)

var (
	mboxStart = regexp.MustCompile(`^From \S+ .*\d:\d\d.*\n[!-9;-~]+:`)
	// mimeStart matches a header that declares the format of a body.
	mimeStart = regexp.MustCompile(`^(?:[!-9;-~]+:.*\n(?:[^\r\n].*\n)*?)??(?i:content-type|content-transfer-encoding):`)
	bodyStart = regexp.MustCompile(`\n\r?\n\s*\S`)
)

// isMIME is false for a header alone, such as a bounce contains.
func isMIME(start []byte) bool { return mimeStart.Match(start) && bodyStart.Match(start) }

func (in *inspection) inspectMail(ctx context.Context, file *io.SectionReader) error {
	if err := in.enter(Mail); err != nil {
		return err
	}
	root, err := message.Read(file)
	if err != nil && !message.IsUnknownCharset(err) {
		return err
	}
	return root.Walk(func(path []int, part *message.Entity, err error) error {
		if err != nil && !message.IsUnknownCharset(err) {
			return err
		}
		mediaType, params, _ := part.Header.ContentType() // a malformed type is returned as it is
		isSMIME := strings.HasSuffix(mediaType, "pkcs7-mime")
		switch {
		case mediaType == "multipart/encrypted", isSMIME && params["smime-type"] != "signed-data":
			return errEncrypted
		case len(path) > maxMultipartDepth:
			return errTooComplex
		case strings.HasPrefix(mediaType, "multipart/"):
			return nil // its parts follow
		}
		return in.inspectMember(ctx, part.Body)
	})
}
