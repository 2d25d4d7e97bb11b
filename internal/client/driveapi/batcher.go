package driveapi

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/coalesce"
	"github.com/valise-mail/valise/internal/base/syslimits"
	"github.com/valise-mail/valise/internal/base/unconfirmed"
	"github.com/valise-mail/valise/node/api"
)

const (
	concurrentBatches = 3 // in each direction
	maxBatchFiles     = 256
	maxBatchBytes     = 8 << 20

	// Other computers see the files of a batch only after it has ended, so uploads start with small batches. Those grow
	// until they last batchTime, or roundTripsPerBatch round trips if that is longer.
	minBatchBytes      = 1 << 20
	batchTime          = 250 * time.Millisecond
	roundTripsPerBatch = 8
)

// IsSmall reports whether files of this size are transferred in batches.
func IsSmall(size int64) bool { return size < api.MaxBatchDownloadSize }

// SmallConcurrency returns how many small files to transfer at a time to fill the batches. Each has up to two files open.
func SmallConcurrency() int {
	return max(Concurrency, min((concurrentBatches+1)*maxBatchFiles, syslimits.Descriptors()/16))
}

// A Batcher combines concurrent transfers of small files into batch requests. A single pending file is sent with
// an ordinary request. A batch runs with the client and the context of its first file.
//
// After a batch request has failed as a whole, files are sent individually for a while. That covers proxies
// with a size limit, and connections that are too unreliable for a long request.
type Batcher struct {
	uploads, downloads, comparisons coalesce.Group[*smallTransfer]

	requests  chan struct{} // a semaphore
	chunkKeys sync.Map      // by target.drive; see Client.chunkKeys

	mu          sync.Mutex
	supported   bool          // the last batch has succeeded
	roundTrip   time.Duration // of the empty batch
	pause       time.Duration
	pausedUntil time.Time
}

// A smallTransfer is the upload, the download or the comparison of one file.
type smallTransfer struct {
	ctx    context.Context
	client *Client
	alone  func() error // transfers the file with a request of its own

	upload     *smallUpload
	download   *smallDownload
	comparison *smallComparison

	size int64
	done bool
	err  error
}

func (t *smallTransfer) finish(err error) {
	t.done = true
	t.err = err
}

// NewBatcher returns a Batcher that lets at most maxRequests requests of any kind wait for a response.
func NewBatcher(maxRequests int) *Batcher {
	b := &Batcher{requests: make(chan struct{}, maxRequests)}
	configure := func(g *coalesce.Group[*smallTransfer], send batchSender) {
		g.Run = func(batch []*smallTransfer) { b.run(batch, send) }
		g.Workers = concurrentBatches
		g.MaxItems = maxBatchFiles
		g.MaxBytes = maxBatchBytes
	}
	configure(&b.uploads, (*Client).uploadBatch)
	configure(&b.downloads, (*Client).downloadBatch)
	configure(&b.comparisons, (*Client).compareBatch)
	b.uploads.MaxBytes = minBatchBytes
	return b
}

// WithBatcher returns a copy of c that uses b.
func (c *Client) WithBatcher(b *Batcher) *Client {
	batching := *c
	batching.batcher = b
	return &batching
}

// transfer runs t, as part of a batch if possible.
func (c *Client) transfer(ctx context.Context, t *smallTransfer, size int64) error {
	if c.batcher == nil || !IsSmall(size) {
		return t.alone()
	}
	t.ctx = ctx
	t.client = c
	t.size = size
	switch {
	case t.upload != nil:
		c.batcher.uploads.Do(t, size)
	case t.download != nil:
		c.batcher.downloads.Do(t, size)
	default:
		c.batcher.comparisons.Do(t, 0)
	}
	if t.done {
		return t.err
	}
	err := t.alone()
	if t.err != nil && isClientError(err) { // the batch may have stored the file
		return t.err
	}
	return err
}

// A batchSender makes one batch request, and finishes the transfers whose results it receives.
type batchSender func(*Client, context.Context, []*smallTransfer) error

// run sends a batch. Transfers that it leaves unfinished are sent individually.
func (b *Batcher) run(batch []*smallTransfer, send batchSender) {
	first := batch[0]
	if b.isPaused() {
		return
	}
	if len(batch) == 1 {
		first.finish(first.alone()) // further files queue up meanwhile
		return
	}
	if !b.checkSupport(first.ctx, first.client) {
		return
	}

	began := time.Now()
	err := send(first.client, first.ctx, batch)
	b.recordOutcome(err)
	if err == nil && first.upload != nil {
		b.resizeUploads(batch, time.Since(began))
	}
	// Without a response, an upload may have succeeded. Its caller must know that before it tries again.
	if err != nil && first.upload != nil && !isClientError(err) {
		for _, t := range batch {
			if !t.done {
				t.err = err
				t.done = !IsBlocked(err)
			}
		}
	}
}

// resizeUploads sets the size of upload batches from the speed of one.
func (b *Batcher) resizeUploads(batch []*smallTransfer, elapsed time.Duration) {
	var bytes int64
	for _, t := range batch {
		bytes += t.size
	}
	b.mu.Lock()
	wanted := max(batchTime, roundTripsPerBatch*b.roundTrip)
	b.mu.Unlock()
	fitting := float64(bytes) * float64(wanted) / float64(max(elapsed, 1))
	b.uploads.SetMaxBytes(int64(min(max(fitting, minBatchBytes), maxBatchBytes)))
}

func (b *Batcher) isPaused() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Now().Before(b.pausedUntil)
}

// checkSupport sends an empty batch first, and times it. A proxy that blocks batches may reset a long request
// before its response can be read.
func (b *Batcher) checkSupport(ctx context.Context, c *Client) bool {
	b.mu.Lock()
	supported := b.supported
	b.mu.Unlock()
	if supported {
		return true
	}
	began := time.Now()
	err := c.uploadBatch(ctx, nil)
	b.mu.Lock()
	b.roundTrip = time.Since(began)
	b.mu.Unlock()
	if err == nil || Status(err) == http.StatusForbidden { // a read-only token can still download
		return true
	}
	b.recordOutcome(err)
	return false
}

func (b *Batcher) recordOutcome(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.supported = err == nil
	switch {
	case errors.Is(err, context.Canceled) || time.Now().Before(b.pausedUntil):
	case err == nil:
		b.pause /= 2
	default:
		b.pause = backoff.Policy{First: 5 * time.Second, Max: 10 * time.Minute}.Next(b.pause)
		b.pausedUntil = time.Now().Add(b.pause)
	}
}

// do sends a request, within the Batcher's limit if there is one.
func (c *Client) do(req *http.Request) (*http.Response, error) {
	if c.batcher != nil {
		select {
		case c.batcher.requests <- struct{}{}:
			defer func() { <-c.batcher.requests }()
		case <-req.Context().Done(): // Do fails at once
		}
	}
	return unconfirmed.Do(c.HTTP, req)
}
