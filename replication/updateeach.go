package replication

import (
	"context"
	"errors"

	"github.com/valise-mail/valise/internal/base/pebbleutil"
	"github.com/valise-mail/valise/replication/internal/codec"
)

// UpdateEach starts a new transaction once one of these is reached. They leave half of an Update's limits to the last
// operation.
const (
	eachBytes   = codec.MaxProposal / 2
	eachScanned = maxScanned / 2
)

// UpdateEach runs op for the numbers 0 to n-1 in order, in as few transactions as their size allows, and returns the
// error of each. An operation is atomic and sees the writes of the earlier ones. If it fails, its writes are discarded
// and the others continue. Like Update's function, op may run again.
//
// After an error of the cluster, such as ErrNoQuorum or ErrUnknown, all remaining operations fail with that error.
func (db *DB) UpdateEach(ctx context.Context, n int, op func(tx *Tx, i int) error) []error {
	errs := make([]error, n)
	for first, limit := 0, n; first < n; {
		count := 0
		err := db.Update(ctx, func(tx *Tx) error {
			if count > 0 { // this is a rerun, and a smaller transaction is less likely to conflict again
				limit = max(1, count/2)
			}
			for count = 0; count < min(limit, n-first) && tx.HasCapacity(); count++ {
				i := first + count
				errs[i] = tx.try(func() error { return op(tx, i) })
			}
			return nil
		})

		switch {
		case err == nil:
		case !causedByOperation(err):
			for i := first; i < n; i++ {
				errs[i] = err
			}
			return errs
		case count > 1: // find the operation by bisection
			limit = count / 2
			continue
		default:
			errs[first] = err
		}
		for i := first; i < first+count; i++ {
			if _, ok := errors.AsType[*preparation](errs[i]); ok {
				errs[i] = db.Update(ctx, func(tx *Tx) error { return op(tx, i) })
			}
		}
		first += count
		limit = min(2*limit, n)
	}
	return errs
}

// causedByOperation reports whether a transaction was rejected because of its reads or writes.
func causedByOperation(err error) bool {
	for _, kind := range []error{ErrTooLarge, ErrTooManyScanned, ErrBound, ErrWriteOnce, ErrNotCounter} {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}

// HasCapacity reports whether at least half of each limit of an Update is left. A dry run is limited only by its memory.
func (tx *Tx) HasCapacity() bool {
	if tx.dryRun {
		const dryRunBytes = 32 << 20
		return tx.err == nil && tx.size < dryRunBytes
	}
	if tx.batchWrites > 0 && len(tx.writes) >= tx.batchWrites {
		return false
	}
	return tx.err == nil && tx.size < eachBytes && tx.scanned < eachScanned
}

// A replacedWrite is an entry of a transaction's undo log.
type replacedWrite struct {
	key     string
	write   codec.Write
	existed bool
}

// try runs op, and discards its writes if it fails. Its reads stay in the read set, so that the commit confirms the
// reason for the failure.
func (tx *Tx) try(op func() error) error {
	tx.undoable = true
	tx.undo = tx.undo[:0]
	appended := len(tx.appends)
	err := op()
	if err == nil {
		err = tx.checkNewBounds()
	}
	if err == nil {
		return nil
	}

	tx.appends = tx.appends[:appended]
	for i := len(tx.undo) - 1; i >= 0; i-- {
		if entry := tx.undo[i]; entry.existed {
			tx.writes[entry.key] = entry.write
		} else {
			delete(tx.writes, entry.key)
			tx.sortedKeys = nil
		}
	}
	return err
}

// checkNewBounds returns ErrBound if a counter in the undo log is already out of bounds in the snapshot. The state
// machine would otherwise reject the whole transaction, once for each file that exceeds a quota.
func (tx *Tx) checkNewBounds() error {
	for _, entry := range tx.undo {
		w := tx.writes[entry.key]
		if w.Op != codec.AddWithin {
			continue
		}
		// Bypass the read set, so that additions within the bounds never conflict.
		stored, err := readThrough(tx.readCache, pebbleutil.UnwrapSnapshot(tx.view.snap), []byte(entry.key), tx.view.phase)
		if err != nil {
			return err
		}
		if base, _ := counterValue(stored.value); !w.Allows(base) {
			tx.read([]byte(entry.key))
			return ErrBound
		}
	}
	return nil
}
