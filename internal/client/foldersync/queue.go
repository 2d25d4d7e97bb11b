package foldersync

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/node/api"
)

// This file runs transfers (uploads, downloads and hashing) on worker goroutines, and records their results.
//   - An item is a tracked file. On[local] and On[remote] are its last observed states on the disk and in the drive,
//     and Synced is the last state on which both sides agreed.
//   - A step is the action that a transfer executes. Its Side is the side that it changes, so remote means an upload. A
//     Read step only hashes the file on that side.
//   - An echo is the item that is created when the server's change feed reports one of our own uploads before the
//     upload's response has arrived.

// Large files have a separate queue, so that they never delay a small file.
const (
	largeFileSize = 1 << 20

	// MaxConnections is the number of HTTP connections that one synced folder may use.
	MaxConnections  = maxSmallRunning + maxLargeRunning + maxUrgentRunning + maxPrefetches + 2
	maxSmallRunning = 32 // apart from the files that are small enough for batches
	maxLargeRunning = 3
	maxSmallQueued  = 512
	maxLargeQueued  = 6

	// On a slow link, dozens of uploads would all finish at the end, and other computers would only then begin.
	maxSlowUploadBytes = 8 << 20
)

// A queue limits the number of running transfers, and the total number of running and waiting ones.
type queue struct {
	running chan struct{} // a semaphore
	free    int           // how many more transfers may be added
}

// batching lets the transfers of the smallest files share requests and disk flushes.
type batching struct {
	running     chan struct{} // replaces the queue's semaphore
	requests    *driveapi.Batcher
	syncs       *localfs.SyncGroup
	slowUploads *semaphore.Weighted // bytes of the files that are too large for a batch
}

func newBatching() batching {
	return batching{
		running:     make(chan struct{}, driveapi.SmallConcurrency()),
		requests:    driveapi.NewBatcher(maxSmallRunning + maxLargeRunning),
		syncs:       localfs.NewSyncGroup(),
		slowUploads: semaphore.NewWeighted(maxSlowUploadBytes),
	}
}

// isSmall reports whether a file is small enough for a batch on both sides.
func isSmall(item syncItem) bool {
	return driveapi.IsSmall(max(item.On[local].Size, item.On[remote].Size))
}

func (e *engine) queueOf(step reconcile.Step, item syncItem) *queue {
	q, isBusy := &e.smallQueue, maxSmallQueued-e.smallQueue.free >= maxSmallRunning
	if max(item.On[local].Size, item.On[remote].Size) > largeFileSize && !e.createsPlaceholder(step, item) {
		q, isBusy = &e.largeQueue, maxLargeQueued-e.largeQueue.free >= maxLargeRunning
	}
	if isBusy && e.mayOvertake(item.ID) {
		return &e.urgentQueue
	}
	return q
}

// mayBeEcho reports whether a new remote item may be the echo of a running upload.
func (e *engine) mayBeEcho(item syncItem) bool {
	return !item.Has(local) && e.pendingCreates[item.On[remote].Place] > 0
}

// hasUploadInto reports whether a new file is being uploaded into a folder. Its echo could be mistaken for someone
// else's file.
func (e *engine) hasUploadInto(item syncItem) bool {
	if !item.Folder {
		return false
	}
	for target := range e.pendingCreates {
		if target.Parent == item.ID {
			return true
		}
	}
	return false
}

// startTransfer starts a transfer, or adds the item to the backlog if its queue is full.
func (e *engine) startTransfer(ctx context.Context, step reconcile.Step) {
	item := e.Get(step.Item)
	q, parent := e.queueOf(step, item), item.On[local].Parent
	if q.free == 0 {
		if len(e.pass.backlog) < planBatchSize {
			e.pass.backlog = append(e.pass.backlog, item.ID)
		}
		return
	}

	t := &transfer{
		folder:        e.folder,
		client:        e.feed.client.WithBatcher(e.batching.requests),
		syncs:         e.batching.syncs,
		step:          step,
		item:          item,
		started:       time.Now(),
		queue:         q,
		skipContent:   e.createsPlaceholder(step, item),
		dir:           e.path(local, parent),
		dirID:         e.Get(parent).Disk.Identity,
		parentDriveID: e.Get(step.To.Parent).Drive.ID,
		prefetch:      e.takePrefetch(step, item),
		knownContent:  e.prefetching.contentOf(item),
	}
	t.quota, t.share = e.quota, e.Get(reconcile.ShareOf(e, local, parent)).Drive.ID
	if !e.reserveDisk(t) {
		return
	}
	ctx, t.cancel = context.WithCancel(ctx)
	q.free--
	e.inFlight[item.ID] = t
	e.noteResumableUpload(t)
	if step.Kind == reconcile.Create {
		e.pendingCreates[step.To]++
	}
	if t.replacesRemote() {
		e.feed.unconfirmed.add(item)
	}

	isUrgent := slices.Contains(e.priorities.urgent, item.ID)
	e.workers.Go(func() {
		e.runTransfer(ctx, t, isUrgent)
		e.done <- t
		e.wakeUp()
	})
}

