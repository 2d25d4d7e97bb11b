package backup

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"filippo.io/age"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/replication"
)

// This file exports the keys, and tracks the newest keys file. Backups include the secrets of later rotations for that file only.

// NewKeysFile returns the organisation's secrets, unencrypted, with a new identity. It records that in the audit log. The previous
// keys file stays in force until KeysFileStored is called, because the caller may fail to write this one.
func (a Admin) NewKeysFile(ctx context.Context) (api.KeysResponse, error) {
	b := a.Service
	event := b.Cluster.NewEvent(adminlog.KeysExported)
	err := b.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		adminlog.Record(tx, event)
		return nil
	})
	if err != nil {
		return api.KeysResponse{}, records.WithHint(err)
	}

	// Reload this node's keys from the ledger, so that the export has the newest ones.
	if err := b.Cluster.Ledger.View(b.Cluster.Keys.Load); err != nil {
		return api.KeysResponse{}, err
	}
	keys := b.exportKeys()
	if len(keys.Secrets) == 0 {
		return api.KeysResponse{}, Hint(fmt.Errorf("export the secrets: %w", keyring.ErrNoKey))
	}
	identity, err := age.GenerateHybridIdentity()
	if err != nil {
		return api.KeysResponse{}, err
	}
	keys.Identity = identity.String()
	data, err := keys.Encode()
	return api.KeysResponse{Organisation: keys.Organisation, Keys: data, File: DescribeKeysFile(keys)}, err
}

// KeysFileStored makes a result of NewKeysFile the newest keys file. It returns the one that this replaces.
func (a Admin) KeysFileStored(ctx context.Context, file api.KeysFile) (previous api.KeysFile, err error) {
	if _, err := age.ParseHybridRecipient(file.Recipient); err != nil {
		return previous, errkind.Invalidf("record the keys file: %v", err)
	}
	err = a.Service.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		epochs, epochsErr := keyring.LoadEpochs(tx)
		r, err := loadReadiness(tx)
		if err := cmp.Or(epochsErr, err); err != nil {
			return err
		}
		if file.Epoch == 0 || file.Epoch > epochs.Of(keyring.Content) {
			return errkind.Invalidf("record the keys file: the cluster has no content key %d", file.Epoch)
		}
		previous = api.KeysFile{Recipient: r.recipient(), Epoch: r.KeysEpoch, Created: r.KeysCreated}
		return RecordKeysFile(tx, file)
	})
	return previous, records.WithHint(err)
}

// DescribeKeysFile returns the public facts about the keys of a keys file.
func DescribeKeysFile(k backupformat.Keys) api.KeysFile {
	return api.KeysFile{Recipient: k.Recipient(), Epoch: k.ContentEpoch(), Created: k.Created.UTC().Truncate(time.Second)}
}

// RecordKeysFile notes that the operator has a keys file.
func RecordKeysFile(tx *replication.Tx, file api.KeysFile) error {
	history, err := links.Restored(tx)
	if err != nil {
		return err
	}
	return updateReadiness(tx, func(r *readinessRecord) {
		r.KeysEpoch = file.Epoch
		r.KeysCreated = file.Created
		r.KeysHistory = history
		r.Recipient = file.Recipient
		r.RecipientEpoch = file.Epoch
	})
}

// KeysWereExported reports whether the keys have been exported at any time.
func KeysWereExported(tx *replication.Tx) (bool, error) {
	r, err := loadReadiness(tx)
	return r.KeysEpoch > 0, err
}

// ExportRecipient returns the age recipient of the newest keys file. It returns "" if the keys were never exported, or last
// exported without an identity.
func ExportRecipient(tx *replication.Tx) string {
	r, _ := loadReadiness(tx) // the next backup reports the error
	return r.recipient()
}

// sealSecrets makes a state readable with the newest keys file.
func (b *Backups) sealSecrets(tx *replication.Tx, h *backupformat.Header) error {
	r, err := loadReadiness(tx)
	if err != nil {
		return err
	}
	return h.SealFor(r.recipient(), r.KeysCreated, r.KeysEpoch, b.exportKeys())
}

// KeysFileOutdated reports whether the keys have been rotated, and the operator's keys file may not follow. That is the case if it
// has no identity, or if a rollback may have undone a newer export.
func KeysFileOutdated(tx *replication.Tx) (bool, error) {
	r, readinessErr := loadReadiness(tx)
	marker, markerErr := links.LoadRestored(tx)
	epochs, err := keyring.LoadEpochs(tx)
	wasRotated := r.KeysEpoch > 0 && epochs.Of(keyring.Content) > r.KeysEpoch
	wasRolledBack := marker.Rollback != nil && !r.KeysHistory.Equal(marker.At)
	return wasRotated && (r.recipient() == "" || wasRolledBack), cmp.Or(readinessErr, markerErr, err)
}

// NewestRestorable returns the time of the last complete backup whose keys were exported, or the zero time. Any other
// would be lost together with the cluster, so it does not count as a backup.
func NewestRestorable(tx *replication.Tx) (time.Time, error) {
	isRestorable, keysErr := restorable(tx)
	newest, err := newestWhere(tx, isRestorable)
	return newest.At, cmp.Or(keysErr, err)
}

// restorable returns a test for the complete states that the newest keys file decrypts.
func restorable(tx *replication.Tx) (func(State) bool, error) {
	r, err := loadReadiness(tx)
	id := backupformat.KeysFileID(r.recipient())
	return func(s State) bool {
		return s.Done && (r.KeysEpoch >= max(s.KeyEpoch, 1) || id != "" && s.KeysFile == id)
	}, err
}
