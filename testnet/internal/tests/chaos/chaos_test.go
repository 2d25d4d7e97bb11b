//go:build long

package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// TestChaos uses these terms:
//   - A round starts a new cluster, injects the faults that one seed determines, and checks the result.
//   - A short run, the default, has a few brief rounds. A long run has as many as fit into VALISE_CHAOS.
//   - An operation is something that a user (an actor) does, such as sending a file.
//   - A task is something that an operator does, such as replacing a node.

const (
	longRoundDuration  = time.Minute // a long run starts a new cluster this often
	shortRoundDuration = 10 * time.Second
	maxExtension       = 2 * time.Minute  // extra time in a short run for every kind of operation to succeed once
	operationTimeout   = 60 * time.Second // longer than any of the node's own timeouts
	maxFilesPerUser    = 8                // a user who has more files deletes one
	defaultUsers       = 6
	quietPause         = 200 * time.Millisecond // between a user's operations after the faults have ended
)

// TestChaos injects random faults while several users send, store, change, download, revoke and delete files through
// any node, and operators add, drain, move and replace nodes. It then ends all faults and checks everything that the
// cluster acknowledged.
//
// VALISE_CHAOS sets the duration of a long run, such as 30m, which consists of rounds with a new cluster each.
// VALISE_CHAOS_SEED sets the first seed, and VALISE_CHAOS_USERS the number of users.
//
// The test is not parallel, because competing for the CPU makes it too slow to cover every kind of operation.
//
//test:chaos
//test:race
func TestChaos(t *testing.T) {
	var duration time.Duration
	if text := os.Getenv("VALISE_CHAOS"); text != "" {
		var err error
		duration, err = time.ParseDuration(text)
		if err != nil {
			t.Fatalf("VALISE_CHAOS: %v", err)
		}
	}

	users := defaultUsers
	if text := os.Getenv("VALISE_CHAOS_USERS"); text != "" {
		var err error
		users, err = strconv.Atoi(text)
		if err != nil {
			t.Fatalf("VALISE_CHAOS_USERS: %v", err)
		}
	}

	seed := rand.Uint64() >> 1 // leaves room to count upwards
	seedText := os.Getenv("VALISE_CHAOS_SEED")
	if seedText != "" {
		var err error
		seed, err = strconv.ParseUint(seedText, 10, 64)
		if err != nil {
			t.Fatalf("VALISE_CHAOS_SEED: %v", err)
		}
	}

	switch {
	case duration == 0 && seedText != "":
		runShort(t, users, []uint64{seed})
	case duration == 0:
		const fixedSeed = 1
		runShort(t, users, []uint64{fixedSeed, seed})
	case os.Getenv(childEnv) != "":
		// This process runs one round of a long run.
		runRound(t, seed, users, duration, nil)
	default:
		runLong(t, seed, duration)
	}
}

// runShort runs a short round for each seed, and then more rounds until every kind of operation has succeeded.
func runShort(t *testing.T, users int, seeds []uint64) {
	var totals counters
	t.Run("short", func(t *testing.T) {
		for _, seed := range seeds {
			t.Run(fmt.Sprint(seed), func(t *testing.T) { runRound(t, seed, users, shortRoundDuration, &totals) })
		}
	})

	kinds := slices.Concat(operationKinds, taskKinds, []string{packDamage})
	seed := seeds[len(seeds)-1]
	for range maxExtraRounds {
		if len(totals.neverSucceeded(kinds)) == 0 || t.Failed() {
			break
		}
		seed++
		t.Run(fmt.Sprint("more/", seed), func(t *testing.T) { runRound(t, seed, users, shortRoundDuration, &totals) })
	}
	if missing := totals.neverSucceeded(kinds); len(missing) > 0 && !t.Failed() {
		t.Errorf("these operations never succeeded: %s", strings.Join(missing, ", "))
	}
}

// runLong runs rounds with consecutive seeds, each in a subprocess, until the time is up or one fails.
func runLong(t *testing.T, firstSeed uint64, duration time.Duration) {
	var totals counters
	end := time.Now().Add(duration)
	seed := firstSeed
	for time.Until(end) > 0 && !t.Failed() {
		totals.addLine(runRoundInSubprocess(t, seed, min(longRoundDuration, time.Until(end))))
		seed++
	}
	t.Logf("chaos: seeds %d to %d: %s", firstSeed, seed-1, &totals)
}

// maxExtraRounds limits the rounds that a short run adds until every kind of operation has succeeded. Operations are
// chosen at random, and their number depends on the machine's speed.
const maxExtraRounds = 6

// childEnv is set in the subprocess that runs one round.
const childEnv = "VALISE_CHAOS_CHILD"

// runRoundInSubprocess runs one round of a long run, and returns its counters as text. The subprocess keeps the
// goroutines that failed disks leak from accumulating.
func runRoundInSubprocess(t *testing.T, seed uint64, duration time.Duration) string {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestChaos$", "-test.v", "-test.timeout=10m")
	cmd.Env = append(os.Environ(), childEnv+"=1", "VALISE_CHAOS="+duration.String(),
		fmt.Sprintf("VALISE_CHAOS_SEED=%d", seed))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("seed %d: %v\n%s", seed, err, out)
	}
	line := summaryPattern.FindSubmatch(out)
	if line == nil {
		return ""
	}
	t.Logf("%s", line[0])
	return string(line[1])
}

