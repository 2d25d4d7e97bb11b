package dlp

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/netio/icap"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/replication"
)

// This file runs the scans. A scan outlives the request that began it, so that the next request finds its verdict.

const (
	workers        = 16 // for small files, whose scans mostly wait for the network
	largeWorkers   = 4
	smallFileSize  = 1 << 20
	queueSize      = 1024
	maxScans       = 10 * queueSize  // in memory
	retryDelay     = 2 * time.Second // visitors cannot repeat a failed scan sooner
	storeBatchSize = 100
)

type scanID struct{ revision, key string }

func idOf(settings orgsettings.DLP, v Version) scanID {
	return scanID{settings.Revision, string(v.key(""))}
}

type scan struct {
	settings orgsettings.DLP
	version  Version
	done     chan struct{}

	// Checker.mu guards these fields, which do not change once finished is set, except for senders.
	senders  int // waiting for the verdict
	finished time.Time
	verdict  verdict
	err      error
	notify   bool // the sender must be told of the block
}

// Start starts the workers. It must be called before any version is checked.
func (c *Checker) Start(ledger *replication.DB) {
	c.ledger = ledger
	c.queue = make(chan *scan, queueSize)
	c.largeQueue = make(chan *scan, queueSize)
	c.scans = map[scanID]*scan{}
	c.scanFinished = make(chan struct{}, 1)
	c.scanFailed = make(chan struct{}, 1)
	for range workers {
		c.Lifecycle.Start("DLP scan", func(ctx context.Context) error { return c.work(ctx, c.queue) })
	}
	for range largeWorkers {
		c.Lifecycle.Start("DLP scan", func(ctx context.Context) error { return c.work(ctx, c.largeQueue) })
	}
}

// begin returns the scan of a version, and queues it if necessary. It returns nil if the queue is full.
func (c *Checker) begin(settings orgsettings.DLP, v Version, bySender bool) *scan {
	c.mu.Lock()
	defer c.mu.Unlock()
	id := idOf(settings, v)
	s := c.scans[id]
	if s == nil || s.err != nil && (bySender || time.Since(s.finished) > retryDelay) {
		if len(c.scans) >= maxScans {
			maps.DeleteFunc(c.scans, func(_ scanID, s *scan) bool { return !s.finished.IsZero() })
		}
		s = &scan{settings: settings, version: v, done: make(chan struct{})}
		queue := c.queue
		if v.Size > smallFileSize {
			queue = c.largeQueue
		}
		select {
		case queue <- s:
			c.scans[id] = s
		default:
			return nil
		}
	}
	if bySender {
		s.senders++
	}
	return s
}

// wait returns the verdict on a version, or linktypes.ErrBeingChecked if ctx ends first.
func (c *Checker) wait(ctx context.Context, settings orgsettings.DLP, v Version, bySender bool) (verdict, error) {
	if known, ok, err := c.lookUp(settings, v); ok || err != nil {
		return known, err
	}
	s := c.begin(settings, v, bySender)
	if s == nil {
		return verdict{}, linktypes.ErrBeingChecked
	}
	select {
	case <-s.done:
	case <-ctx.Done():
	case <-c.Lifecycle.Context().Done():
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if bySender {
		s.senders--
	}
	if s.finished.IsZero() {
		return verdict{}, linktypes.ErrBeingChecked
	}
	return s.verdict, s.err
}

func (c *Checker) lookUp(settings orgsettings.DLP, v Version) (known verdict, ok bool, err error) {
	err = c.ledger.View(func(tx *replication.Tx) error {
		known, ok, err = c.verdictOn(tx, settings, v)
		return err
	})
	return known, ok, err
}

func (c *Checker) work(ctx context.Context, queue <-chan *scan) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case s := <-queue:
			c.run(ctx, s)
		}
	}
}

func (c *Checker) run(ctx context.Context, s *scan) {
	result, wasKnown, err := c.lookUp(s.settings, s.version) // another node may have been faster
	if err == nil && !wasKnown {
		err = lifecycle.Contain(ctx, c.Log, "DLP scan", func() (err error) {
			result, err = c.scanVersion(ctx, s)
			return err
		})
	}

	if err != nil && ctx.Err() == nil {
		c.Log.WarnContext(ctx, "cannot check a file for data loss prevention", "file", s.version.File, "err", err)
	}

	c.mu.Lock()
	s.verdict = result
	s.err = err
	s.finished = time.Now()
	isNew := err == nil && !wasKnown
	s.notify = isNew && !result.Passed && s.senders == 0 // a sender who is waiting gets the reason, and audits the refusal
	c.mu.Unlock()
	if s.notify || isNew && result.Passed {
		c.audit(s.version.describe(auditchain.Event{}), result)
	}
	close(s.done)
	lifecycle.Wake(c.scanFinished)
}

func (c *Checker) scanVersion(ctx context.Context, s *scan) (verdict, error) {
	v := s.version
	ctx, cancel := context.WithTimeoutCause(ctx, 2*icap.ScanTime(v.Size), errors.New("the scan took too long"))
	defer cancel()
	key, err := v.Key()
	if err != nil {
		return verdict{}, notChecked(err)
	}
	content, err := c.Blobs.OpenFile(ctx, v.Root, key)
	if err != nil {
		return verdict{}, notChecked(err)
	}
	defer content.Close()
	return c.submit(ctx, s.settings, icap.File{Name: v.Name, User: string(v.Sender), Size: v.Size, Content: content}, content)
}

// storeVerdicts moves the finished scans from memory to the ledger. Requests do not wait for that, so they need no quorum.
func (c *Checker) storeVerdicts(ctx context.Context) error {
	c.mu.Lock()
	maps.DeleteFunc(c.scans, func(_ scanID, s *scan) bool { return s.err != nil && time.Since(s.finished) > retryDelay })
	scans := slices.DeleteFunc(slices.Collect(maps.Values(c.scans)), func(s *scan) bool { return s.finished.IsZero() || s.err != nil })
	c.mu.Unlock()

	now := c.Now()
	for batch := range slices.Chunk(scans, storeBatchSize) {
		err := c.ledger.Update(ctx, func(tx *replication.Tx) error {
			settings, err := orgsettings.LoadDLP(tx)
			for _, s := range batch {
				if s.verdict.Revision == settings.Revision {
					s.record(tx, now)
				}
			}
			return err
		})
		if err != nil {
			return err
		}
		c.mu.Lock()
		for _, s := range batch {
			delete(c.scans, idOf(s.settings, s.version))
		}
		c.mu.Unlock()
	}
	return nil
}

// record stores a verdict, unless another node has stored a block.
func (s *scan) record(tx *replication.Tx, now time.Time) {
	v := s.version
	var stored verdict
	if _, err := records.Get(tx, v.key(verdictPrefix), &stored); err == nil && stored.Revision == s.verdict.Revision && !stored.Passed {
		return
	}
	records.Put(tx, v.key(verdictPrefix), s.verdict)
	if !s.verdict.Passed {
		records.Put(tx, v.key(blockPrefix), Block{
			Account: v.Account, Sender: v.Sender, Name: v.Name, File: v.File,
			Reason: s.verdict.Reason, At: now, Revision: s.verdict.Revision, IsKnown: !s.notify,
		})
	}
}
