//go:build long

package upgrade

import (
	"bytes"
	"context"
	"crypto/rand"
	"net/http"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// Nodes of the latest release work together with current ones. The branch is upgraded first, so that it sends to a site
// of old nodes, and then one node of the head office, so that it sends to a mixed site.
func TestMixedCluster(t *testing.T) {
	t.Parallel()
	released, current := proctest.BinaryOf(t, proctest.LatestRelease), proctest.Binary(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*clustertest.Timeout)
	defer cancel()
	c := &mixedCluster{Cluster: proctest.StartWith(t, ctx, released, nil, []string{"hq", "hq", "branch"}, 3)}
	c.user = c.AddUser(t, ctx, "sender@example.org")

	for _, phase := range []struct {
		name     string
		upgrade  int
		minority int // the only node of its version
	}{
		{name: "old leader", upgrade: 2, minority: 2},
		{name: "new leader", upgrade: 1, minority: 0},
	} {
		passed := t.Run(phase.name, func(t *testing.T) {
			c.Daemons[phase.upgrade].Binary = current
			c.restart(t, ctx, phase.upgrade)
			for c.LeaderIndex(t, ctx) == phase.minority {
				c.restart(t, ctx, phase.minority)
			}
			for _, replicas := range []int{2, 3} { // with two, one node has to read each file from another
				_, err := c.admin(0).Replication(ctx, api.ReplicationRequest{Wanted: replicas})
				must.OK(t, err)
				c.checkWritesAndReads(t, ctx)
			}
			c.checkRevocations(t, ctx)
			c.checkRepair(t, ctx, phase.minority)
		})
		if !passed {
			return
		}
	}
	c.Finish(t, ctx)
}

type mixedCluster struct {
	*proctest.Cluster
	user testnet.User
}

func (c *mixedCluster) admin(i int) *api.Admin { return api.Dial(c.Daemons[i].Dir) }

func (c *mixedCluster) restart(t *testing.T, ctx context.Context, i int) {
	c.StopNode(t, i)
	c.StartNode(t, i)
	c.waitConnected(t, ctx)
}

func (c *mixedCluster) waitConnected(t *testing.T, ctx context.Context) {
	c.WaitReady(t, ctx)
	for i := range c.Daemons {
		c.WaitStatus(t, ctx, i, "to reach all nodes", func(s api.Status) bool { return s.Replication.Away == 0 })
	}
}

func (c *mixedCluster) upload(ctx context.Context, i int, content []byte) (link string, err error) {
	request := api.PutRequest{Account: c.user.Address, Name: rand.Text()}
	stored, err := c.admin(i).Put(ctx, request, bytes.NewReader(content))
	return stored.Link, err
}

// checkWritesAndReads stores new content through each node, and also content that the others already have.
func (c *mixedCluster) checkWritesAndReads(t *testing.T, ctx context.Context) {
	repeated := clustertest.RandomBytes(2 << 20)
	for i := range c.Daemons {
		c.SendRandom(t, ctx, i, c.user, "new.bin", 1<<20)
		clustertest.SendFile(t, ctx, c.Cluster.Cluster, i, c.user, "repeated.bin", repeated)
		for _, size := range []int{1000, 3 << 20} {
			content := clustertest.RandomBytes(size)
			link, err := c.upload(ctx, i, content)
			must.OK(t, err)
			c.ExpectFile(link, content)
		}
	}
	must.OK(t, c.VerifyFiles(ctx))
}

// checkRevocations revokes a link through each node. Repeating that must soon name no node as unconfirmed.
func (c *mixedCluster) checkRevocations(t *testing.T, ctx context.Context) {
	for via := range c.Daemons {
		link, err := c.upload(ctx, via, clustertest.RandomBytes(1000))
		must.OK(t, err)
		c.waitForResponse(t, ctx, link, http.StatusOK)
		must.OK(t, c.Wait(ctx, "all nodes to confirm a revocation", func() (bool, error) {
			result, err := c.admin(via).Revoke(ctx, api.RevokeRequest{Link: link})
			must.OK(t, err)
			return len(result.Unconfirmed) == 0, nil
		}))
		c.waitForResponse(t, ctx, link, http.StatusForbidden)
	}
}

func (c *mixedCluster) waitForResponse(t *testing.T, ctx context.Context, link string, status int) {
	for i, h := range c.Hosts {
		must.OK(t, c.Wait(ctx, h.Name+" to respond with "+http.StatusText(status), func() (bool, error) {
			resp, _, err := c.Fetch(ctx, i, link, nil)
			return err == nil && resp.StatusCode == status, err
		}))
	}
}

// checkRepair makes node i miss an upload, which it must fetch from the other version. It then serves all files alone.
func (c *mixedCluster) checkRepair(t *testing.T, ctx context.Context, i int) {
	others := []int{(i + 1) % 3, (i + 2) % 3}
	c.StopNode(t, i)
	content := clustertest.RandomBytes(3 << 20)
	must.OK(t, c.Wait(ctx, "an upload with one node down", func() (bool, error) {
		link, err := c.upload(ctx, others[0], content)
		if err == nil {
			c.ExpectFile(link, content)
		}
		return err == nil, err
	}))

	c.StartNode(t, i)
	c.waitConnected(t, ctx)
	c.WaitStatus(t, ctx, i, "to have all replicas", func(s api.Status) bool { return s.Replication.Missing == 0 })
	c.KillNodes(others...)
	must.OK(t, c.VerifyThrough(ctx, i))
	for _, other := range others {
		c.StartNode(t, other)
	}
	c.waitConnected(t, ctx)
}
