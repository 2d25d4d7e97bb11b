package filerequest

import (
	"errors"
	"io"
	"time"

	"github.com/valise-mail/valise/node/api"
)

const (
	checkInterval     = time.Minute
	minBytesPerSecond = 1000
)

var errTooSlow = errors.New("the upload is too slow")

// A guardedBody ends a request that is too large or too slow, or whose link has stopped working. The ledger enforces a
// link's limit exactly, but only after the bytes have been written to disk.
type guardedBody struct {
	body      io.Reader
	remaining int64
	charge    func(bytes int) error
	authorise func() error

	// Since the last check. Only time spent waiting for the client counts, so a slow disk is not held against it.
	waited   time.Duration
	received int
}

func (b *guardedBody) Read(p []byte) (int, error) {
	start := time.Now()
	n, readErr := b.body.Read(p)
	b.waited += time.Since(start)
	b.received += n
	b.remaining -= int64(n)

	err := b.charge(n)
	switch {
	case b.remaining < 0:
		err = api.ErrTooLarge
	case errors.Is(readErr, io.EOF):
		if err == nil {
			err = b.authorise()
		}
	case b.waited >= checkInterval && float64(b.received) < b.waited.Seconds()*minBytesPerSecond:
		err = errTooSlow
	case b.waited >= checkInterval:
		b.waited, b.received = 0, 0
		if err == nil {
			err = b.authorise()
		}
	}
	if err != nil {
		return 0, err
	}
	return n, readErr
}
