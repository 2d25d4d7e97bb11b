package driveapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/client/connection"
	"github.com/valise-mail/valise/internal/netio/inflight"
)

var errStalled = errors.New("the server has stopped responding")

// StallTimeout lets a transfer recover within 30 seconds of a change of network.
const StallTimeout = 20 * time.Second

// maxPollDelay is how late the response to a long poll may be.
const maxPollDelay = 7 * time.Second

// maxStallTimeout limits both the growth of a timeout, and how long other traffic on its connection excuses a request.
const maxStallTimeout = 5 * time.Minute

// WithStallTimeout returns a copy of c whose requests fail if they transfer no data for timeout, unless the server
// confirms that it is still working on them.
func WithStallTimeout(c *http.Client, timeout time.Duration) *http.Client {
	watched := *c
	watched.Transport = &stallTransport{next: cmp.Or(c.Transport, http.DefaultTransport), timeout: timeout}
	return &watched
}

// WithGrowingStallTimeout is like WithStallTimeout, but doubles the timeout for a while after each stall. A slow request
// then succeeds in the end even if the server cannot confirm it, as behind a load balancer.
func WithGrowingStallTimeout(c *http.Client, timeout time.Duration) *http.Client {
	watched := WithStallTimeout(c, timeout)
	watched.Transport.(*stallTransport).grows = true
	return watched
}

// A stallTransport cancels requests that make no progress.
type stallTransport struct {
	next    http.RoundTripper
	timeout time.Duration
	grows   bool

	mu        sync.Mutex
	grown     time.Duration
	stalledAt time.Time
}

func (t *stallTransport) currentTimeout() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.grows && time.Since(t.stalledAt) < maxStallTimeout {
		return t.grown
	}
	return t.timeout
}

func (t *stallTransport) recordStall(after time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.grown, t.stalledAt = min(2*after, maxStallTimeout), time.Now()
}

// RoundTrip sends a request, and watches it until its response is closed.
func (t *stallTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	labelled := r.Clone(ctx)
	w := &stallWatch{timeout: t.currentTimeout(), started: time.Now()}
	if deadline, ok := ctx.Deadline(); ok { // a deadline would leave a dead connection open
		w.timeout = max(t.timeout, min(w.timeout, time.Until(deadline)*3/4))
	}
	if seconds, _ := strconv.Atoi(r.URL.Query().Get("wait")); seconds > 0 {
		w.timeout = maxPollDelay
		go func() {
			lifecycle.Sleep(ctx, time.Duration(seconds)*time.Second) // a long poll is silent on purpose
			w.advance()
			cancel(w.awaitStall(ctx, func() bool { return false }))
		}()
	} else {
		labelled.Header.Set(inflight.Header, rand.Text())
		go func() {
			if err := w.awaitStall(ctx, func() bool { return inflight.IsActive(t.next, labelled) }); err != nil {
				t.recordStall(w.timeout)
				cancel(err)
			}
		}()
	}

	r = labelled.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) { w.conn.Store(connection.Of(info.Conn)) },
	}))
	if r.Body != nil && r.Body != http.NoBody {
		r.Body = watchedBody{body: r.Body, onProgress: w.advance, onClose: func() {}}
	}
	resp, err := t.next.RoundTrip(r)
	if err != nil {
		cancel(nil)
		return nil, err
	}
	resp.Body = watchedBody{body: resp.Body, onProgress: w.advance, onClose: func() { cancel(nil) }}
	return resp, nil
}

// A stallWatch follows the progress of one request.
type stallWatch struct {
	timeout    time.Duration
	started    time.Time
	advancedAt atomic.Int64 // nanoseconds since started
	conn       atomic.Pointer[connection.Conn]
}

func (w *stallWatch) advance() { w.advancedAt.Store(int64(time.Since(w.started))) }

// awaitStall returns nil when ctx is done. On a slow link, a request may wait for buffers to drain, so it has stalled
// only if its connection is silent too.
func (w *stallWatch) awaitStall(ctx context.Context, isActive func() bool) error {
	var connProgress uint64
	var probedAt time.Time
	connAdvanced := w.started
	for lifecycle.Sleep(ctx, w.timeout/10) {
		conn := w.conn.Load()
		if conn != nil {
			const minProgress = 500 // bytes; with HTTP/2, the answers to probes arrive on this connection too
			previous := connProgress
			if connProgress = conn.Progress(); connProgress-previous > minProgress {
				connAdvanced = time.Now()
			}
		}
		silence := time.Since(w.started) - time.Duration(w.advancedAt.Load())
		stalled := min(silence, time.Since(connAdvanced)) >= w.timeout
		switch {
		case stalled && conn != nil:
			conn.Abandon() // HTTP/2 would use it again
			return connection.ErrLost
		case stalled, silence >= maxStallTimeout:
			return errStalled
		case min(silence, time.Since(probedAt)) >= w.timeout/2:
			probedAt = time.Now()
			go func() {
				if isActive() {
					w.advance()
				}
			}()
		}
	}
	return nil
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
