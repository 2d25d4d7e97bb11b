package links

import (
	"errors"
	"time"

	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/ledger/schema"
	"github.com/valise-mail/valise/internal/ledger/timeline"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/replication"
)

// RestoredKey is the key of the RestoredRecord in the ledger, the replicated metadata database.
var RestoredKey = timeline.RestoredKey

// RestoredRecord records that this cluster was restored from a backup. The backup lacks later revocations, so all links
// stay closed (disabled) until it has been compared with the revocation journal, or an operator opens them.
type RestoredRecord struct {
	At     time.Time `cbor:"1,keyasint"`
	Backup time.Time `cbor:"2,keyasint"`
	Folder string    `cbor:"3,keyasint"`
	Opened time.Time `cbor:"4,keyasint,omitzero"` // zero: links are closed
	How    string    `cbor:"5,keyasint,omitempty"`
	// Index is the last index of this ledger that the restore wrote before this record.
	Index uint64 `cbor:"6,keyasint,omitempty"`
	// BackupIndex is the index at which the backup read its ledger, and BackupRestored is when that ledger was itself
	// restored, if it was. They tell which parts of the revocation journal are newer than the backup.
	BackupIndex    uint64    `cbor:"7,keyasint,omitempty"`
	BackupRestored time.Time `cbor:"8,keyasint,omitzero"`
	// Rollback is set if the cluster was rolled back to a snapshot instead. At is then when that was detected, and the
	// other times and indexes are lower bounds for those of the snapshot.
	Rollback *Rollback `cbor:"9,keyasint,omitempty"`
	// Digest is a hash of the records that decide access, as they were when a rollback opened. It is nil if users had changed any.
	Digest []byte `cbor:"10,keyasint,omitempty"`
	replication.Unknown
}

// A Rollback describes the history that a rollback abandoned, and the result of the comparison with its journal. The CBOR keys
// 4, 8, 9, 14 and 15 are no longer used.
type Rollback struct {
	Origin     time.Time `cbor:"1,keyasint,omitzero"` // the last restore from a backup
	Until      time.Time `cbor:"2,keyasint,omitzero"` // the end of the abandoned journal
	UntilIndex uint64    `cbor:"3,keyasint,omitempty"`
	Node       string    `cbor:"5,keyasint,omitempty"`  // the node that has a copy of it
	Journal    string    `cbor:"6,keyasint,omitempty"`  // the path of that copy
	Damaged    bool      `cbor:"7,keyasint,omitempty"`  // the copy is incomplete or unreadable
	Deletions  int       `cbor:"10,keyasint,omitempty"` // the files, versions and accounts that were deleted, and are back

	RetiredEpoch uint32   `cbor:"11,keyasint,omitempty"` // a content key epoch that the abandoned history had replaced
	RemovedNodes []string `cbor:"12,keyasint,omitempty"` // the peer IDs of members that it had removed
	// Reclaimed means that the abandoned history is that of a copy of the cluster, so nothing was lost.
	Reclaimed bool `cbor:"13,keyasint,omitempty"`

	Saved    *SavedState `cbor:"16,keyasint,omitempty"` // set only in a cluster with one node
	Compared bool        `cbor:"17,keyasint,omitempty"` // the comparison is done, and an operator must open the links
	replication.Unknown
}

// A SavedState is the last state of the abandoned history that a backup target has. Restoring it undoes the rollback.
type SavedState struct {
	Target     string    `cbor:"1,keyasint"`
	Generation uint64    `cbor:"2,keyasint"` // that has the state, or that its change sets will become
	At         time.Time `cbor:"3,keyasint"`
	IsManual   bool      `cbor:"4,keyasint,omitempty"` // the target has no schedule
	replication.Unknown
}

// RollbackDecisionPeriod is how long an operator is invited to undo a completed rollback.
const RollbackDecisionPeriod = 24 * time.Hour

// RecoverableBefore returns the time before which the missing links were created that an operator may be about to bring back,
// or zero. Nobody is told that those are lost.
func (r RestoredRecord) RecoverableBefore(now time.Time) time.Time {
	if r.Rollback == nil || r.Rollback.Saved == nil || !r.AwaitsJournal() && now.Sub(r.Opened).Abs() > RollbackDecisionPeriod {
		return time.Time{}
	}
	return r.Rollback.Saved.At.Add(time.Second) // it is truncated
}

// LoadRestored returns the record, which is zero if the cluster was never restored or rolled back.
func LoadRestored(tx *replication.Tx) (r RestoredRecord, err error) {
	_, err = records.Get(tx, RestoredKey, &r)
	return r, err
}

// AwaitsJournal reports whether links are closed.
func (r RestoredRecord) AwaitsJournal() bool { return !r.At.IsZero() && r.Opened.IsZero() }

// CheckRestoreFinished must precede a login, and the acceptance of mail. Until it has been compared with the journal, the ledger
// has the accounts, passwords and members that were revoked after the backup. It also fails while a login policy is closed.
func CheckRestoreFinished(tx *replication.Tx) error {
	r, err := LoadRestored(tx)
	if err == nil && r.AwaitsJournal() {
		return authtypes.ErrRestoring
	}
	if err != nil {
		return err
	}
	return closure.CheckPolicy(tx, schema.LoginPolicy, authtypes.ErrRestoring)
}

// Origin returns when the ledger was created from a backup, or zero. A rollback does not change it.
func (r RestoredRecord) Origin() time.Time {
	if r.Rollback != nil {
		return r.Rollback.Origin
	}
	return r.At
}

// CheckLinksOpen returns ErrRestoring if the cluster was restored and does not know yet which links were revoked after the
// backup.
func CheckLinksOpen(tx *replication.Tx) error {
	var r RestoredRecord
	ok, err := records.Get(tx, RestoredKey, &r)
	if err != nil {
		return err
	}
	if ok && r.Opened.IsZero() {
		return linktypes.ErrRestoring
	}
	return nil
}

// ReadClosed reports whether all links are disabled because a restore is not complete.
func (l *Links) ReadClosed() (bool, error) {
	err := l.Cluster.Ledger.View(CheckLinksOpen)
	if errors.Is(err, linktypes.ErrRestoring) {
		return true, nil
	}
	return false, err
}

// AreClosed is like ReadClosed, for work that must wait while the links may be closed.
func (l *Links) AreClosed() bool {
	closed, err := l.ReadClosed()
	return closed || err != nil
}

// ReadClosedByRollback is like Links.ReadClosed, but false after a restore from a backup.
func ReadClosedByRollback(ledger *replication.DB) (bool, error) {
	r, err := records.Read(ledger, LoadRestored)
	return err == nil && r.Rollback != nil && r.AwaitsJournal(), err
}

// Restored returns when this cluster was last restored from a backup or rolled back, or zero if it was not.
func Restored(tx *replication.Tx) (time.Time, error) {
	var r RestoredRecord
	_, err := records.Get(tx, RestoredKey, &r)
	return r.At, err
}

// RestoredAt is like Restored, but returns bytes that identify the restore, or nil.
func RestoredAt(tx *replication.Tx) []byte {
	var r RestoredRecord
	if ok, err := records.Get(tx, RestoredKey, &r); err != nil || !ok {
		return nil
	}
	return r.At.AppendFormat(nil, time.RFC3339Nano)
}