// runTransfer waits for a transfer's turn, and runs it. It is called on a worker.
func (e *engine) runTransfer(ctx context.Context, t *transfer, isUrgent bool) {
	defer t.cancel()
	running := t.queue.running
	switch size := min(t.item.Disk.Size, largeFileSize); {
	case t.queue == &e.urgentQueue:
		t.client = t.client.WithBatcher(nil)
	case isSmall(t.item) || t.skipContent:
		running = e.batching.running
	case t.queue == &e.smallQueue && t.step.Side == remote && !isUrgent && e.batching.slowUploads.Acquire(ctx, size) == nil:
		if t.client.HasSlowUplink() {
			defer e.batching.slowUploads.Release(size)
		} else {
			e.batching.slowUploads.Release(size)
		}
	}
	running <- struct{}{}
	defer func() { <-running }()

	if way := &e.priorities.rightOfWay[t.step.Side]; isUrgent && t.step.Kind >= reconcile.Create && !t.skipContent {
		t.transferred.way = way
		t.transferred.save = way.take(max(t.item.On[local].Size, t.item.On[remote].Size))
		defer way.release(t.transferred.save)
	} else if !isSmall(t.item) { // a batch may contain an urgent file
		t.transferred.way = way
	}
	if t.err = ctx.Err(); t.err == nil {
		t.err = t.run(ctx)
	}
	if t.prefetch != nil {
		t.prefetch.discard(t.folder)
	}
}

// finishTransfer records the result of a transfer in the trees, which may have changed since it started.
func (e *engine) finishTransfer(t *transfer) {
	item := e.Get(t.item.ID)
	t.queue.free++
	e.reservedDisk -= t.reservedDisk
	delete(e.inFlight, item.ID)
	e.pendingCreates[t.step.To]--
	if e.pendingCreates[t.step.To] <= 0 {
		delete(e.pendingCreates, t.step.To)
	}

	if t.replacesRemote() {
		e.feed.unconfirmed.finish(t.item, t.err)
	}
	if t.hashedLocal && item.Disk.Stamp == t.item.Disk.Stamp {
		item.On[local].Hash = t.hash
	}

	switch {
	case t.err != nil:
		// The upload may have succeeded although its response was lost. Remember its hash, so that it is not taken for
		// a conflicting change.
		if t.step.Side == remote && t.hashedLocal && !surelyFailed(t.err) {
			item.SentHash = t.hash
		}
		e.Put(item)
	case t.rescued: // a mount has restored, from its cache, content that the server has lost
		t.err = e.installRescued(item, t)
	case t.step.Kind == reconcile.Verify:
		e.recordVerdict(item, t)
		e.agreeOnContent(item.ID)
	case t.step.Kind == reconcile.Read:
		if t.step.Side == remote && remoteVersion(item) == remoteVersion(t.item) {
			e.recordRemoteHash(&item, t.hash)
		}
		e.Put(item)
		e.agreeOnContent(item.ID)
	case t.step.Side == remote:
		e.noteChange(t.step)
		e.recordUpload(item, t)
		e.queueUploadCheck(t)
	case item != t.item:
	// The item has changed during its download, so the download is not installed.
	case item.Has(local) || e.Children(local, t.step.To.Parent, t.step.To.Name) == nil:
		// The download replaces the item's own file, or its name is free.
		t.err = e.install(t)
	case e.displacesLocalFile(item, reconcile.Next(e, item.ID)):
		t.err = e.installOverConflict(t)
	}

	if t.replacesRemote() && problemCode(t.err) == api.CodeLocked {
		e.keepRefusedSave(e.Get(item.ID))
	} else if t.err != nil {
		e.retryLater(item.ID, t.err)
	} else if t.step.Kind != reconcile.Read {
		e.hasUnsavedStep = true
		delete(e.changedBeforeStart, item.ID)
		e.clearDelay(item.ID)
	}
}

