//go:build long

package upgrade

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// Release 0.4.0 has an index in another format, and extracts less text. Each document has two replicas on three nodes, so
// every node depends on the others for some of the text.
func TestSearchIndexIsRebuiltDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	const count = 30
	current, released := proctest.Binary(t), proctest.BinaryOf(t, "721a529ce")
	ctx, cancel := context.WithTimeout(t.Context(), 2*clustertest.Timeout)
	defer cancel()
	cluster := proctest.StartWith(t, ctx, released, nil, []string{"berlin", "paris", "rome"}, 3)
	client := cluster.DriveClient(t, ctx, cluster.AddUser(t, ctx, "ann@example.org"))
	save := func(name, text string) {
		for i := range count {
			must.Value[api.DriveEntry](t)(client.Store(ctx, "", fmt.Sprint(name, i, ".html"), "", strings.NewReader(fmt.Sprint(text, " ", i)), 0))
		}
	}
	search := func(node int, words string) (found, pending int) {
		client.Site = "http://" + cluster.Host(node).Config().Listen.App
		result := must.Value[api.SearchResult](t)(client.Search(ctx, api.SearchRequest{Words: words, Content: true}))
		return len(result.Entries), result.Coverage.Pending
	}
	waitFor := func(node int, words string) {
		t.Helper()
		cluster.WaitStatus(t, ctx, node, "to find "+words, func(api.Status) bool {
			found, _ := search(node, words)
			return found == count
		})
	}
	upgrade := func(node int) {
		cluster.StopNode(t, node)
		cluster.Daemons[node].Binary = current
		cluster.StartNode(t, node)
		cluster.WaitReady(t, ctx)
	}

	save("earlier", "Two invoices for H<sub>2</sub>O") // 0.4.0 reads the formula as three words
	for node := range 3 {
		waitFor(node, "invoices")
	}

	upgrade(0)
	if found, _ := search(0, "earlier"); found != count {
		t.Errorf("%d of %d names are found after the upgrade", found, count)
	}
	cluster.WaitStatus(t, ctx, 0, "to count what it has not read as pending", func(api.Status) bool {
		found, pending := search(0, "h2o")
		return found > 0 && found+pending == count
	})

	upgrade(1)
	save("later", "scaffolding")
	waitFor(2, "scaffolding") // through text/1
	for node := range 2 {
		waitFor(node, "invoice h2o")
	}
	upgrade(2)
	waitFor(2, "invoice h2o")
	cluster.Finish(t, ctx)
}
