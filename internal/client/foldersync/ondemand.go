package foldersync

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
)

// This file is the engine's side of a mount's first listing (firstlisting.go), which has two stages:
//  1. The remote tree is partial. Each round lists a few more pages, and creates the entries of requested folders. No
//     other step is executed, so nothing is uploaded, moved or deleted on the basis of a partial tree.
//  2. The remote tree is whole, and the engine plans as usual. Requested folders go first.

// retryPeriod is how long failures are retried before they are reported to the programs that wait for a folder.
const retryPeriod = 2 * time.Second

// onDemand is the engine's state for the first listing.
type onDemand struct {
	partial    bool                        // the first stage
	busy       bool                        // a request is new or making progress
	progressed bool                        // the last round has executed a step for a request
	lastOnline time.Time                   // the start of the last round that began online
	requested  map[*folderRequest][]itemID // each with the entries that its folder lacked when it was last checked
}

// takeFolderRequests accepts new requests. It runs before both sides are observed, so that the responses are current.
func (e *engine) takeFolderRequests() {
	if !e.Virtual.inFirstListing() {
		return
	}
	if e.isOnline() {
		e.onDemand.lastOnline = time.Now()
	}
	for _, r := range e.Virtual.listing.openRequests() {
		if missing, known := e.onDemand.requested[r]; r.wantsMore.Swap(false) || !known {
			e.onDemand.requested[r] = missing
			e.onDemand.busy = true
			e.offline.until = time.Time{} // the connection may be back
			e.feed.failedLists.retryNow(e.byIdentity(r.folder).ID)
		}
	}
}

// listIncrementally replaces catchUp in the first stage, and ends that stage. It leaves the remote tree consistent,
// apart from the folders that are still unlisted.
func (e *engine) listIncrementally(ctx context.Context) error {
	if err := e.feed.readAllChanges(ctx); err != nil {
		return err
	}
	if err := e.observeDisk(ctx, false /* force */); err != nil {
		return err
	}
	if e.Count[localNames] == 0 { // there is nothing to match
		e.Unmatched = false
	}

	// Local files that a lost or outdated state does not explain can only be matched with the whole tree.
	needsMatch := e.Unmatched || len(e.feed.localCopies) > 0 || e.hasIncluded()
	if needsMatch || len(e.Postponed) > 0 || !e.feed.hasFoldersToList() {
		e.onDemand.partial = false
		return e.save()
	}

	requested, others := e.foldersToList()
	if len(requested)+len(others) == 0 {
		return nil
	}
	if err := e.feed.listNextPages(ctx, requested, others); err != nil {
		return err
	}
	if err := e.feed.readAllChanges(ctx); err != nil {
		return err
	}
	e.feed.forgetListed()
	return e.saveIfChanged() // the listed folders now have indexes
}

// foldersToList returns unlisted folders. It returns none while the engine is only needed to create requested entries.
func (e *engine) foldersToList() (requested, others []itemID) {
	for r := range e.onDemand.requested {
		if folder := e.byIdentity(r.folder); isUnlisted(folder) && !e.feed.failedLists.isPostponed(folder.ID) {
			requested = append(requested, folder.ID)
		}
	}
	if len(requested) == 0 && e.onDemand.busy {
		return nil, nil
	}
	others = e.feed.nextToList(maxBatchLists)
	return requested, slices.DeleteFunc(others, func(id itemID) bool { return slices.Contains(requested, id) })
}

// serveFolderRequests works on the requested folders, and responds for those that are complete or have failed.
func (e *engine) serveFolderRequests(ctx context.Context) {
	writesBefore := e.writes
	for r := range e.onDemand.requested {
		complete, err := e.completeFolder(ctx, r)
		switch {
		case complete:
			// Save first. After a crash, a change to an entry that the state lacks would look like a conflict.
			if err = e.saveIfChanged(); err == nil {
				e.Virtual.MarkComplete(r.folder)
			}
		case err != nil:
		case !e.isOnline() && time.Since(e.onDemand.lastOnline) > retryPeriod:
			err = errors.New(e.offline.reason)
		default:
			continue
		}
		delete(e.onDemand.requested, r)
		e.Virtual.listing.respond(r, err)
	}

	if len(e.onDemand.requested) > 0 {
		e.Virtual.listing.notifyServed()
	}
	e.onDemand.progressed = e.writes != writesBefore
	e.onDemand.busy = e.onDemand.progressed || len(e.inFlight) > 0
}

func (e *engine) saveIfChanged() error {
	if e.unsaved == 0 {
		return e.err
	}
	return e.save()
}

