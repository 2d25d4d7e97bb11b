// Package batched writes many lines with few system calls, and lets none of them wait for long.
package batched

import (
	"bufio"
	"io"
	"sync"
	"time"
)

// longest is how long a line waits for others.
const longest = 50 * time.Millisecond

// A Writer passes on what it is given in large pieces, or after a moment.
type Writer struct {
	mu     sync.Mutex // guards the fields below
	buffer *bufio.Writer
	late   *time.Timer // nil while nothing waits
	flush  func()
}

// New returns a Writer to w. Where w has a buffer of its own, as an HTTP answer has, that is emptied, too.
func New(w io.Writer) *Writer {
	b := &Writer{buffer: bufio.NewWriterSize(w, 64<<10), flush: func() {}}
	if f, ok := w.(interface{ Flush() }); ok {
		b.flush = f.Flush
	}
	return b
}

// Write implements io.Writer. Its error may be that of earlier bytes.
func (b *Writer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.late == nil {
		b.late = time.AfterFunc(longest, func() { _ = b.Flush() }) // the buffer remembers an error
	}
	return b.buffer.Write(p)
}

// Flush passes on what waits. Until the next Write, nothing touches the writer behind.
func (b *Writer) Flush() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.late == nil {
		return b.buffer.Flush()
	}
	b.late.Stop()
	b.late = nil
	defer b.flush()
	return b.buffer.Flush()
}
