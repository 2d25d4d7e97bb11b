package foldersync

import (
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
)

// This file decides when files that are missing from the local folder are deleted in the drive too. Deletions wait
// briefly, because a missing file may have been moved, and a mass deletion waits for the user's confirmation.

const (
	deletionSettleTime = time.Second      // after the last deletion, to detect moves and let rm -r finish
	maxDeletionDelay   = 30 * time.Second // while deletions keep coming
	// A mass deletion needs confirmation. It is massDeletionFiles deletions without a minute's break, or half of the
	// synced folder if that is at least minMassDeletionFiles.
	massDeletionFiles    = 1000
	minMassDeletionFiles = 20
)

// deletions tracks the local deletions that are being propagated to the drive.
type deletions struct {
	burstStart  time.Time // when the current burst began
	recentCount int       // files recently deleted without confirmation
	lastSentAt  time.Time
}

// needsConfirmation reports whether the pending deletions amount to a mass deletion.
func (e *engine) needsConfirmation() bool {
	// Approved is the number of deletions that the user has already confirmed.
	unconfirmed := e.Count[missingFiles] - e.Approved
	// e.Files counts the local files that remain, so reaching it means that half of the folder was deleted.
	threshold := min(massDeletionFiles, max(minMassDeletionFiles, e.Files))
	return unconfirmed > 0 && unconfirmed+e.deletions.recentCount >= threshold
}

// countDeleted records that files were deleted in the drive. It uses up the confirmed deletions first.
func (e *engine) countDeleted(files int) {
	if files > e.Approved {
		e.deletions.recentCount += files - e.Approved
		e.deletions.lastSentAt = time.Now()
	}
	e.Approved = max(0, e.Approved-files)
}

// reviewDeletions updates the deletion counters in each round, before planning.
func (e *engine) reviewDeletions() {
	d := &e.deletions
	e.Approved = min(e.Approved, e.Count[missingFiles])
	if !e.needsConfirmation() && time.Since(d.lastSentAt) > time.Minute {
		d.recentCount = 0
	}

	// End the current burst after a quiet period or at its maximum length. A recent deletion starts a new one.
	quiet := time.Since(e.scanner.lastDeletion) > deletionSettleTime
	tooLong := time.Since(d.burstStart) > maxDeletionDelay+deletionSettleTime
	if quiet || tooLong {
		d.burstStart = time.Time{}
	}
	if d.burstStart.IsZero() && !quiet {
		d.burstStart = e.scanner.lastDeletion
	}
}

// burstEnd returns when the deletions so far stop waiting for further ones.
func (e *engine) burstEnd() time.Time {
	quiet := e.scanner.lastDeletion.Add(e.scaled(deletionSettleTime))
	return earliest(quiet, e.deletions.burstStart.Add(maxDeletionDelay))
}

// needsPollForDeletions reports whether missing files may have moved to a folder without a watch.
func (e *engine) needsPollForDeletions() bool {
	return len(e.scanner.polled) > 0 && e.scanner.lastDeletion.After(e.polledAt)
}

// pollTime returns when the folders without a watch are next scanned.
func (e *engine) pollTime() time.Time {
	if e.needsPollForDeletions() {
		return earliest(e.nextPoll, e.burstEnd())
	}
	return e.nextPoll
}

// shouldDeferDeletions reports whether missing files may still reappear, for example because they were moved.
func (e *engine) shouldDeferDeletions() bool {
	return len(e.scanner.pendingScans) > 0 || time.Now().Before(e.burstEnd()) || e.needsPollForDeletions()
}

// restoreMissing cancels all pending deletions, so that the files are downloaded again.
func (e *engine) restoreMissing() {
	for _, id := range e.listAll(unsettled) {
		if item := e.Get(id); item.DeletedLocally() {
			reconcile.Record(e, reconcile.Step{Kind: reconcile.Keep, Item: id})
			e.checkpoint()
		}
	}
}
