//go:build long

package storage

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/testutil/disktest"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// addAdministrator creates a user with the administrator role, who receives alerts.
func addAdministrator(t *testing.T, ctx context.Context, cluster *testnet.Cluster) {
	t.Helper()
	r := api.ChangeAccountRequest{
		Account:    clustertest.AddUser(t, ctx, cluster, "boss@example.org").Address,
		AdminRoles: "administrator",
	}
	_, err := cluster.Node(0).Admin().ChangeAccount(ctx, r)
	must.OK(t, err)
}

// awaitBackupAlert waits for a mail to the administrators that contains text.
func awaitBackupAlert(t *testing.T, ctx context.Context, cluster *testnet.Cluster, text string) {
	t.Helper()
	must.OK(t, cluster.Wait(ctx, "an alert with "+text, func() (bool, error) {
		for _, m := range cluster.Mail.Messages() {
			// Ignore quoted-printable soft line breaks.
			if bytes.Contains(bytes.ReplaceAll(m.Data, []byte("=\r\n"), nil), []byte(text)) {
				return true, nil
			}
		}
		return false, nil
	}))
}

// backupFinding returns what "valise check" reports about backups on node 0.
func backupFinding(t *testing.T, ctx context.Context, cluster *testnet.Cluster) api.Finding {
	t.Helper()
	checked, err := cluster.Node(0).Admin().Check(ctx)
	must.OK(t, err)
	for _, f := range checked.Findings {
		if f.Check == "backup" {
			return f
		}
	}
	t.Fatal("check has no finding about backups")
	return api.Finding{}
}

// If the backup volume is unmounted, a scheduled backup sends an alert and does not fill the empty mount point. Backups
// resume when the volume returns.
func TestScheduledBackupRejectsEmptyMountPoint(t *testing.T) {
	t.Parallel()
	otherDisk := disktest.OtherTempDir(t)
	mount, nas := filepath.Join(otherDisk, "mount"), filepath.Join(otherDisk, "nas")
	must.OK(t, os.Mkdir(mount, 0o700))
	cluster, ctx := clustertest.Start(t, testnet.Config{
		Sites: []string{"berlin"},
		Dir:   t.TempDir(),
		Adjust: func(_ int, c *node.Config) {
			c.Backup.Dir = mount
			c.Backup.Every = node.Duration(time.Second)
			c.TestHooks.CheckEvery = 50 * time.Millisecond
		},
	})
	addAdministrator(t, ctx, cluster)

	clustertest.BackupKeys(t, ctx, cluster)
	awaitGoodBackup := func() {
		t.Helper()
		must.OK(t, cluster.Wait(ctx, "a good backup", func() (bool, error) {
			_, err := os.Stat(filepath.Join(cluster.Host(0).Config().Dir, "backed-up"))
			return err == nil && backupFinding(t, ctx, cluster).Level == api.Good, nil
		}))
	}
	awaitGoodBackup()

	// Simulate unmounting by replacing the directory with an empty one.
	must.OK(t, cluster.Stop(0))
	must.OK(t, os.Rename(mount, nas))
	must.OK(t, os.Mkdir(mount, 0o700))
	// Earlier releases did not write this file. Their scheduled destination must be protected too.
	must.OK(t, os.Remove(filepath.Join(cluster.Host(0).Config().Dir, "backup-destinations")))
	must.OK(t, cluster.Restart(ctx, 0))

	awaitBackupAlert(t, ctx, cluster, "--start-over")
	if left, err := os.ReadDir(mount); err != nil || len(left) > 0 {
		t.Fatalf("the mount point has %v, %v; want nothing", left, err)
	}

	// Mount the volume again.
	must.OK(t, os.Remove(mount))
	must.OK(t, os.Rename(nas, mount))
	must.OK(t, cluster.Node(0).Reload())
	awaitGoodBackup()
}

// A backup to a known destination that is now empty is rejected, even after a restart, until the operator starts over
// or declares the old backup gone.
func TestBackupRejectsVanishedDestination(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}, Adjust: func(_ int, c *node.Config) {
		c.TestHooks.CheckEvery = 50 * time.Millisecond
	}})
	addAdministrator(t, ctx, cluster)

	checkRejected := func(fs vfs.FS) {
		t.Helper()
		_, err := cluster.Node(0).Backup(ctx, backup.Options{FS: fs, Dir: clustertest.BackupDir + "/"})
		if !errors.Is(err, backupformat.ErrVanished) || !strings.Contains(errhint.Of(err), "--start-over") {
			t.Fatalf("got %v, hint %q; want ErrVanished", err, errhint.Of(err))
		}
		if _, err := fs.Stat(clustertest.BackupDir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the folder was created: %v", err)
		}
	}
	// checkLevel checks whether the backup finding is a failure. It does not distinguish the other levels.
	checkLevel := func(want string) {
		t.Helper()
		if f := backupFinding(t, ctx, cluster); (f.Level == api.Failure) != (want == api.Failure) {
			t.Errorf("check: %+v, want %s", f, want)
		}
	}

	// After one backup, the destination is replaced with an empty file system.
	clustertest.Backup(t, ctx, cluster, 0, vfs.NewMem())
	replacement := vfs.NewMem()
	checkRejected(replacement)
	awaitBackupAlert(t, ctx, cluster, "--start-over")
	must.OK(t, cluster.Stop(0))
	must.OK(t, cluster.Restart(ctx, 0))
	checkLevel(api.Failure)
	checkRejected(replacement)

	// The first way out is to start over.
	done, err := cluster.Node(0).Backup(ctx, backup.Options{
		FS:        replacement,
		Dir:       clustertest.BackupDir,
		StartOver: true,
	})
	must.OK(t, err)
	checkLevel(api.Good)
	clustertest.Backup(t, ctx, cluster, 0, replacement)

	// The second is to declare the old backup gone.
	checkRejected(vfs.NewMem())
	must.OK(t, cluster.Node(0).Admin().ForgetBackup(ctx, api.ForgetBackupRequest{Backup: done.Folder}))
	checkLevel(api.Good)
	clustertest.Backup(t, ctx, cluster, 0, vfs.NewMem())
}
