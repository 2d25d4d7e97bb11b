package icap

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
	"unicode/utf8"
)

const content = "the whole file"

func encapsulated(fields, section, header, body string) string {
	return fmt.Sprintf("ICAP/1.0 200 OK\r\n%sEncapsulated: %[2]s-hdr=0, %[2]s-body=%d\r\n\r\n%s%s", fields, section, len(header), header, body)
}

func response(fields string, status int, body string) string {
	return encapsulated(fields, "res", fmt.Sprintf("HTTP/1.1 %d Text\r\n\r\n", status), body)
}

func errorCode(status int, code string) string {
	return fmt.Sprintf("ICAP/1.0 %d Text\r\nX-Error-Code: %s\r\n\r\n", status, code)
}

func chunked(text string) string { return fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(text), text) }

const (
	post      = "POST /file HTTP/1.1\r\n\r\n"
	infection = "X-Infection-Found: Type=0; Resolution=2; Threat=%s;\r\n"
	violation = "X-Infection-Found: Type=2; Resolution=2; Threat=Container size violation;\r\n"
	changed   = "blocked: the scanner changed or shortened it"
)

var replies = []struct{ name, method, reply, want string }{
	{"clean", ReqMod, "ICAP/1.0 204 No modifications\r\n\r\n", "passed"},
	{"returned request", ReqMod, encapsulated("", "req", post, chunked(content)), "passed"},
	{"returned response", RespMod, response("X-Response-Info: Allowed\r\n", 200, chunked(content)), "passed"},
	{"virus", RespMod, response(fmt.Sprintf(infection, "Worm"), 403, ""), "blocked: Worm"},
	{"virus that is only reported", RespMod, "ICAP/1.0 204 OK\r\nX-Virus-ID: Worm\r\n\r\n", "blocked: Worm"},
	{"rule", ReqMod, response("X-Response-Info: block\r\n", 403, ""), "blocked: block"},
	{"only an inner status", RespMod, response("", 403, ""), "blocked: the scanner gave no reason"},
	{"page with status 200", ReqMod, response("", 200, chunked(content)), "blocked: the scanner gave no reason"},
	{"shortened", RespMod, response("", 200, chunked(content[:3])), changed},
	{"redacted", ReqMod, encapsulated("", "req", post, chunked("the XXXXX file")), changed},
	{"body removed", ReqMod, "ICAP/1.0 200 OK\r\nEncapsulated: req-hdr=0, null-body=23\r\n\r\n" + post, changed},
	{"encrypted", RespMod, response(fmt.Sprintf(infection, "Heuristics.Encrypted.PDF"), 403, ""), "unscanned: Heuristics.Encrypted.PDF"},
	{"too large", ReqMod, "ICAP/1.0 413 Too large\r\n\r\n", "unscanned: it is too large for the scanner"},
	{"virus with status 201", RespMod, "ICAP/1.0 201 Created\r\n" + fmt.Sprintf(infection, "Worm") + "\r\n", "blocked: Worm"},
	{"repaired with status 201", RespMod, strings.Replace(response("", 200, chunked("a page")), "200 OK", "201 Created", 1), changed},
	{"container", RespMod, response(violation, 403, ""), "unscanned: Container size violation"},
	{"only a container", RespMod, response(violation+"X-Violations-Found: 1\r\n\ta.zip\r\n", 403, ""), "unscanned: Container size violation"},
	{"container and more", RespMod, response(violation+"X-Violations-Found: 2\r\n\ta.zip\r\n", 403, ""), "blocked: Container size violation"},
	{"password", RespMod, errorCode(500, "password_protected"), "unscanned: password_protected"},
	{"password, but served", RespMod, errorCode(204, "password_protected"), "unscanned: password_protected"},
	{"nested too deeply", RespMod, errorCode(500, "max_archive_layers_exceeded"), "unscanned: max_archive_layers_exceeded"},
	{"forbidden type", RespMod, errorCode(500, "file_type_blocked"), "blocked: file_type_blocked"},
	{"unknown error, but served", RespMod, errorCode(204, "internal_error"), "error"},
	{"misspelt service", ReqMod, "ICAP/1.0 404 Not found\r\n\r\n", "error"},
	{"server error", ReqMod, "ICAP/1.0 500 Error\r\n\r\n", "error"},
	{"inner error", ReqMod, response("", 503, ""), "error"},
	{"continue", ReqMod, "ICAP/1.0 100 Continue\r\n\r\n", "error"},
	{"web server", ReqMod, "HTTP/1.1 204 No content\r\n\r\n", "error"},
	{"nothing encapsulated", ReqMod, "ICAP/1.0 200 OK\r\nEncapsulated: null-body=0\r\n\r\n", "error"},
	{"negative offset", ReqMod, "ICAP/1.0 200 OK\r\nEncapsulated: req-hdr=0, req-body=-1\r\n\r\n", "error"},
	{"unfinished header", ReqMod, "ICAP/1.0 204 OK\r\n", "error"},
	{"unfinished body", RespMod, response("", 200, "e\r\n"+content+"\r\n"), "error"},
	{"silence", ReqMod, "", "error"},
}

