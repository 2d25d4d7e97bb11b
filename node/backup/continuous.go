package backup

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/schema"
	"github.com/valise-mail/valise/internal/netio/objectstore"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/replication"
)

// This file decides when the ledger's changes and their content are written to the scheduled target. See DESIGN.md.

const (
	// MaxLag is how far a target that keeps up is behind at most.
	MaxLag = 30 * time.Second

	// The pauses between the starts of two change sets. In a bucket, each costs about four requests until it is pruned.
	folderInterval = 10 * time.Second
	bucketInterval = 20 * time.Second

	// hurryMargin is how long before MaxLag the writer starts to use all cores, which delays mail.
	hurryMargin = 3 * time.Second

	maxRetryIntervals = 3       // between two attempts
	checkIntervals    = 45      // between two checks of the earlier change sets
	maxRecordedKeys   = 500_000 // beyond that, the whole ledger is compared with the target
	changesScratchDir = "scratch-changes"
)

// continuous is the state that the writer of change sets shares with runs and status queries.
type continuous struct {
	once        sync.Once
	incarnation string

	starting sync.Mutex // held while the recorder is started or stopped
	// writing is held while a change set is written, and while a run needs the writer to be idle.
	writing   sync.Mutex
	lastWrite time.Time // the start of the last attempt; guarded by writing

	mu         sync.Mutex // guards the fields below
	recorder   *replication.Recorder
	unsaved    time.Time            // when the oldest change was made that no snapshot has; zero if there is none
	inFlight   time.Time            // likewise for the change set that is being written
	through    uint64               // the ledger index of the target's latest complete state
	written    backupformat.Changes // since the newest generation
	failure    error
	isRetrying bool // the last attempt failed, possibly without a failure to report
	mustReload bool // a generation has been published
	isAwaited  bool // a caller is waiting for the next change set
}

func (c *continuous) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

// id returns backup.Config.Incarnation.
func (c *continuous) id() string {
	c.once.Do(func() { c.incarnation = rand.Text() })
	return c.incarnation
}

// startRecording does nothing if the changes are being recorded already. It must precede the first generation's snapshot,
// or the first change set has to compare the whole ledger.
func (b *Backups) startRecording() {
	c := &b.changes
	c.starting.Lock()
	defer c.starting.Unlock()
	if c.recorder != nil {
		return
	}
	recorder := b.Cluster.Ledger.Record(maxRecordedKeys, func(key []byte, _ bool) bool {
		if !isInChangeSets(key) {
			return false
		}
		if !schema.IsHousekeeping(key) {
			c.noteUnsaved(time.Now())
		}
		return true
	})
	c.update(func() { c.recorder = recorder })
	c.noteUnsaved(time.Now()) // the target may lack the changes from before
}

func (b *Backups) stopRecording() {
	c := &b.changes
	c.starting.Lock()
	defer c.starting.Unlock()
	if c.recorder == nil {
		return
	}
	c.recorder.Close()
	c.update(func() {
		c.recorder = nil
		c.unsaved = time.Time{}
		c.through = 0
		c.written = backupformat.Changes{}
		c.failure = nil
	})
}

func (c *continuous) noteUnsaved(at time.Time) {
	c.update(func() {
		if c.unsaved.IsZero() || at.Before(c.unsaved) {
			c.unsaved = at
		}
	})
}

// coordinate prepares a run to the scheduled target. It waits for the current change set, whose content the run can then
// reuse. If the target is still behind, the run catches up alone, because both would upload the same content.
func (b *Backups) coordinate(ctx context.Context, cfg *backupformat.Config) (release func()) {
	c := &b.changes
	b.startRecording()
	lock := func() {
		defer lifecycle.Pause(ctx)()
		c.writing.Lock()
	}
	lock()
	started := time.Now()
	isAlone := b.ChangesStatus().Lag > MaxLag
	if !isAlone {
		c.writing.Unlock()
	}

	cfg.Incarnation = c.id()
	if !isAlone {
		cfg.AwaitChanges = func() { b.flushChanges(ctx) }
	}
	cfg.Publish = func(publish func() error) error {
		if !isAlone {
			lock()
		}
		defer c.writing.Unlock()
		isAlone = false
		c.update(func() { c.mustReload = true })
		if c.lastWrite.After(started) { // confirm that the latest change sets continue this generation too
			c.noteUnsaved(time.Now())
		}
		return publish()
	}
	return func() {
		if isAlone {
			c.writing.Unlock()
		}
	}
}

