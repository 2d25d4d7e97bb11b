// Package icaptest provides ICAP scanners for tests: a small one in the test's process, and the real c-icap.
package icaptest

import (
	"archive/zip"
	"bufio"
	"bytes"
	"encoding/base64"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httputil"
	"net/textproto"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
)

const (
	// Mark is the text that the DLP scanners block.
	Mark = "CONFIDENTIAL"
	// Virus is the text that the virus scanners detect. The EICAR test file contains it.
	Virus = "STANDARD-ANTIVIRUS-TEST"
	// Encrypted is the text that a Server rejects as ClamAV does an encrypted file.
	Encrypted = "/Encrypt"
	// Rule is the reason that a Server gives for Mark.
	Rule = "Company secrets"
	// Limit is the number of bytes that a Server scans. It silently ignores the rest.
	Limit = 1 << 20
)

// A Server is a small scanner that blocks Mark and Virus, also in nested ZIP files and in the attachment of a message.
type Server struct {
	Addr, URL string
	Failing   atomic.Bool // it replies with status 500
	Shallow   atomic.Bool // it opens only the outermost ZIP file

	mu    sync.Mutex
	scans []string
	held  chan struct{}
}

// Start starts a Server, which stops at the end of the test.
func Start(t testing.TB) *Server {
	l := must.Value[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { l.Close() })
	s := &Server{Addr: l.Addr().String(), URL: "icap://" + l.Addr().String() + "/scan"}
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go s.ServeConn(conn)
		}
	}()
	return s
}

// Scans returns "USER PATH" for each file that was submitted since the last call.
func (s *Server) Scans() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	scans := s.scans
	s.scans = nil
	return scans
}

// Hold delays all verdicts until release is called, or the test ends.
func (s *Server) Hold(t testing.TB) (release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	held := make(chan struct{})
	s.held = held
	release = sync.OnceFunc(func() { close(held) })
	t.Cleanup(release)
	return release
}

// ServeConn answers one request.
func (s *Server) ServeConn(conn net.Conn) {
	defer conn.Close()
	reply, err := s.answer(bufio.NewReader(conn))
	if err != nil {
		reply = "400 Bad request\r\n\r\n"
	}
	if s.Failing.Load() {
		reply = "500 Server error\r\n\r\n"
	}
	_, _ = io.WriteString(conn, "ICAP/1.0 "+reply)
}

func (s *Server) answer(in *bufio.Reader) (string, error) {
	text := textproto.NewReader(in)
	line, _ := text.ReadLine()
	header, err := text.ReadMIMEHeader()
	if err != nil || strings.HasPrefix(line, "OPTIONS") {
		return "200 OK\r\nEncapsulated: null-body=0\r\n\r\n", err
	}
	request, err := http.ReadRequest(in)
	if err == nil && strings.HasPrefix(line, "RESPMOD") {
		_, err = http.ReadResponse(in, request)
	}
	if err != nil {
		return "", err
	}
	body := httputil.NewChunkedReader(in)
	content, _ := io.ReadAll(io.LimitReader(body, Limit))
	if _, err := io.Copy(io.Discard, body); err != nil {
		return "", err
	}
	_, _ = text.ReadLine() // ends the trailer
	content = s.unpack(content, 0)

	user, _ := base64.StdEncoding.DecodeString(header.Get("X-Authenticated-User"))
	s.mu.Lock()
	s.scans = append(s.scans, strings.TrimPrefix(string(user), "Local://")+" "+request.URL.Path)
	held := s.held
	s.mu.Unlock()
	if held != nil {
		<-held
	}

	const forbidden = "HTTP/1.1 403 Forbidden\r\n\r\n"
	rejection := fmt.Sprintf("\r\nEncapsulated: res-hdr=0, null-body=%d\r\n\r\n%s", len(forbidden), forbidden)
	switch {
	case bytes.Contains(content, []byte(Mark)):
		return "200 OK\r\nX-Response-Desc: " + Rule + rejection, nil
	case bytes.Contains(content, []byte(Virus)):
		return "200 OK\r\nX-Infection-Found: Type=0; Resolution=2; Threat=Test.Virus;" + rejection, nil
	case bytes.Contains(content, []byte(Encrypted)):
		return "200 OK\r\nX-Infection-Found: Type=0; Resolution=2; Threat=Heuristics.Encrypted.PDF;" + rejection, nil
	}
	return "204 No modifications\r\n\r\n", nil
}

var base64Part = regexp.MustCompile(`(?i)encoding: base64\r?\n\r?\n([^-]*)`)

// unpack returns content, followed by the files in it.
func (s *Server) unpack(content []byte, depth int) []byte {
	if s.Shallow.Load() && depth > 0 {
		return content
	}
	if archive, err := zip.NewReader(bytes.NewReader(content), int64(len(content))); err == nil {
		for _, f := range archive.File {
			unpacked, _ := fs.ReadFile(archive, f.Name)
			content = slices.Concat(content, s.unpack(unpacked, depth+1))
		}
	} else if part := base64Part.FindSubmatch(content); part != nil && !s.Shallow.Load() {
		decoded, _ := base64.StdEncoding.AppendDecode(nil, part[1])
		content = slices.Concat(content, s.unpack(decoded, depth+1))
	}
	return content
}
