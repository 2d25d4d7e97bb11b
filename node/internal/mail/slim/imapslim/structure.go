package imapslim

import (
	"cmp"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/netio/imapconn"
)

// An outline summarises a BODYSTRUCTURE (RFC 3501, section 7.4.2). It counts every part that might be an attachment,
// because only the archive can decide.
type outline struct {
	files      int
	decoded    int64
	protection Reason // Signed or Encrypted
}

func (o *outline) add(part imapconn.List) {
	children := 0
	for ; part.At(children).List != nil; children++ {
		o.add(part[children].List)
	}
	mediaType := strings.ToLower(part.At(0).Text + "/" + part.At(1).Text)
	if children > 0 {
		mediaType = "multipart/" + strings.ToLower(part.At(children).Text)
	}
	switch mediaType {
	case "multipart/signed":
		o.protection = cmp.Or(o.protection, Signed)
	case "multipart/encrypted":
		o.protection = Encrypted
	}
	if children > 0 || (mediaType == "text/plain" || mediaType == "text/html") && !isTextFile(part) {
		return
	}

	size := part.At(6).Int()
	o.files++
	if strings.EqualFold(part.At(5).Text, "base64") {
		size = size / 4 * 3
	}
	o.decoded += size
}

func isTextFile(part imapconn.List) bool {
	disposition := part.At(9).List
	isName := func(v imapconn.Value) bool {
		return strings.HasPrefix(strings.TrimPrefix(strings.ToLower(v.Text), "file"), "name")
	}
	return strings.EqualFold(disposition.At(0).Text, "attachment") ||
		slices.ContainsFunc(part.At(2).List, isName) || slices.ContainsFunc(disposition.At(1).List, isName)
}
