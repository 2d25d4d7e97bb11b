//go:build external

package integration

import (
	"io"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/s3test"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

func TestStoppingNodeWritesItsLastChangesToTheBucket(t *testing.T) {
	t.Parallel()
	bucket := s3test.Start(t).NewBucket(t)
	c := nodetest.Config(t)
	c.TestHooks.Fast = false // keeps the pause between writes
	c.Backup.Dir = "s3://" + bucket.Name
	c.Backup.S3Endpoint = bucket.Endpoint
	c.Backup.S3CredentialsFile = bucket.CredentialsFile
	n := nodetest.InitAndStart(t, c)
	keys := must.Value[backupformat.Keys](t)(backupformat.DecodeKeys(must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), n.Admin())).Keys))
	f := &fileRestoreFixture{t: t, drive: nodetest.DriveOf(t, n, nodetest.AddSender(t, n))}
	file := f.store(api.DriveTop, "a.txt", "a")
	nodetest.Eventually(t, "a backup", func() bool { // the scheduled one may be running
		_, err := n.Backup(t.Context(), backup.Options{Dir: c.Backup.Dir})
		return err == nil
	})
	nodetest.Eventually(t, "the journal's first write", func() bool {
		active, failure := n.Schedule.JournalStatus()
		return active && failure == nil
	})

	f.purge(file)
	must.OK(t, n.Close())

	target := must.Value[*backupformat.Target](t)(backupformat.OpenTarget(t.Context(), nil, c.Backup.Dir, n.Schedule.Plan().S3))
	defer target.Close()
	stored := must.Value[[]byte](t)(io.ReadAll(must.Value[*backupformat.Journal](t)(target.Journal(keys))))
	c.Backup.Dir = ""
	must.OK(t, nodetest.JournalLag(nodetest.Start(t, c), stored))
}
