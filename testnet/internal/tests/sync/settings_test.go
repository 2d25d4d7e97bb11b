package sync

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

func startOneClient(t *testing.T, newClient clientFactory) *syncClient {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	c := newClient(t, addUserWithDrive(t, ctx, cluster, "you@example.org"), "Work", t.TempDir()).start()
	c.waitInSync()
	return c
}

func (c *syncClient) configure(settings foldersync.Settings) {
	c.t.Helper()
	dir := c.root
	if c.store != "" {
		dir = filepath.Join(c.store, "files")
	}
	_, err := foldersync.ChangeSettings(c.t.Context(), dir, func(s *foldersync.Settings) { *s = settings })
	must.OK(c.t, err)
}

func TestPauseInterruptsTransfersAndSurvivesARestart(t *testing.T) {
	c := startOneClient(t, newSyncClient)
	const size = 8_000_000
	c.configure(foldersync.Settings{UploadLimit: 50_000, DownloadLimit: 50_000})
	c.put("down", string(clustertest.RandomBytes(size-1))) // put adds a newline
	c.sh("head -c 8000000 /dev/urandom >up")
	c.waitFor("progress in both directions", func() bool {
		s := c.status()
		return min(s.Upload.Done, s.Download.Done) > 0 && s.Upload.Total == size && s.Download.Total == size
	})

	c.configure(foldersync.Settings{Paused: true})
	c.restart()

	c.waitFor("the pause", func() bool { return strings.Contains(c.status().Problem, "valise resume") })
	c.sh(`test ! -e down; test "$(cat .valise/settings)" = '{"paused":true}'`)
	if _, err := c.drive.Find(t.Context(), "Work/up"); err == nil {
		t.Error("the file was uploaded during the pause")
	}
	c.configure(foldersync.Settings{})
	c.waitInSync()
	if c.sh("wc -c <down") != "8000000" || c.entry("up").Size != size {
		t.Error("the transfers were not completed")
	}
}

func TestDeletingAnExcludedFolderLeavesItInTheDrive(t *testing.T) {
	c := startOneClient(t, newSyncClient)
	c.save("mkdir Photos; echo 1 >Photos/a")
	photos := filepath.Join(c.dir, "Photos")
	c.whileStopped(func() {
		must.OK(t, foldersync.SetExcluded(t.Context(), photos, true))
		must.OK(t, os.RemoveAll(photos))
		if foldersync.SetExcluded(t.Context(), photos, false) == nil {
			t.Error("the folder was included before the client knew that it had been excluded")
		}
	})
	c.waitForMessage("only in the drive")

	must.OK(t, foldersync.SetExcluded(t.Context(), photos, false))

	c.waitFor("the download", func() bool { return c.files()["Photos/a"] != "" })
}
