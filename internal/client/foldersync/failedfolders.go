package foldersync

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
)

// This file keeps a folder that cannot be listed from stopping the others. Such a folder stays Unlisted, and is retried. Nothing
// is known about its contents, so no step is executed in it, and none that would take it along. The same goes for a local
// folder or file that cannot be compared with the drive (unmatched.go).

const (
	maxListingDelay       = 10 * time.Second
	delayPerFailedListing = 100 * time.Millisecond
	// failedTimeFactor limits the share of the engine's time that requests for one folder can waste.
	failedTimeFactor = 5
)

// A failure is the backoff state of a folder's listing, or of an item's match.
type failure struct {
	delay
	since time.Time
	isDue bool // it is being retried
}

// failures holds them by item.
type failures map[itemID]failure

// add records a failed attempt that began at a certain time.
func (all failures) add(id itemID, reason string, began time.Time, maxDelay time.Duration) {
	f, isRepeated := all[id]
	if !isRepeated {
		f.since = began
	}
	f.isDue = false
	f.reason = reason
	f.length = backoff.Policy{First: minRetryDelay, Max: maxDelay}.Next(f.length)
	pause := f.length
	if isRepeated {
		pause = max(pause, time.Duration(len(all)-1)*delayPerFailedListing, failedTimeFactor*time.Since(began))
	}
	f.until = time.Now().Add(pause)
	all[id] = f
}

// isPostponed reports whether an item has failed, and is not being retried.
func (all failures) isPostponed(id itemID) bool {
	f, hasFailed := all[id]
	return hasFailed && !f.isDue
}

// releaseDue lets the items be retried whose time has come.
func (all failures) releaseDue() {
	for id, f := range all {
		f.isDue = f.isDue || !time.Now().Before(f.until)
		all[id] = f
	}
}

// retryNow lets an item be retried, if it has failed.
func (all failures) retryNow(id itemID) {
	if f, hasFailed := all[id]; hasFailed {
		f.isDue = true
		all[id] = f
	}
}

// lastingError returns the failure as an error once it has lasted for retryPeriod, and nil before.
func (f failure) lastingError() error {
	if f.isDue || time.Since(f.since) < retryPeriod {
		return nil
	}
	return errors.New(f.reason)
}

// stopsEngine reports whether an error concerns the whole synced folder, whatever was requested.
func stopsEngine(ctx context.Context, err error) bool {
	return ctx.Err() != nil || errors.Is(err, errRolledBack) || errors.Is(err, errRulesChanged) || errors.Is(err, driveapi.ErrLoggedOut)
}

// hasFoldersToList reports whether any unlisted folder is not postponed.
func (f *feed) hasFoldersToList() bool {
	postponed := 0
	for id := range f.failedLists {
		if f.failedLists.isPostponed(id) && isUnlisted(f.Get(id)) {
			postponed++
		}
	}
	return f.Count[unlisted] > postponed
}

func isUnlisted(item syncItem) bool { return item.Drive.Unlisted && item.Has(remote) }

// nextToList returns up to limit unlisted folders that are not postponed.
func (f *feed) nextToList(limit int) []itemID {
	folders := slices.DeleteFunc(f.list(unlisted, 0, limit+len(f.failedLists)), f.failedLists.isPostponed)
	return folders[:min(len(folders), limit)]
}

// postponeListing handles the error of a folder's listing, and returns it if it concerns more than that folder. The feed is read
// next, which shows whether the folder is gone, or the whole server is unreachable.
func (f *feed) postponeListing(ctx context.Context, folder itemID, began time.Time, err error) error {
	f.hasUnreadChanges = true
	if folder == reconcile.Root || stopsEngine(ctx, err) {
		return err
	}
	_, isRepeated := f.failedLists[folder]
	if isRepeated && driveapi.IsGone(err) && f.isMissingFromParent(ctx, f.Get(folder)) {
		f.drop(folder, false /* unsure */)
		return nil
	}
	f.failedLists.add(folder, "its contents cannot be listed: "+errorReason(err), began, f.maxListingDelay)
	return nil
}

