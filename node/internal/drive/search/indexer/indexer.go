// Package indexer keeps a node's text index up to date with the newest version of every file.
package indexer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/dht"
	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/node/internal/cluster"
	"github.com/valise-mail/valise/node/internal/drive/search/extract"
	"github.com/valise-mail/valise/node/internal/drive/search/textindex"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/node/internal/storage/blobs"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/replication/copies"
)

// An Indexer has one job for the files that have just changed, and one that scans for all others. A backlog therefore
// does not delay a new file.
type Indexer struct {
	Cluster    *cluster.Cluster
	Blobs      *blobs.Service
	Dir        string
	Disabled   bool
	LowOnSpace func() bool
	// CountMessages returns the number of messages that this node has relayed.
	CountMessages func() int64

	Index textindex.Index

	changed, scanDue chan struct{}
	addedByScans     atomic.Int64
	timeouts         timeouts

	mu     sync.Mutex
	recent []change // retries first, and the newest last
}

// A change is the ledger key of an entry to look at.
type change struct {
	key      []byte
	attempts int
}

const (
	maxRecent   = 500 // more are left to the scan
	maxAttempts = 20  // likewise; another node may not have read the document yet
	pageSize    = 250 // entries per ledger view
)

// Init prepares the index without reading it. It must precede garbage collection.
func (x *Indexer) Init(context.Context) error {
	x.changed, x.scanDue = make(chan struct{}, 1), make(chan struct{}, 1)
	x.Index = textindex.Index{
		FS: x.Cluster.FS, Dir: x.Dir, Secret: x.Cluster.Identity.Key.Seed(), Exists: x.shouldKeep,
		OnLoss: func(err error) {
			x.Cluster.Log.Info("rebuilding a part of the search index", "err", err.Error()) // without a stack trace
			signal(x.scanDue)
		},
	}
	return nil
}

// Start starts the jobs.
func (x *Indexer) Start(context.Context) error {
	jobs := x.Cluster.Lifecycle
	if x.Disabled {
		jobs.StartJob(lifecycle.Job{
			Name: "delete the search index", AtStart: true, Retry: backoff.Policy{First: time.Hour}, Run: x.Prune,
			Failure: "cannot delete the search index",
		})
		return nil
	}

	x.Cluster.Net.Bulk().Handle(protocolName, dht.Member, x.serve)
	jobs.Start("watch files for indexing", x.watch)
	jobs.StartJob(lifecycle.Job{
		Name: "index new files", Wake: x.changed, Run: x.indexRecent, Retry: backoff.Policy{First: time.Minute},
		Cooldown: func(time.Duration) time.Duration { return time.Second },
		Failure:  "cannot update the search index", Level: slog.LevelInfo,
	})

	// The first scan waits until the watch is running, and the other nodes are connected.
	delay, wasFutile := time.Second, false
	jobs.StartJob(lifecycle.Job{
		Name: "index existing files", Failure: "cannot update the search index", Level: slog.LevelInfo,
		Cooldown: func(took time.Duration) time.Duration {
			if wasFutile {
				return min(20*took, time.Hour)
			}
			return min(took, 5*time.Second)
		},
		Wait: func(ctx context.Context) bool {
			select {
			case <-time.After(delay):
			case <-x.scanDue:
				delay = time.Second
			case <-ctx.Done():
			}
			return ctx.Err() == nil
		},
		Run: func(ctx context.Context) error {
			before := x.addedByScans.Load()
			isComplete, err := x.Scan(ctx)
			wasFutile = !isComplete && x.addedByScans.Load() == before
			if delay = min(2*delay, time.Hour); isComplete {
				delay = 24 * time.Hour
			}
			return err
		},
	})
	return nil
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// IsEnabled reports whether this node indexes contents. A witness must not store any.
func (x *Indexer) IsEnabled() bool {
	self, _ := x.Cluster.Members.Find(x.Cluster.Identity.ID)
	return !x.Disabled && !self.Witness
}

// Prune erases the text of deleted content.
func (x *Indexer) Prune(ctx context.Context) error {
	if err := x.Index.Prune(ctx); err != nil {
		return fmt.Errorf("prune the search index: %w", err)
	}
	return nil
}

func (x *Indexer) shouldKeep(root []byte) (exists bool, err error) {
	id, err := cid.Cast(root)
	if err != nil || !x.IsEnabled() {
		return false, err
	}
	err = x.Cluster.Ledger.View(func(tx *replication.Tx) error {
		exists = copies.Recorded(tx, id)
		return nil
	})
	return exists, err
}

// KeyOf returns an entry's key in the index. The format of a folder is extract.Unsupported.
func KeyOf(e drivetree.Entry) textindex.Key {
	if e.Folder {
		return textindex.Key{}
	}
	return textindex.Key{Root: e.Root, Format: extract.FormatOf(e.Name)}
}

// isDocument rejects most other entries without decoding them, since an entry's key ends in its name.
func isDocument(key []byte) bool { return extract.FormatOf(string(key)) != extract.Unsupported }

func (x *Indexer) watch(ctx context.Context) error {
	for key, err := range x.Cluster.Ledger.Touched(ctx, drivetree.EntryPrefix()) {
		if err != nil {
			return cluster.WatchEnded(ctx, err)
		}
		if key == nil {
			signal(x.scanDue)
		} else if isDocument(key) {
			x.enqueue(change{key: key})
		}
	}
	return nil
}

func (x *Indexer) enqueue(c change) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if c.attempts == maxAttempts {
		signal(x.scanDue)
		return
	}
	if c.attempts == 0 {
		x.recent = append(x.recent, c)
	} else {
		x.recent = slices.Insert(x.recent, 0, c)
	}
	if len(x.recent) > maxRecent {
		x.recent = x.recent[1:]
		signal(x.scanDue)
	}
	signal(x.changed)
}