func describe(v Verdict, err error) string {
	switch {
	case errors.Is(err, ErrNoVerdict):
		return "error"
	case err != nil:
		return err.Error()
	case v.Blocked != "":
		return "blocked: " + v.Blocked
	case v.Unscanned != "":
		return "unscanned: " + v.Unscanned
	}
	return "passed"
}

// clientFor returns a client whose connections have no buffer, and lead to serve.
func clientFor(method string, serve func(net.Conn)) *Client {
	dial := func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go serve(server)
		return client, nil
	}
	return &Client{URL: "icap://scanner.test/scan", Method: method, MaxSize: 4 * chunkSize, Dial: dial}
}

// replyWith reads a request into received, replies, and keeps the connection open.
func replyWith(reply string, received *string) func(net.Conn) {
	return func(conn net.Conn) {
		buffer := make([]byte, 2*chunkSize)
		for !strings.HasSuffix(*received, "\r\n0\r\n\r\n") {
			n, err := conn.Read(buffer)
			if err != nil {
				return
			}
			*received += string(buffer[:n])
		}
		_, _ = io.WriteString(conn, reply)
		_, _ = io.Copy(io.Discard, conn)
	}
}

func TestOnlyAnUnchangedFilePasses(t *testing.T) {
	t.Parallel()
	for _, test := range replies {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			c := clientFor(test.method, replyWith(test.reply, new(string)))
			got := describe(c.Scan(t.Context(), File{Size: -1, Content: strings.NewReader(content)}))
			if waited := time.Since(start); got != test.want || got != "error" && waited > 0 {
				t.Errorf("%s: got %q after %v, want %q", test.name, got, waited, test.want)
			}
		})
	}
}

