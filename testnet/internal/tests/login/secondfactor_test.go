//go:build external

package login

import (
	"context"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/testnet/internal/apptest"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// A new user must set up an app, and then needs its code to log a client in.
func TestClientLogsInWithACodeFromOathtool(t *testing.T) {
	t.Parallel()
	driver := apptest.StartChromeDriver(t)
	ctx, cancel := context.WithTimeout(t.Context(), clustertest.Timeout)
	defer cancel()
	cluster := proctest.Start(t, ctx, []string{"berlin"})
	site := "http://" + cluster.Host(0).Config().Listen.App
	account := func(command string, args ...string) string {
		return cluster.Run(t, ctx, "", cluster.Binary, append([]string{"account", command, "--dir", cluster.Daemons[0].Dir}, args...)...)
	}
	account("login-policy", "--require", "second-factor")
	account("add", "ann@example.org")

	phone := driver.Phone(t, "en")
	phone.Open(regexp.MustCompile(`http://\S+`).FindString(account("invite", "ann@example.org")))
	phone.Type("#password", "four words of mine\n")
	phone.WaitForText("requires two-factor authentication")
	phone.Screenshot("second-factor-setup")
	key := phone.Run(`return document.querySelector(".secret").textContent`).(string)
	code := func(at string) string {
		return string(must.Value[[]byte](t)(exec.CommandContext(ctx, "oathtool", "--totp", "--base32", "--now", at, key).Output()))
	}
	phone.Type("#code", code("now"))
	phone.WaitForText("Save your recovery codes")
	phone.Screenshot("second-factor-recovery")
	phone.Open(site + "/account")
	phone.WaitForText("Unused recovery codes: 10")
	phone.Screenshot("second-factor-account")

	laptop := &device{t: t, binary: cluster.Binary, home: t.TempDir()}
	login := laptop.start(ctx, "login", "--device", "Ann's laptop", site)
	window := driver.Phone(t, "en")
	window.Open(login.waitForOutput(`http://\S+/authorize\?\S+`))
	window.Type("#address", "ann@example.org")
	window.Type("#password", "four words of mine\n")
	window.WaitForText("six-digit code")
	window.Screenshot("second-factor-code")
	window.Type("#code", code("30 seconds"))
	window.WaitForText("Ann's laptop")
	window.Click(`button[name="allow"][value="yes"]`)
	login.succeeds(`Logged in as ann`)
	if shown := account("show", "ann@example.org"); !strings.Contains(shown, "second factor: yes") {
		t.Error(shown)
	}
}
