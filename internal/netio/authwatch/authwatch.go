// Package authwatch aborts an HTTP request in progress once its caller is no longer authorised.
package authwatch

import (
	"io"
	"net/http"
	"sync"
	"time"
)

const (
	// checkInterval is how often a request in progress is authorised again.
	checkInterval = 250 * time.Millisecond
	// maxWriteSize is the maximum number of response bytes written between two calls of check.
	maxWriteSize = 32 << 10
)

// Watcher wraps both the body and the ResponseWriter of a request. Reads and writes fail once the caller's login,
// account or required role has been revoked, so a slow client cannot prolong its access.
type Watcher struct {
	http.ResponseWriter
	io.Closer // closes the request body
	body      io.Reader
	authorize func() error

	mu        sync.Mutex // guards the fields below
	lastCheck time.Time
	authErr   error

	responseStarted bool
}

// New returns a Watcher and installs it as r.Body. It calls authorize every checkInterval while data is transferred.
func New(w http.ResponseWriter, r *http.Request, authorize func() error) *Watcher {
	watcher := &Watcher{ResponseWriter: w, Closer: r.Body, body: r.Body, authorize: authorize, lastCheck: time.Now()}
	r.Body = watcher
	return watcher
}

// check calls authorize if a check is due. Once authorize has failed, check always returns that error.
func (watcher *Watcher) check() error {
	watcher.mu.Lock()
	defer watcher.mu.Unlock()
	if watcher.authErr == nil && time.Since(watcher.lastCheck) > checkInterval {
		watcher.authErr = watcher.authorize()
		watcher.lastCheck = time.Now()
	}
	return watcher.authErr
}

// Finish takes the handler's result and returns the error to report to the client, preferring an authorisation error.
// If access was revoked after the response had started, Finish panics with http.ErrAbortHandler. That breaks the
// connection, so the client cannot mistake the truncated response for a complete one.
func (watcher *Watcher) Finish(err error) error {
	watcher.mu.Lock()
	defer watcher.mu.Unlock()
	if watcher.authErr != nil && watcher.responseStarted {
		panic(http.ErrAbortHandler)
	}
	if watcher.authErr != nil {
		return watcher.authErr
	}
	return err
}

// Read reads from the request body.
func (watcher *Watcher) Read(p []byte) (int, error) {
	n, err := watcher.body.Read(p)
	if authErr := watcher.check(); authErr != nil {
		return 0, authErr
	}
	return n, err
}

// Write sends p in small pieces and checks the caller's access before each.
func (watcher *Watcher) Write(p []byte) (n int, err error) {
	for {
		if err := watcher.check(); err != nil {
			return n, err
		}
		watcher.responseStarted = true
		end := min(n+maxWriteSize, len(p))
		written, err := watcher.ResponseWriter.Write(p[n:end])
		n += written
		if err != nil || n == len(p) {
			return n, err
		}
	}
}

// WriteHeader sends the status and records whether the response has started.
func (watcher *Watcher) WriteHeader(status int) {
	if status >= http.StatusOK { // 1xx responses are only informational
		watcher.responseStarted = true
	}
	watcher.ResponseWriter.WriteHeader(status)
}

// Unwrap is for http.ResponseController.
func (watcher *Watcher) Unwrap() http.ResponseWriter { return watcher.ResponseWriter }
