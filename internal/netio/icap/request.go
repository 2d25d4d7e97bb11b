package icap

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"mime"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/base/bufpool"
)

const chunkSize = 256 << 10

var errTooLarge = errors.New("the file exceeds the size limit")

// requestHeader returns all that precedes the chunks of a file. Some scanners ignore a GET or wait for missing fields, so
// the encapsulated HTTP headers are complete.
func requestHeader(method string, service *url.URL, f File, mediaType string) []byte {
	name := cmp.Or(f.Name, "file")
	length := "Transfer-Encoding: chunked"
	if f.Size >= 0 {
		length = fmt.Sprint("Content-Length: ", f.Size)
	}
	entity := fmt.Sprintf("Content-Type: %s\r\nContent-Disposition: %s\r\n%s\r\n\r\n",
		mediaType, mime.FormatMediaType("attachment", map[string]string{"filename": name}), length)
	target := fmt.Sprintf("http://valise.invalid/%s HTTP/1.1\r\nHost: valise.invalid\r\n", url.PathEscape(name))

	inner := "POST " + target + entity
	sections := fmt.Sprintf("req-hdr=0, req-body=%d", len(inner))
	if method == RespMod {
		request := "GET " + target + "\r\n"
		inner = request + "HTTP/1.1 200 OK\r\n" + entity
		sections = fmt.Sprintf("req-hdr=0, res-hdr=%d, res-body=%d", len(request), len(inner))
	}

	header := fmt.Appendf(nil, "%s %s ICAP/1.0\r\nHost: %s\r\nAllow: 204\r\nConnection: close\r\n", method, service, service.Host)
	if f.User != "" {
		header = fmt.Appendf(header, "X-Authenticated-User: %s\r\n", base64.StdEncoding.EncodeToString([]byte("Local://"+f.User)))
	}
	return fmt.Appendf(header, "Encapsulated: %s\r\n\r\n%s", sections, inner)
}

// A body is a file's content on its way to the scanner. Its digest is compared with that of the content that comes back.
type body struct {
	content   *bufio.Reader
	mediaType string
	seed      maphash.Seed
	digest    maphash.Hash
	isSent    bool // completely

	plain *plainText // only for Client.TextOnly
}

func newBody(content io.Reader) (*body, error) {
	const sniffLength = 512
	b := &body{content: bufio.NewReader(content), seed: maphash.MakeSeed()}
	b.digest.SetSeed(b.seed)
	start, err := b.content.Peek(sniffLength)
	if err != nil && err != io.EOF {
		return nil, err
	}
	b.mediaType = mediaTypeOf(start)
	return b, nil
}

// mediaTypeOf judges by the content, because scanners skip the types that they cannot read.
func mediaTypeOf(start []byte) string {
	sniffed := http.DetectContentType(start)
	isBinary := bytes.ContainsFunc(start, func(r rune) bool { return r < ' ' && !strings.ContainsRune("\t\n\f\r\x1a\x1b", r) })
	if !isBinary && !strings.HasPrefix(sniffed, "text/") && sniffed != "application/pdf" {
		return "text/plain" // a list that starts with "BMW" is no bitmap
	}
	return sniffed
}

// send writes the request. It returns errTooLarge or the content's error. A failed write is not an error, because a
// scanner may reply and disconnect early.
func (b *body) send(conn net.Conn, header []byte, maxSize int64) error {
	if _, err := conn.Write(header); err != nil {
		return nil
	}
	const prefixLength = 10 // room for the chunk's size
	buffer := bufpool.Get(prefixLength + chunkSize + 2)
	defer bufpool.Put(buffer)
	var size int64
	for {
		n, err := b.content.Read(buffer[prefixLength : prefixLength+chunkSize])
		size += int64(n)
		switch {
		case err != nil && err != io.EOF:
			return err
		case size > maxSize:
			return errTooLarge
		case n == 0 && err == nil:
			continue
		}

		// The chunk of size 0 ends the body.
		b.digest.Write(buffer[prefixLength : prefixLength+n])
		if b.plain != nil {
			b.plain.inspect(buffer[prefixLength : prefixLength+n])
		}
		prefix := fmt.Sprintf("%x\r\n", n)
		chunk := append(buffer[prefixLength-len(prefix):prefixLength+n], "\r\n"...)
		copy(chunk, prefix)
		b.isSent = n == 0
		_ = conn.SetDeadline(time.Now().Add(stallTimeout))
		if _, err := conn.Write(chunk); err != nil {
			return nil
		}
		if b.isSent {
			_ = conn.SetDeadline(time.Now().Add(ScanTime(size)))
			return nil
		}
	}
}
