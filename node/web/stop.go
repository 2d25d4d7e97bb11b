package web

import (
	"net/http"
	"sync"
	"time"
)

// A Stopper ends the reading of a request's body from another goroutine.
type Stopper struct {
	w http.ResponseWriter
	r *http.Request

	mu              sync.Mutex
	stopped, closed bool
}

// NewStopper returns r's Stopper. The handler closes it before it answers.
func NewStopper(w http.ResponseWriter, r *http.Request) *Stopper { return &Stopper{w: w, r: r} }

// Stop has a Read fail, also one that waits. After Close it does nothing: the connection may serve another request by then.
func (s *Stopper) Stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.stopped = true
		_ = http.NewResponseController(s.w).SetReadDeadline(time.Unix(1, 0))
	}
}

// Close has a connection that was stopped end with the answer. Where the body had come whole, Stop met the read by which net/http
// hears whether the client leaves, and every later request on that connection would begin as cancelled.
func (s *Stopper) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed = true; s.stopped && s.r.ProtoMajor == 1 {
		s.w.Header().Set("Connection", "close")
	}
	return nil
}
