//go:build external

package desktop

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/client/desktop"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// BenchmarkIdleDesktopApp reports the resident memory of the app with its icon and 100,000 files: after it has uploaded
// them, and after a restart.
func BenchmarkIdleDesktopApp(b *testing.B) {
	const folders, filesPerFolder = 2000, 50
	home, program := b.TempDir(), buildApp(b)
	dir := filepath.Join(home, "Valise")
	for i := range folders * filesPerFolder {
		folder := filepath.Join(dir, fmt.Sprint("Department ", i%folders%20), fmt.Sprint("Project ", i%folders))
		must.OK(b, os.MkdirAll(folder, 0o700))
		must.OK(b, os.WriteFile(filepath.Join(folder, fmt.Sprintf("Document %d.txt", i)), fmt.Append(nil, "text ", i), 0o600))
	}
	cluster := proctest.Start(b, b.Context(), []string{"berlin"})
	client := cluster.DriveClient(b, b.Context(), cluster.AddUser(b, b.Context(), address))
	b.Setenv("XDG_CONFIG_HOME", home+"/.config")
	must.Value[string](b)(foldersync.Init(b.Context(), client, dir, ""))
	must.OK(b, desktop.Remember(dir))
	login := fmt.Sprintf(`{"site": %q, "token": %q}`, client.Site, client.Token)
	must.OK(b, os.WriteFile(home+"/.config/valise/login.json", []byte(login), 0o600))

	for _, phase := range []string{"uploaded", "restarted"} {
		// The shell prints its process ID, which the app then takes over.
		cmd := exec.Command("dbus-run-session", "sh", "-c", `echo $$; exec "$0" --background`, program)
		cmd.Env = []string{"HOME=" + home, "PATH=/usr/bin"}
		output := must.Value[io.ReadCloser](b)(cmd.StdoutPipe())
		must.OK(b, cmd.Start())
		var pid int
		must.Value[int](b)(fmt.Fscan(output, &pid))
		for !foldersync.StatusOf(b.Context(), dir).Same {
			time.Sleep(5 * time.Second)
		}
		time.Sleep(30 * time.Second)

		status := string(must.Value[[]byte](b)(os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))))
		for field, unit := range map[string]string{"VmRSS:": "-MiB", "VmHWM:": "-peak-MiB"} {
			_, rest, _ := strings.Cut(status, field)
			b.ReportMetric(float64(must.Value[int](b)(strconv.Atoi(strings.Fields(rest)[0])))/1024, phase+unit)
		}
		must.OK(b, syscall.Kill(pid, syscall.SIGTERM))
		must.OK(b, cmd.Wait())
	}
}
