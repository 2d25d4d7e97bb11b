package httpcompress

import (
	"cmp"
	"compress/flate"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
)

// These limits bound the memory of a decoder, which is little more than its window.
const (
	maxUploadWindow   = 2 << 20 // a node decodes the uploads of many users at once
	maxResponseWindow = 8 << 20 // a proxy may use this much (RFC 9659, section 3)
	maxCodings        = 3       // of one response: the node's own, and those of two proxies
)

// ErrUndecodable means that a response's content coding is unsupported or its data is invalid. A retry would fail too,
// and the bytes that were read before may be wrong.
var ErrUndecodable = errors.New("cannot decode the response")

func undecodable(cause error) error {
	return errhint.Add(fmt.Errorf("%w: %v", ErrUndecodable, cause),
		"if there is a proxy between this device and Valise, turn off its compression")
}

// Decode decompresses an upload.
func Decode(r io.Reader) io.Reader {
	return newZstdReader(r, maxUploadWindow, func(err error) error {
		return errkind.Invalidf("invalid zstd data, or a window above 2 MiB: %v", err)
	})
}

// DecodeResponse restores what a response would have been without RequestContent and without compressing proxies. It
// passes the number of bytes that it decompresses to count. Reading the body fails with io.ErrUnexpectedEOF if the
// compressed data is incomplete, and with ErrUndecodable if it is invalid.
func DecodeResponse(resp *http.Response, count func(int)) {
	if resp.StatusCode == http.StatusOK && resp.Header.Get(partHeader) != "" {
		resp.StatusCode = http.StatusPartialContent
	}
	rename(resp.Header, digestHeader, "Content-Digest")
	if resp.Uncompressed { // by the transport
		resp.Body = body{&gzipReader{plain: resp.Body}, resp.Body}
	}

	codings := codingsOf(resp.Header)
	if len(codings) == 0 {
		return
	}
	resp.Body = body{countedReader{decodeAll(resp.Body, codings), count}, resp.Body}
	resp.Header.Del("Content-Encoding")
	resp.Header.Del("Content-Length")
	resp.ContentLength = -1
}

// codingsOf returns a body's codings in the order in which they were applied (RFC 9110, section 8.4).
func codingsOf(h http.Header) (codings []string) {
	for item := range strings.SplitSeq(strings.Join(h.Values("Content-Encoding"), ","), ",") {
		if coding := strings.ToLower(strings.TrimSpace(item)); coding != "" && coding != "identity" {
			codings = append(codings, coding)
		}
	}
	return codings
}

func decodeAll(r io.Reader, codings []string) io.Reader {
	if len(codings) > maxCodings {
		return &stickyReader{err: undecodable(fmt.Errorf("it has more than %d codings", maxCodings))}
	}
	for _, coding := range slices.Backward(codings) {
		switch coding {
		case Zstd:
			r = newZstdReader(r, maxResponseWindow, explainZstd)
		case "gzip", "x-gzip":
			r = &gzipReader{source: r}
		default:
			return &stickyReader{err: undecodable(fmt.Errorf("unsupported coding %.40q", coding))}
		}
	}
	return &stickyReader{r: r}
}

func explainZstd(err error) error {
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return io.ErrUnexpectedEOF
	case errors.Is(err, zstd.ErrWindowSizeExceeded), errors.Is(err, zstd.ErrDecoderSizeExceeded):
		return undecodable(errors.New("zstd data with a window above 8 MiB"))
	}
	return undecodable(fmt.Errorf("invalid zstd data: %w", err))
}

// A gzipReader tells invalid data from a failed connection. It reads nothing before the first call of Read.
type gzipReader struct {
	source io.Reader // unused if plain is set from the start
	plain  io.Reader
}

func (g *gzipReader) Read(p []byte) (int, error) {
	if g.plain == nil {
		plain, err := gzip.NewReader(g.source)
		if err != nil {
			return 0, explainGzip(err)
		}
		g.plain = plain
	}
	n, err := g.plain.Read(p)
	return n, explainGzip(err)
}

func explainGzip(err error) error {
	_, isCorrupt := errors.AsType[flate.CorruptInputError](err)
	if isCorrupt || errors.Is(err, gzip.ErrHeader) || errors.Is(err, gzip.ErrChecksum) {
		return undecodable(err)
	}
	return err
}

// A zstdReader passes its source's errors on, which the library would take for the end if they fall between frames.
type zstdReader struct {
	frames  *zstd.Decoder
	source  *errorRecorder
	explain func(error) error // for the library's own errors
}

func newZstdReader(r io.Reader, maxWindow uint64, explain func(error) error) zstdReader {
	source := &errorRecorder{r: r}
	// The options are valid. Without concurrency, the decoder starts no goroutine and need not be closed.
	frames, _ := zstd.NewReader(source,
		zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow), zstd.WithDecoderMaxMemory(maxWindow))
	return zstdReader{frames, source, explain}
}

func (z zstdReader) Read(p []byte) (int, error) {
	n, err := z.frames.Read(p)
	switch {
	case err == nil:
		return n, nil
	case err == io.EOF:
		return n, cmp.Or(z.source.err, err)
	}
	return n, cmp.Or(z.source.err, z.explain(err))
}

type errorRecorder struct {
	r   io.Reader
	err error // other than io.EOF
}

func (e *errorRecorder) Read(p []byte) (int, error) {
	n, err := e.r.Read(p)
	if err != nil && err != io.EOF {
		e.err = err
	}
	return n, err
}
