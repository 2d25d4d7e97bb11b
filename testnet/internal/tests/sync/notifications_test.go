//go:build external

package sync

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/godbus/dbus/v5"

	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// startDesktop runs a session bus with a notification service. It returns the bus's address, and the texts shown so far.
func startDesktop(t *testing.T) (address string, shown func() string) {
	const service = "org.freedesktop.Notifications"
	daemon := exec.CommandContext(t.Context(), "dbus-daemon", "--session", "--print-address", "--nofork")
	output, err := daemon.StdoutPipe()
	must.OK(t, err)
	must.OK(t, daemon.Start())
	t.Cleanup(func() { _ = daemon.Wait() })
	_, err = fmt.Fscanln(output, &address)
	must.OK(t, err)
	bus, err := dbus.Connect(address, dbus.WithContext(t.Context()))
	must.OK(t, err)

	var mu sync.Mutex
	var texts string
	notify := func(_ string, _ uint32, _, _, body string, _ []string, _ map[string]dbus.Variant, _ int32) (uint32, *dbus.Error) {
		mu.Lock()
		defer mu.Unlock()
		texts += body
		return 1, nil
	}
	must.OK(t, bus.ExportMethodTable(map[string]any{"Notify": notify}, "/org/freedesktop/Notifications", service))
	_, err = bus.RequestName(service, 0)
	must.OK(t, err)
	return address, func() string {
		mu.Lock()
		defer mu.Unlock()
		return texts
	}
}

func TestDesktopIsNotified(t *testing.T) {
	c := startOneClient(t, newSyncClient)
	address, shown := startDesktop(t)
	waitFor := func(text string) {
		c.waitFor("a notification with "+text, func() bool { return strings.Contains(shown(), text) })
	}
	c.wrapper = []string{"env", "VALISE_TEST_DESKTOP=1", "DBUS_SESSION_BUS_ADDRESS=" + address}

	c.whileStopped(func() {
		c.put("<b>", "theirs")
		c.sh("echo mine >'<b>'")
	})
	waitFor("&lt;b&gt; was changed here and elsewhere")

	c.save("mkdir many; cd many; seq 30 | xargs touch")
	c.sh("rm -r many")
	waitFor("valise sync --delete")

	c.Disconnect()
	waitFor("Syncing is paused")
	resp, err := c.drive.HTTP.PostForm(c.drive.Site+"/revoke", url.Values{"token": {c.drive.Token}})
	must.OK(t, err)
	resp.Body.Close()
	c.Restore()
	waitFor("valise login")
}

func TestCommandExcludesFromTheStartAndReportsItsEnd(t *testing.T) {
	c := startOneClient(t, newSyncClient)
	c.save("mkdir Videos; echo 1 >Videos/a; echo 2 >b")
	address, shown := startDesktop(t)
	home := t.TempDir()
	must.OK(t, os.MkdirAll(home+"/.config/valise", 0o700))
	must.OK(t, os.WriteFile(home+"/.config/valise/login.json", fmt.Appendf(nil, `{"site": %q, "token": %q}`, c.drive.Site, c.drive.Token), 0o600))
	valise := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), proctest.Binary(t), args...)
		cmd.Dir, cmd.Env = home, []string{"HOME=" + home, "DBUS_SESSION_BUS_ADDRESS=" + address}
		return cmd
	}
	running := valise("sync", "--exclude", "Videos/", "Work", "Work")
	must.OK(t, running.Start())
	c.waitFor("the first sync", func() bool { return foldersync.StatusOf(t.Context(), home+"/Work").Same })
	if got := outline(filesIn(os.DirFS(home + "/Work"))); got != "b=2" {
		t.Errorf("got the files %s", got)
	}

	must.OK(t, os.Rename(home+"/Work", home+"/Renamed"))
	c.waitFor("the notification", func() bool { return strings.Contains(shown(), "the folder was moved") })
	_ = running.Wait()
	if status, _ := valise("status").Output(); !strings.Contains(string(status), "the folder was moved") {
		t.Errorf("the status lacks the cause: %s", status)
	}
	for range 3 { // as a service does
		_ = valise("sync", "--resume", "Work").Run()
	}
	if strings.Count(shown(), "Syncing has stopped") != 2 {
		t.Errorf("want one notification for each cause, got %q", shown())
	}
}
