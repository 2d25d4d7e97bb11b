package blobs

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/replication"
)

const (
	recountInterval  = 24 * time.Hour
	recountBatchSize = 100 // corrections per transaction; each takes a few reads
)

// recount corrects the accounts' storage usage when this node becomes leader, and then once a day. Older releases did
// not count the files that they stored, and one may still be running. If all counts are right, it only reads.
func (svc *Service) recount(ctx context.Context) error {
	var lastRecount time.Time
	for lifecycle.Sleep(ctx, svc.Config.UrgentCollectInterval()) {
		if svc.Cluster.Ledger.Status().Leader != svc.Cluster.Identity.ID {
			lastRecount = time.Time{}
			continue
		}
		if !lastRecount.IsZero() && time.Since(lastRecount) < recountInterval {
			continue
		}

		corrected, err := svc.RecountAll(ctx)
		if err != nil && ctx.Err() == nil {
			svc.Cluster.Log.WarnContext(ctx, "cannot recount storage usage; retrying", "err", err)
			continue
		}
		lastRecount = time.Now()
		if corrected > 0 {
			svc.Cluster.Log.InfoContext(ctx, "corrected storage usage", "contents", corrected)
		}
	}
	return nil
}

// RecountAll corrects all miscounted blobs, and returns their number.
func (svc *Service) RecountAll(ctx context.Context) (corrected int, err error) {
	for {
		var miscounts []drive.Miscount
		err := svc.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
			miscounts, err = drive.Miscounts(interruptible{tx, ctx.Err}, recountBatchSize)
			return cmp.Or(ctx.Err(), err)
		})
		if err != nil || len(miscounts) == 0 {
			return corrected, err
		}

		err = svc.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
			for _, m := range miscounts {
				if err := m.Correct(tx); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return corrected, err
		}
		corrected += len(miscounts)
	}
}

// interruptible ends its scans early once stopped returns an error, so that a recount does not delay a shutdown. The
// caller must then discard the result.
type interruptible struct {
	*replication.Tx
	stopped func() error
}

func (r interruptible) Scan(from, end []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for key, value := range r.Tx.Scan(from, end) {
			if r.stopped() != nil || !yield(key, value) {
				return
			}
		}
	}
}
