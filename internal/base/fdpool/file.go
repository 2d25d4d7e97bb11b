package fdpool

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// prefetchSize is the number of bytes that Prepare reads before the response header is sent.
const prefetchSize = 4 << 10

// A File reads from a source that is opened on first use. Seeking does not open it, so HEAD requests and 304 responses
// cost nothing.
//
// An open source occupies one of the slots of a Limit. When slots run out, the Limit may evict the File, which closes
// the source until the next Read.
type File struct {
	ctx      context.Context // the transfer's context
	open     func(context.Context) (io.ReadSeekCloser, error)
	size     int64
	limit    *Limit
	lastRead atomic.Int64 // time of the last Read, in Unix nanoseconds

	// mu guards the fields below. For a multi-range request, http.ServeContent reads in a separate goroutine, which may
	// outlive the call.
	mu          sync.Mutex
	pos         int64             // offset of the next Read
	src         io.ReadSeekCloser // nil unless the file holds a slot
	everOpened  bool
	srcPos      int64
	prefetched  []byte // data at pos that has already been read from src
	err         error  // the first read error other than io.EOF
	closed      bool
	prefetchBuf [prefetchSize]byte
}

var (
	// ErrClosed is returned by Read after Close.
	ErrClosed = errors.New("the transfer has ended")
	// ErrBusy means that no slot became free in time to open the file for the first time.
	ErrBusy = errkind.Errorf(errkind.Unavailable, "too many files are being read now")
)

// File returns a File of the given size. It calls open on first use and again after each eviction.
func (l *Limit) File(ctx context.Context, size int64, open func(context.Context) (io.ReadSeekCloser, error)) *File {
	return &File{ctx: ctx, open: open, size: size, limit: l}
}

// Open opens the source immediately, without reading from it.
func (f *File) Open() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.seekSource()
}

// Seek implements io.Seeker. It only records the position.
func (f *File) Seek(offset int64, whence int) (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch whence {
	case io.SeekCurrent:
		offset += f.pos
	case io.SeekEnd:
		offset += f.size
	}
	if offset < 0 {
		return 0, errors.New("seek before the start")
	}

	if offset != f.pos {
		f.pos = offset
		f.prefetched = nil
	}
	return f.pos, nil
}

// Read reads from the current position. It reopens the source if it was evicted.
func (f *File) Read(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n, err := f.read(p)
	f.lastRead.Store(time.Now().UnixNano())
	if err != nil && err != io.EOF && f.err == nil {
		f.err = err
	}
	return n, err
}

// Prepare opens the source and prefetches the data at the current position. Call it before sending the response header,
// so that an unavailable file can still get an error status.
func (f *File) Prepare() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	pos := f.pos
	n, err := f.read(f.prefetchBuf[:])
	if err != nil && err != io.EOF {
		return err
	}
	f.pos = pos
	f.prefetched = f.prefetchBuf[:n]
	f.lastRead.Store(time.Now().UnixNano())
	return nil
}

func (f *File) read(p []byte) (int, error) {
	if f.closed {
		return 0, ErrClosed
	}
	if f.pos >= f.size {
		return 0, io.EOF
	}

	if len(f.prefetched) > 0 {
		n := copy(p, f.prefetched)
		f.pos += int64(n)
		f.prefetched = f.prefetched[n:]
		return n, nil
	}

	if err := f.seekSource(); err != nil {
		return 0, err
	}
	n, err := f.src.Read(p[:min(int64(len(p)), f.size-f.pos)])
	f.pos += int64(n)
	f.srcPos += int64(n)
	if err == io.EOF && f.pos < f.size {
		err = io.ErrUnexpectedEOF // the source is shorter than the declared size
	}
	return n, err
}

// seekSource opens src if necessary and seeks it to pos.
func (f *File) seekSource() error {
	if f.src == nil {
		if err := f.reopen(); err != nil {
			return err
		}
	}
	if f.srcPos == f.pos {
		return nil
	}
	if _, err := f.src.Seek(f.pos, io.SeekStart); err != nil {
		return err
	}
	f.srcPos = f.pos
	return nil
}

// reopen waits for a slot and opens src at offset 0. Only the first wait has a timeout, Limit.First: at that point no
// response has been started, so the request can still be rejected.
func (f *File) reopen() error {
	ctx := f.ctx
	if !f.everOpened {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, f.limit.First, ErrBusy)
		defer cancel()
	}
	if err := f.limit.acquire(ctx, f); err != nil {
		return err
	}

	src, err := f.open(f.ctx)
	if err != nil {
		f.limit.release(f)
		return err
	}

	f.src = src
	f.srcPos = 0
	f.everOpened = true
	f.lastRead.Store(time.Now().UnixNano())
	return nil
}

// idle reports whether the file has not been read for idleTimeout.
func (f *File) idle(now time.Time) bool { return now.UnixNano()-f.lastRead.Load() > int64(idleTimeout) }

// evict closes src unless the file is in use, and reports whether it did. The next Read reopens it.
func (f *File) evict() bool {
	if !f.mu.TryLock() {
		return false
	}
	defer f.mu.Unlock()
	if f.src != nil {
		_ = f.src.Close() // read-only, so the error does not matter
		f.src = nil
		f.srcPos = 0
	}
	return true
}

// Fault returns the first error of a Read, other than io.EOF.
func (f *File) Fault() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

// Close closes the source and frees its slot in the Limit.
func (f *File) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	if f.src == nil {
		return nil
	}
	src := f.src
	f.src = nil
	defer f.limit.release(f)
	return src.Close()
}
