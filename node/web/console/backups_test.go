package console_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

const backupsPage, backUpNow = "/admin/backups", "/admin/backups/start"

// A pausableDisk blocks new generations while its lock is held.
type pausableDisk struct {
	vfs.FS
	paused sync.RWMutex
}

func (d *pausableDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasPrefix(name, "/backup/") && !strings.Contains(name, "journal") {
		d.paused.RLock()
		defer d.paused.RUnlock()
	}
	return d.FS.Create(name, category)
}

func (d *pausableDisk) whilePaused(fn func()) {
	d.paused.Lock()
	defer d.paused.Unlock()
	fn()
}

func TestBackUpNowFromAnotherNode(t *testing.T) {
	t.Parallel()
	disk := &pausableDisk{FS: vfs.NewMem()}
	must.OK(t, disk.MkdirAll("/backup", 0o700))
	berlin := nodetest.New(t)
	tab := nodetest.NewTab(t, berlin).LogInAsAdmin("root@example.org")
	tab.Open(backupsPage).WantText("No backup target is set")
	tab.Do(http.MethodPost, backUpNow, nil).WantText("no node has a backup target")
	paris := nodetest.JoinNode(t, berlin, func(c *node.Config) {
		c.TestHooks.FS = disk
		c.Backup.Dir = "/backup"
		c.Backup.KeepLast = 2
	})
	idle := reloadUntil(t, tab, backupsPage, "Generation 1 was written").WantText("2 newest")

	disk.whilePaused(func() {
		idle.Submit(backUpNow, "refresh", "1", "dir", "/elsewhere").WantText("Stop refreshing")
		wantNotShown(t, idle.Submit(backUpNow), "Stop refreshing", "Back up now")
		reloadUntil(t, tab, backupsPage, "Running").WantText("<progress")
		idle.Submit(backUpNow)
	})
	wantNotShown(t, reloadUntil(t, tab, backupsPage+"?refresh=1", "Generation 2 was written"), "Stop refreshing")
	wantEventsBy(t, berlin, "backup.requested", "root@example.org", 1)

	for _, number := range []int{3, 4} {
		reloadUntil(t, idle.Submit(backUpNow), backupsPage, fmt.Sprintf("Generation %d was written", number))
	}
	var kept []uint64
	for _, g := range must.Value[api.BackupsResponse](t)(berlin.Admin().Backups(t.Context())).Backups {
		kept = append(kept, g.State)
	}
	nodetest.WantEqual(t, "generations", fmt.Sprint(kept), "[1 3 4]")

	const stops = "This node makes the backups"
	tab.Open("/admin/cluster").Submit("/health/plan", "node", paris.ID().String()).WantText(stops)
	plan := must.Value[api.Removal](t)(berlin.Admin().Remove(t.Context(), api.RemoveRequest{Plan: true}))
	nodetest.WantEqual(t, "backups stop without the other node", plan.StopsBackups, false)

	must.OK(t, paris.Close())
	wantNotShown(t, reloadUntil(t, tab, backupsPage, "but is unreachable"), "Back up now")
}

func TestBackupsPageShowsFailuresAndKeys(t *testing.T) {
	t.Parallel()
	c := nodetest.Config(t)
	c.Backup.Dir = "/backup"
	n := nodetest.InitAndStart(t, c)
	tab := nodetest.NewTab(t, n).LogInAsAdmin("root@example.org")
	tab = reloadUntil(t, tab, backupsPage, "Failed").WantText("No export recorded")
	tab = reloadUntil(t, tab.Submit(backUpNow), backupsPage, "mount the backup disk")

	// The scheduled backup follows without its retry delay, which ends the alert.
	must.OK(t, c.TestHooks.FS.MkdirAll("/backup", 0o700))
	reloadUntil(t, tab.Submit(backUpNow), backupsPage, "Generation 2 was written")

	nodetest.ExportKeysWithoutIdentity(t, n)
	must.OK(t, n.Admin().RestoreTested(t.Context()))
	wantNotShown(t, tab.Open(backupsPage).WantText("Exported"), "valise backup keys", "test-restore")
	must.Value[api.KeysRotated](t)(n.Admin().RotateKeys(t.Context()))
	tab = nodetest.NewTab(t, n).LogInAsAdmin("second@example.org") // the rotation has ended the first login
	tab.Open(backupsPage).WantText("Changed since the export")
}

