package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/replication"
)

// A Record lists the snapshots ("states") in one backup folder. It is stored in the ledger, the replicated metadata
// database, so that the cluster knows its backups without access to their disks.
type Record struct {
	States []State `cbor:"1,keyasint"`
	// Key 2 belongs to release 0.5.0.
	Unreadable []uint64  `cbor:"3,keyasint,omitempty"` // as in backup.Inventory
	Condition  Condition `cbor:"4,keyasint,omitzero"`
	// Changes is set if the target has or gets change sets. They have no state before this one.
	Changes *State `cbor:"5,keyasint,omitempty"`
	// Started is the time of the target's first generation, if known.
	Started time.Time `cbor:"6,keyasint,omitzero"`
	// IsOnNodeDisk means that the target is on the file system of the node that writes it.
	IsOnNodeDisk bool `cbor:"7,keyasint,omitempty"`
	replication.Unknown
}

// A State describes one snapshot in a backup folder.
type State struct {
	State uint64    `cbor:"1,keyasint"` // the snapshot's number within the folder
	At    time.Time `cbor:"2,keyasint"`
	Index uint64    `cbor:"3,keyasint,omitempty"` // ledger index of the snapshot; 0 if it predates a restore
	Until time.Time `cbor:"4,keyasint,omitzero"`  // end of the retention period; zero means indefinite
	Node  string    `cbor:"5,keyasint"`
	Done  bool      `cbor:"6,keyasint,omitempty"` // the backup finished; unset in the oldest records

	// Incomplete is set instead of Done on a finished state that lacks blocks.
	Incomplete bool `cbor:"7,keyasint,omitempty"`
	// PruneAt is set instead of Until in a target with generations. It is an estimate, and expires nothing.
	PruneAt time.Time `cbor:"8,keyasint,omitzero"`
	// KeyEpoch is that of the content key which a restore needs. It is 0 in an old Record.
	KeyEpoch uint32 `cbor:"9,keyasint,omitempty"`
	// KeysFile is the ID of a keys file that decrypts the state, even if it lacks that key.
	KeysFile string `cbor:"10,keyasint,omitempty"`
}

func stateOf(h backupformat.Header) State {
	return State{State: h.State, At: h.At, Index: h.Index, Until: h.Until, Node: h.Node, KeyEpoch: h.KeyEpoch, KeysFile: h.KeysFile.ID}
}

// keepListed turns the operator's date into an estimate. Receipts then list the state
// until it is known to have been removed.
func (s *State) keepListed() {
	if s.Until.After(s.PruneAt) {
		s.PruneAt = s.Until
	}
	s.Until = time.Time{}
}

// toAPI converts s for the admin API. key is the ledger key of its Record.
func (s State) toAPI(key []byte) api.ReceiptBackup {
	out := api.ReceiptBackup{Backup: string(key[len(Prefix):]), State: s.State, Node: s.Node, At: s.At.UTC()}
	if !s.Until.IsZero() {
		until := s.Until.UTC()
		out.Until = &until
	}
	if !s.PruneAt.IsZero() {
		out.PruneAt = new(s.PruneAt.UTC())
	}
	out.Incomplete = s.Incomplete
	return out
}

// Prefix is the ledger key prefix of all Records.
var Prefix = []byte("nb")

// Key returns the ledger key of the Record for a backup folder ID.
func Key(folder string) []byte { return append(slices.Clone(Prefix), folder...) }

// recordPending adds a state that is about to be published to its target's Record. It replaces none, because a
// concurrent run may have published another state with the same number.
func recordPending(tx *replication.Tx, h backupformat.Header) error {
	var r Record
	if _, err := records.Get(tx, Key(h.Folder), &r); err != nil {
		return err
	}
	if h.State == 1 && len(r.States) == 0 {
		r.Started = h.At
	}
	r.States = append(r.States, stateOf(h))
	for i := range r.States {
		r.States[i].keepListed()
	}
	records.Put(tx, Key(h.Folder), r)
	return nil
}

// NewestComplete returns the time of the last complete backup, or the zero time if there is none. Unlike NewestRestorable,
// it ignores whether the keys were exported.
func NewestComplete(tx *replication.Tx) (time.Time, error) {
	newest, err := newestWhere(tx, func(s State) bool { return s.Done })
	return newest.At, err
}

// NewestIncomplete returns the time of the last finished backup if that backup is incomplete, and zero otherwise.
func NewestIncomplete(tx *replication.Tx) (time.Time, error) {
	newest, err := newestWhere(tx, func(s State) bool { return s.Done || s.Incomplete })
	if !newest.Incomplete {
		return time.Time{}, err
	}
	return newest.At, err
}

// newestWhere returns the matching state that was taken last, with its time corrected. Generation numbers order the
// states of one target, and ledger indexes those of different ones, unless a restore or a rollback has set them back.
func newestWhere(tx *replication.Tx, match func(State) bool) (State, error) {
	return newestIn(tx, func(Record) bool { return true }, match)
}

