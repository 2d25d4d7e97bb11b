package backupformat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	blocks "github.com/ipfs/go-block-format"
	"github.com/ipfs/go-cid"
)

// This file copies blocks from the cluster (the source) into the CAR archive files of a backup folder.
//
//   - A state is one backup snapshot.
//   - A root is the CID of a stored file. Summaries and messages call stored files "contents".
//   - A manifest is a block that lists other blocks. A file is a tree of manifests with raw blocks as leaves.
//   - A block is live if the new state refers to it. The index marks it with w.gen, the number of this attempt.
//   - A block is missing if the folder lacks it and the source cannot supply it.

// maxFailures is how many blocks of one root may be unavailable before a pass stops requesting its blocks.
// Each failure can cost a timeout, and the root is incomplete anyway.
const maxFailures = 16

// copyBlocks copies every block under the state's roots into the backup folder, as far as the source can supply them.
func (w *writer) copyBlocks(ctx context.Context) error {
	err := w.index.eachCID(prefixRoot, func(root cid.Cid) error {
		complete, err := w.copyRoot(ctx, &rootPass{root: root, failuresLeft: maxFailures})
		if err != nil {
			return err
		}
		if !complete {
			if err := w.index.put(cidKey(prefixIncompleteRoot, root), nil); err != nil {
				return err
			}
		}
		w.summary.Contents++
		w.reportProgress()
		return nil
	})
	if err != nil {
		return err
	}
	return w.retryIncomplete(ctx)
}

// progressBytes is the amount of new data after which progress is reported within a root.
const progressBytes = 16 << 20

func (w *writer) reportProgress() {
	w.cfg.Progress(Progress{Contents: w.summary.Contents, Of: w.rootCount, Blocks: w.summary.New, Bytes: w.summary.NewBytes})
}

// rootPass is one pass over the blocks of one root.
type rootPass struct {
	root          cid.Cid
	failuresLeft  int  // failures left; at 0 the source is not asked
	recordMissing bool // set on the final pass, which lists the missing blocks in the state
}

// copyRoot reports whether the folder now has every block of a root. It returns errRootDeleted if blocks are
// missing because the root has been deleted.
func (w *writer) copyRoot(ctx context.Context, pass *rootPass) (complete bool, err error) {
	complete, err = w.copyTree(ctx, pass, []cid.Cid{pass.root})
	// The final pass accepts an incomplete root, because it has recorded which blocks are missing.
	if err == nil && (complete || pass.recordMissing) {
		return complete, nil
	}
	if ctx.Err() != nil {
		return false, context.Cause(ctx)
	}

	// The copy may have failed because the file was deleted meanwhile. Ask whether the cluster still refers to it.
	stillExists, refersErr := w.src.Refers(ctx, pass.root)
	if refersErr == nil && !stillExists {
		return false, errRootDeleted
	}
	if err != nil {
		return false, fmt.Errorf("content %s: %w", pass.root, err)
	}
	if refersErr != nil {
		return false, fmt.Errorf("content %s: %w", pass.root, refersErr)
	}
	return false, nil
}

// copyTree copies the given blocks and their descendants into the folder. It reports whether it got all of them.
func (w *writer) copyTree(ctx context.Context, pass *rootPass, want []cid.Cid) (complete bool, err error) {
	toFetch, storedManifests, err := w.classify(want)
	if err != nil {
		return false, err
	}

	gotDescendants := true
	descend := func(b blocks.Block) error {
		ok, err := w.copyChildren(ctx, pass, b)
		if !ok {
			gotDescendants = false
		}
		return err
	}

	// Fetch the blocks that the folder lacks.
	gotNew, err := w.fetch(ctx, pass, toFetch, descend)
	if err != nil {
		return false, err
	}

	// Descend into the manifests that the folder already has.
	var damaged []cid.Cid
	for _, c := range storedManifests {
		b, err := w.readManifest(ctx, pass, c)
		if err != nil {
			damaged = append(damaged, c)
			continue
		}
		if err := descend(b); err != nil {
			return false, err
		}
	}

	// Fetch unreadable manifests again. Each counts as incomplete until copyChildren has visited its children.
	for _, c := range damaged {
		if err := w.index.put(cidKey(prefixIncompleteManifest, c), nil); err != nil {
			return false, err
		}
	}
	gotDamaged, err := w.fetch(ctx, pass, damaged, descend)
	return gotDescendants && gotNew && gotDamaged, err
}

