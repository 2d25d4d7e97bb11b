//go:build reallogin

package testnet

import (
	"fmt"
	"os"
	"testing"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
)

// At three in the morning, on a telephone: a node is gone, and is removed.
func TestPage_Health(t *testing.T) {
	t.Parallel()
	axe, err := os.ReadFile(fromScript(t, "VALISE_AXE"))
	check0(t, err)
	u := atPage(t, Config{Sites: threeAtTwo, Adjust: func(_ int, c *node.Config) { c.Check.Contact = "the night desk, extension 100" }})
	_, err = u.v.Houses[0].Node().Admin().ChangeAccount(u.ctx, api.ChangeAccountRequest{Account: pageAddress, Office: "administrator"})
	check0(t, err)
	u.put(u.drive, "plan.txt", "plan")
	u.resize(390)
	u.logIn(pageAddress)
	check0(t, u.v.Kill(2))
	look := func(name string) {
		t.Helper()
		u.picture("health-" + name)
		for _, found := range u.axe(axe) {
			t.Errorf("%s: %.600s", name, found)
		}
		if u.run(`return [...document.querySelectorAll('html, main')].some(e => e.scrollWidth > e.clientWidth)`) != false {
			t.Errorf("%s is too wide", name)
		}
	}
	u.eventually("true", func() string {
		u.open(u.site + "/health")
		return fmt.Sprint(u.run(`return document.body.textContent.includes('paris-3 at site paris is not in reach')`))
	})
	look("away")
	u.press(`[aria-labelledby="site-1"] summary`)
	look("nodes")
	u.press(`[aria-labelledby="site-1"] [action="/health/plan"] button`)
	u.reads("Remove paris-3?")
	look("remove")
	u.press(`[action="/health/remove"] button`)
	check0(t, u.v.Wait(u.ctx, "paris to go", func() (bool, error) {
		s, err := u.v.Houses[0].Node().Admin().Status(u.ctx)
		return len(s.Members) == 2, err
	}))
}
