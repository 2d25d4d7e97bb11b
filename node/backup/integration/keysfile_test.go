package integration

import (
	"errors"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

func (f rollbackFixture) rotateKeys() {
	f.T.Helper()
	must.Value[api.KeysRotated](f.T)(f.Node.Admin().RotateKeys(f.T.Context()))
}

func TestKeysFileFollowsRotationsAndRestores(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	keys := f.keys()
	var links []string
	for range 2 {
		f.rotateKeys()
		links = append(links, f.link("plan"+strings.Repeat("s", len(links))))
		f.Advance(clockDay)
		f.Backup()
		newest := must.Value[backupformat.Header](t)(backupformat.Folder(f.BackupFS, "/backup").Find(backupformat.Selector{}))
		counted := nodetest.ReadLedger(t, f.Node, backup.NewestRestorable)
		nodetest.WantEqual(t, "the last backup that counts", counted.Unix(), newest.At.Unix())
		wantFinding(t, f.Node, "backup", api.Good)

		must.OK(t, f.Node.Close())
		f.Node = f.RestoreWith(restore.Options{Keys: keys, JournalFromBackup: true})
		f.wantServed(true, links...)
	}
}

func TestKeysFileDecryptsTheChangesAfterARotation(t *testing.T) {
	t.Parallel()
	f := newContinuousFixture(t)
	keys := f.keys()
	f.rotateKeys()
	link := f.link("after")
	awaitChanges(t, f.Node)
	must.OK(t, f.Node.Close())

	_, read, err := node.RunRestoreTest(t.Context(), t.TempDir()+"/test", restore.Options{FS: f.BackupFS, From: "/backup", Keys: keys})
	must.OK(t, err)
	nodetest.WantEqual(t, "the files that a restore test reads", read.Files, 1)
	nodetest.WantEqual(t, "the link", contentAt(t, f.RestoreWith(restore.Options{Keys: keys, Lost: true}), link), "after")
}

func TestRestoreFileWithKeysFromBeforeARotation(t *testing.T) {
	t.Parallel()
	f := newFileRestoreFixture(t)
	f.backUp()
	must.Value[api.KeysRotated](t)(f.node.Admin().RotateKeys(t.Context()))
	plan := f.store(api.DriveTop, "plan.txt", "the plan")
	must.Value[api.BackupDone](t)(f.node.Backup(t.Context(), backup.Options{FS: f.disk, Dir: "/backup"}))
	f.apply(api.DriveStep{Delete: plan.ID})

	f.wantRestored(api.RestoreFileRequest{File: plan.ID}, map[string]string{"plan.txt": "new"})
	f.wantContent(f.drive, "plan.txt", "the plan")
}

func TestKeysFileIsReplacedOnceANewerOneIsStored(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	admin, keys := f.Node.Admin(), f.keys()
	restoreWith := func(keys []byte) error {
		_, err := node.Restore(t.Context(), f.Config(), restore.Options{FS: f.BackupFS, From: "/backup", Keys: keys, Lost: true})
		return err
	}
	newer := must.Value[api.KeysResponse](t)(admin.NewKeysFile(t.Context()))
	for _, invalid := range []api.KeysFile{{Epoch: 1}, {Recipient: newer.File.Recipient, Epoch: 2}} {
		if _, err := admin.KeysFileStored(t.Context(), invalid); !errors.Is(err, errkind.Invalid) {
			t.Errorf("storing %+v returns %v", invalid, err)
		}
	}
	f.rotateKeys()
	f.Backup()
	must.OK(t, restoreWith(keys))

	must.Value[api.KeysFile](t)(admin.KeysFileStored(t.Context(), newer.File))
	f.rotateKeys()
	f.Backup()
	must.OK(t, restoreWith(newer.Keys))
	if err := restoreWith(keys); !errors.Is(err, backupformat.ErrKeys) || !strings.Contains(errhint.Of(err), "--at 1") {
		t.Errorf("the replaced file: got %v, with the hint %q", err, errhint.Of(err))
	}
}

// The cluster no longer knows the operator's newest keys file, so it cannot encrypt new keys for it.
func TestRotationAfterARollbackAsksForAnExport(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	f.keys()
	f.Backup()
	snapshot := f.Snapshot()
	f.keys()
	f.link("plan")
	f.AddGeneration()
	f.rollBackAndOpen(snapshot)
	f.AddGeneration()

	f.rotateKeys()
	wantFinding(t, f.Node, "backup", api.Failure+": the keys have changed")
	f.keys()
	f.rotateKeys()
	nodetest.WantEqual(t, "outdated after an export", nodetest.ReadLedger(t, f.Node, backup.KeysFileOutdated), false)
}
