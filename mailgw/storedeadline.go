package mailgw

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/base/transfer"
)

// A storeDeadline cancels the storing of a message's attachments once it has made no progress for Timeouts.Copies.
// Reading more of the message is progress, and so is a call of transfer.Progress by the Publisher. Time spent waiting
// for the client does not count.
type storeDeadline struct {
	ctx        context.Context // for storage operations
	cancel     context.CancelCauseFunc
	limit      time.Duration
	receivedAt time.Time // when the end of the message was read

	mu        sync.Mutex // guards the fields below
	timer     *time.Timer
	suspended bool
}

func newStoreDeadline(ctx context.Context, limits *Timeouts) *storeDeadline {
	d := &storeDeadline{limit: limits.Copies}
	d.ctx, d.cancel = context.WithCancelCause(transfer.OnProgress(transfer.Urgent(ctx), d.extend))
	d.timer = time.AfterFunc(d.limit, func() { d.cancel(errStoreTimeout) })
	return d
}

func (d *storeDeadline) extend() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.suspended {
		d.timer.Reset(d.limit)
	}
}

func (d *storeDeadline) suspend() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.suspended = true
	d.timer.Stop()
}

func (d *storeDeadline) resume() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.suspended = false
	d.timer.Reset(d.limit)
}

// answerStart returns the time from which Timeouts.Answer counts for a message that has just been stored. That is the
// end of the message, except that slow storing does not use up the next hop's time.
func (d *storeDeadline) answerStart() time.Time {
	return d.receivedAt.Add(max(0, time.Since(d.receivedAt)-d.limit))
}

// stop stops the timer and cancels the context. It returns the cause if the context was already cancelled.
func (d *storeDeadline) stop() error {
	d.suspend()
	err := context.Cause(d.ctx)
	d.cancel(nil)
	return err
}

// withCause joins err with the cause of the context's cancellation, if any.
func (d *storeDeadline) withCause(err error) error {
	if cause := context.Cause(d.ctx); cause != nil {
		return errors.Join(cause, err)
	}
	return err
}

// A deadlineReader suspends a storeDeadline during each read and restarts it afterwards.
type deadlineReader struct {
	r        io.Reader
	deadline *storeDeadline
}

// Read implements io.Reader.
func (dr deadlineReader) Read(p []byte) (int, error) {
	if !dr.deadline.receivedAt.IsZero() {
		return 0, io.EOF
	}
	dr.deadline.suspend()
	n, err := dr.r.Read(p)
	dr.deadline.resume()
	if err == io.EOF {
		dr.deadline.receivedAt = time.Now()
	}
	return n, err
}

// An errReader records the last error of the reader that it wraps.
type errReader struct {
	r   io.Reader
	err error
}

// Read implements io.Reader.
func (r *errReader) Read(p []byte) (int, error) {
	n, err := r.r.Read(p)
	if err != nil {
		r.err = err
	}
	return n, err
}

// A clientError is a failure to read a message from the client.
type clientError struct{ err error }

// Error implements error.
func (e *clientError) Error() string { return "read message from client: " + e.err.Error() }

func (e *clientError) Unwrap() error { return e.err }
