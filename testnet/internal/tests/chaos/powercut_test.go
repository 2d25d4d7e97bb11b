//go:build long

package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// The power is cut before arbitrary disk operations, beginning with the first one of "valise init". From each resulting
// disk image, the nodes must start without operator intervention, or complete an interrupted init or join when it is
// rerun. They must still have everything that was acknowledged.
//
// Each run checks a random sample of the operations. Set VALISE_CHAOS to check many more.
//
//test:chaos
func TestPowerCutAtAnyDiskOperation(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name                         string
		nodes                        int
		defaultSamples, chaosSamples int // sample size without and with VALISE_CHAOS
		minSteps                     int
	}{
		{name: "one node", nodes: 1, defaultSamples: 10, chaosSamples: 1000, minSteps: 300},
		{name: "two nodes", nodes: 2, defaultSamples: 3, chaosSamples: 80, minSteps: 500},
	}
	for _, c := range tests {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := &powerCuts{t: t, nodes: c.nodes}
			samples := c.defaultSamples
			if os.Getenv("VALISE_CHAOS") != "" {
				p.bothVariants = true
				samples = c.chaosSamples
			}

			// The first run only counts the steps, which are the operations that modify a disk.
			const never = 1 << 40
			p.reset(never)
			p.runWorkload()
			steps := p.step
			if steps < c.minSteps {
				t.Fatalf("the workload has %d steps, want at least %d", steps, c.minSteps)
			}

			// The second run takes images, at an interval derived from the sample size.
			p.reset(max(1, (steps+samples/2)/samples))
			p.runWorkload()
			incomplete := p.checkImages()
			t.Logf("%s: %d steps, %d power cuts, %d of them during init or join", c.name, p.step, len(p.images), incomplete)
		})
	}
}

// powerCuts runs a workload on a small cluster, and repeatedly takes images of all its disks at the same instant. A
// step is one operation that modifies a disk.
type powerCuts struct {
	t            *testing.T
	nodes        int
	bothVariants bool // take each image both with and without unsynced writes
	interval     int  // steps between images
	offset       int  // shifts the sampled steps
	rng          *rand.Rand
	cfgs         []node.Config // the nodes' final configurations in the last run

	diskLock sync.RWMutex // read-locked by every disk operation, write-locked while images are taken

	mu     sync.Mutex // guards the fields below
	step   int
	disks  []*vfs.MemFS
	acked  progress
	images []crashImage
}

// progress records what the cluster has acknowledged so far.
type progress struct {
	initialised  bool
	invitation   string // the invitation for the second node
	joined       bool
	accountAdded bool
	files        []testnet.Acknowledged
	revokedLinks []string
}

// A crashImage is the state of all disks after a power cut, and what had been acknowledged before it.
type crashImage struct {
	description string
	disks       []*vfs.MemFS
	acked       progress
}

// reset prepares a run that takes images every n steps, at a random offset.
func (p *powerCuts) reset(n int) {
	p.interval = n
	p.offset = rand.IntN(min(n, 1<<20))
	p.step = 0
	p.images = nil
	p.rng = rand.New(rand.NewPCG(uint64(n), uint64(p.offset)))
}

// diskHook returns a hook that counts a node's steps, and takes images before some of them.
func (p *powerCuts) diskHook(index int) testnet.DiskHook {
	return func(op, name string) testnet.DiskOutcome {
		if op == "read" {
			return testnet.DiskOutcome{}
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.step++
		every := p.interval
		if len(p.acked.files) > 0 { // sample more often once there are files to lose
			every = max(1, every/4)
		}
		if (p.step+p.offset)%every == 0 {
			p.takeImages(fmt.Sprintf("before step %d, %s %s of node %d", p.step, op, name, index+1))
		}
		// The disk holds this read lock for the duration of the operation.
		return testnet.DiskOutcome{Hold: p.diskLock.RLocker()}
	}
}

// takeImages copies all disks while no operation is in progress, so anything that one node has acknowledged to another
// must be in the image. The caller holds p.mu, which keeps p.acked from advancing.
func (p *powerCuts) takeImages(description string) {
	// Unsynced writes are either all kept, as after kill -9, or all lost. Keeping a random subset would also reorder
	// the entries of a directory, which no journalling file system does. It could, for example, leave Pebble's marker
	// file without its manifest.
	unsyncedPercents := []int{0, 100}
	if !p.bothVariants {
		// Alternate between the two variants.
		unsyncedPercents = []int{unsyncedPercents[len(p.images)%2]}
	}

	p.diskLock.Lock()
	defer p.diskLock.Unlock()
	for _, percent := range unsyncedPercents {
		img := crashImage{description: fmt.Sprintf("%s, with %d%% of unsynced writes kept", description, percent), acked: p.acked}
		img.acked.files = slices.Clone(p.acked.files)
		img.acked.revokedLinks = slices.Clone(p.acked.revokedLinks)
		for _, d := range p.disks {
			img.disks = append(img.disks, d.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: p.rng}))
		}
		p.images = append(p.images, img)
	}
}

