package foldersync

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
)

// This file applies local changes that need no upload to the drive: new folders, moves, deletions and new dates. Each
// is a step that the planner (package reconcile) has chosen for one item, that is, a file or folder.

var errIncompleteResponse = errors.New("the server's response is incomplete")

// applyRemoteSteps sends steps that transfer no content to the server, as one atomic batch. A rejected batch is
// bisected, so that one bad step does not block the others.
func (e *engine) applyRemoteSteps(ctx context.Context, steps []reconcile.Step) {
	e.applyRemoteStepsWithin(ctx, requestTimeout, steps)
}

func (e *engine) applyRemoteStepsWithin(ctx context.Context, timeout time.Duration, steps []reconcile.Step) {
	if len(steps) == 0 {
		return
	}
	var batch []api.DriveStep
	var deleted []syncItem
	for _, step := range steps {
		batch = append(batch, e.driveStep(step))
		if step.Kind == reconcile.Delete {
			deleted = append(deleted, e.Get(step.Item))
		}
	}

	moves := e.previewMoves(ctx, steps)
	if len(deleted) > 0 {
		e.feed.unconfirmed.add(deleted...)
		e.flushUnconfirmed(e.batching.syncs)
	}
	reqCtx, cancel := context.WithTimeout(ctx, timeout)
	result, err := e.feed.client.BatchUpdate(reqCtx, batch...)
	cancel()
	for _, item := range deleted {
		e.feed.unconfirmed.finish(item, err)
	}
	e.feed.aheadOfCursor = true
	e.hasUnsavedStep = true

	// A single step may be the cause, and must not hold up the others.
	if driveapi.IsBlocked(err) {
		e.pass.blockedBatches++
	}
	const maxBlockedBatches = 32 // a firewall may block one name, or everything
	isBlocked := driveapi.IsBlocked(err) && e.pass.blockedBatches < maxBlockedBatches
	if len(steps) > 1 && (isClientError(err) || isBlocked || isRejected(err) || e.isFaultOfOneRequest(ctx, err)) {
		e.applyRemoteSteps(ctx, steps[:len(steps)/2])
		e.applyRemoteSteps(ctx, steps[len(steps)/2:])
		return
	}
	if err == nil && len(result.Entries) != len(steps) {
		err = errIncompleteResponse
	}
	if err == nil {
		e.warnAboutBatch(moves, result)
	}

	for i, step := range steps {
		if err != nil {
			e.handleFailedStep(step, err)
		} else {
			e.recordRemoteStep(step, result.Entries[i])
		}
	}
}

// isFaultOfOneRequest reports whether err is a server error although the server answers other requests.
func (e *engine) isFaultOfOneRequest(ctx context.Context, err error) bool {
	if driveapi.Status(err) < http.StatusInternalServerError {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err = e.feed.client.Changes(ctx, "", 0)
	return err == nil
}

// handleFailedStep schedules a retry or, if the user may not make the change, plans to undo it locally.
func (e *engine) handleFailedStep(step reconcile.Step, err error) {
	status := driveapi.Status(err)
	item := e.Get(step.Item)
	switch {
	case step.Kind == reconcile.Move && item.Disk.Departure.Kind == reconcile.Excluded && isClientError(err):
		// An ignored entry may have the name.
		e.applyStateStep(reconcile.Step{Kind: reconcile.KeepAll, Item: item.ID, Side: remote}, item)
	case step.Kind == reconcile.SetDate && (status == http.StatusForbidden || status == http.StatusLocked):
		// Make the drive's date count as changed, so that it is applied to the local file.
		e.change(step.Item, func(item *syncItem) { item.Dates[remote] = unknownDate })
	case step.Kind == reconcile.Move && (problemCode(err) == api.CodeSubfolder || problemCode(err) == api.CodeNotManager):
		e.undoRefusedMove(item, problemCode(err))
	case status == http.StatusLocked:
		e.report(newNotice(i18n.Key("desktop.notice.locked_undone"), "name", e.path(remote, step.Item)))
		e.undo(step.Item)
	case step.Kind != reconcile.Create && status == http.StatusForbidden:
		e.undoRefused(step.Item)
	case status == http.StatusForbidden:
		if hasNewFiles := e.undoRefusedFolder(step.Item); hasNewFiles {
			e.retryLater(step.Item, err)
		} else {
			e.report(newNotice(i18n.Key("desktop.notice.read_only_folder"), "name", e.displayPath(step.Item)))
		}
	default:
		e.retryLater(step.Item, err)
	}
}

// driveStep translates a step for the API. If and Since are preconditions: the server rejects the step if the file has
// another CID, or if the folder has changed since the cursor.
func (e *engine) driveStep(step reconcile.Step) api.DriveStep {
	item, parentID := e.Get(step.Item), e.Get(step.To.Parent).Drive.ID
	switch step.Kind {
	case reconcile.Create:
		return api.DriveStep{Make: step.To.Name, In: parentID, New: true}
	case reconcile.SetDate:
		modified := time.Unix(0, item.Disk.Modified).UTC()
		return api.DriveStep{Touch: item.Drive.ID, If: item.Drive.CID, Modified: modified}
	case reconcile.Delete:
		if item.Folder {
			return api.DriveStep{Delete: item.Drive.ID, Since: e.Cursor}
		}
		return api.DriveStep{Delete: item.Drive.ID, If: item.Drive.CID, Successor: e.Get(step.Partner).Drive.ID}
	default:
		return api.DriveStep{Move: item.Drive.ID, In: parentID, Name: e.nameInDrive(item, step.To.Name), If: item.Drive.CID}
	}
}

// recordRemoteStep updates the trees after the server has executed a step, which resulted in entry.
func (e *engine) recordRemoteStep(step reconcile.Step, entry api.DriveEntry) {
	if step.Kind == reconcile.SetDate {
		e.change(step.Item, func(item *syncItem) { e.feed.updateMetadata(item, entry) })
		e.record(step)
		e.clearDelay(step.Item)
		return
	}

	e.noteChange(step)
	e.feed.expectWrite(entry, step.Kind == reconcile.Delete)
	if step.Kind != reconcile.Delete {
		e.change(step.Item, func(item *syncItem) { noteMove(item, step.To) })
	}

	// missingFiles counts the files that were deleted locally but not yet in the drive, so its decrease is the number
	// of files that this step has deleted.
	missingBefore := e.Count[missingFiles]
	e.record(step)
	e.clearDelay(step.Item)
	// Ignore rules that name a path may match other entries after a folder has moved.
	if step.Kind == reconcile.Move && e.rules.DependOnPaths() && e.Get(step.Item).Folder {
		e.scanner.applyRulesAfterMove(step.Item)
	}
	e.change(step.Item, func(item *syncItem) { e.feed.updateMetadata(item, entry) })
	e.countDeleted(missingBefore - e.Count[missingFiles])
}
