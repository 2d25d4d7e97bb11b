package virusscan

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
)

const marker = "fake virus content"

// startFakeClamd runs a fake clamd that accepts streams of up to limit bytes and detects marker.
func startFakeClamd(t *testing.T, network, addr string, limit int) net.Listener {
	t.Helper()
	l, err := net.Listen(network, addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })

	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go answerCommand(conn, limit)
		}
	}()
	return l
}

// answerCommand serves one connection of the fake clamd.
func answerCommand(conn net.Conn, limit int) {
	defer conn.Close()
	r := bufio.NewReader(conn)
	command, _ := r.ReadString(0)
	switch command {
	case "zPING\x00":
		io.WriteString(conn, "PONG\x00")
	case "zINSTREAM\x00":
		io.WriteString(conn, scanStream(r, limit)+"\x00")
	}
}

// scanStream reads the length-prefixed chunks of an INSTREAM command and returns clamd's reply.
func scanStream(r io.Reader, limit int) string {
	var content bytes.Buffer
	for {
		var n uint32
		if err := binary.Read(r, binary.BigEndian, &n); err != nil {
			return "stream: cut off ERROR"
		}
		if n == 0 {
			break
		}
		if content.Len()+int(n) > limit {
			return "INSTREAM size limit exceeded. ERROR"
		}
		if _, err := io.CopyN(&content, r, int64(n)); err != nil {
			return "stream: cut off ERROR"
		}
	}
	if bytes.Contains(content.Bytes(), []byte(marker)) {
		return "stream: Test.Marker FOUND"
	}
	return "stream: OK"
}

// Scan returns the same verdicts over TCP and over a Unix socket.
func TestScan(t *testing.T) {
	t.Parallel()
	const limit = 3 * chunkSize
	sock := filepath.Join(t.TempDir(), "s")
	startFakeClamd(t, "unix", sock, limit)
	addrs := map[string]string{
		"tcp":  startFakeClamd(t, "tcp", "127.0.0.1:0", limit).Addr().String(),
		"unix": "unix:" + sock,
	}
	tests := []struct {
		name, text string
		want       Verdict
	}{
		{"empty", "", Verdict{}},
		{"clean", "hello", Verdict{}},
		{"one whole chunk", strings.Repeat("a", chunkSize), Verdict{}},
		{"at the limit", strings.Repeat("a", limit), Verdict{}},
		{"infected", "hello " + marker, Verdict{Signature: "Test.Marker"}},
		{"infected across two chunks", strings.Repeat("a", chunkSize-4) + marker, Verdict{Signature: "Test.Marker"}},
		{"too long", strings.Repeat("a", 20<<20), Verdict{Unfinished: "INSTREAM size limit exceeded."}},
	}

	for network, addr := range addrs {
		s := &Clamd{Addr: addr}
		if err := s.Ping(t.Context()); err != nil {
			t.Errorf("%s: ping: %v", network, err)
		}
		for _, c := range tests {
			got, err := s.Scan(t.Context(), strings.NewReader(c.text))
			if diff := cmp.Diff(c.want, got); diff != "" || err != nil {
				t.Errorf("%s, %s: %v (-want +got)\n%s", network, c.name, err, diff)
			}
		}
	}
}

func TestScanDistinguishesReaderAndScannerErrors(t *testing.T) {
	t.Parallel()
	l := startFakeClamd(t, "tcp", "127.0.0.1:0", 1<<20)
	s := &Clamd{Addr: l.Addr().String()}
	broken := errors.New("a block is gone")
	_, err := s.Scan(t.Context(), io.MultiReader(strings.NewReader("half"), failingReader{broken}))
	if !errors.Is(err, broken) || errors.Is(err, ErrUnavailable) {
		t.Errorf("a reader that fails: got %v, want its own error", err)
	}

	l.Close()
	if _, err := s.Scan(t.Context(), strings.NewReader("x")); !errors.Is(err, ErrUnavailable) {
		t.Errorf("scanner down: got %v, want %v", err, ErrUnavailable)
	}
	if err := s.Ping(t.Context()); !errors.Is(err, ErrUnavailable) {
		t.Errorf("ping, scanner down: got %v, want %v", err, ErrUnavailable)
	}
}

