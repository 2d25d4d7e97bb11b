package integration

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// A cluster that was presumed lost and the one restored in its place never overwrite each other's backup.
func TestForkedClustersCannotShareBackup(t *testing.T) {
	t.Parallel()
	for _, restoredWritesFirst := range []bool{false, true} {
		ctx := t.Context()
		folder := backup.Options{FS: vfs.NewMem(), Dir: "/backup"}
		old := nodetest.New(t)
		must.Value[api.BackupDone](t)(old.Backup(ctx, folder))
		c := nodetest.Config(t)
		keys := must.Value[api.KeysResponse](t)(apitest.BackupKeys(ctx, old.Admin()))
		must.Value[restore.Result](t)(node.Restore(ctx, c,
			restore.Options{FS: folder.FS, From: folder.Dir, Keys: keys.Keys, Lost: true}))
		restoredAt := time.Now().Truncate(time.Second)
		restored := nodetest.Start(t, c)
		nodetest.Eventually(t, "the next second", func() bool { return time.Since(restoredAt) > time.Second })

		// Whichever cluster writes first keeps the backup directory.
		first, second := old, restored
		if restoredWritesFirst {
			first, second = restored, old
		}
		must.Value[api.BackupDone](t)(first.Backup(ctx, folder))
		if _, err := second.Backup(ctx, folder); !errors.Is(err, backupformat.ErrDiverged) {
			t.Errorf("restoredWritesFirst = %v: second backup: got %v, want ErrDiverged", restoredWritesFirst, err)
		}
		must.Value[api.BackupDone](t)(first.Backup(ctx, folder))
	}
}
