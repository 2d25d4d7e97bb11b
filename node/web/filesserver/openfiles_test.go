package filesserver

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// Stalled clients do not hold files open or block other downloads, and get the right data when they resume.
//
//test:norace
func TestOverloadSlowClientsHoldNoFile(t *testing.T) {
	t.Parallel()
	const maxOpen = 2 // the limit on open files, Config.Reading
	const stalledClients = 10
	lib := newFakeLibrary()
	data := make([]byte, 16<<20) // more than the socket buffers hold
	r := rand.NewChaCha8([32]byte{1})
	_, _ = r.Read(data)
	lib.grants["TOK-big"] = singleFileGrant("big.bin", data)
	s := startServer(t, lib, func(c *Config) { c.Reading = maxOpen })

	// Each client reads the header and then stalls.
	var stalled []*http.Response
	for range stalledClients {
		c := dial(t, s)
		_, _ = io.WriteString(c, "GET /a/bafysent/TOK-big/big.bin HTTP/1.1\r\nHost: files.example.org\r\n\r\n")
		resp, err := http.ReadResponse(bufio.NewReaderSize(c, 16), nil)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("got %v, %v, want 200", resp, err)
		}
		stalled = append(stalled, resp)
	}

	wantFullBody := func(body io.Reader) {
		t.Helper()
		if got, err := io.ReadAll(body); err != nil || !bytes.Equal(got, data) {
			t.Errorf("got %d bytes, %v, want the whole file", len(got), err)
		}
	}

	// Another client is served in the meantime.
	wantFullBody(get(t, s.Client(), s.URL+"/a/bafysent/TOK-big/big.bin").Body)
	if open := lib.readersOpened.Load() - lib.readersClosed.Load(); open > maxOpen {
		t.Errorf("%d files are open for %d stalled clients", open, stalledClients)
	}

	// The stalled clients resume.
	var wg sync.WaitGroup
	for _, resp := range stalled {
		wg.Go(func() { wantFullBody(resp.Body) })
	}
	wg.Wait()
	waitFor(t, "all files closed", func() bool { return lib.readersOpened.Load() == lib.readersClosed.Load() })
}

// If all file slots are busy reading, a further request gets 503 with Retry-After.
//
//test:norace
func TestOverloadTooManyDownloads(t *testing.T) {
	t.Parallel()
	lib := newFakeLibrary()
	lib.grants["TOK-stuck"] = zeroFileGrant(hugeSize)
	reading := make(chan struct{}, 1)
	lib.grants["TOK-stuck"].files[0].versions[0].open = func(ctx context.Context) (io.ReadSeekCloser, error) {
		return &blockingFile{zeroFile: zeroFile{ctx: ctx}, reading: reading}, nil
	}
	lib.grants["TOK-ok"] = singleFileGrant("ok.bin", []byte("ok"))
	g := newGateway(t, lib, func(c *Config) { c.Reading = 1 }) // a single slot for open files
	g.files.First = 50 * time.Millisecond                      // how long a new download waits for a slot
	s := serveGateway(t, g)

	// Occupy the only slot with a download whose read blocks.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	finished := make(chan struct{})
	go func() {
		defer close(finished)
		r, _ := http.NewRequestWithContext(ctx, "GET", s.URL+"/a/bafysent/TOK-stuck/big.bin", nil)
		r.Host = "files.example.org"
		if resp, err := s.Client().Do(r); err == nil {
			resp.Body.Close()
		}
	}()
	<-reading

	fetchSmall := func() *http.Response {
		r, _ := http.NewRequestWithContext(t.Context(), "GET", s.URL+"/a/bafysent/TOK-ok/ok.bin", nil)
		r.Host = "files.example.org"
		resp, err := s.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { resp.Body.Close() })
		return resp
	}

	resp := fetchSmall()
	body, _ := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusServiceUnavailable || resp.Header.Get("Retry-After") != "10" ||
		!strings.Contains(string(body), "too many downloads") {
		t.Errorf("got %v, %q, want 503 with Retry-After: 10", resp, body)
	}

	// Cancelling the blocked download frees the slot.
	cancel()
	<-finished
	waitFor(t, "a free file slot", func() bool { return fetchSmall().StatusCode == http.StatusOK })
}

// A blockingFile simulates storage that does not respond. Read signals on reading, and blocks until it is cancelled.
type blockingFile struct {
	zeroFile
	reading chan<- struct{}
}

func (f *blockingFile) Read([]byte) (int, error) {
	select {
	case f.reading <- struct{}{}:
	default:
	}
	<-f.ctx.Done()
	return 0, context.Cause(f.ctx)
}
