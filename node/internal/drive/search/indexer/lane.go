package indexer

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/node/internal/drive/search/extract"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/replication"
)

// A lane runs one extract.Pass. It has one job for the files that have just changed, and one that scans for all others, so
// that a backlog does not delay a new file.
type lane struct {
	*Indexer
	pass extract.Pass

	changed, scanDue chan struct{}
	addedByScans     atomic.Int64
	working          atomic.Int32 // jobs that are reading documents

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

func (l *lane) start() {
	jobs := l.Cluster.Lifecycle
	subject := [...]string{extract.Direct: "files", extract.Conversion: "files with converters", extract.Recognition: "scans"}[l.pass]
	jobs.StartJob(lifecycle.Job{
		Name: "index new " + subject, Wake: l.changed, Run: l.indexRecent, Retry: backoff.Policy{First: time.Minute},
		Cooldown: func(time.Duration) time.Duration { return time.Second },
		Failure:  "cannot update the search index", Level: slog.LevelInfo,
	})

	// The first scan waits until the watch is running, and the other nodes are connected.
	delay, wasFutile := time.Second, false
	jobs.StartJob(lifecycle.Job{
		Name: "index existing " + subject, Failure: "cannot update the search index", Level: slog.LevelInfo,
		Cooldown: func(took time.Duration) time.Duration {
			if wasFutile {
				return min(20*took, time.Hour)
			}
			return min(took, 5*time.Second)
		},
		Wait: func(ctx context.Context) bool {
			select {
			case <-time.After(delay):
			case <-l.scanDue:
				delay = time.Second
			case <-ctx.Done():
			}
			return ctx.Err() == nil
		},
		Run: func(ctx context.Context) error {
			before := l.addedByScans.Load()
			isComplete, err := l.scan(ctx)
			wasFutile = !isComplete && l.addedByScans.Load() == before
			if delay = min(2*delay, time.Hour); isComplete {
				delay = 24 * time.Hour
			}
			return err
		},
	})
}

func (l *lane) enqueue(c change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.attempts == maxAttempts {
		signal(l.scanDue)
		return
	}
	if c.attempts == 0 {
		l.recent = append(l.recent, c)
	} else {
		l.recent = slices.Insert(l.recent, 0, c)
	}
	if len(l.recent) > maxRecent {
		l.recent = l.recent[1:]
		signal(l.scanDue)
	}
	signal(l.changed)
}

// takeNewest removes a few changes from the queue.
func (l *lane) takeNewest() []change {
	l.mu.Lock()
	defer l.mu.Unlock()
	count := 8
	if l.pass != extract.Direct { // a newer file must not wait for several conversions
		count = 1
	}
	rest := max(0, len(l.recent)-count)
	taken := l.recent[rest:]
	l.recent = l.recent[:rest:rest]
	return taken
}

func (l *lane) indexRecent(ctx context.Context) error {
	b, err := l.newBatch()
	for start := time.Now(); err == nil && l.IsEnabled(); {
		if time.Since(start) > flushInterval { // give the postponed files their turn
			signal(l.changed)
			break
		}
		changes := l.takeNewest()
		if len(changes) == 0 {
			break
		}
		var tasks []task
		err = l.Cluster.Ledger.View(func(tx *replication.Tx) error {
			for _, c := range changes {
				if value, exists := tx.Get(c.key); exists {
					tasks = l.appendTask(tasks, tx, c, value)
				}
			}
			return nil
		})
		err = errors.Join(err, b.process(ctx, tasks))
	}
	if err = errors.Join(err, b.flush()); err != nil {
		signal(l.scanDue)
	}
	for _, c := range b.postponed {
		l.enqueue(change{c.key, c.attempts + 1})
	}
	return err
}

// scan indexes every file that is missing, and reports whether none had to be postponed.
func (l *lane) scan(ctx context.Context) (isComplete bool, err error) {
	b, err := l.newBatch()
	isComplete = l.IsEnabled()
	for from := drivetree.EntryPrefix(); from != nil && err == nil && l.IsEnabled(); {
		var tasks []task
		err = l.Cluster.Ledger.View(func(tx *replication.Tx) error {
			entries, count := tx.Scan(from, replication.PrefixEnd(drivetree.EntryPrefix())), 0
			from = nil
			for key, value := range entries {
				if count++; count > pageSize {
					from = key
					break
				}
				if first, _ := firstPass(key); first <= l.pass {
					tasks = l.appendTask(tasks, tx, change{key: key}, value)
				}
			}
			return nil
		})
		err = errors.Join(err, b.process(ctx, tasks))
		isComplete = isComplete && len(b.postponed) == 0
		b.postponed = nil
	}
	err = errors.Join(err, b.flush())
	l.addedByScans.Add(b.added)
	return isComplete && err == nil, err
}

// yield waits while the node is busy. The recognition of scans also waits for the other lanes.
func (b *batch) yield(ctx context.Context) error {
	for b.pass == extract.Recognition && b.lanes[extract.Direct].working.Load()+b.lanes[extract.Conversion].working.Load() > 0 {
		lifecycle.Progress(ctx)
		if !lifecycle.Sleep(ctx, time.Second) {
			break
		}
	}
	return b.pacer.pace(ctx)
}
