//go:build long

package branches

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/netlab"
)

// A fault is a change to the network in TestOfficeNetworkChaos.
type fault struct {
	name string
	// inject returns the site that is most affected. Any load that it starts ends with ctx.
	inject         func(r *round, t *testing.T, ctx context.Context) (site string)
	alwaysLoseSite bool // check guarantee 1 even in a short round
}

var faults = []fault{
	{name: "congestion", inject: (*round).congest, alwaysLoseSite: true},
	{name: "loss", inject: (*round).losePackets},
	{name: "partial partition", inject: (*round).cutFromLeader},
	{name: "one-way partition", inject: (*round).cutOneWay},
	{name: "outage", inject: (*round).isolate},
}

// congest fills a slow uplink with uploads. It prefers a site with two nodes, which could meet the write quorum alone.
func (r *round) congest(t *testing.T, ctx context.Context) string {
	site := r.preferSite(func(i int) bool { return i > 0 && r.nodes[i-1] == r.nodes[i] })
	link := r.links[site]
	link.Up = pick(r, 2, 3, 4) * netlab.Mbit
	link.Queue = time.Duration(pick(r, 100, 300)) * time.Millisecond
	r.lab.SetLink(t, site, link)
	t.Logf("ten uploads fill the link of %s: %+v", site, link)

	before := r.lab.Sent(site)
	var uploads sync.WaitGroup
	t.Cleanup(uploads.Wait)
	for range 10 {
		uploads.Go(func() {
			// Most are still running when the fault ends.
			if f, err := r.upload(ctx, slices.Index(r.nodes, site), clustertest.RandomBytes(6<<20)); err == nil {
				r.ExpectFile(f.link, f.content)
			}
		})
	}
	eventually(t, "fill the link", func(ctx context.Context) error {
		return r.Wait(ctx, "traffic", func() (bool, error) { return r.lab.Sent(site)-before > 2*int64(link.Up), nil })
	})
	return site
}

func (r *round) losePackets(t *testing.T, _ context.Context) string {
	site := pick(r, r.sites()...)
	link := r.links[site]
	link.Loss = pick(r, 0.01, 0.03, 0.05)
	r.lab.SetLink(t, site, link)
	t.Logf("%s loses packets: %+v", site, link)
	return site
}

// cutFromLeader prefers a site with a non-voter, which cannot help itself by starting an election.
func (r *round) cutFromLeader(t *testing.T, _ context.Context) string {
	leaderSite := r.nodes[r.leader]
	site := r.preferSite(
		func(i int) bool { return r.nodes[i] != leaderSite },
		func(i int) bool { return !slices.Contains(r.voterNodes, i) })
	r.lab.Cut(site, leaderSite)
	t.Logf("%s and %s cannot reach each other", site, leaderSite)
	return site
}

func (r *round) cutOneWay(t *testing.T, _ context.Context) string {
	from := pick(r, r.sites()...)
	to := r.preferSite(func(i int) bool { return r.nodes[i] != from && r.lab.Connected(from, r.nodes[i]) })
	r.lab.CutOneWay(from, to)
	t.Logf("packets from %s to %s are dropped", from, to)
	return to
}

// isolate prefers a non-voter behind NAT, which the leader cannot dial. Such a site returns with a new address.
func (r *round) isolate(t *testing.T, _ context.Context) string {
	site := r.preferSite(
		func(i int) bool { return slices.Contains(r.nat, r.nodes[i]) },
		func(i int) bool { return !slices.Contains(r.voterNodes, i) })
	r.lab.Isolate(site)
	if slices.Contains(r.nat, site) {
		r.lab.RestartRouter(t, site)
	}
	t.Logf("%s is cut off", site)
	return site
}

// preferSite returns the site of a random node. Each preference narrows the choice, unless no node would be left.
func (r *round) preferSite(preferences ...func(i int) bool) string {
	candidates := r.nodesWhere(func(int) bool { return true })
	for _, prefer := range preferences {
		if slices.ContainsFunc(candidates, prefer) {
			candidates = slices.DeleteFunc(candidates, func(i int) bool { return !prefer(i) })
		}
	}
	return r.nodes[pick(r, candidates...)]
}
