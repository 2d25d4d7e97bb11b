package foldersync

import (
	"context"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
)

// This file drives the planner, package reconcile. An item (a file or folder) is unsettled while it differs between the
// disk and the drive. In each round of its main loop, the engine asks the planner for the next step of a batch of
// unsettled items, and executes those steps.

const (
	planBatchSize = 1000                   // items planned in one round
	renameDelay   = 300 * time.Millisecond // a file renamed within its folder may be an editor's backup
)

// A pass is one iteration over all unsettled items, which may span several rounds. Planning is finished only when a
// whole pass has changed nothing.
type pass struct {
	lastID        itemID // the last item that was planned; 0 between passes
	writesAtStart int    // state.writes before the first step of the round in which the pass began
	startedAt     time.Time
	isNeeded      bool // something other than the trees may have changed since then

	backlog    []itemID // large files whose queue was full
	finishedAt time.Time

	blockedBatches int // requests of this round that a proxy or firewall has refused
}

// afterPassInterval returns the end of a pause after the last pass, of roughly twenty times its duration.
func (e *engine) afterPassInterval() time.Time {
	return e.pass.finishedAt.Add(time.Duration(e.Count[unsettled]) * 100 * time.Microsecond)
}

// shouldDelayPass reports whether to wait before the next pass. Otherwise, while the backlog drains, every finished
// large file would trigger a pass over all the others.
func (e *engine) shouldDelayPass() bool {
	return e.pass.lastID == 0 && len(e.pass.backlog) > 0 && time.Now().Before(e.afterPassInterval())
}

// continuePass calls planItem for the next items of the pass, until it returns false. writesBefore is state.writes
// before the round's first step.
func (e *engine) continuePass(planItem func(itemID) bool, writesBefore int) {
	p := &e.pass
	for len(p.backlog) > 0 && e.largeQueue.free > 0 {
		if !planItem(p.backlog[0]) {
			break
		}
		p.backlog = p.backlog[1:]
	}
	if e.shouldDelayPass() {
		return
	}

	if p.lastID == 0 {
		*p = pass{writesAtStart: writesBefore, startedAt: e.roundStarted, finishedAt: p.finishedAt}
	}
	for _, id := range e.list(unsettled, p.lastID, planBatchSize) {
		if !planItem(id) {
			p.isNeeded = p.isNeeded || p.lastID == 0
			return
		}
		p.lastID = id
	}

	if e.list(unsettled, p.lastID, 1) == nil { // no items remain
		p.lastID = 0
		p.finishedAt = time.Now()
	}
}

// plan executes the next step for recently changed items, and for a batch of the other unsettled ones.
func (e *engine) plan(ctx context.Context) {
	writesBefore := e.writes
	var remoteSteps []reconcile.Step
	planned := map[itemID]bool{}
	planItem := func(id itemID) (canContinue bool) {
		roundIsFull := e.smallQueue.free == 0 && !e.mayOvertake(id) || len(remoteSteps) == api.MaxSteps
		if roundIsFull || !e.feed.isConsistent() || ctx.Err() != nil {
			return false
		}
		step := e.nextStep(id, planned)
		if step.Kind == reconcile.Wait {
			return true
		}
		if handled := e.execute(ctx, step); !handled {
			remoteSteps = append(remoteSteps, step)
		}
		return true
	}

	for _, id := range e.pendingSaves() {
		planItem(id)
	}
	touched := e.touched
	e.touched = nil
	for _, id := range touched {
		planItem(id)
	}
	e.continuePass(planItem, writesBefore)

	// Drop the remote steps that local steps have made obsolete.
	remoteSteps = slices.DeleteFunc(remoteSteps, func(step reconcile.Step) bool {
		return step.Kind != reconcile.MoveAside && reconcile.Next(e, step.Item) != step
	})
	e.pass.blockedBatches = 0
	e.applyRemoteSteps(ctx, remoteSteps)
}

// nextStep returns the planner's step for an item, or a Wait step if that has to be deferred. planned holds the items
// that have had their one step in this round.
func (e *engine) nextStep(id itemID, planned map[itemID]bool) reconcile.Step {
	blocked := func(id itemID) bool {
		_, hasFailed := e.failureAround(id)
		return id != 0 && (hasFailed || e.isDelayed(id) || planned[id] || e.inFlight[id] != nil || e.awaitSave(id))
	}
	// An echo is one of our own uploads that the change feed has reported before its response arrived.
	if blocked(id) || e.mayBeEcho(e.Get(id)) {
		return reconcile.Step{Kind: reconcile.Wait}
	}

	step := reconcile.Next(e, id)
	if remoteItem := e.Get(id); e.displacesLocalFile(remoteItem, step) { // download first, so that the name is never missing
		step = reconcile.Step{Kind: reconcile.Create, Item: id, Side: local, To: remoteItem.On[remote].Place}
	}
	item := e.Get(step.Item)
	if step.Reason != "" && item.Drive.Shared {
		e.noteStuck(item.ID, causeOfBlock(item, step.Reason), step.Reason)
		e.notifyOnce(item.ID, e.displayPath(item.ID)+": "+step.Reason+".")
	} else if step.Reason != "" {
		e.reportStuck(item.ID, causeOfBlock(item, step.Reason), step.Reason)
	}
	if step.Kind == reconcile.Wait && e.isMovedOntoRefused(item) {
		e.undoRefused(item.ID)
	}

	// The step may be for another item that is in the way. Some steps involve a second item, Partner.
	if step.Kind == reconcile.Wait || blocked(step.Item) || blocked(step.Partner) {
		return reconcile.Step{Kind: reconcile.Wait}
	}
	if _, hasFailed := e.failureBelow(step); hasFailed {
		return reconcile.Step{Kind: reconcile.Wait}
	}
	hasSuccessor := step.Kind == reconcile.Delete && step.Partner != 0 // so it cannot turn up elsewhere
	if item.DeletedLocally() && (!hasSuccessor && e.shouldDeferDeletions() || e.needsConfirmation() || e.hasUploadInto(item)) {
		return reconcile.Step{Kind: reconcile.Wait}
	}

	planned[step.Item] = true
	planned[step.Partner] = true
	switch step.Kind {
	case reconcile.MoveAside:
		step.To = e.freeName(item, step.Side, "moved")
	case reconcile.Conflict:
		step.To = e.freeName(item, local, e.conflictMark())
	}
	return step
}

