//go:build long

package upgrade

import (
	"bytes"
	"context"
	"os/exec"
	"slices"
	"testing"

	"github.com/valise-mail/valise/internal/base/release"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// A cluster of the previous release is upgraded one node at a time, as the Debian package does it, while users send mail.
// The ledger's format rises only when no old node is left. The old binary then refuses to start, and names the release.
//
//test:soak
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	released, current := proctest.BinaryOf(t, proctest.LatestRelease), proctest.Binary(t)
	// The timeout starts after the builds, which take minutes with an empty cache.
	ctx, cancel := context.WithTimeout(t.Context(), 3*clustertest.Timeout)
	defer cancel()
	sites := clustertest.ThreeNodesTwoSites
	c := proctest.StartWith(t, ctx, released, nil, sites, len(sites))
	load := startMailLoad(t, ctx, c)

	for i := range sites {
		load.waitForMore(t, ctx)
		c.Run(t, ctx, "", current, "node", "prepare-restart", "--dir", c.Daemons[i].Dir)
		if s := c.Status(t, ctx, i); s.Ledger.Format != replication.PreviousFormat || s.Program != release.Previous {
			t.Fatalf("%s runs %s with format %d before its upgrade", s.Name, s.Program, s.Ledger.Format)
		}
		load.without(i, func() {
			restartWith(t, c, i, current)
			c.WaitReady(t, ctx)
		})
		if i == 1 {
			setUnequalCapacities(t, ctx, api.Dial(c.Daemons[0].Dir), c.Host(2).Name)
		}
	}
	waitForFormat(t, ctx, c, replication.NewestFormat, 0, 1, 2)
	load.waitForMore(t, ctx)
	load.stop()
	load.expectLinks(t, ctx)

	c.StopNode(t, 2)
	out, err := exec.CommandContext(ctx, released, "serve", "--dir", c.Daemons[2].Dir).CombinedOutput()
	if err == nil || !bytes.Contains(out, []byte("it needs valise "+release.Version)) {
		t.Errorf("old binary with an upgraded data directory: got %v, want an error that names the release:\n%s",
			err, clustertest.Excerpt(out))
	}

	c.StartNode(t, 2)
	c.WaitReady(t, ctx)
	c.WaitStatus(t, ctx, 2, "to have kept its capacity", func(s api.Status) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Self && m.Space.Capacity == 1<<38 })
	})
	c.Finish(t, ctx)
}

// setUnequalCapacities gives a node of the old release a quarter of the others' capacity.
func setUnequalCapacities(t *testing.T, ctx context.Context, admin *api.Admin, oldNode string) {
	t.Helper()
	for _, r := range []api.CapacityRequest{{All: true, Bytes: 1 << 40}, {Node: oldNode, Bytes: 1 << 38}} {
		if err := admin.SetCapacity(ctx, r); err != nil {
			t.Fatal(err)
		}
	}
}
