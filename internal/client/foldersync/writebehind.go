package foldersync

import (
	"io"

	"github.com/valise-mail/valise/internal/base/bufpool"
)

const (
	writeBehindBuffer = 256 << 10
	writeBehindDepth  = 8 // buffers that may wait for the disk
)

// A writeBehind is a buffered writer that writes on a goroutine of its own, so that a download continues meanwhile.
type writeBehind struct {
	buffer []byte // being filled; nil if it would be empty
	queue  chan []byte
	ended  chan struct{} // closed when the goroutine has set err
	err    error
}

func newWriteBehind(dst io.Writer) *writeBehind {
	w := &writeBehind{queue: make(chan []byte, writeBehindDepth), ended: make(chan struct{})}
	go func() {
		defer close(w.ended)
		for buffer := range w.queue {
			_, w.err = dst.Write(buffer)
			bufpool.Put(buffer)
			if w.err != nil {
				return
			}
		}
	}()
	return w
}

// Write may return the error of an earlier write.
func (w *writeBehind) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		if w.buffer == nil {
			w.buffer = bufpool.Get(writeBehindBuffer)[:0]
		}
		count := min(len(p)-n, writeBehindBuffer-len(w.buffer))
		w.buffer = append(w.buffer, p[n:n+count]...)
		n += count
		if len(w.buffer) == writeBehindBuffer {
			err = w.enqueue()
		}
	}
	return n, err
}

func (w *writeBehind) enqueue() error {
	buffer := w.buffer
	w.buffer = nil
	select {
	case w.queue <- buffer:
		return nil
	case <-w.ended:
		return w.err
	}
}

// Close waits until everything is written, and returns the first error.
func (w *writeBehind) Close() error {
	if w.buffer != nil {
		_ = w.enqueue() // its error is w.err
	}
	close(w.queue)
	<-w.ended
	return w.err
}
