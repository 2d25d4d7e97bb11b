package replication

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/base/pebbleutil"
	"github.com/valise-mail/valise/internal/base/unconfirmed"
	"github.com/valise-mail/valise/replication/internal/raftnet"
)

// View runs fn on a consistent snapshot of the local replica. It needs no leader.
func (db *DB) View(fn func(tx *Tx) error) error {
	if err := db.beginOp(); err != nil {
		return err
	}
	defer db.ops.Done()
	const writable = false
	_, err := db.run(writable, fn)
	return err
}

// run runs fn once. The transaction's own error takes precedence over fn's.
func (db *DB) run(writable bool, fn func(tx *Tx) error) (*Tx, error) {
	st, err := db.states.acquire()
	if err != nil {
		return nil, err
	}
	defer db.states.release(st)

	tx := &Tx{writable: writable, readCache: &st.readCache, batchWrites: db.batchWrites()}
	tx.view = st.acquireView()
	defer func() {
		tx.fail(errTxEnded)
		tx.view.release()
	}()

	err = fn(tx)
	if tx.err != nil {
		return tx, &txError{tx.err}
	}
	return tx, err
}

// errTxEnded is the error of a transaction that is used after its function has returned.
var errTxEnded = errors.New("ledger transaction has ended")

// A txError is a failure of the transaction itself, as opposed to an error returned by fn.
type txError struct{ err error }

func (e *txError) Error() string { return e.err.Error() }
func (e *txError) Unwrap() error { return e.err }

// Update runs fn and applies its writes serializably. fn may run again after a conflict, so it must have no side
// effects outside tx. On success the change is visible locally and, if two sites are live, durable at two sites.
//
// An error from fn is returned unchanged, after confirming that fn did not read stale data. The other errors are
// ErrNoQuorum (definitely not proposed), ErrUnknown (may have been applied), ErrTooLarge, ErrTooManyScanned,
// ErrWriteOnce, ErrNotCounter and ErrBound.
func (db *DB) Update(ctx context.Context, fn func(tx *Tx) error) error {
	if err := db.beginOp(); err != nil {
		return err
	}
	defer db.ops.Done()

	retry := backoff.Policy{First: time.Millisecond, Max: 64 * time.Millisecond}
	for try := 0; ; try++ {
		const writable = true
		tx, err := db.run(writable, fn)
		if _, txFailed := errors.AsType[*txError](err); txFailed || tx == nil {
			return err
		}

		if first, ok := errors.AsType[*preparation](err); ok {
			if err := first.commit(ctx, db); err != nil {
				return err
			}
			continue
		}

		if err := db.beforeCommit(ctx); err != nil {
			return err
		}

		var rerun bool
		readOnly := len(tx.writes) == 0 && len(tx.appends) == 0
		if err != nil || readOnly {
			rerun, err = db.confirmReads(ctx, tx, err)
		} else {
			rerun, err = db.propose(ctx, tx)
		}
		if !rerun {
			return err
		}

		db.reruns.Add(1)
		// Jitter keeps conflicting updates from colliding again.
		lifecycle.Sleep(ctx, rand.N(retry.Delay(try)))
		if ctx.Err() != nil {
			return fmt.Errorf("update: %w: %w", ErrNoQuorum, ctx.Err())
		}
	}
}

// confirmReads finishes an Update that writes nothing. It catches up with the leader, and returns fnErr if the reads
// are still valid. Otherwise the Update's function must run again.
func (db *DB) confirmReads(ctx context.Context, tx *Tx, fnErr error) (rerun bool, err error) {
	if len(tx.reads) == 0 && len(tx.ranges) == 0 {
		return false, fnErr
	}
	if err := db.readIndex(ctx); err != nil {
		if fnErr != nil {
			return false, fmt.Errorf("%w (unconfirmed: %v)", err, fnErr)
		}
		return false, err
	}

	st, err := db.states.acquire()
	if err != nil {
		return false, err
	}
	defer db.states.release(st)
	snap := pebbleutil.Unwrap(st.pdb).NewSnapshot()
	defer snap.Close()
	p := tx.proposal()
	get := func(key []byte) (cachedRead, error) { return readUser(snap, key) }
	changed, _, err := readsChanged(snap, get, p.Keys, p.Ranges)
	if err != nil {
		return false, err
	}
	if changed {
		return true, nil
	}
	return false, fnErr
}

// propose sends one attempt and waits for its outcome.
func (db *DB) propose(ctx context.Context, tx *Tx) (rerun bool, err error) {
	a, err := db.proposer.submit(tx.proposal())
	if err != nil {
		return false, err
	}

	start := time.Now()
	quorumCtx, stop := db.writeTimeout()
	defer stop()
	var o outcome
	select {
	case o = <-a.outcome:
	case <-ctx.Done():
		return false, db.abandon(a, ctx.Err())
	case <-db.ctx.Done():
		return false, db.abandon(a, raftnet.ErrClosed)
	case <-a.outcomeUnknown:
		return false, db.abandon(a, errRolledBack)
	case <-quorumCtx.Done():
		return false, db.abandon(a, fmt.Errorf("no response in %s", time.Since(start).Round(100*time.Millisecond)))
	}

	switch o.verdict {
	case verdictConflict:
		return true, nil // the outcome came from the local state, so a rerun sees the conflicting write
	case verdictWriteOnce:
		return false, ErrWriteOnce
	case verdictNotCounter:
		return false, ErrNotCounter
	case verdictOutOfBounds:
		return false, ErrBound
	}

	// The change is applied. Wait until it is durable at two sites.
	select {
	case <-a.durable:
		unconfirmed.From(ctx).MarkChanged()
		return false, nil
	case <-ctx.Done():
		err = ctx.Err()
	case <-db.ctx.Done():
		err = raftnet.ErrClosed
	case <-a.outcomeUnknown:
		err = errRolledBack
	case <-quorumCtx.Done():
		err = fmt.Errorf("not durable at two sites in %s", time.Since(start).Round(100*time.Millisecond))
	}
	return false, db.abandon(a, err)
}

// abandon gives up on an attempt, and returns an error that tells whether it may have been applied.
func (db *DB) abandon(a *attempt, cause error) error {
	if db.proposer.giveUp(a) {
		return fmt.Errorf("update: %w: %w", ErrUnknown, cause)
	}
	if errors.Is(cause, raftnet.ErrClosed) {
		return raftnet.ErrClosed
	}
	return fmt.Errorf("update: %w: %w", ErrNoQuorum, cause)
}

// sendGroup sends an encoded batch of transactions to the current leader, unless beforeSend returns false.
func (db *DB) sendGroup(ctx context.Context, group []byte, beforeSend func() bool) sendResult {
	leaderCtx, cancel := db.leadership.untilLeaderChanges(ctx)
	defer cancel()
	id, err := db.leaderID()
	if err != nil {
		return sendNoLeader
	}

	if id == db.config.ID {
		if db.stalled.Load() || !beforeSend() {
			return sendNoLeader
		}
		_, result := db.leader.propose(ctx, group)
		return result
	}

	request := raftnet.SealFrame(append(raftnet.Frame(raftnet.RequestPropose, len(group)), group...))
	status, _, err := db.caller.Call(leaderCtx, id, request, beforeSend)
	switch {
	case errors.Is(err, raftnet.ErrNotSent):
		db.caller.DropIdle(id)
		return sendNoLeader
	case err != nil:
		db.caller.DropIdle(id)
		return sendUncertain
	case status == raftnet.StatusOK:
		return sendDurable
	case status == raftnet.StatusNotLeader:
		return sendNoLeader
	}
	return sendUncertain
}
