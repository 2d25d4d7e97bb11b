package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/replication"
)

// A changeWriter paces the change sets for one target.
type changeWriter struct {
	backups  *Backups
	source   *changeSource
	follower *backupformat.Follower
	interval time.Duration

	started time.Time           // the last attempt
	checked time.Time           // the last call of checkChanges
	audited time.Time           // the last attempt or search for audit events, by the cluster's clock
	delay   time.Duration       // after a failure; otherwise 0
	latest  backupformat.Header // of the target
}

func (w *changeWriter) isDue(ctx context.Context) bool {
	b, c := w.backups, &w.backups.changes
	if now := b.Cluster.Clock(); now.Sub(w.audited).Abs() >= auditPause && b.RequestAuditChanges(ctx) == nil {
		w.audited = now
	}
	var recorder *replication.Recorder
	var isReloading bool
	c.update(func() {
		recorder = c.recorder
		isReloading = c.mustReload
	})
	if !recorder.Knows(w.latest.Index) || !isReloading && b.hasLaterGeneration(w.latest) { // from another node
		c.noteUnsaved(time.Now())
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	isAwaited := c.isAwaited && w.delay == 0
	return !c.unsaved.IsZero() && (isAwaited || time.Since(w.started) >= max(w.interval, w.delay))
}

// write appends one change set, unless a run needs the writer to be idle.
func (w *changeWriter) write(ctx context.Context) {
	b, c := w.backups, &w.backups.changes
	if !c.writing.TryLock() {
		return
	}
	defer c.writing.Unlock()
	c.lastWrite = time.Now()
	if time.Since(w.checked) > checkIntervals*w.interval {
		w.checked = time.Now()
		b.checkChanges(ctx, w.source.target)
	}
	var mustReload bool
	c.update(func() {
		w.follower.HurryAfter(c.unsaved.Add(MaxLag - hurryMargin))
		if c.isAwaited {
			w.follower.HurryAfter(time.Time{})
		}
		mustReload = c.mustReload
		w.source.recorder = c.recorder
		c.inFlight = c.unsaved
		c.unsaved = time.Time{}
		c.mustReload = false
		c.isAwaited = false
	})
	if mustReload || b.hasLaterGeneration(w.latest) {
		w.follower.Reload()
	}

	w.started = time.Now()
	w.audited = b.Cluster.Clock()
	b.countAttempt(ctx)
	var latest backupformat.Header
	err := lifecycle.Contain(ctx, b.Cluster.Log, "continuous backup", func() (err error) {
		latest, err = w.follower.Append(ctx)
		return err
	})
	if err == nil {
		w.source.recorder.Forget(latest.Index)
		w.latest = latest
		w.delay = 0
	} else {
		w.delay = min(max(2*w.delay, w.interval), maxRetryIntervals*w.interval)
	}
	c.update(func() {
		c.isRetrying = err != nil
		if err == nil && latest.MissingBlocks == 0 && !c.mustReload {
			c.through = latest.Index
		}
		if err == nil {
			c.written = w.follower.Changes()
		} else if !c.inFlight.IsZero() {
			c.unsaved = c.inFlight
		}
		c.inFlight = time.Time{}
	})
	b.noteChangesResult(ctx, err)
}

func (b *Backups) noteChangesResult(ctx context.Context, err error) {
	if errors.Is(err, backupformat.ErrNoGeneration) { // the schedule writes one within a minute, and reports its own failure
		err = nil
	}
	if err != nil {
		err = Hint(fmt.Errorf("write the latest changes: %w", err))
	}
	var previous error
	b.changes.update(func() {
		previous = b.changes.failure
		b.changes.failure = err
	})
	if err == nil && previous != nil {
		b.watch.recoveries.Add(1)
	}
	if err != nil && previous == nil && ctx.Err() == nil {
		b.Cluster.Log.WarnContext(ctx, "cannot write the latest changes to the backup; retrying", "err", err)
	}
}

// checkChanges makes the writer start again from the last intact change set, if the target has lost one.
func (b *Backups) checkChanges(ctx context.Context, target *backupformat.Target) {
	c := &b.changes
	var written backupformat.Changes
	c.update(func() { written = c.written })
	err := target.CheckChanges(written)
	if !errors.Is(err, backupformat.ErrDamaged) { // the writer reports an unreachable target
		return
	}
	b.noteChangesResult(ctx, errhint.Add(err, "the node writes the changes again by itself; check the disk of the target"))
	c.update(func() {
		c.written = backupformat.Changes{}
		c.through = 0
		c.mustReload = true
		c.isAwaited = true
	})
	c.noteUnsaved(time.Now().Add(-max(0, b.Cluster.Now().Sub(written.Generation.At))))
}
