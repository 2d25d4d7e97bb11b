package driveapi

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/base/transfer"
	"github.com/valise-mail/valise/internal/netio/inflight"
)

// The server sends one byte every 50 seconds, and stops after five of nine. A stall timeout of one minute must let
// those five through, and then fail the read.
func TestStallTimeoutAllowsSlowResponses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		go func() {
			_, _ = http.ReadRequest(bufio.NewReader(server))
			fmt.Fprint(server, "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n")
			for range 5 {
				time.Sleep(50 * time.Second)
				fmt.Fprint(server, "x")
			}
		}()

		transport := &http.Transport{
			MaxConnsPerHost: 1,
			DialContext:     func(context.Context, string, string) (net.Conn, error) { return client, nil },
		}
		resp, err := WithStallTimeout(&http.Client{Transport: transport}, time.Minute).Get("http://node.example.org/")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()

		if got, err := io.ReadAll(resp.Body); string(got) != "xxxxx" || !errors.Is(err, errStalled) {
			t.Errorf("got %q, %v; want five bytes and errStalled", got, err)
		}
	})
}

// A handlerTransport calls a handler without a network.
type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result(), context.Cause(r.Context())
}

func TestStallTimeoutWaitsWhileServerMakesProgress(t *testing.T) {
	tests := map[string]struct {
		step    func(*http.Request)
		want    error
		maxWait time.Duration
	}{
		"slow link":         {func(r *http.Request) { transfer.Progress(r.Context()) }, nil, time.Hour},
		"stuck server":      {func(*http.Request) {}, errStalled, 6 * time.Minute},
		"broken connection": {func(r *http.Request) { r.Body.Read(make([]byte, 1)) }, errStalled, 20 * time.Second},
	}
	for name, tt := range tests {
		synctest.Test(t, func(t *testing.T) {
			body, _ := io.Pipe()
			server := inflight.Handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				context.AfterFunc(r.Context(), func() { body.Close() })
				for range 60 {
					tt.step(r)
					lifecycle.Sleep(r.Context(), time.Minute)
				}
			}))
			started := time.Now()
			request := httptest.NewRequest(http.MethodPut, "http://node.example.org/", body)
			resp, err := (&stallTransport{next: handlerTransport{server}, timeout: 20 * time.Second}).RoundTrip(request)
			if err == nil {
				resp.Body.Close()
			}
			if waited := time.Since(started); !errors.Is(err, tt.want) || waited > tt.maxWait {
				t.Errorf("%s: got %v after %v, want %v within %v", name, err, waited, tt.want, tt.maxWait)
			}
		})
	}
}

// A proxy on the same computer keeps acknowledging packets after the network has changed.
func TestOverdueLongPollIsAborted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { lifecycle.Sleep(r.Context(), time.Hour) })
		client := Client{Site: "http://node.example.org", HTTP: WithStallTimeout(&http.Client{Transport: handlerTransport{server}}, time.Second)}
		started := time.Now()
		_, err := client.Changes(t.Context(), "cursor", 18*time.Second)
		if waited := time.Since(started); !errors.Is(err, errStalled) || waited < 20*time.Second || waited > 27*time.Second {
			t.Errorf("got %v after %v", err, waited)
		}
	})
}
