package api

import (
	"fmt"
	"io"
	"mime"
	"net/http"

	"github.com/valise-mail/valise/internal/checksum"
	"github.com/valise-mail/valise/internal/delta"
	"github.com/valise-mail/valise/internal/hint"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/node/web"
)

// MaxFileSize is the size of the largest file, in bytes.
const MaxFileSize int64 = 60 << 40

// CheckFileSize returns an error that matches ErrTooLarge if an announced size exceeds MaxFileSize.
func CheckFileSize(size int64) error {
	if size <= MaxFileSize {
		return nil
	}
	err := fmt.Errorf("a file of %d bytes exceeds the maximum of %d TiB", size, MaxFileSize>>40)
	return hint.Add(hint.As(err, ErrTooLarge), "split it into smaller files")
}

// UploadBody is what a request brings of a file.
type UploadBody struct {
	io.Reader
	io.Closer
	Stop    func() // has a Read fail, also one that waits; it may be called at any time
	Checked bool   // it has a checksum, so nothing of it counts before its end
}

// bodyOf is a request's body, held against its checksum.
func (s *members) bodyOf(w http.ResponseWriter, r *http.Request, c session.Caller) (UploadBody, error) {
	if err := CheckFileSize(r.ContentLength); err != nil {
		return UploadBody{}, err
	}
	sum, err := checksum.OfBody(r.Header)
	stopper := web.NewStopper(w, r)
	body := UploadBody{Reader: sum.Check(r.Body), Closer: stopper, Stop: stopper.Stop, Checked: sum != ""}
	if d, ok := s.m.(Drive); ok && mediaOf(r) == delta.MediaType {
		body = expanded(r.Context(), d, c, body)
	}
	return body, err
}

// fileOf is bodyOf for a request that brings a whole file.
func (s *members) fileOf(w http.ResponseWriter, r *http.Request, c session.Caller) (io.ReadCloser, error) {
	sum, err := checksum.OfFile(r.Header)
	if err != nil {
		return nil, err
	}
	body, err := s.bodyOf(w, r, c)
	body.Reader = sum.Check(body.Reader)
	return body, err
}

func mediaOf(r *http.Request) string {
	media, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	return media
}
