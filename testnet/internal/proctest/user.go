package proctest

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
)

// UserCommand returns a command of the binary that is logged in like the client.
func UserCommand(t testing.TB, binary string, client *driveapi.Client, args ...string) *exec.Cmd {
	t.Helper()
	home := t.TempDir()
	login := fmt.Appendf(nil, `{"site": %q, "token": %q}`, client.Site, client.Token)
	must.OK(t, os.Mkdir(home+"/valise", 0o700))
	must.OK(t, os.WriteFile(home+"/valise/login.json", login, 0o600))

	cmd := exec.CommandContext(t.Context(), binary, args...)
	cmd.Env = []string{"XDG_CONFIG_HOME=" + home, "XDG_CACHE_HOME=" + home}
	cmd.Stderr = os.Stderr
	return cmd
}