// classify marks the wanted blocks that the folder has as live. It returns those that the folder lacks, and the
// manifests in the folder whose children are still to be visited.
func (w *writer) classify(want []cid.Cid) (toFetch, storedManifests []cid.Cid, err error) {
	for _, c := range want {
		gen, loc, ok, err := w.index.block(c)
		if err != nil {
			return nil, nil, err
		}
		if !ok || !w.has(loc) {
			if !slices.Contains(toFetch, c) { // a file may contain the same block twice
				toFetch = append(toFetch, c)
			}
			continue
		}

		isManifest := c.Type() != cid.Raw
		switch {
		case gen != w.gen: // first visit
			if err := w.markLive(c, loc); err != nil {
				return nil, nil, err
			}
			if isManifest {
				storedManifests = append(storedManifests, c)
			}
		case isManifest: // visit it again only if blocks were missing below it
			_, incomplete, err := w.index.get(cidKey(prefixIncompleteManifest, c))
			if err != nil {
				return nil, nil, err
			}
			if incomplete {
				storedManifests = append(storedManifests, c)
			}
		}
	}
	return toFetch, storedManifests, nil
}

// has reports whether the state may use a location. The index of a Follower also has blocks of files that were pruned.
func (w *writer) has(loc location) bool {
	return !w.isFollower || w.car != nil && loc.car == w.car.number || loc.offset+int64(loc.length) <= w.carSizes[loc.car]
}

// fetch adds blocks from the source to the folder and calls onBlock for each. It skips those that are
// unavailable, and reports whether it got all of them.
func (w *writer) fetch(ctx context.Context, pass *rootPass, want []cid.Cid, onBlock func(blocks.Block) error) (bool, error) {
	var skipped []cid.Cid
	for len(want) > 0 && pass.failuresLeft > 0 {
		got := 0
		for b, err := range w.src.Blocks(ctx, pass.root, want) {
			if errors.Is(err, ErrUnavailable) {
				break
			}
			if err != nil {
				return false, err
			}
			if err := w.addBlock(b); err != nil {
				return false, err
			}
			if err := onBlock(b); err != nil {
				return false, err
			}
			got++
		}

		// Blocks arrive in order, so the first one that did not arrive is the unavailable one.
		want = want[got:]
		if len(want) > 0 {
			skipped = append(skipped, want[0])
			want = want[1:]
			pass.failuresLeft--
		}
	}

	skipped = append(skipped, want...)
	if pass.recordMissing {
		for _, c := range skipped {
			if err := w.index.put(cidKey(prefixMissing, c), nil); err != nil {
				return false, err
			}
		}
	}
	return len(skipped) == 0, nil
}

// copyChildren copies the descendants of a block, and reports whether it got all of them. A manifest with missing
// children is marked, so that every root that shares it is found to be incomplete.
func (w *writer) copyChildren(ctx context.Context, pass *rootPass, b blocks.Block) (complete bool, err error) {
	if b.Cid().Type() == cid.Raw {
		return true, nil
	}
	links, err := w.src.Links(b)
	if err != nil {
		return false, err
	}

	const window = 64 // blocks requested from the source at a time
	complete = true
	for part := range slices.Chunk(links, window) {
		ok, err := w.copyTree(ctx, pass, part)
		if err != nil {
			return false, err
		}
		complete = complete && ok
	}

	if complete {
		return true, w.index.delete(cidKey(prefixIncompleteManifest, b.Cid()))
	}
	return false, w.index.put(cidKey(prefixIncompleteManifest, b.Cid()), nil)
}

// readManifest reads a manifest that the target has. It prefers the source to a bucket, which would need a request for
// every unchanged file.
func (w *writer) readManifest(ctx context.Context, pass *rootPass, c cid.Cid) (blocks.Block, error) {
	if w.target.remote && pass.failuresLeft > 0 {
		for b, err := range w.src.Blocks(ctx, pass.root, []cid.Cid{c}) {
			if err == nil {
				return b, nil
			}
		}
	}
	return w.readStoredBlock(c)
}

// readStoredBlock reads a block that is in a finished file.
func (w *writer) readStoredBlock(c cid.Cid) (blocks.Block, error) {
	_, loc, ok, err := w.index.block(c)
	if err != nil || !ok {
		return nil, errors.Join(err, io.ErrUnexpectedEOF)
	}
	// The block is in the CAR file that is still being written, so it may not have been flushed yet.
	if w.car != nil && loc.car == w.car.number {
		return nil, io.ErrUnexpectedEOF
	}
	return w.readAt(loc, c)
}

func (w *writer) readAt(loc location, c cid.Cid) (blocks.Block, error) {
	return w.cars.read(loc, c)
}

