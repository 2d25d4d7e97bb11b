package backups

import (
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

// KeysWereExported reports whether the keys have been exported since the cluster was created or restored.
func KeysWereExported(tx *replication.Tx) (bool, error) {
	var r readinessRecord
	_, err := records.Get(tx, readinessKey, &r)
	return r.KeysEpoch > 0, err
}