// completeFolder starts the steps that a requested folder needs, and reports whether it needs none.
func (e *engine) completeFolder(ctx context.Context, r *folderRequest) (complete bool, err error) {
	folder := e.byIdentity(r.folder)
	f, hasFailed := e.failureOf(folder.ID)
	if !hasFailed && !folder.Has(remote) {
		f, hasFailed = e.failureAround(folder.ID)
	}
	switch {
	case e.Unmatched:
		return false, nil
	case hasFailed:
		return false, f.lastingError()
	case !folder.Has(remote):
		return e.completeLocalFolder(ctx, folder), nil
	case !folder.Has(local): // it was removed
		return true, nil
	case folder.Drive.Unlisted:
		return false, nil
	}

	missing := e.onDemand.requested[r]
	for len(missing) > 0 && !e.isMissing(missing[0]) {
		missing = missing[1:]
	}
	if len(missing) == 0 {
		missing = slices.DeleteFunc(e.allChildren(remote, folder.ID), func(id itemID) bool { return !e.isMissing(id) })
		// Save the listing before its files are created, so that they are recognised after a crash (outdated.go).
		if err := e.saveIfChanged(); err != nil {
			return false, err
		}
	}
	e.onDemand.requested[r] = missing

	if err := e.addWantedEntries(ctx, r, folder.ID); err != nil {
		return false, err
	}
	// The request fails only when nothing else can be created, since a program may be waiting for another entry.
	isProgressing := false
	for _, id := range missing[:min(len(missing), planBatchSize)] {
		if !e.isMissing(id) {
			continue
		}
		e.addEntry(ctx, id)
		if entryErr := e.creationError(id); entryErr != nil {
			err = entryErr
		} else {
			isProgressing = true
		}
	}
	if isProgressing {
		return false, nil
	}
	return len(missing) == 0, err
}

// creationError returns why a missing entry still cannot be created after retryPeriod, or nil.
func (e *engine) creationError(id itemID) error {
	d := e.delays[id]
	f, hasFailed := e.failureOf(id)
	switch {
	case !hasFailed && d.length <= retryPeriod || !e.isMissing(id):
		return nil
	case hasFailed && d.reason == "" && reconcile.Next(e, id).Kind != reconcile.Create:
		return f.lastingError()
	case d.length > retryPeriod && e.isDelayed(id):
		return fmt.Errorf("create %s: %s", e.displayPath(id), d.reason)
	}
	return nil
}

// completeLocalFolder handles a folder that is not in the remote tree. It may have been moved into an unlisted folder
// in the drive, or created just before a crash. Otherwise the drive has no names for it.
func (e *engine) completeLocalFolder(ctx context.Context, folder syncItem) (complete bool) {
	where := folder.On[local].Place
	for _, id := range e.Children(remote, where.Parent, where.Name) {
		if e.isMissing(id) {
			e.addEntry(ctx, id)
			return false
		}
	}
	return e.isOnline() && !e.feed.hasFoldersToList() && !folder.Drive.Unsure
}

// isMissing reports whether an entry of the drive has yet to be created locally, or to be compared with the file that a
// crash left at its place. An entry that waits for the user does not count.
func (e *engine) isMissing(id itemID) bool {
	if !isUncreated(e.Get(id)) {
		return false
	}
	return !e.isOnline() || reconcile.Next(e, id).Reason == "" // while offline, the remote tree may be inconsistent
}

// isUncreated is like isMissing, but includes the entries that wait for the user.
func isUncreated(item syncItem) bool {
	uncompared := !item.Folder && item.Has(local) && !item.Synced.HasHash()
	return item.Has(remote) && (!item.WasSynced() || uncompared)
}

// addEntry executes the next step for a missing entry, if the rest of the drive cannot affect that step.
func (e *engine) addEntry(ctx context.Context, id itemID) {
	busy := e.smallQueue.free == 0 || e.inFlight[id] != nil
	if busy || !e.isOnline() || e.isDelayed(id) || e.mayBeEcho(e.Get(id)) {
		return
	}

	step := reconcile.Next(e, id)
	item := e.Get(step.Item)
	switch {
	case step.Kind == reconcile.Create && step.Side == local:
	case step.Kind == reconcile.Join && !item.WasSynced() && e.inFlight[item.ID] == nil && !e.failedMatches.isPostponed(item.ID):
	case step.Kind == reconcile.Read, step.Kind == reconcile.Agree:
	default:
		return
	}
	e.execute(ctx, step)
}

// checkFirstListing ends the first listing if no entry is missing. The remote tree must be whole.
func (e *engine) checkFirstListing() {
	if !e.Virtual.inFirstListing() || e.Count[unlisted] > 0 || len(e.Postponed) > 0 || e.anyUnsettled(e.isMissing) {
		return
	}
	if e.saveIfChanged() == nil { // an error is sticky, and ends the round
		clear(e.onDemand.requested)
		e.Virtual.finishFirstListing()
	}
}

func (e *engine) anyUnsettled(matches func(itemID) bool) bool {
	for key := range e.rows(unsettled, nil, nil) {
		if matches(trailingID(key)) {
			return true
		}
	}
	return false
}

// onlyLacksNames reports whether the first listing is all that keeps a mount from being in sync.
func (e *engine) onlyLacksNames() bool {
	if !e.Virtual.inFirstListing() || len(e.scanner.pendingScans) > 0 || e.hasModifiedRetired() {
		return false
	}
	return !e.anyUnsettled(func(id itemID) bool {
		item := e.Get(id)
		return item.Has(local) || item.WasSynced()
	})
}
