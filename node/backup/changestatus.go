package backup

import (
	"context"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/replication"
)

// This file reports how far the scheduled targets are behind, and records their change sets for deletion receipts.

// A ChangesStatus describes the continuous backup of this node.
type ChangesStatus struct {
	IsOn    bool          // the node has a scheduled target
	Lag     time.Duration // the age of the oldest change that the target lacks, not counting the time before the node started
	Failure error         // of the last attempt
	through uint64
}

// ChangesStatus does not contact the target.
func (b *Backups) ChangesStatus() (status ChangesStatus) {
	c := &b.changes
	c.update(func() {
		status = ChangesStatus{IsOn: c.recorder != nil, Failure: c.failure, through: c.through}
		for _, since := range []time.Time{c.unsaved, c.inFlight} {
			if !since.IsZero() {
				status.Lag = max(status.Lag, time.Since(since))
			}
		}
	})
	return status
}

// AwaitScheduledBackup returns once a restore from one of the scheduled targets would have the current value of a key, or at
// once if there is no such target. One on the file system of its node does not count. It calls onWait if that takes more than a moment.
func (b *Backups) AwaitScheduledBackup(ctx context.Context, key []byte, onWait func()) error {
	const poll, moment = 100 * time.Millisecond, 2 * time.Second
	defer lifecycle.Pause(ctx)()
	for start := time.Now(); ; {
		isSaved, err := records.Read(b.Cluster.Ledger, func(tx *replication.Tx) (bool, error) {
			return b.isInScheduledBackup(tx, tx.ChangeIndex(key))
		})
		if err != nil || isSaved {
			return err
		}
		b.changes.update(func() { b.changes.isAwaited = true })
		if time.Since(start) > moment {
			onWait()
		}
		if !lifecycle.Sleep(ctx, poll) {
			return context.Cause(ctx)
		}
	}
}

func (b *Backups) isInScheduledBackup(tx *replication.Tx, index uint64) (bool, error) {
	progress, err := b.separateSchedules(tx)
	if err != nil {
		return false, err
	}
	if len(progress) == 0 || slices.Max(progress) >= index {
		return true, nil
	}
	newest, err := newestIn(tx, Record.isSeparate, func(s State) bool { return s.Done }) // a generation covers the changes before it
	return newest.Index >= index, err
}

// separateSchedules returns the ledger index that each scheduled target has reached, except those on the file system of their node.
func (b *Backups) separateSchedules(tx *replication.Tx) (progress []uint64, _ error) {
	through := b.ChangesStatus().through // read first, because a target is located before it gets a change
	if b.isPlanSeparate(b.Plan()) {
		progress = append(progress, through)
	}
	for _, m := range b.Cluster.Members.All() {
		if m.ID == b.Cluster.Identity.ID {
			continue
		}
		var plan planRecord
		exists, err := records.Get(tx, planKey(m.ID), &plan)
		if err != nil {
			return nil, err
		}
		if exists && !plan.IsOnNodeDisk {
			progress = append(progress, plan.Through)
		}
	}
	return progress, nil
}

// hasLaterGeneration reports whether a run, possibly of another node, has added a generation since a state of its target.
func (b *Backups) hasLaterGeneration(known backupformat.Header) bool {
	return records.ViewOr(b.Cluster.Ledger, false, func(tx *replication.Tx) (bool, error) {
		var r Record
		_, err := records.Get(tx, Key(known.Folder), &r)
		return slices.ContainsFunc(r.States, func(s State) bool { return s.State > known.State && (s.Done || s.Incomplete) }), err
	})
}

// recordChanges notes that change sets follow a generation, unless earlier ones are recorded. It reports whether it has.
func recordChanges(tx *replication.Tx, generation backupformat.Header) (bool, error) {
	var r Record
	exists, err := records.Get(tx, Key(generation.Folder), &r)
	if err != nil || !exists || r.Changes != nil { // the operator may have had the target forgotten
		return false, err
	}
	r.Changes = changesSince(generation, generation.Restored)
	records.Put(tx, Key(generation.Folder), r)
	return true, nil
}

// changesOf returns Record.Changes after a listing of the target. history is the last restore or rollback.
func changesOf(inventory backupformat.Inventory, history time.Time) *State {
	oldest, newest := inventory.OldestChanges, inventory.Newest()
	switch {
	case oldest != nil && (oldest.State < newest.State || oldest.At.IsZero()):
		return changesSince(*oldest, history)
	case oldest != nil || newest.Incarnation != "":
		return changesSince(newest, history)
	}
	return nil
}

func changesSince(h backupformat.Header, history time.Time) *State {
	state := State{State: h.State, At: h.At, Node: h.Node}
	if h.Restored.Equal(history) {
		state.Index = h.Index
	}
	return &state
}
