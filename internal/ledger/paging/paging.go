// Package paging splits ledger work of any size into bounded transactions. Its functions take the ledger's View or
// Update method, or a wrapper that adds checks to each transaction.
package paging

import (
	"context"
	"iter"
)

// Pages yields the pages that read returns, starting at the key from. read also returns the key at which the next page
// starts, or nil after the last one.
//
// Each page is read in its own view and yielded after that has ended, so a slow consumer pins no snapshot. The
// sequence ends after an error, which is the context's cause if ctx has ended.
func Pages[Tx, Page any](
	ctx context.Context,
	view func(func(Tx) error) error,
	from []byte,
	read func(tx Tx, from []byte) (page Page, next []byte, err error),
) iter.Seq2[Page, error] {
	return func(yield func(Page, error) bool) {
		next := from
		for {
			var page Page
			err := context.Cause(ctx)
			if err == nil {
				err = view(func(tx Tx) (err error) {
					page, next, err = read(tx, next)
					return err
				})
			}
			if !yield(page, err) || err != nil || next == nil {
				return
			}
		}
	}
}

// UpdateUntilDone runs batch in one write transaction after another, until it fails or has no more work. Earlier
// batches stay committed after a failure. Like any transaction, batch may run again after a conflict.
func UpdateUntilDone[Tx any](
	ctx context.Context, update func(context.Context, func(Tx) error) error, batch func(Tx) (more bool, err error),
) error {
	for {
		var more bool
		err := update(ctx, func(tx Tx) (err error) {
			more, err = batch(tx)
			return err
		})
		if err != nil || !more {
			return err
		}
	}
}
