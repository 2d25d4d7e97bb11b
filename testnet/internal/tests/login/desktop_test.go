//go:build external

package login

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/apptest"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// The user has no account yet, and gets one without a mailbox.
func TestDesktopAppLogsInThroughAProvider(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	build := exec.Command("go", "build", "-o", home, "./cmd/valise-desktop")
	build.Dir = proctest.SourceRoot()
	must.Value[string](t)(proctest.Output(build))
	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}, Plain: true})
	d := startDex(t, ctx, cluster, "ann@example.org")

	must.OK(t, os.Symlink("/bin/true", home+"/xdg-open"))
	env := []string{"HOME=" + home, "XDG_RUNTIME_DIR=" + home, "PATH=" + home, "DBUS_SESSION_BUS_ADDRESS=unix:path=/nonexistent"}
	startServer(t, nil, append(env, "XDG_CONFIG_HOME=", "XDG_CACHE_HOME="), filepath.Join(home, "valise-desktop"), "--background")
	var page []byte
	must.OK(t, cluster.Wait(ctx, "the app to start", func() (bool, error) {
		page, _ = os.ReadFile(filepath.Join(home, "valise-desktop.url"))
		return len(page) > 0, nil
	}))

	b := apptest.StartChromeDriver(t).Window(t, "en", map[string]any{})
	b.Open(strings.TrimSpace(string(page)))
	b.Type("#address", origin(cluster, 0)+"\n")
	b.Click(`a[href^="/login/with/staff"]`)
	d.enterCredentials(b, "ann@example.org")
	b.WaitForText("Your account has been created")
	b.Click(`a[href^="/authorize"]`)
	b.Click(`button[value="yes"]`)
	b.WaitForText("Logged in as ann at")
	b.Click("button.primary")
	b.WaitForText("Your files are in sync")
}
