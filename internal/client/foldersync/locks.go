package foldersync

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/node/api"
)

// This file follows the drive's locks, and decides which files this computer locks and which are read-only here. Nothing
// waits for a lock: it prevents most conflicts, and the planner keeps both versions in the others.

const (
	lockReviewPause = 100 * time.Millisecond
	// offlineGrace is how long locked files stay read-only without a connection. The user must be able to work then.
	offlineGrace = time.Minute
	// maxLockPositionAge is half of the time for which the server can say what has changed.
	maxLockPositionAge = 30 * time.Minute
)

type fileLocks struct {
	listed       map[string]api.FileLock // by drive ID, as are the other maps
	position     lockPosition
	shareChanges int // counts the changes of shared folders, each of which invalidates the position

	wanted   map[string]itemID // the files that this computer keeps locked
	readOnly map[string]bool
	warned   map[string]bool // of the open documents
	shown    []api.FileLock  // other users' locks on the local files, with their paths; at most maxListed

	warnings map[lockID]func()              // each tells the user of a lock, once
	openedAt map[localfs.Identity]time.Time // of the read-only files in a synced folder; zero unless a reader is to be looked for

	keeper *lockKeeper
	marks  map[string]mark

	nextReview     time.Time // zero unless a review is pending
	reviewedAt     time.Time
	reviewedWrites int
	lastOnline     time.Time
	wasOffline     bool // in the previous round
}

// A lockPosition is api.LockChanges.Position with the time of its response, by the wall clock, which also runs while a laptop sleeps.
type lockPosition struct {
	value        uint64
	at           time.Time
	shareChanges int // when its poll began
}

// next returns the parameter for the next poll.
func (p lockPosition) next() uint64 {
	if time.Since(p.at).Abs() > maxLockPositionAge {
		return 0
	}
	return p.value
}

func (l *fileLocks) pollPosition() lockPosition {
	if l.position.shareChanges != l.shareChanges {
		return lockPosition{shareChanges: l.shareChanges}
	}
	return l.position
}

// apply records the result of a long poll.
func (l *fileLocks) apply(polled *pollResult) {
	if polled.Locks == nil {
		return
	}
	if polled.hasAllLocks {
		clear(l.listed)
	}
	for _, lock := range polled.Locks.Locks {
		l.listed[lock.File] = lock
		if lock.By == "" {
			delete(l.listed, lock.File)
		}
	}
	l.position = polled.lockPosition
	l.nextReview = time.Now()
}

func (l *fileLocks) isIdle() bool {
	return len(l.listed) == 0 && len(l.wanted) == 0 && len(l.readOnly) == 0 && len(l.warned) == 0 && len(l.marks) == 0
}

// othersLock returns the lock of another user on a file, if there is one.
func (l *fileLocks) othersLock(driveID string) (api.FileLock, bool) {
	lock, isLocked := l.listed[driveID]
	return lock, isLocked && !lock.Own
}

// reviewLocks runs after the open documents, the locks or any item have changed.
func (e *engine) reviewLocks() {
	l, now := &e.locks, time.Now()
	if e.isOnline() {
		l.lastOnline = now
	}
	hasReaders := e.noteReaders()
	hasNews := e.reviewDocuments() || hasReaders || e.writes != l.reviewedWrites || !e.isOnline() || l.wasOffline
	l.wasOffline = !e.isOnline()
	if l.isIdle() && len(e.documents.open) == 0 {
		l.nextReview = time.Time{}
		return
	}
	if !hasNews && l.nextReview.IsZero() {
		return
	}
	// A review must see all that the disk and the feed have reported, or it would end a lock before its last save.
	isBehind := len(e.scanner.pendingScans) > 0 || e.isOnline() && (e.feed.hasUnreadChanges || e.feed.localCopies != nil && !e.onDemand.partial)
	if pause := e.scaled(lockReviewPause); isBehind || now.Sub(l.reviewedAt) < pause {
		l.nextReview = now.Add(pause)
		return
	}

	l.nextReview, l.reviewedAt = time.Time{}, now
	e.warnOfOpenDocuments()
	e.chooseLocks()
	e.chooseReadOnly()
	l.reviewedWrites = e.writes
}

