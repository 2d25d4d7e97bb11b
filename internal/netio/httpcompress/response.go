package httpcompress

import (
	"cmp"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip"
)

// A range of a compressed response would count compressed bytes. A client that wants compression therefore names its range
// in the query, and receives that part as a resource of its own, with these fields in place of the usual ones.
const (
	partParameter = "part"
	partHeader    = "Valise-Part"
	digestHeader  = "Unencoded-Digest"
)

// Accepts reports whether the client accepts a content coding.
func Accepts(r *http.Request, coding string) bool {
	for item := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		if name, weight, _ := strings.Cut(item, ";"); strings.EqualFold(strings.TrimSpace(name), coding) {
			q, err := strconv.ParseFloat(strings.TrimPrefix(strings.TrimSpace(weight), "q="), 64)
			return err != nil || q > 0
		}
	}
	return false
}

// ServeListing calls serve, and compresses its response if the client accepts gzip. The response must not contain a
// secret, because its size could reveal that.
func ServeListing(w http.ResponseWriter, r *http.Request, serve func(http.ResponseWriter) error) error {
	w.Header().Add("Vary", "Accept-Encoding")
	if !Accepts(r, "gzip") || r.Method == http.MethodHead {
		return serve(w)
	}
	out := &response{ResponseWriter: w, coding: "gzip"}
	return out.finish(serve(out))
}

// ServeContent is like ServeListing for the content of files. It compresses only for a request with the parameter "part",
// since browsers need the length and ranges.
func ServeContent(w http.ResponseWriter, r *http.Request, serve func(http.ResponseWriter) error) error {
	if !r.URL.Query().Has(partParameter) {
		return serve(w)
	}
	w.Header().Add("Vary", "Accept-Encoding")
	if part := r.URL.Query().Get(partParameter); part != "" {
		r.Header.Set("Range", "bytes="+part)
	}
	out := &response{ResponseWriter: w, isPart: true}
	if Accepts(r, Zstd) && r.Method != http.MethodHead { // a proxy may have removed the header
		out.coding = Zstd
	}
	return out.finish(serve(out))
}

// A response holds back its header until it has a sample of the body.
type response struct {
	http.ResponseWriter
	coding string // empty if the client accepts none
	isPart bool

	status     int
	sample     []byte
	isStarted  bool
	compressor compressor // nil if the body is sent as it is
	missing    int64      // bytes of the declared length
}

type compressor interface {
	io.WriteCloser
	Flush() error
}

var gzipWriters = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(nil, 5) // the level is valid
	return w
}}

func (w *response) WriteHeader(status int) { w.status = cmp.Or(w.status, status) }

func (w *response) Write(p []byte) (int, error) {
	if !w.isStarted {
		if len(w.sample)+len(p) < sampleSize {
			w.sample = append(w.sample, p...)
			return len(p), nil
		}
		if err := w.start(p); err != nil {
			return 0, err
		}
	}
	if w.compressor == nil {
		return w.ResponseWriter.Write(p)
	}
	w.missing -= int64(len(p))
	return w.compressor.Write(p)
}

// start sends the header and the sample. next is the data that follows.
func (w *response) start(next []byte) error {
	w.isStarted = true
	h, status := w.Header(), cmp.Or(w.status, http.StatusOK)
	if status == http.StatusPartialContent && w.isPart {
		status = http.StatusOK
		rename(h, "Content-Range", partHeader)
	}
	if len(next) < MinSize {
		next = w.sample
	}
	if w.coding != "" && status < http.StatusMultipleChoices && len(next) >= MinSize && isCompressible(next) {
		w.missing, _ = strconv.ParseInt(h.Get("Content-Length"), 10, 64)
		h.Del("Content-Length")
		h.Del("Accept-Ranges")
		h.Set("Content-Encoding", w.coding)
		rename(h, "Content-Digest", digestHeader)
		if w.coding == Zstd {
			w.compressor = &frameWriter{out: w.ResponseWriter}
		} else {
			pooled := gzipWriters.Get().(*gzip.Writer)
			pooled.Reset(w.ResponseWriter)
			w.compressor = pooled
		}
	}
	w.ResponseWriter.WriteHeader(status)
	if len(w.sample) == 0 {
		return nil
	}
	_, err := w.Write(w.sample)
	return err
}

func rename(h http.Header, from, to string) {
	if value := h.Get(from); value != "" {
		h.Set(to, value)
		h.Del(from)
	}
}

// FlushError supports http.ResponseController. It sends nothing before the first byte of the body.
func (w *response) FlushError() (err error) {
	switch {
	case !w.isStarted && len(w.sample) == 0:
		return nil
	case !w.isStarted:
		err = w.start(nil)
	}
	if w.compressor != nil {
		if err == nil {
			err = w.compressor.Flush()
		}
	}
	if err != nil {
		return err
	}
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// Unwrap supports http.ResponseController.
func (w *response) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// finish takes the handler's result. It aborts an incomplete response, which has no length that would show that.
func (w *response) finish(err error) error {
	if !w.isStarted && err == nil {
		_ = w.start(nil) // the client has gone
	}
	if w.compressor == nil {
		return err
	}
	if err != nil || w.missing > 0 || w.compressor.Close() != nil {
		panic(http.ErrAbortHandler)
	}
	if pooled, ok := w.compressor.(*gzip.Writer); ok {
		gzipWriters.Put(pooled)
	}
	return nil
}

type frameWriter struct {
	out            io.Writer
	meter          Meter
	plain, encoded []byte
}

func (w *frameWriter) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		n := min(len(p)-written, frameSize-len(w.plain))
		w.plain = append(w.plain, p[written:written+n]...)
		written += n
		if len(w.plain) == frameSize {
			err = w.Flush()
		}
	}
	return written, err
}

func (w *frameWriter) Flush() error {
	if len(w.plain) == 0 {
		return nil
	}
	w.encoded = appendFrame(w.encoded[:0], w.plain, &w.meter)
	w.plain = w.plain[:0]
	_, err := w.out.Write(w.encoded)
	return err
}

func (w *frameWriter) Close() error { return w.Flush() }
