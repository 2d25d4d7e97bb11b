package backups

import (
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/replication"
)

// Contains reports whether a change at the given time and ledger index is in a finished backup that is neither expired
// nor damaged. Indexes start again after a restore, so they only order the events of one second.
func Contains(tx *replication.Tx, at time.Time, index uint64, now time.Time) bool {
	clocks := timeline.Load(tx)
	at = clocks.Actual(at, now)
	for _, value := range tx.Scan(Prefix, replication.PrefixEnd(Prefix)) {
		var r Record
		usable := func(s State) bool {
			damaged := slices.Contains(slices.Concat(r.Unreadable, r.Condition.Damaged, r.Condition.GivenUp), s.State)
			taken := clocks.Earliest(s.At)
			isLater := !timeline.IsFuture(taken, now) && (taken.Unix() > at.Unix() || taken.Unix() == at.Unix() && s.Index >= index)
			return s.Done && isLater && !damaged && (s.Until.IsZero() || now.Before(s.Until))
		}
		if replication.Unmarshal(value, &r) == nil && slices.ContainsFunc(r.States, usable) {
			return true
		}
	}
	return false
}