// flushChanges returns once the target has the changes up to now, or the writer makes no headway.
func (b *Backups) flushChanges(ctx context.Context) {
	const poll, startTimeout = 20 * time.Millisecond, 2 * time.Second
	defer lifecycle.Pause(ctx)()
	c, start := &b.changes, time.Now()
	lastActive := start
	for b.mayWriteChanges(b.Plan()) && time.Since(lastActive) < startTimeout {
		var isDone bool
		c.update(func() {
			isPending := !c.unsaved.IsZero() && c.unsaved.Before(start)
			isWriting := !c.inFlight.IsZero() && c.inFlight.Before(start)
			if isWriting {
				lastActive = time.Now()
			}
			isDone = c.isRetrying || !isPending && !isWriting
			c.isAwaited = c.isAwaited || isPending
		})
		if isDone || !lifecycle.Sleep(ctx, poll) {
			return
		}
	}
}

// runChanges writes change sets to the plan's target until ctx is done.
func (s *Schedule) runChanges(ctx context.Context) error {
	b := s.Backups
	defer b.stopRecording()
	for lifecycle.Sleep(ctx, s.changesTick()) {
		plan := s.Plan()
		if plan.Dir == "" || b.Cluster.File.Trial != nil {
			b.stopRecording()
			continue
		}
		b.startRecording()
		if !b.mayWriteChanges(plan) {
			continue
		}
		if err := s.followChanges(ctx, plan); err != nil && ctx.Err() == nil {
			b.noteChangesResult(ctx, err)
			lifecycle.Sleep(ctx, folderInterval)
		}
	}
	return nil
}

func (s *Schedule) changesTick() time.Duration {
	return s.Backups.Cluster.Interval(500*time.Millisecond, 50*time.Millisecond)
}

// mayWriteChanges reports whether the journal's writer has found that the target is this cluster's, and that it shows no
// rollback. Otherwise older states would supersede newer ones.
func (b *Backups) mayWriteChanges(plan Plan) bool {
	location, err := CanonicalLocation(plan.Dir)
	return err == nil && b.followedTarget.Load() == b.following(location) && b.Cluster.RollbackGate().IsVerified()
}

// followChanges returns nil when ctx ends, or the plan's target or the cluster's history changes.
func (s *Schedule) followChanges(ctx context.Context, plan Plan) error {
	const stopGrace = 5 * time.Second // for the last change set
	b := s.Backups
	writeCtx, stopWriting := b.Lifecycle.WithGrace(ctx, stopGrace)
	defer stopWriting()
	marker, err := b.loadRestored()
	if err != nil {
		return err
	}
	target, err := b.openTarget(writeCtx, b.Cluster.FS, plan.Dir)
	if err != nil {
		return err
	}
	defer target.Close()

	if _, err := b.locateTarget(ctx, target); err != nil {
		return err
	}

	src := &changeSource{source: &source{backups: b, target: target}, history: marker.At}
	cfg := backupformat.Config{
		Target: target, Cluster: b.Cluster.File.Cluster, Restored: marker.At, Incarnation: b.changes.id(),
		ScratchFS: b.Cluster.FS, Scratch: b.Cluster.FS.PathJoin(b.Cluster.Dir, changesScratchDir),
	}
	b.changes.noteUnsaved(time.Now()) // this target may be another one
	defer b.changes.update(func() { b.changes.written = backupformat.Changes{} })
	return backupformat.Follow(cfg, src, func(follower *backupformat.Follower) error {
		w := &changeWriter{backups: b, source: src, follower: follower, interval: folderInterval}
		if objectstore.IsURL(plan.Dir) {
			w.interval = bucketInterval
		}
		w.interval = b.Cluster.Interval(w.interval, 200*time.Millisecond)

		mayWrite := true
		for lifecycle.Sleep(ctx, s.changesTick()) {
			if current := s.Plan(); current.Dir != plan.Dir || current.S3 != plan.S3 || b.remedies().historyStart != marker.At.Unix() {
				return nil
			}
			if mayWrite = b.mayWriteChanges(plan); mayWrite && w.isDue(ctx) {
				w.write(writeCtx)
			}
		}
		if mayWrite && b.ChangesStatus().Lag > 0 {
			b.changes.update(func() { b.changes.isAwaited = true })
			w.write(writeCtx)
		}
		return nil
	})
}