// record updates the acknowledged progress.
func (p *powerCuts) record(fn func(*progress)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fn(&p.acked)
}

func (p *powerCuts) config() testnet.Config {
	return testnet.Config{Adjust: func(_ int, c *node.Config) {
		c.Mail.Threshold = 1 << 10 // larger attachments become links
		c.Replication.Wanted = 2   // replicas of each file
		c.Replication.Ack = 2      // write quorum
	}}
}

// newCluster returns a cluster without nodes.
func (p *powerCuts) newCluster(ctx context.Context) *testnet.Cluster {
	cluster, err := testnet.Open(ctx, p.config())
	if err != nil {
		p.t.Fatal(err)
	}
	return cluster
}

// runWorkload creates a cluster, sends a few messages, revokes a link, and shuts down.
func (p *powerCuts) runWorkload() {
	t := p.t
	ctx, cancel := context.WithTimeout(t.Context(), clustertest.Timeout)
	defer cancel()
	cluster := p.newCluster(ctx)
	defer cluster.Close()
	p.mu.Lock()
	p.disks = nil
	p.acked = progress{}
	p.cfgs = nil
	p.mu.Unlock()

	p.createNodes(ctx, cluster)

	user := clustertest.AddUser(t, ctx, cluster, "sender@example.org")
	p.record(func(acked *progress) { acked.accountAdded = true })
	for n := range 10 {
		content := clustertest.RandomBytes(5000 + n)
		link := clustertest.SendFile(t, ctx, cluster, n%p.nodes, user, fmt.Sprintf("%d.bin", n), content)
		p.record(func(acked *progress) {
			acked.files = append(acked.files, cluster.ExpectedFiles()[len(cluster.ExpectedFiles())-1])
		})
		if n == 1 { // revoke the second link
			// Stop expecting the file first, since a power cut during the request may leave the link in either state.
			p.record(func(acked *progress) { acked.files = acked.files[:1] })
			_, err := cluster.Node(0).Admin().Revoke(ctx, api.RevokeRequest{Link: link})
			must.OK(t, err)
			p.record(func(acked *progress) { acked.revokedLinks = append(acked.revokedLinks, link) })
		}
	}

	for i, h := range cluster.Hosts {
		p.cfgs = append(p.cfgs, h.Config())
		must.OK(t, cluster.Stop(i)) // the steps of the shutdown are sampled too
	}
}

// createNodes initialises and starts the first node, and joins the second if the test has two.
func (p *powerCuts) createNodes(ctx context.Context, cluster *testnet.Cluster) {
	first := p.addHost(cluster, 0, "berlin")
	must.OK(p.t, node.Init(ctx, first.Config()))
	p.record(func(acked *progress) { acked.initialised = true })
	must.OK(p.t, cluster.Start(ctx, first))

	if p.nodes > 1 {
		invitation, err := cluster.Node(0).Admin().Invite(ctx, api.InviteRequest{Site: "paris"})
		must.OK(p.t, err)
		p.record(func(acked *progress) { acked.invitation = invitation.Ticket })
		second := p.addHost(cluster, 1, "paris")
		must.OK(p.t, cluster.Join(ctx, second, invitation.Ticket))
		p.record(func(acked *progress) { acked.joined = true })
		must.OK(p.t, cluster.Start(ctx, second))
	}
	must.OK(p.t, cluster.WaitSettled(ctx))
}

// addHost adds host i to the cluster's list of hosts (Hosts), and includes its disk in the images.
func (p *powerCuts) addHost(cluster *testnet.Cluster, i int, site string) *testnet.Host {
	h, err := cluster.NewHost(i, site)
	must.OK(p.t, err)
	p.mu.Lock()
	p.disks = append(p.disks, h.Disk())
	p.mu.Unlock()
	h.SetDiskFaults(p.diskHook(i))
	cluster.Hosts = append(cluster.Hosts, h)
	return h
}

