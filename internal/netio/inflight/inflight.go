// Package inflight lets an HTTP client ask whether the server is still working on one of its requests.
//
// While a node moves blocks over a slow link, a client's connection can be silent for minutes, just like a broken one.
// The client therefore labels its request with a random ID, and sends OPTIONS with the same ID before it gives up.
// Unlike 1xx responses, this works in browsers, through proxies, and in the middle of a download.
package inflight

import (
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/internal/base/transfer"
)

// Header has the ID in a request. In the response to OPTIONS, it has the value "active" or is absent.
const Header = "Valise-Transfer"

const (
	active      = "active"
	maxIDLength = 64
	// maxClientWait is how long a read or write may block before the client's connection counts as the cause.
	maxClientWait = 5 * time.Second
	// maxServerWait is how long a request counts as active without any progress.
	maxServerWait = 5 * time.Minute
)

// IsActive asks the server whether it is still working on r, which must have a Header.
func IsActive(transport http.RoundTripper, r *http.Request) bool {
	probe, err := http.NewRequestWithContext(r.Context(), http.MethodOptions, r.URL.String(), nil)
	if err != nil {
		return false
	}
	probe.Host = r.Host
	probe.Header.Set(Header, r.Header.Get(Header))
	resp, err := transport.RoundTrip(probe)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.Header.Get(Header) == active
}

// Handler tracks the labelled requests to next, and answers IsActive.
func Handler(next http.Handler) http.Handler {
	var requests sync.Map // *request by ID
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id := r.Header.Get(Header)
		switch {
		case id == "" || len(id) > maxIDLength:
			next.ServeHTTP(w, r)
		case r.Method == http.MethodOptions && r.ContentLength == 0:
			if tracked, ok := requests.Load(id); ok && tracked.(*request).isActive() {
				w.Header().Set(Header, active)
			}
			_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(maxClientWait))
			w.WriteHeader(http.StatusNoContent)
		default:
			tracked := &request{started: time.Now()}
			requests.Store(id, tracked)
			defer requests.CompareAndDelete(id, tracked)
			r = r.WithContext(transfer.OnProgress(r.Context(), tracked.advance))
			if r.ContentLength != 0 {
				r.Body = body{r.Body, tracked}
			}
			next.ServeHTTP(response{w, tracked}, r)
		}
	})
}

// A request records when a request last made progress, and which side it is waiting for.
type request struct {
	started    time.Time
	advancedAt atomic.Int64 // nanoseconds since started
	clientIO   atomic.Int32 // reads and writes in progress
}

func (r *request) advance() { r.advancedAt.Store(int64(time.Since(r.started))) }

func (r *request) isActive() bool {
	limit := maxServerWait
	if r.clientIO.Load() > 0 {
		limit = maxClientWait
	}
	return time.Since(r.started)-time.Duration(r.advancedAt.Load()) < limit
}

func (r *request) waitForClient(readOrWrite func([]byte) (int, error), p []byte) (int, error) {
	r.advance()
	r.clientIO.Add(1)
	defer r.clientIO.Add(-1)
	return readOrWrite(p)
}

type body struct {
	io.ReadCloser
	request *request
}

func (b body) Read(p []byte) (int, error) { return b.request.waitForClient(b.ReadCloser.Read, p) }

type response struct {
	http.ResponseWriter
	request *request
}

func (w response) Write(p []byte) (int, error) {
	return w.request.waitForClient(w.ResponseWriter.Write, p)
}

// Unwrap supports http.ResponseController.
func (w response) Unwrap() http.ResponseWriter { return w.ResponseWriter }