// execute performs or starts a step. It returns false for a remote metadata step, which the caller must batch.
func (e *engine) execute(ctx context.Context, step reconcile.Step) bool {
	item := e.Get(step.Item)
	// The kinds are ordered: those up to Update involve content, and those from Agree on change neither side.
	changesOnlyState := step.Kind >= reconcile.Agree
	needsContent := !item.Folder && step.Kind <= reconcile.Update

	var err error
	switch {
	case step.Kind == reconcile.CheckDeleted:
		err = e.feed.resolveUnsure(ctx, item)
	case step.Kind == reconcile.CheckLinks:
		err = e.resolveAmbiguous(ctx, item)
	case step.Kind == reconcile.Move && step.Side == remote && item.Folder && e.crossesShares(item):
		err = e.moveAcrossShares(ctx, step)
	case changesOnlyState:
		e.applyStateStep(step, item)
	case needsContent:
		e.startTransfer(ctx, step)
	case step.Kind == reconcile.SetDate && sameDate(item.Disk.Stamp, item.Drive.Modified): // the file system has rounded it
		e.record(step)
	case step.Side == remote:
		return false
	default:
		err = e.applyAndReport(step, item)
	}
	if err != nil {
		e.retryLater(item.ID, err)
	}
	return true
}

// applyAndReport applies a step to the disk, and notifies the user of a conflict or the loss of a shared folder.
func (e *engine) applyAndReport(step reconcile.Step, item syncItem) error {
	err := e.applyLocalStep(step)
	if err == nil && step.Kind == reconcile.Conflict {
		e.reportConflict(item.On[local].Name, step.To)
	}
	if after := e.Get(item.ID); step.Kind == reconcile.Delete && item.Drive.Shared && !after.Has(local) {
		e.report(newNotice(i18n.Key("desktop.notice.shared_removed"), "name", item.On[local].Name))
	}
	return err
}

// applyStateStep applies a step that changes only the sync state, and notifies the user of surprising ones.
func (e *engine) applyStateStep(step reconcile.Step, item syncItem) {
	undeletable := item.Drive.Shared || item.Drive.Immovable
	switch {
	case step.Kind == reconcile.KeepAll && item.Disk.Departure.Kind == reconcile.Excluded:
		e.reportOnce(reconcile.Root, newNotice(i18n.Key("desktop.notice.excluded_copy")))
	case step.Kind == reconcile.KeepAll && step.Side == remote && undeletable:
		notice := newNotice(i18n.Key("desktop.notice.undeletable"), "name", e.displayPath(item.ID))
		e.report(notice.withRemedy(ChooseFolders, "To stop syncing it, add it to "+ignore.FileName+"."))
	case step.Kind == reconcile.Keep && step.Side == local && !item.Folder:
		e.report(newNotice(i18n.Key("desktop.notice.kept_edited"), "name", e.displayPath(item.ID)))
	}

	e.record(step)
	e.markShared(step.Partner)
	e.hasUnsavedStep = true

	mayHaveNewID := step.Kind == reconcile.Join || step.Kind == reconcile.Split
	if item.Folder && mayHaveNewID && e.scanner.pendingScans[item.ID] != nil {
		e.scanner.scheduleFolderScan(e.byIdentity(item.Disk.Identity).ID)
	}
}

// onLocalChange is called by the scanner for each changed item.
func (e *engine) onLocalChange(item syncItem) {
	if item.Folder {
		e.recentlyChanged[item.ID] = true
		return
	}
	e.noteSave(item, local)
	delete(e.delays, item.ID)
	if where := item.On[local]; where.Parent == item.Synced.Parent && where.Name != item.Synced.Name {
		e.delays[item.ID] = delay{until: time.Now().Add(e.scaled(renameDelay))}
	}
	// A transfer of a file that has changed will fail, so cancel a large one early.
	t := e.inFlight[item.ID]
	if t != nil && driveapi.IsResumable(t.item.Disk.Size) && t.item.Disk.Stamp != item.Disk.Stamp {
		t.cancel()
	}
}

// onRemoteChange is called for each item that the change feed reports.
func (e *engine) onRemoteChange(item syncItem) {
	if item.Drive.Shared {
		lifecycle.Wake(e.limitsWanted)
		e.locks.shareChanges++
	}
	if e.inFlight[item.ID] == nil && !e.mayBeEcho(item) {
		e.noteSave(item, remote)
	}
}