// checkImages checks all images, concurrently where possible because a start consists mostly of waiting. It returns the
// number of images with an incomplete data directory.
func (p *powerCuts) checkImages() int {
	concurrency := 8
	if p.nodes > 1 {
		concurrency = 1 // the nodes must reuse their original addresses to find each other
	}

	sem := make(chan struct{}, concurrency)
	var wg sync.WaitGroup
	var incomplete atomic.Int64
	for i := range p.images {
		sem <- struct{}{}
		wg.Go(func() {
			defer func() { <-sem }()
			if p.checkImage(p.images[i]) {
				incomplete.Add(1)
			}
			p.images[i] = crashImage{} // free the disks' memory
		})
	}
	wg.Wait()
	return int(incomplete.Load())
}

// checkImage starts a cluster from an image and verifies it. It reports whether a data directory was incomplete.
func (p *powerCuts) checkImage(img crashImage) (incomplete bool) {
	t := p.t
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cluster := p.newCluster(ctx)
	defer cluster.Close()

	for i, disk := range img.disks {
		h, err := cluster.NewHost(i, p.cfgs[i].Site)
		if err != nil {
			t.Fatal(err)
		}
		// Two nodes need their original configuration, with the new host's test hooks (TestHooks). A single node needs only
		// its public URLs.
		original := p.cfgs[i]
		if len(img.disks) > 1 {
			original.TestHooks = h.Config().TestHooks
			h.Reconfigure(func(cfg *node.Config) { *cfg = original })
		} else {
			h.Reconfigure(func(cfg *node.Config) { cfg.Public = original.Public })
		}
		h.ReplaceDisk(disk)
		cluster.Hosts = append(cluster.Hosts, h)
	}

	incomplete, err := p.start(ctx, cluster, img)
	if err == nil {
		err = p.check(ctx, cluster, img)
	}
	if err != nil {
		t.Errorf("power cut %s: %v", img.description, err)
	}
	return incomplete
}

// isInitialised reports whether init or join has completed the host's data directory.
func isInitialised(h *testnet.Host) bool {
	_, err := h.Disk().Stat(path.Join(h.Config().Dir, "cluster.json"))
	return err == nil
}

// start starts the nodes from an image. If a data directory is incomplete, it reports that, and repeats the interrupted
// init or join.
func (p *powerCuts) start(ctx context.Context, cluster *testnet.Cluster, img crashImage) (incomplete bool, err error) {
	first := cluster.Host(0)
	if !isInitialised(first) {
		if img.acked.initialised {
			return true, errors.New("init had succeeded, but the data directory is incomplete")
		}
		err := node.Init(ctx, first.Config())
		if errors.Is(err, replication.ErrNoQuorum) || errors.Is(err, replication.ErrUnknown) {
			err = node.Init(ctx, first.Config()) // init can time out on a busy machine, and is safe to retry
		}
		if err != nil {
			return true, fmt.Errorf("init again: %w", err)
		}
		incomplete = true
	}
	if len(cluster.Hosts) == 1 {
		return incomplete, cluster.Start(ctx, first)
	}

	second := cluster.Host(1)
	if isInitialised(second) { // start both concurrently, because neither has a quorum alone
		var wg sync.WaitGroup
		var errs [2]error
		for i, h := range cluster.Hosts {
			wg.Go(func() { errs[i] = cluster.Start(ctx, h) })
		}
		wg.Wait()
		return false, errors.Join(errs[:]...)
	}

	if img.acked.joined {
		return true, errors.New("join had succeeded, but the data directory is incomplete")
	}
	if err := cluster.Start(ctx, first); err != nil {
		return true, err
	}
	if err := cluster.Join(ctx, second, img.acked.invitation); err != nil {
		return true, fmt.Errorf("join again: %w", err)
	}
	return true, cluster.Start(ctx, second)
}

// check verifies that the cluster has every account, file and revocation that was acknowledged before the power cut.
func (p *powerCuts) check(ctx context.Context, cluster *testnet.Cluster, img crashImage) error {
	if err := cluster.WaitSettled(ctx); err != nil {
		return err
	}
	if img.acked.accountAdded {
		_, err := cluster.Node(0).Admin().Files(ctx, api.FilesRequest{Account: "sender@example.org"})
		if err != nil {
			return err
		}
	}

	cluster.SetExpectedFiles(img.acked.files)
	if err := cluster.VerifyLedgers(ctx); err != nil {
		return err
	}
	if err := cluster.VerifyFiles(ctx); err != nil {
		return err
	}

	for _, link := range img.acked.revokedLinks {
		for i, h := range cluster.Hosts {
			resp, data, err := cluster.Fetch(ctx, i, link, nil)
			if err != nil || resp.StatusCode != http.StatusForbidden {
				return fmt.Errorf("a revoked link through %s: %v, %v, %d bytes",
					h.Name, resp, err, len(bytes.TrimSpace(data)))
			}
		}
	}
	return nil
}
