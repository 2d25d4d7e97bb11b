//go:build external

package browser

import (
	"fmt"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// An administrator uses a phone to find a failed node and remove it.
func TestHealthPageRemovesFailedNode(t *testing.T) {
	t.Parallel()
	u := newAdministrator(t, testnet.Config{
		Sites:  clustertest.ThreeNodesTwoSites,
		Adjust: func(_ int, c *node.Config) { c.Check.Contact = "the night shift, extension 100" },
	})
	u.put(u.drive, "plan.txt", "plan")
	must.OK(t, u.cluster.Kill(2))

	// Reload the page until it reports the killed node.
	u.eventually("true", func() string {
		u.Open(u.site + "/health")
		return fmt.Sprint(u.Run(`return document.body.textContent.includes('paris-3 at site paris is unreachable')`))
	})
	u.checkView("health-away")

	// Follow the link to the remedy, review the removal plan, and confirm it.
	u.Click(`.findings [href="/admin/cluster"]`)
	u.WaitForText("Site paris")
	u.checkView("health-nodes")
	u.resize(390)
	u.Click(`[aria-labelledby="site-1"] [action="/health/plan"] button`)
	u.WaitForText("Remove paris-3?")
	u.checkView("health-remove")
	u.resize(390)
	u.Click(`[action="/health/remove"] button`)
	must.OK(t, u.cluster.Wait(u.ctx, "paris-3 to be removed", func() (bool, error) {
		s, err := u.cluster.Node(0).Admin().Status(u.ctx)
		return len(s.Members) == 2, err
	}))
}
