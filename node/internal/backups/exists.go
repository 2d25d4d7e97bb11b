package backups

import (
	"slices"
	"time"

	"github.com/valise-mail/valise/replication"
)

// Exists reports whether the ledger knows of a finished backup that is neither expired nor damaged.
func Exists(tx *replication.Tx, now time.Time) bool {
	for _, value := range tx.Scan(Prefix, replication.PrefixEnd(Prefix)) {
		var r Record
		usable := func(s State) bool {
			damaged := slices.Contains(slices.Concat(r.Unreadable, r.Condition.Damaged, r.Condition.GivenUp), s.State)
			return s.Done && !damaged && (s.Until.IsZero() || now.Before(s.Until))
		}
		if replication.Unmarshal(value, &r) == nil && slices.ContainsFunc(r.States, usable) {
			return true
		}
	}
	return false
}
