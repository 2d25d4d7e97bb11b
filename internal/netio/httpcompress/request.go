package httpcompress

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
)

type body struct {
	io.Reader
	io.Closer
}

// EncodeRequest compresses r's body if a sample shrinks, and isWanted then agrees. It adds the body's bytes to uploads.
func EncodeRequest(r *http.Request, uploads *Meter, isWanted func() bool) {
	if r.Body == nil || r.Body == http.NoBody || r.ContentLength > 0 && r.ContentLength < sampleSize {
		return
	}
	plain := bufio.NewReaderSize(&stickyReader{r: countedReader{r.Body, uploads.Add}}, sampleSize)
	r.Body, r.GetBody = body{plain, r.Body}, nil
	sample, err := plain.Peek(sampleSize)
	if err != nil || !isCompressible(sample) || !isWanted() {
		return
	}
	r.Body = body{&frameReader{source: plain, meter: new(Meter), missing: r.ContentLength}, r.Body}
	r.ContentLength = -1
	r.Header.Set("Content-Encoding", Zstd)
}

// EmptyBody returns compressed data without content and of unknown length, to test a server and the link to it. The
// padding is a skippable frame (RFC 8878, section 3.1.2). It is random, because a VPN may compress too.
func EmptyBody(padding uint32) io.Reader {
	header := append(appendFrame(nil, nil, new(Meter)), 0x50, 0x2a, 0x4d, 0x18)
	header = binary.LittleEndian.AppendUint32(header, padding)
	return io.MultiReader(bytes.NewReader(header), io.LimitReader(rand.NewChaCha8([32]byte{}), int64(padding)))
}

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

type countedReader struct {
	r     io.Reader
	count func(int)
}

func (c countedReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.count(n)
	return n, err
}
