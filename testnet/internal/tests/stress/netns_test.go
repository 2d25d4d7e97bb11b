//go:build long

package stress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/netlab"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

var (
	distantSites = []string{"berlin", "paris", "rome"}
	distantLink  = netlab.Link{Up: 20 * netlab.Mbit, Delay: 50 * time.Millisecond, Queue: 200 * time.Millisecond}
)

// TestDistantSites runs four processes at three sites, each site in its own network namespace. The round-trip time
// between sites is 100 ms, and each has an uplink of 20 Mbit/s.
//
// If VALISE_CHAOS is a duration, the test repeats for that long, with a new cluster each time.
//
//test:chaos
//test:alone
func TestDistantSites(t *testing.T) {
	duration, err := time.ParseDuration(cmp.Or(os.Getenv("VALISE_CHAOS"), "0s"))
	if err != nil {
		t.Fatalf("VALISE_CHAOS: %v", err)
	}
	end := time.Now().Add(duration)
	for round := 1; ; round++ {
		t.Run(fmt.Sprint(round), runDistantSites)
		if t.Failed() || time.Now().After(end) {
			return
		}
	}
}

// runDistantSites starts a cluster, subjects it to one fault after another, and checks that nothing was lost.
func runDistantSites(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*clustertest.Timeout)
	defer cancel()
	const voters = 3
	nodeSites := []string{"berlin", "paris", "rome", "berlin"}
	network := netlab.New(t, distantSites...)
	network.SetLinks(t, distantLink)
	c := &distantCluster{
		lab:     network,
		Cluster: proctest.StartWith(t, ctx, proctest.Binary(t), network, nodeSites, voters),
	}
	c.user = c.AddUser(t, ctx, "sender@example.org")

	// Each node stores or caches the file sent through it, and can therefore serve it while disconnected.
	for i := range c.Hosts {
		c.SendRandom(t, ctx, i, c.user, "known.bin", 1<<20)
	}
	c.mails = &mailStream{cluster: c.Cluster, user: c.user, contents: map[string][]byte{}, acked: map[string]bool{}}
	deliveredBefore := len(c.Mail.Messages())

	steps := []struct {
		name string
		run  func(t *testing.T, ctx context.Context)
	}{
		{"transfers saturate the links and a node is killed", c.saturateLinks},
		{"a site without the leader is cut off", c.disconnectFollowerSite},
		{"the leader's site is cut off", c.disconnectLeaderSite},
		{"packets are lost", c.losePackets},
	}
	for _, s := range steps {
		start := time.Now()
		if !t.Run(s.name, func(t *testing.T) { s.run(t, ctx) }) {
			return
		}
		t.Logf("%s: %s", s.name, time.Since(start).Round(time.Second))
	}

	// The final checks do not need slow links.
	network.SetLinks(t, netlab.Link{})
	start := time.Now()
	c.mails.check(t, c.Mail.Messages()[deliveredBefore:])
	c.checkAccounts(t, ctx)
	c.StopDelay = 5 * time.Second // lets all nodes record the downloads before the ledgers are compared
	c.Finish(t, ctx)
	c.compareLedgersOnDisk(t)
	t.Logf("checked %d files and %d accounts through every node: %s",
		len(c.ExpectedFiles()), len(c.accounts), time.Since(start).Round(time.Second))
}

// A distantCluster is a cluster of processes on a simulated network.
type distantCluster struct {
	*proctest.Cluster
	lab     *netlab.Lab
	user    testnet.User
	mails   *mailStream // the messages sent during the steps
	senders int         // number of senders started so far

	mu                sync.Mutex // guards the field below
	accounts          []string   // whose addition was acknowledged
	lastAccountNumber atomic.Int64
}

func (c *distantCluster) client(i int) *api.Admin { return api.Dial(c.Daemons[i].Dir) }

// write makes one small write to the ledger (the database that Raft replicates) through node i, by adding an account.
// It returns how long that took.
func (c *distantCluster) write(ctx context.Context, i int) (time.Duration, error) {
	address := fmt.Sprintf("person%d@example.org", c.lastAccountNumber.Add(1))
	start := time.Now()
	_, err := c.client(i).AddAccount(ctx, api.AccountRequest{Address: address})
	if err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.accounts = append(c.accounts, address)
	}
	return time.Since(start), err
}

