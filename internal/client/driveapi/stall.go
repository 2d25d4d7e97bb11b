package driveapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/valise-mail/valise/internal/netio/inflight"
)

var errStalled = errors.New("the server has stopped responding")

// WithStallTimeout returns a copy of c whose requests fail if they transfer no data for timeout, unless the server
// confirms that it is still working on them.
func WithStallTimeout(c *http.Client, timeout time.Duration) *http.Client {
	watched := *c
	watched.Transport = stallTransport{cmp.Or(c.Transport, http.DefaultTransport), timeout}
	return &watched
}

// A stallTransport cancels requests that make no progress.
type stallTransport struct {
	next    http.RoundTripper
	timeout time.Duration
}

// RoundTrip sends a request with a timer that is reset by each read of the request or response body.
func (t stallTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	r = r.Clone(ctx)
	r.Header.Set(inflight.Header, rand.Text())

	timer := time.AfterFunc(t.timeout, func() { cancel(errStalled) })
	probeTimer := time.NewTimer(t.timeout / 2)
	onProgress := func() {
		timer.Reset(t.timeout)
		probeTimer.Reset(t.timeout / 2)
	}
	stop := func() { timer.Stop(); cancel(nil) }
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-probeTimer.C:
			}
			if inflight.IsActive(t.next, r) {
				onProgress()
			}
		}
	}()

	if r.Body != nil && r.Body != http.NoBody {
		r.Body = watchedBody{body: r.Body, onProgress: onProgress, onClose: func() {}}
	}
	resp, err := t.next.RoundTrip(r)
	if err != nil {
		stop()
		return nil, err
	}
	resp.Body = watchedBody{body: resp.Body, onProgress: onProgress, onClose: stop}
	return resp, nil
}

// A watchedBody is a request or response body that reports when it is read and closed.
type watchedBody struct {
	body                io.ReadCloser
	onProgress, onClose func()
}

// Read reports progress, and reads from the body.
func (b watchedBody) Read(p []byte) (int, error) {
	b.onProgress()
	return b.body.Read(p)
}

// Close closes the body, and calls onClose.
func (b watchedBody) Close() error {
	defer b.onClose()
	return b.body.Close()
}
