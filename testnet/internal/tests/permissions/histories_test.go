//go:build long

package permissions

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// revocationBound is the time after its acknowledgement by which every node in contact with the majority must enforce a
// revocation.
const revocationBound = time.Second

// A linkInput is a download or revocation of one link at one node. Each pair of link and node has its own state,
// because nodes need not learn of a revocation at the same moment.
type linkInput struct {
	link, node int
	revoke     bool
}

// linkModel specifies a link at one node: it is served until it is revoked, and never afterwards.
var linkModel = porcupine.Model{
	// Split the history, so that the operations of each pair of link and node are checked separately. This has nothing
	// to do with network partitions.
	Partition: func(history []porcupine.Operation) (parts [][]porcupine.Operation) {
		index := map[linkInput]int{}
		for _, op := range history {
			key := op.Input.(linkInput)
			key.revoke = false
			if _, ok := index[key]; !ok {
				index[key] = len(parts)
				parts = append(parts, nil)
			}
			parts[index[key]] = append(parts[index[key]], op)
		}
		return parts
	},
	// The state is whether the link is revoked. The output of a download is whether it was served.
	Init: func() any { return false },
	Step: func(state, input, output any) (legal bool, newState any) {
		if input.(linkInput).revoke {
			return true, true // always legal, and the link is now revoked
		}
		served, revoked := output.(bool), state.(bool)
		// A download is legal if it was served before the revocation, or denied after it.
		return served != revoked, state
	},
}

// Links are revoked and downloaded through all nodes while the leader and other nodes are partitioned, and the history
// is checked for linearizability. At each node, a revocation must take effect between its call and revocationBound
// after its acknowledgement, or at any later time if its outcome is unknown.
//
// A download counts only if the node was in contact with the majority when it started, meaning that the node reported a
// ledger age below revocationBound.
//
//test:alone
func TestRevocationTakesEffectWithinOneSecond(t *testing.T) {
	t.Parallel()
	cluster, ctx := clustertest.Start(t, testnet.Config{
		Sites:  []string{"berlin", "paris", "rome"},
		Adjust: clustertest.TwoReplicas,
	})
	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	var links []string
	for range 24 {
		links = append(links, putOne(t, ctx, cluster.Host(0), user, clustertest.RandomBytes(100)))
	}

	// Two clients per node download the links continuously.
	recorded := &history{cluster: cluster, start: time.Now()}
	downloadCtx, stop := context.WithCancel(ctx)
	var downloaders sync.WaitGroup
	for i := range cluster.Hosts {
		for range 2 {
			downloaders.Go(func() { recorded.fetch(downloadCtx, i, links) })
		}
	}

	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 2))
	revokedCount := 0
	// Revoke links in four phases, each with the given node partitioned. Some links are never revoked.
	const noNode = -1
	phases := []int{noNode, leaderIndex(t, ctx, cluster), rng.IntN(3), noNode}
	for _, partitioned := range phases {
		if partitioned != noNode {
			cluster.Partition(partitioned)
		}
		for range len(links) / 5 {
			i := rng.IntN(3)
			if i == partitioned {
				i = (i + 1) % 3
			}
			recorded.revoke(ctx, i, revokedCount, links[revokedCount])
			revokedCount++
			clustertest.Sleep(ctx, time.Duration(rng.IntN(300))*time.Millisecond)
		}
		clustertest.Sleep(ctx, 2*revocationBound)
		cluster.Heal()
		if err := cluster.WaitSettled(ctx); err != nil {
			t.Fatal(err)
		}
	}
	clustertest.Sleep(ctx, 2*revocationBound)
	stop()
	downloaders.Wait()

	served, denied, stale := recorded.counts()
	t.Logf("%d revocations; downloads: %d served, %d denied, %d at a stale node", revokedCount, served, denied, stale)
	if served < 100 || denied < 100 || stale == 0 {
		t.Error("too few operations for a meaningful result")
	}
	if result := porcupine.CheckOperationsTimeout(linkModel, recorded.ops, time.Minute); result != porcupine.Ok {
		t.Errorf("the history is %s: a link was served after it had been revoked or denied", result)
	}
	clustertest.Verify(t, ctx, cluster)
}

// A history records operations for the linearizability check.
type history struct {
	cluster *testnet.Cluster
	start   time.Time

	mu    sync.Mutex // guards the fields below
	ops   []porcupine.Operation
	stale int // downloads through a node with a stale ledger
}

func (h *history) add(op porcupine.Operation) {
	h.mu.Lock()
	defer h.mu.Unlock()
	op.ClientId = len(h.ops) // operations are independent, so each has its own client
	h.ops = append(h.ops, op)
}

// fetch downloads the links in turn through node i, until ctx ends.
func (h *history) fetch(ctx context.Context, i int, links []string) {
	for n := i; ctx.Err() == nil; n++ {
		call := time.Since(h.start)
		// Age is the time since the node's ledger, its copy of the metadata, was last known to be current.
		fresh := h.cluster.Node(i).Age() < revocationBound
		resp, _, err := h.cluster.Fetch(ctx, i, links[n%len(links)], nil)
		returned := time.Since(h.start)
		if err != nil {
			continue
		}
		if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusForbidden {
			continue // neither served nor denied
		}
		if !fresh {
			h.mu.Lock()
			h.stale++
			h.mu.Unlock()
			continue
		}
		h.add(porcupine.Operation{
			Input:  linkInput{link: n % len(links), node: i},
			Output: resp.StatusCode == http.StatusOK,
			Call:   int64(call),
			Return: int64(returned),
		})
	}
}

// revoke revokes a link through node i, and records an operation for every node.
func (h *history) revoke(ctx context.Context, i, linkIndex int, link string) {
	call := time.Since(h.start)
	_, err := h.cluster.Node(i).Admin().Revoke(ctx, api.RevokeRequest{Link: link})
	returned := int64(time.Since(h.start) + revocationBound)
	if err != nil {
		returned = math.MaxInt64 // the outcome is unknown, so it may take effect at any later time
	}
	for node := range h.cluster.Hosts {
		h.add(porcupine.Operation{Input: linkInput{link: linkIndex, node: node, revoke: true}, Call: int64(call), Return: returned})
	}
}

// counts returns the number of downloads by outcome.
func (h *history) counts() (served, denied, stale int) {
	for _, op := range h.ops {
		switch {
		case op.Input.(linkInput).revoke: // not a download
		case op.Output.(bool):
			served++
		default:
			denied++
		}
	}
	return served, denied, h.stale
}

// leaderIndex returns the index of the leader, according to the first node.
func leaderIndex(t *testing.T, ctx context.Context, cluster *testnet.Cluster) int {
	t.Helper()
	s, err := cluster.Node(0).Admin().Status(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for i, h := range cluster.Hosts {
		if h.Name == s.Ledger.Leader {
			return i
		}
	}
	t.Fatalf("no node named %q", s.Ledger.Leader)
	return 0
}

// putOne stores a file and returns its link.
func putOne(t *testing.T, ctx context.Context, h *testnet.Host, user testnet.User, content []byte) string {
	t.Helper()
	done, err := h.Node().Admin().Put(ctx,
		api.PutRequest{Account: user.Address, Name: fmt.Sprintf("%x.bin", content[:4])}, bytes.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	return done.Link
}