// checkAccounts checks that every node knows every acknowledged account.
func (c *distantCluster) checkAccounts(t *testing.T, ctx context.Context) {
	t.Helper()
	c.WaitReady(t, ctx)
	for i, h := range c.Hosts {
		for _, address := range c.accounts {
			if _, err := c.client(i).Files(ctx, api.FilesRequest{Account: address}); err != nil {
				t.Errorf("%s, whose addition was acknowledged, through %s: %v", address, h.Name, err)
			}
		}
	}
}

// leader returns the leader's index and its term.
func (c *distantCluster) leader(t *testing.T, ctx context.Context) (i int, term uint64) {
	t.Helper()
	err := c.Wait(ctx, "a leader", func() (bool, error) {
		for i = range c.Hosts {
			s, err := c.client(i).Status(ctx)
			if err != nil {
				return false, err
			}
			if s.Ledger.State == "leader" && s.Ledger.Quorum {
				term = s.Ledger.Term
				return true, nil
			}
		}
		return false, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return i, term
}

// splitBySite returns the indexes of the nodes at a site, and of all others.
func (c *distantCluster) splitBySite(site string) (here, elsewhere []int) {
	for i, h := range c.Hosts {
		if h.Config().Site == site {
			here = append(here, i)
		} else {
			elsewhere = append(elsewhere, i)
		}
	}
	return here, elsewhere
}

// bulkSize is the size of each upload that saturates the links.
const bulkSize = 2 << 20

// saturationTime returns how long to saturate the links. It is long enough for starved heartbeats to cause an election.
func saturationTime() time.Duration {
	if os.Getenv("VALISE_CHAOS") != "" {
		return 24 * time.Second
	}
	return 12 * time.Second
}

// saturateLinks runs more uploads and downloads than the links can carry, along with small ledger writes, and kills a
// voter halfway through. The leader must not change, and every small write through a running node must succeed.
func (c *distantCluster) saturateLinks(t *testing.T, ctx context.Context) {
	duration := saturationTime()
	leader, term := c.leader(t, ctx)
	victim := (leader + 1) % 3 // the first three nodes are the voters
	var victimDown atomic.Bool // the victim is stopped or restarting

	loadCtx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer func() {
		stop()
		wg.Wait()
	}()
	load := &bulkLoad{distantCluster: c}
	var writes latencies

	congested := make(chan error, 1)
	wg.Go(func() { congested <- c.waitForCongestion(loadCtx, duration/4) })
	start := time.Now()
	for i := range c.Hosts {
		for range 3 {
			wg.Go(func() { load.upload(loadCtx, t, i) })
		}
		wg.Go(func() { load.fetch(loadCtx, t, i) })
		isDown := func() bool { return i == victim && victimDown.Load() }
		wg.Go(func() { c.writeContinuously(loadCtx, t, i, &writes, isDown) })
		wg.Go(func() { c.watchLeader(loadCtx, t, i, term) })
	}

	// Halfway through, kill and restart the victim.
	clustertest.Sleep(ctx, duration/2)
	victimDown.Store(true)
	c.KillNodes(victim)
	c.StartNode(t, victim)
	c.WaitReady(t, ctx)
	victimDown.Store(false)
	clustertest.Sleep(ctx, duration-time.Since(start))
	if err := <-congested; err != nil {
		t.Errorf("test setup: no link was congested for long enough: %v", err)
	}

	stop()
	wg.Wait()

	t.Logf("%d uploads of %d MiB (%d failed), %d fetches (%d failed), small writes: %s", load.uploads.Load(), bulkSize>>20,
		load.failedUploads.Load(), load.downloads.Load(), load.failedDownloads.Load(), writes.String())
	if newLeader, newTerm := c.leader(t, ctx); newLeader != leader || newTerm != term {
		t.Errorf("%s led in term %d, now %s leads in term %d", c.Host(leader).Name, term, c.Host(newLeader).Name, newTerm)
	}
}

// writeContinuously makes small writes through node i until ctx ends, and records their latencies. A write may fail
// only while isDown returns true.
func (c *distantCluster) writeContinuously(ctx context.Context, t *testing.T, i int, writes *latencies, isDown func() bool) {
	for ctx.Err() == nil {
		elapsed, err := c.write(ctx, i)
		switch {
		case err == nil:
			writes.record(elapsed)
		case ctx.Err() != nil || isDown():
			clustertest.Sleep(ctx, 50*time.Millisecond)
		default:
			t.Errorf("a small write through %s, after %s: %v", c.Host(i).Name, elapsed, err)
			clustertest.Sleep(ctx, time.Second)
		}
	}
}

// watchLeader fails the test if node i's term changes before ctx ends.
func (c *distantCluster) watchLeader(ctx context.Context, t *testing.T, i int, term uint64) {
	maxAge := 0.0
	for ctx.Err() == nil {
		s, err := c.client(i).Status(ctx)
		if err == nil && s.Ledger.Leader != "" && s.Ledger.Term != term {
			t.Errorf("%s is in term %d, not %d any more", c.Host(i).Name, s.Ledger.Term, term)
			return
		}
		maxAge = max(maxAge, s.Ledger.Age)
		clustertest.Sleep(ctx, 100*time.Millisecond)
	}
	t.Logf("maximum ledger age at %s: %.1f s", c.Host(i).Name, maxAge)
}

// waitForCongestion samples the traffic until at least one uplink has been nearly full for the given total time.
func (c *distantCluster) waitForCongestion(ctx context.Context, total time.Duration) error {
	before := map[string]int64{}
	for congested := time.Duration(0); congested < total && ctx.Err() == nil; {
		start := time.Now()
		for _, site := range distantSites {
			before[site] = c.lab.Sent(site)
		}
		clustertest.Sleep(ctx, 250*time.Millisecond)
		elapsed := time.Since(start)
		nearlyFull := int64(0.8 * float64(distantLink.Up) * elapsed.Seconds())
		if slices.ContainsFunc(distantSites, func(site string) bool { return c.lab.Sent(site)-before[site] > nearlyFull }) {
			congested += elapsed
		}
	}
	return ctx.Err()
}

// startSenders sends messages through all nodes until end is called. Deliveries are checked only at the end of the
// test, because a message may still be delivered after its sender has disconnected.
func (c *distantCluster) startSenders(t *testing.T, ctx context.Context, senders int) (end func()) {
	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for range senders {
		n := c.senders
		c.senders++
		wg.Go(func() { c.mails.run(ctx, n) })
	}
	end = func() {
		stop()
		wg.Wait()
	}
	t.Cleanup(end)
	return end
}

const (
	// resumeBound is how soon the majority must accept writes again after a site is disconnected. It allows for the
	// ledger's extended timeouts while the queues of distantLink are full.
	resumeBound = 32 * time.Second
	// rejectBound is how soon a write without a quorum must fail: the fully extended WriteTimeout plus a margin.
	rejectBound = (8*6 + 4) * time.Second
)

// disconnectLeaderSite runs disconnectSite for the leader's site.
func (c *distantCluster) disconnectLeaderSite(t *testing.T, ctx context.Context) {
	leader, _ := c.leader(t, ctx)
	c.disconnectSite(t, ctx, c.Host(leader).Config().Site)
}

// disconnectFollowerSite runs disconnectSite for a site other than the leader's.
func (c *distantCluster) disconnectFollowerSite(t *testing.T, ctx context.Context) {
	leader, _ := c.leader(t, ctx)
	leaderSite := slices.Index(distantSites, c.Host(leader).Config().Site)
	c.disconnectSite(t, ctx, distantSites[(leaderSite+1)%len(distantSites)])
}

// disconnectSite disconnects a site while messages are being sent, and then reconnects it.
func (c *distantCluster) disconnectSite(t *testing.T, ctx context.Context, site string) {
	isolated, majority := c.splitBySite(site)

	stopSenders := c.startSenders(t, ctx, 3)
	if err := c.mails.waitForAck(ctx); err != nil {
		t.Fatal(err)
	}

	// Disconnect the site while one of its nodes is receiving a message, which must be rejected temporarily.
	var disconnectedAt time.Time
	disconnected := make(chan struct{})
	var interruptedSend sync.WaitGroup
	interruptedSend.Go(func() {
		err := c.SendFrom(ctx, isolated[0], c.user, clustertest.Recipients,
			clustertest.Halfway(clustertest.LinkedMessage("half.bin", clustertest.RandomBytes(4<<20)), func() {
				c.lab.Isolate(site)
				disconnectedAt = time.Now()
				close(disconnected)
			}))
		t.Logf("a message through %s that was cut off half-way: %v, %s after that",
			c.Host(isolated[0]).Name, err, time.Since(disconnectedAt).Round(time.Millisecond))
		if clustertest.SMTPCode(err) != 451 {
			t.Errorf("a message through a node that was cut off: %v, want 451", err)
		}
	})
	<-disconnected

	// The majority keeps working, and the isolated nodes become read-only.
	c.waitForWrites(t, ctx, majority, disconnectedAt)
	c.checkIsolated(t, ctx, isolated)
	if err := c.mails.waitForAck(ctx); err != nil {
		t.Fatal(err)
	}
	interruptedSend.Wait()

	// After reconnecting, they catch up and accept writes again.
	c.lab.Heal()
	reconnected := time.Now()
	c.WaitReady(t, ctx)
	t.Logf("all nodes were current %s after the site was reconnected", time.Since(reconnected).Round(time.Millisecond))
	for _, i := range isolated {
		elapsed, err := c.write(ctx, i)
		if err != nil {
			t.Errorf("a write through %s after it was reconnected: %v", c.Host(i).Name, err)
		}
		t.Logf("a write through %s: %s", c.Host(i).Name, elapsed.Round(time.Millisecond))
	}
	if err := c.mails.waitForAck(ctx); err != nil {
		t.Fatal(err)
	}
	stopSenders()
}

// waitForWrites checks that the majority acknowledges a write within resumeBound after the site was disconnected.
func (c *distantCluster) waitForWrites(t *testing.T, ctx context.Context, majority []int, disconnectedAt time.Time) {
	t.Helper()
	err := c.Wait(ctx, "the majority to accept writes", func() (bool, error) {
		_, err := c.write(ctx, majority[0])
		return err == nil, err
	})
	if err != nil {
		t.Fatal(err)
	}
	elapsed := time.Since(disconnectedAt)
	t.Logf("writes resumed at %s %s after the cut", c.Host(majority[0]).Name, elapsed.Round(time.Millisecond))
	if elapsed > resumeBound {
		t.Errorf("writes did not resume within %s", resumeBound)
	}
}

// checkIsolated checks that disconnected nodes still serve links, report their ledger's age, and promptly reject writes
// with an explicit error.
func (c *distantCluster) checkIsolated(t *testing.T, ctx context.Context, isolated []int) {
	t.Helper()
	for _, i := range isolated {
		h := c.Host(i)
		c.WaitStatus(t, ctx, i, "to report the loss of its quorum", func(s api.Status) bool {
			// Age is the number of seconds since the node's ledger was last known to be current.
			return !s.Ledger.Quorum && s.Ledger.Age > 3
		})

		elapsed, err := c.write(ctx, i)
		t.Logf("a write through %s: %v, after %s", h.Name, err, elapsed.Round(time.Millisecond))
		if err == nil || elapsed > rejectBound || errors.Is(err, api.ErrTimeout) {
			t.Errorf("a write through %s, which is cut off: %v, after %s", h.Name, err, elapsed)
		}

		// The i-th expected file is known.bin as sent through node i, which therefore has it locally.
		if err := c.checkDownload(ctx, i, c.ExpectedFiles()[i]); err != nil {
			t.Errorf("from before the cut: %v", err)
		}

		resp, err := http.Get("http://" + h.Config().Listen.Metrics + "/readyz")
		if err != nil {
			t.Error(err)
			continue
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusServiceUnavailable {
			t.Errorf("/readyz of %s: got %s, want 503", h.Name, resp.Status)
		}
	}
}

const lossTime = 8 * time.Second

// losePackets checks that messages and downloads succeed with 5% packet loss.
func (c *distantCluster) losePackets(t *testing.T, ctx context.Context) {
	lossy := distantLink
	lossy.Loss = 0.05
	lossy.Delay = 5 * time.Millisecond // with the full delay, loss-based congestion control would take minutes
	c.lab.SetLinks(t, lossy)

	_, term := c.leader(t, ctx)
	stopSenders := c.startSenders(t, ctx, 3)
	downloads := 0
	for start := time.Now(); time.Since(start) < lossTime; {
		if err := c.mails.waitForAck(ctx); err != nil {
			t.Fatal(err)
		}
		for i := range c.Hosts {
			downloads++
			if err := c.checkDownload(ctx, i, c.ExpectedFiles()[downloads%len(c.ExpectedFiles())]); err != nil {
				t.Error(err)
			}
		}
	}

	stopSenders()
	lost := c.lab.Lost()
	_, termAfter := c.leader(t, ctx)
	t.Logf("%d packets were lost, %d files downloaded; term %d before, %d after", lost, downloads, term, termAfter)
	if lost == 0 {
		t.Error("test setup: no packet was lost")
	}
}
