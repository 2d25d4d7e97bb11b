//go:build external

package sync

import (
	"bufio"
	_ "embed"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

//go:embed testdata/windows.sh
var windowsScript string

// It is not parallel, because building for Windows and setting up Wine would starve the other tests.
func TestWindowsClientUnderWine(t *testing.T) {
	dir := t.TempDir()
	for _, build := range []*exec.Cmd{
		exec.Command("go", "build", "-o", dir, "./cmd/valise"),
		exec.Command("go", "test", "-vet=off", "-c", "-o", dir, "./internal/client/localfs"),
	} {
		build.Dir = proctest.SourceRoot()
		build.Env = append(os.Environ(), "GOOS=windows", "CGO_ENABLED=0")
		_, err := proctest.Output(build)
		must.OK(t, err)
	}
	must.OK(t, exec.Command("cp", proctest.Binary(t), dir+"/valise").Run())

	cluster, ctx := clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	user := clustertest.AddUser(t, ctx, cluster, "you@example.org")
	invitation, err := cluster.Node(0).Admin().InviteAccount(ctx, api.InviteAccountRequest{Account: user.Address})
	must.OK(t, err)
	browser, app := clustertest.NewVisitor(cluster), cluster.Host(0).Config().Listen.App
	clustertest.DeviceToken(t, ctx, browser, app, invitation.Link) // logs the browser in

	cmd := proctest.InUnstable(t, t.Context(), dir, "sh", "-ec", windowsScript)
	cmd.Env = append(cmd.Env, "SITE=http://"+app)
	output, err := cmd.StdoutPipe()
	must.OK(t, err)
	cmd.Stderr = cmd.Stdout
	must.OK(t, cmd.Start())
	userCode := regexp.MustCompile(`[A-Z]{4}-[A-Z]{4}`)
	for lines := bufio.NewScanner(output); lines.Scan(); {
		t.Log(lines.Text())
		if code := userCode.FindString(lines.Text()); code != "" {
			browser.OpenAt(t, t.Context(), app, "http://"+app+"/device", url.Values{"user_code": {code}, "allow": {"yes"}})
		}
	}
	must.OK(t, cmd.Wait())
}
