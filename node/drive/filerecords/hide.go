package filerecords

import (
	"fmt"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/replication"
)

// HideVersion makes a replaced version private to a drive. In a shared folder, no member sees it then, but it is still exported.
func HideVersion(tx authz.ReadWriter, drive authz.AccountID, id authz.FileID, number uint32) error {
	key := VersionKey(id, number)
	data, _ := tx.Get(key)
	var r versionRecord
	if err := replication.Unmarshal(data, &r); err != nil {
		return fmt.Errorf("file %s, version %d: %w", id, number, err)
	}
	r.PrivateTo = string(drive)
	r.SharedIn = ""
	save(tx, key, r)
	return nil
}