// agreeOnContent records at once that a comparison has found both sides equal. Until the next step, the drive's file may
// change, and the local one would then count as edited.
func (e *engine) agreeOnContent(id itemID) {
	item := e.Get(id)
	content := item.On[local].Content
	isEqual := item.Has(local) && item.Has(remote) && content.HasHash() && content == item.On[remote].Content
	if isEqual && content != item.Synced.Content && !item.Unverified {
		e.record(reconcile.Step{Kind: reconcile.Agree, Item: id})
		e.hasUnsavedStep = true
	}
}

// isClientError reports whether err is a response with a 4xx status.
func isClientError(err error) bool { return driveapi.Status(err)/100 == 4 }

// surelyFailed reports whether a request that returned err cannot have changed the drive.
func surelyFailed(err error) bool {
	return isClientError(err) || errors.Is(err, localfs.ErrChanged) || errors.Is(err, errNotSent)
}

func (t *transfer) replacesRemote() bool {
	return t.step.Kind == reconcile.Update && t.step.Side == remote
}

// recordUpload updates the trees after a successful upload. The change feed may already have reported the new file, as
// the item echo, or even its deletion.
func (e *engine) recordUpload(item syncItem, t *transfer) {
	e.feed.aheadOfCursor = true
	echo := e.byDriveID(t.entry.ID)
	_, gone := e.feed.goneAt[t.entry.ID]
	// If the feed has not reported the upload yet, it must do so later. Otherwise the server has lost it.
	if !gone && echo.Drive.Version < t.entry.Version {
		e.feed.expectWrite(t.entry, false /* deleted */)
	}

	if t.step.Kind == reconcile.Create {
		parent := e.byDriveID(t.entry.Parent)
		target := place{Parent: parent.ID, Name: t.entry.Name}
		switch {
		case echo.Has(local) || item.Has(remote): // the upload has resulted in two separate files; keep both
			return
		case echo.ID != 0:
			// Delete the echo by storing an empty item, and give its remote state to the uploaded item.
			e.Put(syncItem{ID: echo.ID})
			item.On[remote], item.Drive = echo.On[remote], echo.Drive
		case !gone && parent.Has(remote):
			item.On[remote].Place = target
		}
		item.Synced.Place = target
	}

	e.feed.updateMetadata(&item, t.entry)
	if item.Drive.CID == t.entry.CID && !t.placeholderOutdated { // an outdated placeholder must be replaced
		item.On[remote].Hash = t.hash
	}
	if e.Virtual != nil && t.placeholder == nil {
		e.Virtual.Uploaded(t.entry.Size)
	}

	item.Synced.Content = t.item.On[local].Content
	item.Synced.Hash = t.hash
	item.SentHash = reconcile.Hash{}
	item.Disk.Recreated = false
	item.Dates = [2]int64{local: t.item.Disk.Modified, remote: modifiedOf(t.entry)}
	item.Unverified = false
	e.Put(item)
}

// pruneGoneIDs removes the entries of feed.goneAt that predate all running transfers.
func (e *engine) pruneGoneIDs() {
	oldest := time.Now()
	for _, t := range e.inFlight {
		if t.started.Before(oldest) {
			oldest = t.started
		}
	}
	maps.DeleteFunc(e.feed.goneAt, func(_ string, at time.Time) bool { return at.Before(oldest) })
}

// removePartialDownloads removes the partial downloads that are no longer needed.
func (e *engine) removePartialDownloads() {
	names, _ := e.incoming.Names()
	for _, name := range names {
		if strings.HasPrefix(name, prefetchPrefix) {
			continue
		}
		id, _ := strconv.ParseUint(name, 10, 64)
		if item := e.Get(itemID(id)); item.Settled() && !e.lacksOfflineContent(item) || !item.Has(remote) {
			_ = e.incoming.Remove(name) // retried on the next call
		}
	}
}
