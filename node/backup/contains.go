package backup

import (
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/replication"
)

// Contains reports whether a change at the given time and ledger index is in a usable backup. Indexes start again after a
// restore, so they only order the events of one second.
func Contains(tx *replication.Tx, at time.Time, index uint64, now time.Time) bool {
	clocks := timeline.Load(tx)
	at = clocks.Actual(at, now)
	return hasUsable(tx, now, func(s State) bool {
		taken := clocks.Earliest(s.At)
		return !timeline.IsFuture(taken, now) && (taken.Unix() > at.Unix() || taken.Unix() == at.Unix() && s.Index >= index)
	})
}

// ContainsKey reports whether a usable backup has the current value of a key. Those from before a restore do not count.
func ContainsKey(tx *replication.Tx, key []byte, now time.Time) bool {
	index := tx.ChangeIndex(key)
	return index > 0 && hasUsable(tx, now, func(s State) bool { return s.Index >= index })
}

// hasUsable reports whether a matching generation is restorable, neither expired nor damaged, and not on the file system of its node.
func hasUsable(tx *replication.Tx, now time.Time, match func(State) bool) bool {
	isRestorable, err := restorable(tx)
	if err != nil {
		return false
	}
	for _, value := range tx.Scan(Prefix, replication.PrefixEnd(Prefix)) {
		var r Record
		usable := func(s State) bool {
			damaged := slices.Contains(slices.Concat(r.Unreadable, r.Condition.Damaged, r.Condition.GivenUp), s.State)
			return isRestorable(s) && match(s) && !damaged && (s.Until.IsZero() || now.Before(s.Until))
		}
		if replication.Unmarshal(value, &r) == nil && r.isSeparate() && slices.ContainsFunc(r.States, usable) {
			return true
		}
	}
	return false
}

// IsContinuous reports whether some node backs up every change to another file system, and the exported keys decrypt that backup.
func (b *Backups) IsContinuous(tx *replication.Tx) (bool, error) {
	progress, err := b.separateSchedules(tx)
	if err != nil || len(progress) == 0 {
		return false, err
	}
	wereExported, err := KeysWereExported(tx)
	if err != nil || !wereExported {
		return false, err
	}
	isOutdated, err := KeysFileOutdated(tx)
	return !isOutdated, err
}