type failingReader struct{ err error }

func (f failingReader) Read([]byte) (int, error) { return 0, f.err }

// Only the context limits the wait for a silent clamd.
func TestScanEndsWithItsContext(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	ctx, cancel := context.WithCancelCause(t.Context())
	cause := errors.New("enough")
	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		// Read the command, one chunk (a 4-byte length and 1 byte) and the 4-byte terminator, but never reply.
		io.ReadFull(conn, make([]byte, len("zINSTREAM\x00")+4+1+4))
		cancel(cause)
	}()

	_, err = (&Clamd{Addr: l.Addr().String()}).Scan(ctx, strings.NewReader("x"))
	if !errors.Is(err, ErrUnavailable) || !errors.Is(err, cause) {
		t.Errorf("got %v, want %v because of %v", err, ErrUnavailable, cause)
	}
}

func TestParse(t *testing.T) {
	t.Parallel()
	tests := map[string]Verdict{
		"stream: OK":                                           {},
		"stream: Win.Test.EICAR_HDB-1 FOUND":                   {Signature: "Win.Test.EICAR_HDB-1"},
		"INSTREAM size limit exceeded. ERROR":                  {Unfinished: "INSTREAM size limit exceeded."},
		"stream: Time limit reached ERROR":                     {Unfinished: "Time limit reached"},
		"stream: Heuristics.Limits.Exceeded.MaxFileSize FOUND": {Unfinished: "Heuristics.Limits.Exceeded.MaxFileSize"},
		"stream: Heuristics.Encrypted.Zip FOUND":               {Signature: "Heuristics.Encrypted.Zip"},
		"stream: A name with OK FOUND":                         {Signature: "A name with OK"},
	}
	for reply, want := range tests {
		if got, err := parse(reply); err != nil || got != want {
			t.Errorf("%q: got %+v, %v; want %+v", reply, got, err, want)
		}
	}

	unrecognised := []string{
		"", "OK FOUND?", " FOUND", "stream:  FOUND", "UNKNOWN COMMAND", "stream: Can't allocate memory ERROR",
		"stream: ok", "OK\n",
	}
	for _, reply := range unrecognised {
		if got, err := parse(reply); !errors.Is(err, ErrUnavailable) {
			t.Errorf("%q: got %+v, %v; want %v", reply, got, err, ErrUnavailable)
		}
	}
}

// Only an explicit OK may count as clean.
func FuzzParse(f *testing.F) {
	f.Add("stream: OK")
	f.Add("stream: X FOUND")
	f.Add("INSTREAM size limit exceeded. ERROR")
	f.Fuzz(func(t *testing.T, reply string) {
		v, err := parse(reply)
		if v == (Verdict{}) && err == nil && reply != "OK" && reply != "stream: OK" {
			t.Errorf("%q was treated as clean", reply)
		}
	})
}

func TestScanOfTruncatedInputFails(t *testing.T) {
	t.Parallel()
	scanner := Clamd{Addr: startFakeClamd(t, "tcp", "127.0.0.1:0", chunkSize).Addr().String()}
	truncated := io.MultiReader(strings.NewReader("a harmless start"), iotest.ErrReader(io.ErrUnexpectedEOF))
	if verdict, err := scanner.Scan(t.Context(), truncated); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %+v, %v, want the reader's error", verdict, err)
	}
}

func TestPassAtTheTimeLimitIsLate(t *testing.T) {
	for delay, want := range map[time.Duration]Verdict{maxScanTime - time.Second: {}, maxScanTime: {IsLate: true}} {
		synctest.Test(t, func(t *testing.T) {
			client, server := net.Pipe()
			go func() {
				r := bufio.NewReader(server)
				_, _ = r.ReadString(0)
				reply := scanStream(r, 100)
				<-time.After(delay)
				_, _ = io.WriteString(server, reply+"\x00")
			}()
			scanner := &Clamd{Dial: func(context.Context, string, string) (net.Conn, error) { return client, nil }}
			if got, err := scanner.Scan(t.Context(), strings.NewReader("harmless")); got != want || err != nil {
				t.Errorf("after %v: got %+v, %v; want %+v", delay, got, err, want)
			}
		})
	}
}