// newestIn is newestWhere for some of the targets.
func newestIn(tx *replication.Tx, include func(Record) bool, match func(State) bool) (newest State, _ error) {
	restored, err := links.LoadRestored(tx)
	if err != nil {
		return newest, err
	}
	for k, v := range tx.Scan(Prefix, replication.PrefixEnd(Prefix)) {
		var r Record
		if err := replication.Unmarshal(v, &r); err != nil {
			return newest, fmt.Errorf("backup %q: %w", k, err)
		}
		if !include(r) {
			continue
		}
		var last State
		for _, s := range r.States {
			if match(s) && s.State >= last.State {
				last = s
			}
		}
		last.At = timeline.Load(tx).Actual(last.At, time.Now())
		order := last.At.Compare(newest.At)
		if restored.Rollback == nil {
			order = cmp.Or(cmp.Compare(last.Index, newest.Index), order)
		}
		if order > 0 || order == 0 && last.Incomplete {
			newest = last
		}
	}
	return newest, nil
}

// MayContain lists the unexpired backups that may still contain a deleted file: those taken after the file was created and
// before its last record was removed from the ledger.
func MayContain(tx *replication.Tx, deletion filerecords.Deletion, now time.Time) ([]api.ReceiptBackup, error) {
	out := []api.ReceiptBackup{}
	// A ledger index is a position in the sequence of all changes, so it orders the deletion and the snapshots.
	deletionIndex := tx.ChangeIndex(append(filerecords.DeletionPrefix(), deletion.File...))
	clocks := timeline.Load(tx)
	created := deletion.EarliestCreation(clocks)
	isBeforeDeletion := func(s State) bool {
		if s.Index == 0 { // taken before a restore, so only times can be compared
			return !clocks.IsAfter(s.At, deletion.At)
		}
		return s.Index < deletionIndex
	}
	for k, v := range tx.Scan(Prefix, replication.PrefixEnd(Prefix)) {
		var r Record
		if err := replication.Unmarshal(v, &r); err != nil {
			return nil, fmt.Errorf("backup %q: %w", k, err)
		}

		afterCreation := false // stays true for later generations, whatever their dates
		for _, s := range r.States {
			afterCreation = afterCreation || !clocks.Actual(s.At, now).Before(created)
			expired := !s.Until.IsZero() && clocks.Confirmed(now).After(s.Until)
			if !afterCreation || !isBeforeDeletion(s) || expired {
				continue
			}
			out = append(out, s.toAPI(k))
		}
		if r.Changes != nil && isBeforeDeletion(*r.Changes) {
			changes := r.Changes.toAPI(k)
			changes.Changes = true
			out = append(out, changes)
		}
	}
	return out, nil
}

// Backups lists the backups that are recorded in the ledger.
func (a Admin) Backups(ctx context.Context) (api.BackupsResponse, error) {
	// Try to get the cluster's latest changes. If that fails, list what this node knows.
	if a.Service.Cluster.CatchUp(ctx) == nil {
		a.Service.RefreshConditions(ctx)
	}
	out := api.BackupsResponse{Backups: []api.ReceiptBackup{}}
	err := a.Service.Cluster.Ledger.View(func(tx *replication.Tx) error {
		out.Backups = out.Backups[:0]
		out.Incomplete = nil
		for k, v := range tx.Scan(Prefix, replication.PrefixEnd(Prefix)) {
			var r Record
			if err := replication.Unmarshal(v, &r); err != nil {
				return fmt.Errorf("backup %q: %w", k, err)
			}
			addToList(&out, k, r)
		}
		var err error
		out.Damage, err = LoadDamage(tx)
		return err
	})
	return out, err
}

// ForgetBackup removes the record of a backup that the operator has deleted.
func (a Admin) ForgetBackup(ctx context.Context, r api.ForgetBackupRequest) error {
	event := a.Service.Cluster.NewEvent(adminlog.BackupForgotten).WithDetail("%s", r.Backup)
	err := a.Service.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		adminlog.Record(tx, event)
		if _, ok := tx.Get(Key(r.Backup)); !ok || r.Backup == "" {
			return errhint.Add(errkind.Invalidf("unknown backup %q", r.Backup), `run "valise backup list" to see the IDs`)
		}
		tx.Delete(Key(r.Backup))
		return nil
	})
	return records.WithHint(err)
}

// ClearStateIndexes resets the ledger index of every recorded state. A restored ledger starts its indexes afresh, so
// the old ones are meaningless.
func ClearStateIndexes(tx *replication.Tx) error {
	updated := map[string]Record{}
	for k, v := range tx.Scan(Prefix, replication.PrefixEnd(Prefix)) {
		var record Record
		if err := replication.Unmarshal(v, &record); err != nil {
			return fmt.Errorf("backup %q: %w", k, err)
		}
		for i := range record.States {
			record.States[i].Index = 0
		}
		if record.Changes != nil {
			record.Changes.Index = 0
		}
		updated[string(k)] = record
	}

	for k, record := range updated {
		records.Put(tx, []byte(k), record)
	}
	return nil
}