// isOutdated reports whether the drive has a version that has not arrived yet.
func (e *engine) isOutdated(item syncItem) bool {
	mayBeOwnUpload := e.inFlight[item.ID] != nil && e.inFlight[item.ID].step.Side == remote || item.SentHash != reconcile.Hash{}
	return item.Has(local) && item.Has(remote) && item.Synced.HasHash() && item.On[remote].Content != item.Synced.Content && !mayBeOwnUpload
}

// hasUnsentSave reports whether a file has changed here, or is in the middle of a save.
func (e *engine) hasUnsentSave(item syncItem) bool {
	return item.Has(remote) && (item.ClaimsName() || item.Has(local) && item.On[local].Content != item.Synced.Content)
}

// chooseLocks wants the lock of each open document, and keeps it until the last save has been uploaded.
func (e *engine) chooseLocks() {
	l := &e.locks
	plan := lockPlan{wanted: map[string]string{}, held: map[string]int64{}, shareChanges: l.shareChanges}
	for driveID, lock := range l.listed {
		if lease := l.keeper.leaseIn(lock); lease != 0 {
			plan.held[driveID] = lease
			l.wanted[driveID] = e.byDriveID(driveID).ID // it may be from before a restart
		}
	}
	maps.DeleteFunc(l.wanted, func(driveID string, id itemID) bool {
		return e.documents.open[driveID] == 0 && !e.hasUnsentSave(e.Get(id))
	})
	for driveID, id := range e.documents.open {
		l.wanted[driveID] = id
		if _, isLocked := l.othersLock(driveID); isLocked || plan.held[driveID] == 0 && e.isOutdated(e.Get(id)) {
			delete(l.wanted, driveID)
		}
	}
	for driveID, id := range l.wanted {
		plan.wanted[driveID] = e.displayPath(id)
	}
	l.keeper.update(plan)
}

// chooseReadOnly keeps a file read-only while another user has locked it, and then until their last save has arrived.
func (e *engine) chooseReadOnly() {
	l := &e.locks
	candidates := l.readOnly
	for driveID := range l.listed {
		if _, wasReadOnly := candidates[driveID]; !wasReadOnly {
			candidates[driveID] = false
		}
	}
	l.readOnly = map[string]bool{}
	l.shown = nil
	files := map[string]syncItem{}
	for _, driveID := range slices.Sorted(maps.Keys(candidates)) {
		item := e.byDriveID(driveID)
		lock, isLocked := l.othersLock(driveID)
		if !item.Has(local) || item.Folder || !isLocked && !(candidates[driveID] && e.isOutdated(item)) {
			continue
		}
		l.readOnly[driveID] = true
		files[driveID] = item
		if isLocked && len(l.shown) < maxListed {
			lock.Path = e.displayPath(item.ID)
			l.shown = append(l.shown, lock)
		}
	}
	slices.SortFunc(l.shown, func(a, b api.FileLock) int { return strings.Compare(a.Path, b.Path) })
	// A program that has the file open must be able to save, or the user would lose that work.
	maps.DeleteFunc(files, func(driveID string, _ syncItem) bool {
		return e.documents.open[driveID] != 0 || time.Since(l.lastOnline) > e.scaled(offlineGrace)
	})

	warnings := e.readOnlyWarnings(files)
	if e.Virtual != nil {
		e.Virtual.locked.Store(&warnings)
		return
	}
	if isComplete := e.updateMarks(files); !isComplete {
		l.nextReview = time.Now().Add(e.scaled(time.Second))
	}
	e.warnReaders(files, warnings)
}

// IsLocked reports whether a file of a mount is read-only because of another user's lock.
func (v *Virtual) IsLocked(file localfs.Identity) bool {
	locked := v.locked.Load()
	return locked != nil && (*locked)[file] != nil
}

// keepRefusedSave plans a conflict copy for a save that a lock has refused.
func (e *engine) keepRefusedSave(item syncItem) {
	if !item.Has(local) || !item.Has(remote) {
		return
	}
	if item.On[local].Hash != item.On[remote].Hash { // otherwise only its mode has changed
		e.locks.keeper.reportConflict(item.Drive.ID)
	}
	e.applyStateStep(reconcile.Step{Kind: reconcile.Split, Item: item.ID, Side: local}, item)
}
