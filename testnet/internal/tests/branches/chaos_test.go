//go:build long

package branches

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet/internal/netlab"
)

// A round's seed selects one of these layouts. All but the second have non-voters.
var chaosLayouts = []layout{
	{nodes: []string{"hq", "paris", "rome", "rome"}, nat: []string{"rome"}, voters: 3},
	{nodes: []string{"hq", "hq", "paris"}, nat: []string{"paris"}, voters: 3},
	{nodes: []string{"hq", "paris", "rome", "lyon"}, nat: []string{"paris", "rome", "lyon"}, voters: 3},
	{nodes: []string{"hq", "paris", "rome", "lyon"}, voters: 3},
	{nodes: []string{"hq", "hq", "hq", "paris", "rome"}, nat: []string{"paris", "rome"}, voters: 3},
	{nodes: []string{"hq", "hq", "paris", "paris", "rome", "lyon"}, nat: []string{"lyon"}, voters: 5},
}

// TestOfficeNetworkChaos checks guarantees 1 to 3 of docs/architecture.md under network faults. By default it runs one
// short round with seed 0. If VALISE_CHAOS is a duration, it runs full rounds for that long, starting at
// VALISE_CHAOS_SEED or at a random seed.
//
//test:norace
//test:chaos
func TestOfficeNetworkChaos(t *testing.T) {
	t.Parallel()
	duration, err := time.ParseDuration(cmp.Or(os.Getenv("VALISE_CHAOS"), "0s"))
	must.OK(t, err)
	var seed uint64
	if text := os.Getenv("VALISE_CHAOS_SEED"); text != "" {
		seed, err = strconv.ParseUint(text, 10, 64)
		must.OK(t, err)
	} else if duration > 0 {
		seed = uint64(rand.Uint32())
	}

	for end := time.Now().Add(duration); ; seed++ {
		passed := t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { runRound(t, seed, duration > 0) })
		if !passed || time.Now().After(end) {
			return
		}
	}
}

// A round subjects one cluster to each kind of fault once. No node is ever restarted.
type round struct {
	*offices
	// A full round has longer faults, loses a site after each, and enforces the one second of guarantee 2. A short
	// round makes no assumptions about speed, because it shares the machine with other tests.
	full  bool
	rng   *rand.Rand
	links map[string]netlab.Link // of each site, between faults
	known file                   // every node has its grant and its content

	// The state of the cluster before the current fault.
	leader     int
	voterNodes []int

	revoked []string
}

func runRound(t *testing.T, seed uint64, full bool) {
	r := &round{
		offices: startOffices(t, chaosLayouts[seed%uint64(len(chaosLayouts))]),
		full:    full,
		rng:     rand.New(rand.NewPCG(seed, 0)),
		links:   map[string]netlab.Link{},
	}
	for _, site := range r.sites() {
		r.links[site] = netlab.Link{
			Up:    pick(r, 10, 20, 50) * netlab.Mbit,
			Down:  pick(r, 20, 50, 100) * netlab.Mbit,
			Delay: time.Duration(pick(r, 2, 10, 25, 40)) * time.Millisecond,
		}
	}
	t.Logf("%+v with links %+v", r.layout, r.links)
	r.known = r.distribute(t)
	r.heal(t)

	for _, i := range r.rng.Perm(len(faults)) {
		r.rng = rand.New(rand.NewPCG(seed, uint64(i)+1)) // so that -run can repeat one fault
		if !t.Run(faults[i].name, func(t *testing.T) { r.runFault(t, faults[i]) }) {
			return
		}
	}

	r.lab.SetLinks(t, netlab.Link{})
	r.waitForReplicas(t, 0)
	eventually(t, "download every file through every node", r.VerifyFiles)
}

func pick[T any](r *round, choices ...T) T { return choices[r.rng.IntN(len(choices))] }

func (r *round) runFault(t *testing.T, f fault) {
	toRevoke := r.distribute(t)
	r.readRoles(t)
	faultCtx, endFault := context.WithCancel(t.Context())
	defer endFault()
	site := f.inject(r, t, faultCtx)
	if r.full {
		age := time.Duration(pick(r, 0, 3, 15, 45)) * time.Second
		t.Logf("the checks start after %s", age)
		time.Sleep(age)
	}

	r.checkDownloads(t)
	r.checkRevocation(t, toRevoke)
	r.checkDownloads(t)
	r.checkWrites(t, site, r.full || f.alwaysLoseSite)
	endFault()
	r.heal(t)
}

// distribute stores a small file, and downloads it through every node.
func (r *round) distribute(t *testing.T) file {
	f := mustStore(t, r.upload, 0, 20_000)
	for i := range r.nodes {
		eventually(t, "download without a fault", func(ctx context.Context) error { return r.download(ctx, i, f) })
	}
	return f
}

func (r *round) readRoles(t *testing.T) {
	r.leader = r.LeaderIndex(t, t.Context())
	members := r.Status(t, t.Context(), r.leader).Members
	r.voterNodes = r.nodesWhere(func(i int) bool { return r.member(members, i).Role == "voter" })
	t.Logf("%s leads; the voters have the indexes %v", r.Host(r.leader).Name, r.voterNodes)
}

func (r *round) member(members []api.MemberStatus, i int) api.MemberStatus {
	return members[slices.IndexFunc(members, func(m api.MemberStatus) bool { return m.Name == r.Host(i).Name })]
}

func (r *round) nodesWhere(match func(i int) bool) (nodes []int) {
	for i := range r.nodes {
		if match(i) {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

func (r *round) connected(i, j int) bool { return r.lab.Connected(r.nodes[i], r.nodes[j]) }

// heal ends all faults. Every node must then reconnect, follow the ledger and obey all revocations.
func (r *round) heal(t *testing.T) {
	start := time.Now()
	r.lab.Heal()
	for site, link := range r.links {
		r.lab.SetLink(t, site, link)
	}
	for i := range r.nodes {
		r.WaitStatus(t, t.Context(), i, "to rejoin", func(s api.Status) bool {
			missing := r.nodesWhere(func(j int) bool { return i != j && r.connected(i, j) && !r.member(s.Members, j).Connected })
			confirmedSinceHeal := s.Ledger.Age >= 0 && s.Ledger.Age < time.Since(start).Seconds()
			return s.Ledger.Quorum && confirmedSinceHeal && len(missing) == 0
		})
		for _, link := range r.revoked {
			eventually(t, "catch up", func(ctx context.Context) error { return r.denies(ctx, i, link) })
		}
	}
	t.Logf("all nodes rejoined within %s", time.Since(start).Round(time.Millisecond))
}