func TestRequestHasCompleteHeaders(t *testing.T) {
	t.Parallel()
	var got string
	file := File{Name: "a\r\nb.png", User: "ann@example.org", Size: 8, Content: strings.NewReader("BMW;1000")}
	if _, err := clientFor(ReqMod, replyWith(replies[0].reply, &got)).Scan(t.Context(), file); err != nil {
		t.Fatal(err)
	}
	want := strings.ReplaceAll(`REQMOD icap://scanner.test/scan ICAP/1.0
Host: scanner.test
Allow: 204
Connection: close
X-Authenticated-User: TG9jYWw6Ly9hbm5AZXhhbXBsZS5vcmc=
Encapsulated: req-hdr=0, req-body=183

POST http://valise.invalid/a%0D%0Ab.png HTTP/1.1
Host: valise.invalid
Content-Type: text/plain
Content-Disposition: attachment; filename*=utf-8''a%0D%0Ab.png
Content-Length: 8

8
BMW;1000
0

`, "\n", "\r\n")
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestFileIsReturnedWhileItIsSent(t *testing.T) {
	t.Parallel()
	c := clientFor(ReqMod, func(conn net.Conn) {
		in := bufio.NewReader(conn)
		_, _, _ = readHeader(in, "") // skips the ICAP header
		_, _, _ = readHeader(in, "") // and the HTTP header
		_, _ = io.WriteString(conn, encapsulated("", "req", post, ""))
		_, _ = io.Copy(conn, in)
	})
	for size, want := range map[int64]string{c.MaxSize: "passed", c.MaxSize + 1: "unscanned: it exceeds the scanner's limit of 1.0 MiB"} {
		for _, declared := range []int64{size, -1} {
			if got := describe(c.Scan(t.Context(), File{Size: declared, Content: strings.NewReader(strings.Repeat("x", int(size)))})); got != want {
				t.Errorf("%d bytes, declared as %d: got %q, want %q", size, declared, got, want)
			}
		}
	}
}

func TestFileThatTheScannerDidNotReadIsUnscanned(t *testing.T) {
	t.Parallel()
	c := clientFor(ReqMod, func(conn net.Conn) { _, _ = io.WriteString(conn, replies[0].reply) })
	got := describe(c.Scan(t.Context(), File{Size: -1, Content: strings.NewReader(content)}))
	if want := "unscanned: the scanner did not read all of it"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestUnreadableFileGetsNoVerdict(t *testing.T) {
	t.Parallel()
	for _, readable := range []int{0, 1000} {
		broken := io.MultiReader(strings.NewReader(strings.Repeat("x", readable)), iotest.ErrReader(io.ErrUnexpectedEOF))
		_, err := clientFor(ReqMod, replyWith(replies[0].reply, new(string))).Scan(t.Context(), File{Size: -1, Content: broken})
		if !errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, ErrNoVerdict) {
			t.Errorf("after %d bytes: got %v, want the file's error", readable, err)
		}
	}
}

func TestTLSNeedsATrustedCertificate(t *testing.T) {
	t.Parallel()
	web := httptest.NewTLSServer(nil) // only for its certificate
	defer web.Close()
	listener, err := tls.Listen("tcp", "127.0.0.1:0", web.TLS)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go replyWith(replies[0].reply, new(string))(conn)
		}
	}()
	c := &Client{URL: "icaps://" + listener.Addr().String() + "/scan", Method: ReqMod, MaxSize: 4 * chunkSize}
	for _, want := range []string{"error", "passed"} {
		if got := describe(c.Scan(t.Context(), File{Size: -1, Content: strings.NewReader(content)})); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		c.TLS = web.Client().Transport.(*http.Transport).TLSClientConfig
	}
}

func FuzzReply(f *testing.F) {
	for _, test := range replies {
		f.Add(test.reply, test.method == ReqMod)
	}
	f.Fuzz(func(t *testing.T, text string, isReqMod bool) {
		sent := &body{seed: maphash.MakeSeed(), isSent: true}
		sent.digest.SetSeed(sent.seed)
		sent.digest.WriteString(content)
		method := map[bool]string{true: ReqMod, false: RespMod}[isReqMod]
		r, err := readReply(bufio.NewReader(strings.NewReader(text)), method, sent.seed, MinSizeLimit)
		if err != nil {
			return
		}
		v := r.verdict(sent)
		if reason := v.Blocked + v.Unscanned; !utf8.ValidString(reason) || strings.ContainsAny(reason, "\r\n") || len(reason) > maxReasonLength {
			t.Errorf("the reason is %q", reason)
		}
		rest := text // the file may come back in chunks
		for _, c := range content {
			_, after, found := strings.Cut(rest, string(c))
			if v == (Verdict{}) && !found && strings.Fields(text)[1] != "204" {
				t.Fatal("the file has passed, although it was not returned")
			}
			rest = after
		}
	})
}