// markLive records that the new state refers to a block that the folder has.
func (w *writer) markLive(c cid.Cid, loc location) error {
	w.summary.Blocks++
	w.summary.Bytes += int64(loc.length)
	w.liveBytes[loc.car] += int64(loc.length)
	if w.isFollower { // its index is too large to scan for each change set
		if err := w.index.putLocation(loc, c.Bytes()); err != nil {
			return err
		}
	}
	return w.index.putBlock(c, w.gen, loc)
}

// addBlock writes a block to the current CAR file and counts it.
func (w *writer) addBlock(b blocks.Block) error {
	gen, _, found, err := w.index.block(b.Cid())
	if err != nil {
		return err
	}
	if found && gen == w.gen {
		w.summary.Blocks-- // already counted at its old location
		w.summary.Bytes -= int64(len(b.RawData()))
	}

	loc, err := w.appendToCAR(b)
	if err != nil {
		return err
	}
	w.summary.New++
	w.summary.NewBytes += int64(loc.length)
	if w.summary.NewBytes%progressBytes < int64(loc.length) { // the total has just passed a multiple
		w.reportProgress()
	}
	return w.markLive(b.Cid(), loc)
}

func (w *writer) appendToCAR(b blocks.Block) (loc location, err error) {
	if w.car == nil {
		w.car, err = w.target.createCAR(w.nextCAR, w.spool())
		if err != nil {
			return loc, err
		}
		w.nextCAR++
	}

	loc, err = w.car.add(b)
	if err != nil {
		return loc, fmt.Errorf("write %s: %w", carName(w.car.number), err)
	}
	if w.car.size >= w.cfg.CARSize {
		err = w.publishCAR()
	}
	return loc, err
}

// maxUploads is the number of CAR files that are uploaded to a bucket while the next one is filled.
const maxUploads = 4

// publishCAR publishes the current CAR file, so that it can be reused if this run is interrupted. An upload to a bucket
// continues in the background, once w.hurryAfter has passed.
func (w *writer) publishCAR() error {
	if w.car == nil {
		return nil
	}
	if err := w.awaitUploads(maxUploads - 1); err != nil {
		return err
	}
	car := w.car
	w.car = nil
	w.carSizes[car.number] = car.size
	if !w.target.remote {
		return car.finish()
	}
	done := make(chan error, 1)
	w.uploads = append(w.uploads, done)
	go func() { done <- car.finish() }()
	select {
	case err := <-done:
		done <- err // for awaitUploads
	case <-time.After(time.Until(w.hurryAfter)):
	}
	return nil
}

// awaitUploads waits until at most limit uploads are in progress, and returns the first error.
func (w *writer) awaitUploads(limit int) (err error) {
	for len(w.uploads) > limit {
		err = cmp.Or(err, <-w.uploads[0])
		w.uploads = w.uploads[1:]
	}
	return err
}

// finishCAR makes all blocks that were added so far durable and readable.
func (w *writer) finishCAR() error {
	if err := w.publishCAR(); err != nil {
		return err
	}
	return w.awaitUploads(0)
}

// Each change set with new content adds a CAR file. Every run lists all of them, so the small ones are combined once there are
// many.
const (
	smallCARSize = 4 << 20
	maxSmallCARs = 2000
)

// repack moves the live blocks out of CAR files that are less than half live, or whose size on disk differs from the
// recorded size. Unreadable blocks stay in place, so that Verify reports them.
func (w *writer) repack() error {
	toRepack := make(map[uint64]bool)
	var small []uint64
	for n, size := range w.carSizes {
		live := w.liveBytes[n]
		if live > 0 && (live < size/2 || w.resized[n]) {
			toRepack[n] = true
		}
		if live > 0 && size < smallCARSize && isFollowerCAR(n) {
			small = append(small, n)
		}
	}
	if len(small) > maxSmallCARs {
		for _, n := range small {
			toRepack[n] = true
		}
	}
	if len(toRepack) == 0 {
		return nil
	}

	if err := w.sortByLocation(func(car uint64) bool { return toRepack[car] }); err != nil {
		return err
	}
	w.cars.isSequential = true
	defer func() { w.cars.isSequential = false }()
	return w.index.eachLocation(func(loc location, id []byte) error {
		c, err := cid.Cast(id)
		if err != nil {
			return err
		}
		b, err := w.readStoredBlock(c)
		if errors.Is(err, ErrDamaged) {
			return nil
		}
		if err != nil {
			return err
		}

		moved, err := w.appendToCAR(b)
		if err != nil {
			return err
		}
		w.liveBytes[loc.car] -= int64(loc.length)
		if w.liveBytes[loc.car] == 0 {
			delete(w.liveBytes, loc.car)
		}
		w.liveBytes[moved.car] += int64(moved.length)
		return w.index.putBlock(c, w.gen, moved)
	})
}