func TestOverviewShowsAFailedRequestedBackup(t *testing.T) {
	t.Parallel()
	c := nodetest.Config(t)
	c.Backup.Dir = "/backup"
	must.OK(t, c.TestHooks.FS.MkdirAll("/backup", 0o700))
	tab := nodetest.NewTab(t, nodetest.InitAndStart(t, c)).LogInAsAdmin("root@example.org")
	tab = reloadUntil(t, tab, backupsPage, "Succeeded")
	must.OK(t, c.TestHooks.FS.Rename("/backup", "/unmounted"))
	tab = reloadUntil(t, tab.Submit(backUpNow), "/health", "backup failed")

	// The error ends by itself once the disk is back.
	must.OK(t, c.TestHooks.FS.Rename("/unmounted", "/backup"))
	reloadUntil(t, tab, backupsPage, "Generation 2 was written")
	nodetest.Eventually(t, "the alert to end", func() bool { return !strings.Contains(tab.Open("/health").Page, "backup failed") })
}

func TestBackupsPageSaysHowCurrentTheBackupIs(t *testing.T) {
	t.Parallel()
	const current = "Every change, within 30 seconds"
	c := nodetest.Config(t)
	c.Backup.Dir = "/backup"
	must.OK(t, c.TestHooks.FS.MkdirAll("/backup", 0o700))
	n := nodetest.InitAndStart(t, c)
	tab := nodetest.NewTab(t, n).LogInAsAdmin("root@example.org")
	wantNotShown(t, reloadUntil(t, tab, backupsPage, "Succeeded"), current)
	must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), n.Admin()))
	reloadUntil(t, tab, backupsPage, current)

	must.OK(t, c.TestHooks.FS.Rename("/backup", "/unmounted"))
	nodetest.NewEmployee(t, n, "ann").Save("", "plan.txt", "plan")
	wantNotShown(t, reloadUntil(t, tab, backupsPage, "Failed").WantText("At least the changes until"), "Succeeded", current)
	must.OK(t, c.TestHooks.FS.Rename("/unmounted", "/backup"))
	reloadUntil(t, tab, backupsPage, current).WantText("Succeeded")
}

func TestBackUpNowWorksAfterACrashDuringARun(t *testing.T) {
	t.Parallel()
	memory := vfs.NewCrashableMem()
	disk := &pausableDisk{FS: memory}
	must.OK(t, disk.MkdirAll("/backup", 0o700))
	c := nodetest.Config(t)
	c.TestHooks.FS = disk
	c.Backup.Dir = "/backup"
	n := nodetest.InitAndStart(t, c)
	tab := reloadUntil(t, nodetest.NewTab(t, n).LogInAsAdmin("root@example.org"), backupsPage, "Succeeded")
	disk.whilePaused(func() {
		reloadUntil(t, tab.Submit(backUpNow), backupsPage, "Running")
		c.TestHooks.FS = memory.CrashClone(vfs.CrashCloneCfg{})
	})
	must.OK(t, n.Close())

	tab = nodetest.NewTab(t, nodetest.Start(t, c)).LogInAsAdmin("second@example.org")
	reloadUntil(t, reloadUntil(t, tab, backupsPage, "Interrupted").Submit(backUpNow), backupsPage, "Succeeded")
}

// A restored cluster has generations, but no target.
func TestBackupsPageWithoutATargetAsksForTheKeysOnce(t *testing.T) {
	t.Parallel()
	n, root := startWithRoot(t)
	must.Value[api.BackupDone](t)(n.Backup(t.Context(), backup.Options{FS: vfs.NewMem(), Dir: "/backup"}))
	page := root.Open(backupsPage).WantText("Generations")
	nodetest.WantEqual(t, "mentions", strings.Count(page.Page, "valise backup keys"), 1)
}
