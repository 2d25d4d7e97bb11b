package integration

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

func (f *fileRestoreFixture) purge(file api.DriveEntry) {
	f.t.Helper()
	f.apply(api.DriveStep{Delete: file.ID})
	must.OK(f.t, f.drive.Purge(f.t.Context(), file.ID))
}

func wantReceiptGenerations(t *testing.T, n *nodetest.Node, file string, want ...uint64) {
	t.Helper()
	response, err := n.Admin().Receipt(t.Context(), api.ReceiptRequest{File: file})
	must.OK(t, err)
	var got []uint64
	for _, b := range response.Receipt.Backups {
		got = append(got, b.State)
		if b.PruneAt == nil || !b.PruneAt.After(b.At) {
			t.Errorf("generation %d is due for pruning at %v", b.State, b.PruneAt)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the receipt lists the generations %v, want %v", got, want)
	}
}

// A receipt lists a generation for as long as it exists: after its --keep date, and after an older one was restored.
func TestReceiptListsGenerationsUntilTheyArePruned(t *testing.T) {
	t.Parallel()
	r := nodetest.NewRestoreFixture(t)
	f := &fileRestoreFixture{t: t, drive: nodetest.DriveOf(t, r.Node, nodetest.AddSender(t, r.Node))}
	backUp := func(policy backupformat.Retention) {
		r.Advance(time.Minute)
		o := backup.Options{FS: r.BackupFS, Dir: "/backup", Keep: time.Second, Retention: policy}
		must.Value[api.BackupDone](t)(r.Node.Backup(t.Context(), o))
		r.Advance(time.Minute)
	}
	file := f.store(api.DriveTop, "secret.txt", "secret")
	backUp(backupformat.Retention{})
	backUp(backupformat.Retention{Last: 3})
	f.purge(file)
	backUp(backupformat.Retention{})
	wantReceiptGenerations(t, r.Node, file.ID, 1, 2)

	r.Generation = 1
	wantReceiptGenerations(t, r.RestoreWith(restore.Options{JournalFromBackup: true}), file.ID, 1, 2)

	backUp(backupformat.Retention{})
	wantReceiptGenerations(t, r.Node, file.ID, 2)
	backUp(backupformat.Retention{})
	wantReceiptGenerations(t, r.Node, file.ID)
}

func TestRecoveryOfDeletedFilesIsAuditedAndOpensNoLink(t *testing.T) {
	t.Parallel()
	f, ctx := newFileRestoreFixture(t), t.Context()
	share := func(id string) string {
		request := api.ShareRequest{Account: string(f.owner), File: id}
		return must.Value[api.ShareResponse](t)(f.node.Admin().Share(ctx, request)).Links[0].Link
	}
	folder := f.apply(api.DriveStep{Make: "Public"})
	share(folder.ID)
	purged := f.store(folder.ID, "purged.txt", "purged")
	redacted := f.store(folder.ID, "redacted.txt", "secret")
	f.backUp()
	f.purge(purged)
	f.replace(redacted, "harmless")
	must.OK(t, f.drive.DeleteVersion(ctx, redacted.ID, 1))
	link := share(redacted.ID)

	f.wantRestored(api.RestoreFileRequest{File: purged.ID}, map[string]string{"Public/purged.txt": "deleted"})
	done := f.wantRestored(api.RestoreFileRequest{File: redacted.ID, IncludeDeleted: true},
		map[string]string{"Recovered (DATE)/Public/redacted.txt": "new"})
	f.wantContent(f.drive, done.Files[0].Path, "secret")
	nodetest.WantServed(t, link, "harmless")

	top, _, _ := strings.Cut(done.Files[0].Path, "/")
	link = share(must.Value[api.DriveEntry](t)(f.drive.Stat(ctx, "", top)).ID)
	f.wantRestored(api.RestoreFileRequest{All: true, IncludeDeleted: true},
		map[string]string{"Recovered (DATE)/Public/redacted.txt": "same", "Recovered (DATE)/Public/purged.txt": "new"})
	nodetest.WantServed(t, link+"/Public/redacted.txt", "secret")
	nodetest.WantServed(t, link+"/Public/purged.txt", nodetest.LinkNotFound)

	nodetest.Eventually(t, "two audit events", func() bool {
		count := 0
		_, err := f.node.Admin().AuditList(ctx, api.AuditRequest{}, func(e api.AuditEvent) error {
			if e.Action == adminlog.FileRecovered {
				count++
			}
			return nil
		})
		return err == nil && count == 2
	})
}

func TestScheduledTargetGetsTheJournalContinuously(t *testing.T) {
	t.Parallel()
	c := nodetest.Config(t)
	c.Backup.Dir = "/backup"
	disk := vfs.NewMem()
	c.TestHooks.FS = disk
	must.OK(t, disk.MkdirAll(c.Backup.Dir, 0o700))
	n := nodetest.InitAndStart(t, c)
	keys := must.Value[backupformat.Keys](t)(backupformat.DecodeKeys(must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), n.Admin())).Keys))
	f := &fileRestoreFixture{t: t, drive: nodetest.DriveOf(t, n, nodetest.AddSender(t, n))}
	caughtUp := func() bool {
		stored, err := io.ReadAll(must.Value[*backupformat.Journal](t)(backupformat.Folder(disk, c.Backup.Dir).Journal(keys)))
		active, failure := n.Schedule.JournalStatus()
		return active && err == nil && failure == nil && len(stored) > 0 && nodetest.JournalLag(n, stored) == nil
	}
	nodetest.Eventually(t, "the first backup", caughtUp)
	f.purge(f.store(api.DriveTop, "a.txt", "a"))
	nodetest.Eventually(t, "the deletion to reach the backup", caughtUp)

	must.OK(t, disk.Rename("/backup", "/unmounted"))
	f.purge(f.store(api.DriveTop, "b.txt", "b"))
	nodetest.Eventually(t, "a failure", func() bool {
		_, failure := n.Schedule.JournalStatus()
		return strings.Contains(errhint.Of(failure), "mount its disk")
	})
	must.OK(t, disk.Rename("/unmounted", "/backup"))
	nodetest.Eventually(t, "the journal to catch up", caughtUp)
}
