//go:build external

package browser

import (
	"fmt"
	"os"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// An administrator uses a phone to find a failed node and remove it.
func TestHealthPageRemovesFailedNode(t *testing.T) {
	t.Parallel()
	axe, err := os.ReadFile(proctest.InstalledPath(t, "VALISE_AXE"))
	must.OK(t, err)
	u := newPageUser(t, testnet.Config{
		Sites:  clustertest.ThreeNodesTwoSites,
		Adjust: func(_ int, c *node.Config) { c.Check.Contact = "the night shift, extension 100" },
	})
	// Office is the account's role.
	_, err = u.cluster.Node(0).Admin().ChangeAccount(u.ctx,
		api.ChangeAccountRequest{Account: pageAddress, Office: "administrator"})
	must.OK(t, err)
	u.put(u.drive, "plan.txt", "plan")
	u.resize(390)
	u.logIn(pageAddress)
	must.OK(t, u.cluster.Kill(2))

	// Reload the page until it reports the killed node.
	u.eventually("true", func() string {
		u.Open(u.site + "/health")
		return fmt.Sprint(u.Run(`return document.body.textContent.includes('paris-3 at site paris is unreachable')`))
	})
	u.checkLayout(axe, "health-away")

	// Expand the node's site, review the removal plan, and confirm it.
	u.Click(`[aria-labelledby="site-1"] summary`)
	u.checkLayout(axe, "health-nodes")
	u.Click(`[aria-labelledby="site-1"] [action="/health/plan"] button`)
	u.WaitForText("Remove paris-3?")
	u.checkLayout(axe, "health-remove")
	u.Click(`[action="/health/remove"] button`)
	must.OK(t, u.cluster.Wait(u.ctx, "paris-3 to be removed", func() (bool, error) {
		s, err := u.cluster.Node(0).Admin().Status(u.ctx)
		return len(s.Members) == 2, err
	}))
}
