package httpcompress

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"strings"
)

type body struct {
	io.Reader
	io.Closer
}

// EncodeRequest compresses r's body if that is worth it, and isAccepted then confirms that the server decodes it.
func EncodeRequest(r *http.Request, meter *Meter, isAccepted func() bool) {
	if r.Body == nil || r.Body == http.NoBody || r.ContentLength > 0 && r.ContentLength < sampleSize {
		return
	}
	plain := bufio.NewReaderSize(&stickyReader{r: r.Body}, sampleSize)
	r.Body, r.GetBody = body{meteredReader{plain, meter}, r.Body}, nil
	const long = 8 << 20 // the link may slow down meanwhile
	sample, err := plain.Peek(sampleSize)
	if err != nil || !isCompressible(sample) || !meter.IsSlow() && r.ContentLength < long || !isAccepted() {
		return
	}
	r.Body = body{&frameReader{source: plain, meter: meter, missing: r.ContentLength}, r.Body}
	r.ContentLength = -1
	r.Header.Set("Content-Encoding", Zstd)
}

// EmptyBody returns compressed data without content and of unknown length, to test a server and its proxies with.
func EmptyBody() io.Reader { return io.MultiReader(bytes.NewReader(appendFrame(nil, nil, new(Meter)))) }

// A stickyReader repeats its first error, which Peek would consume.
type stickyReader struct {
	r   io.Reader
	err error
}

func (s *stickyReader) Read(p []byte) (n int, _ error) {
	if s.err == nil {
		n, s.err = s.r.Read(p)
	}
	return n, s.err
}

type frameReader struct {
	source         io.Reader
	meter          *Meter
	missing        int64 // bytes of the declared length
	plain, encoded bytes.Buffer
}

func (r *frameReader) Read(p []byte) (int, error) {
	if r.encoded.Len() == 0 {
		r.plain.Reset()
		n, err := r.plain.ReadFrom(io.LimitReader(r.source, frameSize))
		r.missing -= n
		switch {
		case err != nil:
			return 0, err
		case n == 0 && r.missing > 0:
			return 0, io.ErrUnexpectedEOF
		case n == 0:
			return 0, io.EOF
		}
		r.encoded.Reset()
		r.encoded.Write(appendFrame(r.encoded.AvailableBuffer(), r.plain.Bytes(), r.meter))
	}
	return r.encoded.Read(p)
}

// RequestContent asks for a compressed response. The server must be known to use ServeContent.
func RequestContent(r *http.Request) {
	query := r.URL.Query()
	query.Set(partParameter, strings.TrimPrefix(r.Header.Get("Range"), "bytes="))
	r.URL.RawQuery = query.Encode()
	r.Header.Del("Range")
	r.Header.Set("Accept-Encoding", Zstd)
}

// DecodeResponse restores what the response would have been without RequestContent.
func DecodeResponse(resp *http.Response, meter *Meter) {
	if resp.StatusCode == http.StatusOK && resp.Header.Get(partHeader) != "" {
		resp.StatusCode = http.StatusPartialContent
	}
	rename(resp.Header, digestHeader, "Content-Digest")
	var plain io.Reader = resp.Body
	if resp.Header.Get("Content-Encoding") == Zstd {
		plain = Decode(plain)
	}
	resp.Body = body{meteredReader{plain, meter}, resp.Body}
}

type meteredReader struct {
	r     io.Reader
	meter *Meter
}

func (m meteredReader) Read(p []byte) (int, error) {
	n, err := m.r.Read(p)
	m.meter.Add(n)
	return n, err
}
