// Package httpdigest verifies an HTTP body against the checksum in its header.
package httpdigest

import (
	"bytes"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"fmt"
	"hash"
	"io"
	"net/http"
	"strings"

	"github.com/valise-mail/valise/internal/base/errkind"
)

var (
	// ErrMismatch means that the body does not match its checksum.
	ErrMismatch = errkind.Errorf(errkind.Malformed, "the received data does not match the checksum")
	// ErrSyntax means that a checksum field is malformed.
	ErrSyntax = errkind.Errorf(errkind.Malformed, "malformed checksum")
)

// Algorithms lists the supported algorithms in the syntax of the tus protocol.
const Algorithms = "sha512,sha256,sha1,md5"

// A Sum is an algorithm, a space and a base64 digest, as in the Upload-Checksum field of tus. "" means no checksum.
type Sum string

func newHash(algorithm string) hash.Hash {
	switch strings.ReplaceAll(strings.ToLower(algorithm), "-", "") {
	case "sha512":
		return sha512.New()
	case "sha256":
		return sha256.New()
	case "sha1", "sha":
		return sha1.New()
	case "md5":
		return md5.New()
	}
	return nil
}

func (s Sum) parse() (h hash.Hash, want []byte, err error) {
	algorithm, text, _ := strings.Cut(string(s), " ")
	want, err = base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "="))
	h = newHash(algorithm)
	if h == nil || err != nil || len(want) != h.Size() {
		return nil, nil, fmt.Errorf("%w: %.100q: expected one of %s, with its digest in base 64", ErrSyntax, s, Algorithms)
	}
	return h, want, nil
}

func validate(s Sum) (Sum, error) {
	_, _, err := s.parse()
	return s, err
}

// OfBody returns the checksum of a message's body, from Upload-Checksum, Content-MD5 or Content-Digest.
func OfBody(h http.Header) (Sum, error) {
	if text := h.Get("Upload-Checksum"); text != "" {
		return validate(Sum(text))
	}
	if text := h.Get("Content-MD5"); text != "" {
		return validate(Sum("md5 " + text))
	}
	return firstKnown(h.Values("Content-Digest"))
}

// OfFile returns the checksum of the whole file, from Repr-Digest. It is independent of how the file is transferred.
func OfFile(h http.Header) (Sum, error) { return firstKnown(h.Values("Repr-Digest")) }

// firstKnown returns the first supported digest in an RFC 9530 field, such as "sha-256=:BASE64:".
func firstKnown(fields []string) (Sum, error) {
	for member := range strings.SplitSeq(strings.Join(fields, ","), ",") {
		member, _, _ = strings.Cut(member, ";")
		if algorithm, value, _ := strings.Cut(strings.TrimSpace(member), "="); newHash(algorithm) != nil {
			return validate(Sum(algorithm + " " + strings.Trim(value, ":")))
		}
	}
	return "", nil
}

// Check returns a reader that yields ErrMismatch instead of io.EOF if the data of r does not match s.
func (s Sum) Check(r io.Reader) io.Reader {
	if s == "" {
		return r
	}
	h, want, err := s.parse()
	return &reader{r: r, hash: h, want: want, err: err}
}

type reader struct {
	r    io.Reader
	hash hash.Hash
	want []byte
	err  error
}

// Read hashes the data that it returns, and verifies the hash at the end of the stream.
func (r *reader) Read(p []byte) (n int, _ error) {
	if r.err != nil {
		return 0, r.err
	}
	n, r.err = r.r.Read(p)
	r.hash.Write(p[:n])
	if r.err == io.EOF && !bytes.Equal(r.hash.Sum(nil), r.want) {
		r.err = ErrMismatch
	}
	return n, r.err
}
