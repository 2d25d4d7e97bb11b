package backup

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/replication"
)

// RecordInventory makes a target's Record match the generations that were found in it. It keeps the recorded states
// that the inventory cannot rule out: unreadable ones, and those of later runs.
func RecordInventory(tx *replication.Tx, inventory backupformat.Inventory) error {
	newest := inventory.Newest()
	var r Record
	if _, err := records.Get(tx, Key(newest.Folder), &r); err != nil {
		return err
	}
	restored, err := links.Restored(tx)
	if err != nil {
		return err
	}

	r.States = slices.DeleteFunc(r.States, func(s State) bool {
		return s.State <= newest.State && !slices.Contains(inventory.Unreadable, s.State)
	})
	for i, state := range statesOf(inventory) {
		if !inventory.Generations[i].Restored.Equal(restored) { // the index belongs to another ledger
			state.Index = 0
		}
		r.States = append(r.States, state)
	}
	slices.SortStableFunc(r.States, func(a, b State) int { return cmp.Compare(a.State, b.State) })
	r.Changes = changesOf(inventory, restored)
	r.Unreadable = inventory.Unreadable
	r.Condition.set(inventory.Condition)
	records.Put(tx, Key(newest.Folder), r)
	return nil
}

// statesOf returns a State for each generation.
func statesOf(inventory backupformat.Inventory) (states []State) {
	expiry := inventory.Newest().Policy().Expiry(inventory.Generations)
	for _, h := range inventory.Generations {
		state := stateOf(h)
		state.Done = h.MissingBlocks == 0
		state.Incomplete = !state.Done
		state.PruneAt = expiry[h.State]
		state.keepListed()
		states = append(states, state)
	}
	return states
}

// List describes the generations in a target in the same way as the admin API describes the recorded ones.
func List(inventory backupformat.Inventory) (out api.BackupsResponse) {
	folder := inventory.Newest().Folder
	r := Record{States: statesOf(inventory)}
	r.Condition.set(inventory.Condition)
	addToList(&out, Key(folder), r)
	if r.Condition.FileCount > 0 {
		out.Damage = append(out.Damage, r.Condition.damage(folder))
	}
	return out
}

func addToList(out *api.BackupsResponse, key []byte, r Record) {
	newestIncomplete := false
	for _, s := range r.States {
		described := s.toAPI(key)
		r.Condition.describe(&described)
		out.Backups = append(out.Backups, described)
		if s.Done || s.Incomplete {
			newestIncomplete = s.Incomplete
		}
	}
	if newestIncomplete {
		out.Incomplete = append(out.Incomplete, string(key[len(Prefix):]))
	}
}

// History summarises the generations of all targets for the health checks.
type History struct {
	Generations int
	Overdue     int // generations that were due for pruning at their target's last backup, and still existed
	SameDay     int // overdue generations that follow another one of the same day
	Unreadable  int
	Unlocked    bool // the last backup to a bucket could not read or extend the object locks
}

// LoadHistory reads the History from the ledger.
func LoadHistory(tx *replication.Tx) (h History, err error) {
	for k, v := range tx.Scan(Prefix, replication.PrefixEnd(Prefix)) {
		var r Record
		if err := replication.Unmarshal(v, &r); err != nil {
			return h, fmt.Errorf("backup %q: %w", k, err)
		}
		h.Unlocked = h.Unlocked || r.Condition.Unlocked
		h.Generations += len(r.States)
		h.Unreadable += len(r.Unreadable)
		var lastDay time.Time
		for _, s := range r.States {
			if !s.PruneAt.IsZero() && !s.PruneAt.After(r.States[len(r.States)-1].At) {
				h.Overdue++
				day := s.At.Truncate(24 * time.Hour)
				if day.Equal(lastDay) {
					h.SameDay++
				}
				lastDay = day
			}
		}
	}
	return h, nil
}
