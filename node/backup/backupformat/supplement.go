package backupformat

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
)

// This file completes an incomplete generation once a later one has the blocks that it lacks. A supplement has the
// format of a ledger file, with the header of the incomplete generation, and the locations of its missing blocks and
// their descendants. Its name has the numbers of both generations, so that a later run can replace a damaged one.
const (
	supplementPrefix = repairsDir + "/supplement-"
	supplementFormat = supplementPrefix + "%016x-%016x"
)

// parseSupplementName returns the number of the completed generation.
func parseSupplementName(name string) (completed uint64, ok bool) {
	var later uint64
	_, err := fmt.Sscanf(name, supplementFormat, &completed, &later)
	return completed, err == nil && fmt.Sprintf(supplementFormat, completed, later) == name
}

// visitSupplement passes the CAR and block records of a generation's supplement to v. It reports whether there is an
// intact one.
func (t *Target) visitSupplement(generation uint64, rawHeader []byte, v visitor) (found bool, err error) {
	files, err := t.listNumbered(fmt.Sprintf("%s%016x-", supplementPrefix, generation), parseSupplementName)
	// If several are intact, all readers must use the one whose CAR files pruning keeps.
	slices.SortFunc(files, func(a, b fileInfo) int { return cmp.Compare(b.name, a.name) })
	for _, file := range files {
		switch err := t.readSupplement(file.name, rawHeader, visitor{}); {
		case err == nil:
			return true, t.readSupplement(file.name, rawHeader, visitor{car: v.car, block: v.block})
		case !isUnusable(err):
			return false, err
		}
	}
	return false, err
}

func isUnusable(err error) bool {
	return isDamage(err) || errors.Is(err, ErrNewer) || errors.Is(err, os.ErrNotExist)
}

func (t *Target) readSupplement(name string, rawHeader []byte, v visitor) error {
	s, err := t.openState(name, 0)
	if err != nil {
		return err
	}
	defer s.f.Close()
	_, raw, err := s.header()
	if err != nil {
		return err
	}
	if !bytes.Equal(raw, rawHeader) {
		return s.damaged("it belongs to another generation")
	}
	return v.visitRecords(s, nil)
}

// completeOlder writes the supplements that the new generation makes possible, and updates pruned.
func (w *writer) completeOlder(ctx context.Context, pruned *Pruned) error {
	newest := w.summary.Header
	// Each attempt reads a ledger file, so hourly runs make one only if blocks have returned.
	if w.cfg.Scheduled && !w.isFirstOf(24*time.Hour) && newest.MissingBlocks >= w.previous.MissingBlocks {
		return nil
	}
	completed := false
	for _, h := range pruned.Remaining.Generations {
		if h.MissingBlocks == 0 || h.State >= newest.State {
			continue
		}
		switch err := w.complete(ctx, h.State); {
		case err == nil:
			completed = true
		case !errors.Is(err, ErrIncomplete) && !isUnusable(err):
			return err
		}
	}
	if !completed {
		return nil
	}

	// The policy may have kept other generations only in place of the incomplete ones.
	again, err := w.target.prune(Retention{})
	if err != nil {
		return err
	}
	again.Removed = union(again.Removed, pruned.Removed)
	again.Bytes += pruned.Bytes
	*pruned = again
	return nil
}

// complete writes a supplement for a generation, or returns ErrIncomplete if a block is still missing.
func (w *writer) complete(ctx context.Context, generation uint64) error {
	if err := w.index.clear(prefixLocation); err != nil {
		return err
	}
	var rawHeader []byte
	var locateErr error
	count := 0
	err := w.target.visitState(generation, visitor{
		header: func(_ Header, raw []byte) error {
			rawHeader = raw
			return nil
		},
		missing: func(c cid.Cid) {
			count++
			if locateErr == nil {
				locateErr = w.locateTree(ctx, c)
			}
		},
	})
	if err := cmp.Or(err, locateErr); err != nil || count == 0 { // another run may have completed it
		return err
	}
	if err := w.writeSupplement(generation, rawHeader); err != nil {
		return err
	}
	w.summary.Repaired += count
	return nil
}

// locateTree prepares index.eachLocation for a block of the new generation and its descendants.
func (w *writer) locateTree(ctx context.Context, c cid.Cid) error {
	gen, loc, found, err := w.index.block(c)
	if err := cmp.Or(err, context.Cause(ctx)); err != nil {
		return err
	}
	if !found || gen != w.gen {
		return ErrIncomplete
	}
	if err := w.index.putLocation(loc, c.Bytes()); err != nil || c.Type() == cid.Raw {
		return err
	}
	manifest, err := w.readAt(loc, c)
	if err != nil {
		return err
	}
	children, err := w.src.Links(manifest)
	for _, child := range children {
		if err := w.locateTree(ctx, child); err != nil {
			return err
		}
	}
	return err
}

func (w *writer) writeSupplement(generation uint64, rawHeader []byte) error {
	if err := w.target.makeDir(repairsDir); err != nil {
		return err
	}
	name := fmt.Sprintf(supplementFormat, generation, w.summary.Header.State)
	file, err := w.target.createState(name, stateVersion, w.spool())
	if err != nil {
		return err
	}
	defer file.f.discard()
	if err := file.writeRecord(recHeader, rawHeader); err != nil {
		return err
	}
	err = w.eachByCAR(
		func(car uint64) error { return file.writeRecord(recCAR, encodeCARRecord(car, w.carSizes[car])) },
		func(loc location, id []byte) error { return file.writeRecord(recBlock, encodeBlockRecord(loc, id)) })
	if err != nil {
		return err
	}
	if err := file.finish(); err != nil {
		return err
	}
	return file.f.publish()
}
