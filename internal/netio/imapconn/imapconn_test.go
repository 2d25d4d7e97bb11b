package imapconn

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/valise-mail/valise/authz"
)

// A slowConn moves 2 Mbit/s.
type slowConn struct{ net.Conn }

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	time.Sleep(time.Duration(n) * 4 * time.Microsecond)
	return n, err
}

// serve is a minimal server. It accepts any login that contains "good", and remembers the size of one message.
func serve(conn net.Conn) {
	defer conn.Close()
	in := bufio.NewReader(slowConn{conn})
	fmt.Fprint(conn, "* OK [CAPABILITY IMAP4rev1 AUTH=PLAIN AUTH=XOAUTH2] ready\r\n")
	var size int64
	for line, err := readLine(in); err == nil; line, err = readLine(in) {
		words := strings.Fields(line)
		result := "OK [CAPABILITY IMAP4rev1]"
		switch words[1] {
		case "AUTHENTICATE":
			fmt.Fprint(conn, "+\r\n")
			line, _ = readLine(in)
			if login, _ := base64.StdEncoding.DecodeString(line); !strings.Contains(string(login), "good") {
				fmt.Fprint(conn, "+ e30=\r\n")
				_, _ = readLine(in)
				result = "NO"
			}
		case "APPEND":
			size = Value{Text: strings.Trim(words[2], "{}")}.Int()
			fmt.Fprint(conn, "+\r\n")
			_, _ = io.CopyN(io.Discard, in, size+2)
		case "FETCH":
			fmt.Fprintf(conn, "* 1 FETCH (BODY[] {%d}\r\n", size)
			_, _ = io.CopyN(conn, endless{}, size)
			fmt.Fprint(conn, ")\r\n")
		case "STALL":
			continue
		case "REJECT":
			result = "NO"
		}
		fmt.Fprintf(conn, "%s %s\r\n", words[0], result)
	}
}

type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

func data(size int64) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := io.CopyN(w, endless{}, size)
		return err
	}
}

func connect(t *testing.T, cfg Config) *Conn {
	client, server := net.Pipe()
	cfg.Addr, cfg.TLS = "localhost:143", authz.NoTLS
	cfg.Dial = func(context.Context, string, string) (net.Conn, error) { return slowConn{client}, nil }
	go serve(server)
	c, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Abort)
	return c
}

func TestOnlyAStalledTransferTimesOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 100 << 20 // seven minutes each way
		c := connect(t, Config{Password: "good"})
		var received int64
		_, err := c.Pipeline(Handler{Body: func(r io.Reader) (err error) {
			received, err = io.Copy(io.Discard, r)
			return err
		}}, Line("APPEND").Literal(size, data(size)), Line("FETCH"))
		if err != nil || received != size {
			t.Fatalf("received %d bytes, %v", received, err)
		}
		time.Sleep(time.Hour)
		if _, err := c.Do(Line("NOOP"), nil); err != nil {
			t.Fatalf("after a pause: %v", err)
		}
		if _, err := c.Do(Line("STALL"), nil); !errors.Is(err, ErrLost) || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("got %v", err)
		}
	})
}

func TestRejectedTokenIsRenewed(t *testing.T) {
	t.Parallel()
	connect(t, Config{User: "a", Token: func(_ context.Context, rejected string) (string, error) {
		return map[string]string{"": "expired", "expired": "good"}[rejected], nil
	}})
}

func TestRejectedLiteralLeavesConnectionUsable(t *testing.T) {
	t.Parallel()
	results, err := connect(t, Config{Password: "good"}).Pipeline(Handler{},
		Line("REJECT").Literal(9, data(9)), Line("APPEND").Literal(9, data(9)))
	if err != nil || !Refused(results[0].Err()) || results[1].Err() != nil {
		t.Fatalf("got %v, %v", results, err)
	}
}

func TestMalformedCommandIsNeverCompleted(t *testing.T) {
	t.Parallel()
	for i, command := range []Command{
		Line("APPEND").Literal(9, data(8)), Line("APPEND").Literal(9, data(10)), Line("NOOP\r\nT9 EXPUNGE"),
	} {
		if _, err := connect(t, Config{Password: "good"}).Do(command, nil); !errors.Is(err, ErrLost) {
			t.Errorf("command %d: got %v", i, err)
		}
	}
}

const sampleFetch = "* 3 fetch (BODY[HEADER.FIELDS (A B)] {4}\r\n)\r\n( uid 7 X \"a\\\"{1}\" FLAGS ())\r\n"

func TestOversizedResponsesAreSkipped(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("a ", maxResponse)
	for _, text := range []string{strings.Repeat("(", 1e5), long + "{2}\r\n\r\n", fmt.Sprintf("{%d}\r\n%s", len(long), long)} {
		in := bufio.NewReader(strings.NewReader("* 1 FETCH (" + text + ")\r\n* OK not a literal {5}\r\n" + sampleFetch))
		if r, err := readResponse(in, nil); err != nil || !r.Truncated {
			t.Fatalf("truncated: %v, %v", r.Truncated, err)
		}
		_, _ = readResponse(in, nil)
		r, err := readResponse(in, nil)
		items := r.Args.At(0).List
		got := fmt.Sprint(items.Get("BODY[HEADER.FIELDS").Text, items.Get("UID").Uint32(), items.Get("X").Text)
		if err != nil || r.Name != "FETCH" || got != ")\r\n(7a\"{1}" || items.Get("FLAGS").List == nil {
			t.Fatalf("got %+v, %v", r, err)
		}
	}
}

func TestIncompleteResponseIsAnError(t *testing.T) {
	t.Parallel()
	for n := range len(sampleFetch) {
		if _, err := readResponse(bufio.NewReader(strings.NewReader(sampleFetch[:n])), nil); err == nil {
			t.Errorf("accepted %q", sampleFetch[:n])
		}
	}
}

func FuzzResponse(f *testing.F) {
	f.Add(sampleFetch)
	f.Add("T1 OK [APPENDUID 1 2:3] done\x1b\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		r, _ := readResponse(bufio.NewReader(strings.NewReader(text)), func(io.Reader) error { return nil })
		if !utf8.ValidString(r.Text) || strings.ContainsAny(r.Text, "\r\n\x1b") {
			t.Errorf("got text %q", r.Text)
		}
	})
}

func FuzzFolderNames(f *testing.F) {
	f.Add("R&D/Bücher 台北 📎&-")
	f.Fuzz(func(t *testing.T, name string) {
		DecodeName(name)
		if got := DecodeName(EncodeName(name)); got != name && utf8.ValidString(name) {
			t.Errorf("%q became %q", name, got)
		}
	})
}
