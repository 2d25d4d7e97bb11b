// Package batchwriter combines many small writes into few system calls, with a bounded delay.
package batchwriter

import (
	"bufio"
	"io"
	"time"
)

// maxDelay is the longest time that data stays in the buffer.
const maxDelay = 50 * time.Millisecond

// A Writer buffers data and writes it out when the buffer is full or after a short delay.
type Writer struct {
	lock   chan struct{} // guards the fields below; also held during writes to the underlying writer
	buffer *bufio.Writer
	timer  *time.Timer // nil if no flush is pending
}

// New returns a Writer that writes to w.
func New(w io.Writer) *Writer {
	return &Writer{lock: make(chan struct{}, 1), buffer: bufio.NewWriterSize(w, 64<<10)}
}

// Write implements io.Writer. It may return the error of an earlier buffered write.
func (b *Writer) Write(p []byte) (int, error) {
	b.lock <- struct{}{}
	defer func() { <-b.lock }()
	if b.timer == nil {
		b.timer = time.AfterFunc(maxDelay, func() { _ = b.Flush() }) // the buffer remembers an error
	}
	return b.buffer.Write(p)
}

// Flush writes out the buffered data. The underlying writer is not used again until the next Write.
func (b *Writer) Flush() error {
	b.lock <- struct{}{}
	defer func() { <-b.lock }()
	if b.timer == nil {
		return b.buffer.Flush()
	}
	b.timer.Stop()
	b.timer = nil
	return b.buffer.Flush()
}