// isMissingFromParent confirms that a folder is gone although the feed has not said so. The state may have it from a server
// that reported a folder to users who could not open it.
func (f *feed) isMissingFromParent(ctx context.Context, folder syncItem) (isMissing bool) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	parent := f.Get(folder.On[remote].Parent).Drive.ID
	f.await(ctx, func() {
		for entry, err := range f.client.List(ctx, parent) {
			if err != nil || entry.ID == folder.Drive.ID {
				return
			}
		}
		isMissing = true
	})
	return isMissing
}

// forgetListed removes the failures of the folders that have been listed since, or are gone.
func (f *feed) forgetListed() {
	maps.DeleteFunc(f.failedLists, func(id itemID, _ failure) bool { return !isUnlisted(f.Get(id)) })
}

// doubtMoves is called when the feed has been read. An item that has moved to an unknown folder may be inside an unlisted one,
// so it is looked up before it counts as deleted.
func (f *feed) doubtMoves() {
	moved := f.movedAway
	f.movedAway = nil
	if f.Count[unlisted] == 0 {
		return
	}
	for _, id := range moved {
		if item := f.Get(id); item.Has(local) && !item.Has(remote) {
			f.changeSubtree(local, id, func(item *syncItem) {
				item.Drive.Unsure = item.Drive.Unsure || item.WasSynced() && !item.Has(remote)
			})
		}
	}
}

// addAncestors puts a folder into the remote tree if it is inside one that could not be listed.
func (f *feed) addAncestors(ctx context.Context, driveID string) error {
	if folder := f.byDriveID(driveID); driveID == "" || folder.Has(remote) || f.Count[unlisted] == 0 {
		return nil
	}
	entry, err := f.client.Stat(ctx, driveID, "")
	if driveapi.IsGone(err) {
		return nil
	}
	if err == nil && entry.Parent != driveID {
		err = f.addAncestors(ctx, entry.Parent)
	}
	if err == nil {
		f.applyEntry(entry, false /* isChange */)
	}
	return err
}

// failureOf returns the failure of one item.
func (e *engine) failureOf(id itemID) (f failure, hasFailed bool) {
	if f, hasFailed = e.feed.failedLists[id]; !hasFailed {
		f, hasFailed = e.failedMatches[id]
	}
	return f, hasFailed
}

// failedItems returns the items that have a failure.
func (e *engine) failedItems() []itemID {
	ids := slices.AppendSeq(slices.Collect(maps.Keys(e.feed.failedLists)), maps.Keys(e.failedMatches))
	slices.Sort(ids)
	return slices.Compact(ids)
}

func (e *engine) hasFailures() bool { return len(e.feed.failedLists)+len(e.failedMatches) > 0 }

// failureAround returns the failure of an item, or of a folder that it is in on either side, or was in when it was last synced.
func (e *engine) failureAround(id itemID) (f failure, hasFailed bool) {
	if !e.hasFailures() {
		return f, false
	}
	for _, start := range []itemID{id, e.Get(id).Synced.Parent} {
		for _, side := range []reconcile.Side{local, remote} {
			for ancestor := range e.ancestors(side, start) {
				if f, hasFailed = e.failureOf(ancestor); hasFailed {
					return f, true
				}
			}
		}
	}
	return f, false
}

// failureBelow returns the failure of a folder inside the one that a step would delete in the drive, or give other members.
func (e *engine) failureBelow(step reconcile.Step) (f failure, hasFailed bool) {
	item := e.Get(step.Item)
	isRecursive := step.Kind == reconcile.Delete || step.Kind == reconcile.Move && e.hasFailures() && e.crossesShares(item)
	if step.Side != remote || !item.Folder || !isRecursive {
		return f, false
	}
	for _, id := range e.failedItems() {
		if slices.Contains(slices.Collect(e.ancestors(remote, id)), item.ID) {
			return e.failureOf(id)
		}
	}
	return f, false
}

// reportFailures tells the user of the failures that last.
func (e *engine) reportFailures() {
	for _, id := range e.failedItems() {
		if f, _ := e.failureOf(id); f.length > time.Second && e.isOnline() {
			e.reportStuck(id, Failed, f.reason)
		}
	}
}
