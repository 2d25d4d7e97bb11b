package web

import (
	"io"
	"net/http"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// WithBodyTimeout returns a request whose whole body must arrive within wait, whether or not the handler reads it;
// net/http would wait forever. The body of a GET or HEAD request is ignored. RelaxDeadlines lifts the limit.
func WithBodyTimeout(w http.ResponseWriter, r *http.Request, wait time.Duration) *http.Request {
	if r.ContentLength == 0 {
		return r
	}
	timed := r.WithContext(r.Context()) // copy: net/http inspects the original Body to handle "Expect: 100-continue"
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		NoBody(w, r, wait)
		timed.Body = http.NoBody
		return timed
	}

	b := &timedBody{ReadCloser: r.Body, control: http.NewResponseController(w), http2: r.ProtoMajor == 2}
	b.setDeadline(time.Now().Add(wait))
	timed.Body = b
	return timed
}

// RelaxDeadlines allows large transfers for an authenticated client. It removes the write deadline, and replaces the
// body's deadline with an idle timeout.
func RelaxDeadlines(w http.ResponseWriter, r *http.Request) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Time{})
	if b, ok := r.Body.(*timedBody); ok {
		b.relaxed = true
		b.suspendDeadline()
	}
}

// bodyIdleTimeout limits each read of a body after RelaxDeadlines.
const bodyIdleTimeout = time.Minute

// A timedBody is a request body that manages its connection's read deadline.
type timedBody struct {
	io.ReadCloser
	control *http.ResponseController
	relaxed bool
	http2   bool
}

// setDeadline ignores errors, because some writers, such as test recorders, do not support deadlines.
func (b *timedBody) setDeadline(at time.Time) { _ = b.control.SetReadDeadline(at) }

// suspendDeadline keeps the handler's own waits from counting against the client. With HTTP/2, a deadline ends the body
// even between reads. With HTTP/1 it does not, and must stay for net/http, which reads the rest of the body.
func (b *timedBody) suspendDeadline() {
	if b.http2 {
		b.setDeadline(time.Time{})
	}
}

// Read reads from the body. It renews the idle timeout if the deadlines are relaxed, and clears the deadline at EOF.
func (b *timedBody) Read(p []byte) (int, error) {
	if b.relaxed {
		b.setDeadline(time.Now().Add(bodyIdleTimeout))
		defer b.suspendDeadline()
	}
	n, err := b.ReadCloser.Read(p)
	// After the body, net/http keeps reading to detect a disconnect. A deadline on that read would cancel the response.
	if err == io.EOF {
		b.setDeadline(time.Time{})
	}
	return n, errkind.InInput(err)
}
