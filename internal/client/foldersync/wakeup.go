package foldersync

import (
	"context"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
)

// This file alone decides when the engine runs its next round. It derives that from the pending work, so no step
// schedules a wake-up. Other goroutines call wakeUp when they have a result.

// rescanDelay precedes the observations that a failed step or a moving folder has made necessary.
const rescanDelay = 4 * debounceTime

// hasReadyWork reports whether the next round should start at once.
func (e *engine) hasReadyWork() bool {
	switch {
	case !e.isOnline():
		return false
	case e.onDemand.progressed:
		return true
	case e.onDemand.partial:
		return len(e.inFlight) == 0
	case !e.feed.isConsistent():
		return true
	case e.smallQueue.free == 0: // the next finished transfer wakes the engine
		return false
	}
	return len(e.touched) > 0 || e.needsPass() && !e.shouldDelayPass()
}

// needsPass reports whether an item may have a step that the last pass has not found.
func (e *engine) needsPass() bool {
	p := &e.pass
	return p.lastID != 0 || p.isNeeded || p.writesAtStart != e.writes
}

// An alarm finds the earliest of several times.
type alarm struct{ at time.Time }

func (a *alarm) set(t time.Time) {
	if a.at.IsZero() || t.Before(a.at) {
		a.at = t
	}
}

// setUnlessBefore is for work that can be overdue and still wait for something else.
func (a *alarm) setUnlessBefore(t, since time.Time) {
	if !t.Before(since) {
		a.set(t)
	}
}

func earliest(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// nextRound returns when pending work is next due. It returns the zero time if only an event can give the engine work.
func (e *engine) nextRound() time.Time {
	var next alarm
	unlessSeen := func(t time.Time) { next.setUnlessBefore(t, e.roundStarted) }
	if len(e.scanner.pendingScans) > 0 || e.isOnline() && e.feed.hasUnreadChanges {
		next.set(time.Now().Add(rescanDelay))
	}
	if len(e.scanner.polled) > 0 {
		next.set(e.pollTime())
	}
	if len(e.documents.lockFiles) > 0 {
		next.set(e.documents.nextReview)
	}
	if !e.locks.nextReview.IsZero() {
		next.set(e.locks.nextReview)
	}
	for _, due := range e.toSweep {
		next.set(due.Add(e.scaled(retireDelay) / 2)) // later, so that one round sweeps many files
	}
	if e.needsSave() {
		unlessSeen(e.saveTime())
	}
	unlessSeen(e.burstEnd())
	if e.Observer != nil && len(e.inFlight) > 0 { // to show the progress
		next.set(e.summarising.refreshedAt.Add(summaryInterval))
	}
	if !e.isOnline() {
		next.set(latest(e.offline.until, e.roundStarted))
		return next.at
	}

	unlessSeen(e.nextPass())
	for _, id := range e.failedItems() {
		f, _ := e.failureOf(id)
		unlessSeen(f.until)
		unlessSeen(e.failedMatches[id].until)
	}
	if e.canPlan() && e.needsOfflineSearch() {
		next.set(latest(e.kept.nextSearch, e.roundStarted))
	}
	for _, notBefore := range e.unfinishedUploads {
		unlessSeen(notBefore)
	}
	for _, p := range e.prefetching.active {
		unlessSeen(p.expires)
	}
	for _, request := range e.feed.unconfirmed.requests {
		unlessSeen(request.failedAt.Add(e.scaled(lateCommitTime)))
	}
	return next.at
}

// nextPass returns when the unsettled items must be planned again, or the zero time.
func (e *engine) nextPass() time.Time {
	now := time.Now()
	isDue := e.needsPass()
	var next alarm
	consider := func(t time.Time) {
		// A pass can span several rounds, so it may have skipped an item whose time has come since.
		isDue = isDue || t.After(e.pass.startedAt) && t.Before(now)
		next.setUnlessBefore(t, now)
	}
	consider(e.burstEnd())
	afterInterval := e.afterPassInterval()
	for _, d := range e.delays {
		if d.rejected && d.until.After(e.pass.startedAt) && d.until.Before(afterInterval) { // there may be thousands
			d.until = afterInterval
		}
		consider(d.until)
	}

	switch {
	case !isDue || !e.canPlan() || e.smallQueue.free == 0:
	case e.shouldDelayPass():
		next.set(afterInterval)
	default:
		return now
	}
	return next.at
}

func (e *engine) wakeUp() { lifecycle.Wake(e.wakeup) }

// wait blocks until there is a reason for another round.
func (e *engine) wait(ctx context.Context) {
	if e.isOnline() && !e.longPolling.Swap(true) {
		cursor, uploads, locks := e.Cursor, e.prefetching.listed, e.locks.pollPosition()
		e.workers.Go(func() { e.longPoll(ctx, cursor, uploads, locks) })
	}

	var timer <-chan time.Time
	if at := e.nextRound(); !at.IsZero() {
		timer = time.After(max(time.Until(at), debounceTime))
	}
	select {
	case <-ctx.Done():
	case <-timer:
	case <-e.wakeup:
	case <-e.control.queued:
	case <-e.scanner.watcher.Ready:
		time.Sleep(debounceTime)
	}
	// A signal that arrives during a round stays in its channel, so every event is followed by a whole pass.
	e.pass.isNeeded = true

	if len(e.inFlight) > 2*maxSmallRunning { // the workers are saturated, so batch their results
		time.Sleep(4 * debounceTime)
	}
}
