package backup

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/cluster/service"
	"github.com/valise-mail/valise/node/drive/folders"
	"github.com/valise-mail/valise/replication"
)

// Parts returns the background work on backups, and the admin operations that make or affect them.
func (s *Schedule) Parts(drives *folders.Folders) service.Parts {
	return service.Parts{
		Start: s.start,
		Bind: func(ops *api.Admin, actor operator.Operator) {
			a := Admin{Operator: actor, Service: s.Backups}
			ops.Backup = a.Backup
			ops.Backups = a.Backups
			ops.BackupStatus = a.BackupStatus
			ops.StartBackup = a.StartBackup
			ops.NewKeysFile = a.NewKeysFile
			ops.KeysFileStored = a.KeysFileStored
			ops.ForgetBackup = a.ForgetBackup
			ops.GiveUpGenerations = a.GiveUpGenerations
			ops.RestoreTested = a.RestoreTested
			ops.RestoreFile = a.RestoreFile
			ops.Remove = a.removeNode
			// After a rollback, notify the sync clients, and then repeat the revocations that it undid.
			ops.DeclareRollback = func(ctx context.Context) error {
				if err := (folders.Admin{Operator: actor, Folders: drives}).DeclareRollback(ctx); err != nil {
					return err
				}
				return s.Backups.DeclareRollback(ctx)
			}
		},
	}
}

// removeNode removes a node, or only plans that, and adds the effect on backups to the result.
func (a Admin) removeNode(ctx context.Context, r api.RemoveRequest) (api.Removal, error) {
	removal, err := a.Cluster.Remove(ctx, r)
	if id, idErr := peer.Decode(removal.Node); idErr == nil {
		// A node that has removed itself may be closing its ledger.
		removal.StopsBackups = records.ViewOr(a.Cluster.Ledger, false, func(tx *replication.Tx) (bool, error) {
			return a.Service.WouldStopWithout(tx, id, removal.Name)
		})
	}
	return removal, err
}