// runRound injects one seed's faults for the given duration, and checks the result. If totals is not nil, the round
// continues until every kind of operation has succeeded in some round. During that extension, the only faults are those
// that interrupt operators' tasks.
func runRound(t *testing.T, seed uint64, users int, duration time.Duration, totals *counters) {
	// The seed also varies the number of nodes and replicas, and how soon the replicas of an unreachable node are
	// recreated elsewhere (Patience).
	sites := []string{"berlin", "berlin", "paris", "paris"}[:minNodes+seed%2]
	// Wires puts a proxy in front of each node, so that faults can delay its traffic.
	cluster, _ := clustertest.Start(t, testnet.Config{Sites: sites, Wires: true, Adjust: func(_ int, c *node.Config) {
		c.Replication.Ack = 2 // write quorum
		c.Store.Reserve = 1 << 20
		c.Store.CollectEvery = node.Duration(3 * time.Second)
		c.Store.ScrubEvery = node.Duration(4 * time.Second)
		c.Store.ScrubRate = 1 << 30
		if seed%2 == 0 {
			c.Replication.Wanted = 2 // replicas of each file
		}
		if seed%3 == 0 {
			c.Replication.Patience = node.Duration(3 * time.Second)
		}
	}})

	ctx, cancel := context.WithTimeout(t.Context(), duration+maxExtension+2*taskTimeout) // allow for a busy machine
	defer cancel()
	c := newChaos(t, cluster, seed, totals)
	for i := range users {
		c.users = append(c.users, &actor{
			User:  clustertest.AddUser(t, ctx, cluster, fmt.Sprintf("person%d@example.org", i)),
			index: i,
			next:  operations(seed, uint64(i)),
		})
	}

	c.run(ctx, duration)
	if c.heal(ctx) {
		c.checkAll(ctx)
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		if err := cluster.Verify(ctx); err != nil {
			c.errorf("final verification: %v", err)
		}
	}
	c.t.Logf("chaos: seed %d, %s: %s", c.seed, duration.Round(time.Second), &c.counters)
}

// chaos is the state of one round. It identifies nodes by their slot, which is an index into cluster.Hosts.
type chaos struct {
	counters

	t       *testing.T
	cluster *testnet.Cluster
	// totals sums the counters of all rounds of a short run. It is nil in a long run.
	totals *counters
	seed   uint64
	start  time.Time
	users  []*actor
	inbox  inbox
	busy   [numSlots]sync.Mutex // held while a fault affects that node

	mu          sync.Mutex // guards the fields below
	failures    []string
	partitions  map[int][]int // the isolated nodes, by fault number
	isMember    map[int]bool  // slots whose nodes are cluster members
	leaving     map[int]bool  // members that are being removed, or soon will be
	oldSnapshot snapshot      // of the one node that may lose data
	isDrained   map[int]bool
}

// newChaos creates a round's state, and prepares hosts for the unused slots.
func newChaos(t *testing.T, cluster *testnet.Cluster, seed uint64, totals *counters) *chaos {
	c := &chaos{
		t:          t,
		cluster:    cluster,
		seed:       seed,
		start:      time.Now(),
		totals:     totals,
		inbox:      inbox{cluster: cluster, link: map[string]string{}, deliveries: map[string]int{}},
		partitions: map[int][]int{},
		isMember:   map[int]bool{},
		leaving:    map[int]bool{},
		isDrained:  map[int]bool{},
	}

	for i := range numSlots {
		if i < len(cluster.Hosts) {
			c.isMember[i] = true
			continue
		}
		h, err := cluster.NewHost(i, "slot")
		if err != nil {
			t.Fatal(err)
		}
		cluster.Hosts = append(cluster.Hosts, h) // the list that Hosts returns
	}
	return c
}

// logf logs an event with the time since the round started.
func (c *chaos) logf(format string, args ...any) {
	c.t.Logf("%6.2fs: %s", time.Since(c.start).Seconds(), fmt.Sprintf(format, args...))
}

// record counts an event, in this round and in the totals.
func (c *chaos) record(key string) {
	c.add(key, 1)
	if c.totals != nil {
		c.totals.add(key, 1)
	}
}

// errorf records a failure. Only the first few are printed.
func (c *chaos) errorf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failures = append(c.failures, text)
	if len(c.failures) < 20 {
		c.t.Errorf("seed %d: %s", c.seed, text)
	}
}

// run runs the users, the operators and the faults concurrently, and waits for all of them to finish.
func (c *chaos) run(ctx context.Context, duration time.Duration) {
	activeCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	faultCtx, stopFaults := context.WithTimeout(activeCtx, duration)
	defer stopFaults()
	c.oldSnapshot = c.snapshot()

	var wg sync.WaitGroup
	for _, a := range c.users {
		wg.Go(func() {
			for activeCtx.Err() == nil {
				c.runOperation(ctx, a, a.next())
				if faultCtx.Err() != nil { // only the operators' tasks remain, so leave them some CPU time
					clustertest.Sleep(activeCtx, quietPause)
				}
			}
		})
	}
	wg.Go(func() { c.injectFaults(ctx, faultCtx) })
	wg.Go(func() { c.runOperators(ctx, activeCtx) })

	clustertest.Sleep(ctx, duration)
	if c.totals != nil {
		c.waitForEveryKind(ctx)
	}
	cancel()
	wg.Wait()
}

// waitForEveryKind waits until every kind of operation and task has succeeded once, but at most maxExtension.
func (c *chaos) waitForEveryKind(ctx context.Context) {
	kinds := slices.Concat(operationKinds, taskKinds)
	start := time.Now()
	for time.Since(start) < maxExtension && len(c.totals.neverSucceeded(kinds)) > 0 {
		clustertest.Sleep(ctx, 100*time.Millisecond)
	}
}