// takeNewest removes a few changes from the queue.
func (x *Indexer) takeNewest() []change {
	x.mu.Lock()
	defer x.mu.Unlock()
	rest := max(0, len(x.recent)-8)
	taken := x.recent[rest:]
	x.recent = x.recent[:rest:rest]
	return taken
}

func (x *Indexer) indexRecent(ctx context.Context) error {
	b, err := x.newBatch()
	for start := time.Now(); err == nil && x.IsEnabled(); {
		if time.Since(start) > flushInterval { // give the postponed files their turn
			signal(x.changed)
			break
		}
		changes := x.takeNewest()
		if len(changes) == 0 {
			break
		}
		var tasks []task
		err = x.Cluster.Ledger.View(func(tx *replication.Tx) error {
			for _, c := range changes {
				if value, exists := tx.Get(c.key); exists {
					tasks = x.appendTask(tasks, tx, c, value)
				}
			}
			return nil
		})
		err = errors.Join(err, b.process(ctx, tasks))
	}
	if err = errors.Join(err, b.flush()); err != nil {
		signal(x.scanDue)
	}
	for _, c := range b.postponed {
		x.enqueue(change{c.key, c.attempts + 1})
	}
	return err
}

// Scan indexes every file that is missing, and reports whether none had to be postponed.
func (x *Indexer) Scan(ctx context.Context) (isComplete bool, err error) {
	b, err := x.newBatch()
	isComplete = x.IsEnabled()
	for from := drivetree.EntryPrefix(); from != nil && err == nil && x.IsEnabled(); {
		var tasks []task
		err = x.Cluster.Ledger.View(func(tx *replication.Tx) error {
			entries, count := tx.Scan(from, replication.PrefixEnd(drivetree.EntryPrefix())), 0
			from = nil
			for key, value := range entries {
				if count++; count > pageSize {
					from = key
					break
				}
				if isDocument(key) {
					tasks = x.appendTask(tasks, tx, change{key: key}, value)
				}
			}
			return nil
		})
		err = errors.Join(err, b.process(ctx, tasks))
		isComplete = isComplete && len(b.postponed) == 0
		b.postponed = nil
	}
	err = errors.Join(err, b.flush())
	x.addedByScans.Add(b.added)
	return isComplete && err == nil, err
}
