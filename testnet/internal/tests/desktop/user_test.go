//go:build external

package desktop

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/apptest"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

const address = "you@example.org"

// A user has an account, a browser, and a computer on which the app runs.
type user struct {
	*apptest.Browser
	t       *testing.T
	ctx     context.Context
	cluster *testnet.Cluster
	drive   *driveapi.Client // stands for the user's other devices

	home   string // of the Unix user
	folder string // the synced one
	opened int    // targets that nextOpened has returned
}

func newUser(t *testing.T) *user {
	t.Helper()
	u := &user{t: t, home: t.TempDir()}
	u.folder = filepath.Join(u.home, "Valise")
	u.ctx = t.Context() // the cluster's own context expires too early for Wine
	u.cluster, _ = clustertest.Start(t, testnet.Config{Sites: []string{"berlin"}})
	u.drive = clustertest.DriveClients(t, u.ctx, u.cluster, clustertest.AddUser(t, u.ctx, u.cluster, address))[0]
	u.Browser = apptest.StartChromeDriver(t).Window(t, "en", map[string]any{})

	// The test's browser is not the desktop's, so this script notes what the app opens.
	must.OK(t, os.Mkdir(u.home+"/bin", 0o700))
	must.OK(t, os.WriteFile(u.home+"/bin/xdg-open", []byte("#!/bin/sh\necho \"$1\" >>"+u.home+"/opened\n"), 0o700))
	return u
}

// nextOpened waits until the app opens a URL or a path.
func (u *user) nextOpened() (target string) {
	u.t.Helper()
	eventually(u.t, "the app to open something", func() bool {
		text, _ := os.ReadFile(u.home + "/opened")
		lines := strings.Split(string(text), "\n")
		target = lines[u.opened]
		return len(lines) > u.opened+1
	})
	u.opened++
	return target
}

// look waits for a text, checks the page's accessibility, and takes a picture.
func (u *user) look(name, text string) {
	u.t.Helper()
	u.WaitForText(text)
	u.Screenshot("page-" + name)
	axe := must.Value[[]byte](u.t)(os.ReadFile(proctest.InstalledPath(u.t, "VALISE_AXE")))
	for _, problem := range u.AccessibilityProblems(axe) {
		u.t.Errorf("%s: %s", name, problem)
	}
}

// press clicks the button or link with a label. The page may replace it at any moment, so it is found and clicked in one
// step.
func (u *user) press(label string) {
	u.t.Helper()
	u.WaitForText(label)
	script := `const found = [...document.querySelectorAll('button, a')].find(e => e.innerText.trim() === arguments[0])
		found.click(); window.leaving = true`
	u.Do("POST", "/execute/sync", map[string]any{"script": script, "args": []any{label}}, nil)
	eventually(u.t, "the page after "+label, func() bool {
		var isNext bool
		check := map[string]any{"script": "return !window.leaving && document.readyState === 'complete'", "args": []any{}}
		return u.Try("POST", "/execute/sync", check, &isNext) == nil && isNext
	})
}

// logIn follows the button on one of the app's pages, as a user who is not logged in to the web app.
func (u *user) logIn(address string) {
	u.t.Helper()
	u.press("Log in")
	u.Type("#address", address)
	u.Type("#password", "four words of mine\n")
	u.Click(`button[value="yes"]`)
}

// put stores a file in the drive.
func (u *user) put(path, text string) {
	u.t.Helper()
	old, _ := u.drive.Stat(u.ctx, "", path)
	_, err := u.drive.Store(u.ctx, "", path, old.CID, strings.NewReader(text), 0)
	must.OK(u.t, err)
}

// save writes a file in the synced folder.
func (u *user) save(path, text string) {
	u.t.Helper()
	must.OK(u.t, os.WriteFile(filepath.Join(u.folder, path), []byte(text), 0o600))
}

// waitOnDisk waits until a local file has a content, or is missing for "".
func (u *user) waitOnDisk(path, want string) {
	u.t.Helper()
	eventually(u.t, "the local "+path+" to contain "+want, func() bool {
		got, _ := os.ReadFile(filepath.Join(u.folder, path))
		return string(got) == want
	})
}

// waitInDrive is like waitOnDisk.
func (u *user) waitInDrive(path, want string) {
	u.t.Helper()
	eventually(u.t, "the drive's "+path+" to contain "+want, func() bool {
		entry, err := u.drive.Stat(u.ctx, "", path)
		if err != nil {
			return driveapi.IsGone(err) && want == ""
		}
		body, err := u.drive.Open(u.ctx, entry.ID, 0, 0, "")
		if err != nil {
			return false
		}
		defer body.Close()
		got, _ := io.ReadAll(body)
		return string(got) == want
	})
}
