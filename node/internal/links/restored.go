package links

import (
	"errors"
	"time"

	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

// RestoredKey is the key of the RestoredRecord in the ledger, the replicated metadata database.
var RestoredKey = []byte("nr")

// RestoredRecord records that this cluster was restored from a backup. The backup lacks later revocations, so all links
// stay closed (disabled) until an operator opens them, normally by replaying the revocation journal.
type RestoredRecord struct {
	At     time.Time `cbor:"1,keyasint"`
	Backup time.Time `cbor:"2,keyasint"`
	Folder string    `cbor:"3,keyasint"`
	Opened time.Time `cbor:"4,keyasint,omitzero"` // zero: links are closed
	How    string    `cbor:"5,keyasint,omitempty"`
	// Index is the last index of this ledger that the restore wrote before this record.
	Index uint64 `cbor:"6,keyasint,omitempty"`
	// BackupIndex is the index at which the backup read its ledger, and BackupRestored is when that ledger was itself
	// restored, if it was. They tell which lines of the revocation journal are newer than the backup.
	BackupIndex    uint64    `cbor:"7,keyasint,omitempty"`
	BackupRestored time.Time `cbor:"8,keyasint,omitzero"`
	replication.Unknown
}

// checkLinksOpen returns ErrRestoring if the cluster was restored and does not know yet which links were revoked after the
// backup.
func checkLinksOpen(tx *replication.Tx) error {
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

// AreClosed reports whether all links are disabled because a restore is not complete.
func (l *Links) AreClosed() bool {
	return errors.Is(l.Cluster.Ledger.View(checkLinksOpen), linktypes.ErrRestoring)
}

// Restored returns when this cluster was restored from a backup, or zero if it was not.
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
