// Package testnet runs a cluster of nodes in one process, connected by real libp2p over loopback. It injects disk and
// network faults, and verifies that no acknowledged data was lost. Cluster tests and "valise demo" use it.
package testnet

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/treecheck"
)

// A Config describes the cluster to start.
type Config struct {
	// Sites lists the site of each node. Nodes are named SITE-N, where N counts from 1.
	Sites []string
	// Dir is the parent of the nodes' data directories. If it is empty, each node gets an in-memory file system, which
	// loses unsynced writes on Kill.
	Dir string
	// Plain makes all nodes listen on 127.0.0.1, which gives familiar URLs. Otherwise each node has its own loopback
	// address, so that its ports are still free when it restarts.
	Plain bool
	// Witness, if not nil, reports whether node i is a witness, which votes but stores no replicas. The first node is
	// never a witness.
	Witness func(i int) bool
	// Wires puts a TCP proxy in front of each node, so that SetNetworkQuality can delay or stall its traffic.
	Wires bool
	// Adjust, if not nil, modifies node i's configuration before the node is initialised.
	Adjust func(i int, c *node.Config)
	// Found is a verb here, as in "to found a cluster". It initialises the first node's data directory. The default is
	// node.Init.
	Found func(ctx context.Context, c node.Config) error
	// Logger receives the nodes' logs. If it is nil, they are discarded.
	Logger *slog.Logger
}

// A Cluster is a set of running nodes, and a MailSink that receives the mail that they relay. Its methods must not be
// called concurrently unless their documentation allows it.
type Cluster struct {
	// Hosts holds the host of each full node. A full node has a copy of the ledger, which is the cluster's
	// Raft-replicated metadata. Methods identify a node by its index in this slice.
	Hosts           []*Host
	BlocksOnlyHosts []*BlocksOnlyHost // the hosts of the blocks-only nodes, which have no ledger
	Mail            *MailSink
	cfg             Config
	label           string // pprof label of the cluster's goroutines

	firstPanic atomic.Pointer[error] // see panicWatcher

	mu          sync.Mutex         // guards the fields below
	partitions  []map[peer.ID]bool // for each partition, the nodes on one side
	brokenPairs [][2]peer.ID       // pairs of nodes that cannot reach each other
	// acks lists the data that the cluster has acknowledged, which Verify expects to find.
	acks []Acknowledged

	// A run lasts from one start of a node until it stops. Verify finds leaked goroutines by their pprof labels, which
	// name the cluster and the run.
	runCount    int
	ignoredRuns []string // runs that ended with a disk failure, and may leak goroutines
}

// Host returns the host of full node i.
func (c *Cluster) Host(i int) *Host { return c.Hosts[i] }

// Node returns full node i, or nil if it is not running.
func (c *Cluster) Node(i int) *node.Node { return c.Hosts[i].Node() }

// buildTimeout limits the time to start a cluster. It allows for a heavily loaded machine.
const buildTimeout = 2 * time.Minute

// Host is the simulated machine of one node: its disk, clock and connections. The node may be running or stopped.
type Host struct {
	Name  string
	cfg   node.Config
	disk  *vfs.MemFS // nil on a real disk
	proxy *proxy     // nil unless Config.Wires is set
	node  *node.Node // nil while stopped; written under mu

	faults     faultInjector
	diskFull   atomic.Bool  // the disk reports no free space
	outOfFDs   atomic.Bool  // Accept fails with EMFILE
	skew       atomic.Int64 // nanoseconds its clock is ahead
	adminCalls sync.WaitGroup

	mu          sync.Mutex      // guards the fields below
	adminCtx    context.Context // cancelled when the node stops; nil while it is stopped
	cancelAdmin context.CancelFunc
	runID       string  // pprof label of the running node's goroutines
	peer        peer.ID // set at the first start
	isolated    bool    // the node is being killed, and neither nodes nor clients can reach it
	conns       map[net.Conn]struct{}
}

// Open starts a cluster and waits until all nodes have joined, are reachable and have applied the ledger. If it returns
// an error, nothing is left running.
func Open(ctx context.Context, cfg Config) (*Cluster, error) {
	var id [6]byte
	rand.Read(id[:])
	c := &Cluster{cfg: cfg, label: hex.EncodeToString(id[:])}
	var err error
	c.withLabel(func() { err = c.build(ctx) })
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// withLabel runs fn so that every goroutine that it starts has this cluster's pprof label.
func (c *Cluster) withLabel(fn func()) {
	pprof.Do(context.Background(), pprof.Labels("cluster", c.label), func(context.Context) { fn() })
}

// LabelGoroutine attributes the calling goroutine, and those that it starts later, to this cluster, so that Verify
// reports any that are left running.
func (c *Cluster) LabelGoroutine() {
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("cluster", c.label)))
}

// withRunLabel is like withLabel, but adds a label for one run of a node. The calling goroutine keeps the cluster's
// label afterwards.
func (c *Cluster) withRunLabel(runID string, fn func()) {
	ctx := pprof.WithLabels(context.Background(), pprof.Labels("cluster", c.label))
	pprof.Do(ctx, pprof.Labels("run", runID), func(context.Context) { fn() })
}

// nextRunID returns a new ID for one run of a node, from start to stop.
func (c *Cluster) nextRunID() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.runCount++
	return fmt.Sprint(c.runCount)
}

// build starts the mail sink and the nodes. The first node creates the cluster and invites the others.
func (c *Cluster) build(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, buildTimeout, errors.New("timed out starting the cluster"))
	defer cancel()
	c.Mail, err = NewMailSink()
	if err != nil {
		return err
	}

	for i, site := range c.cfg.Sites {
		h, err := c.NewHost(i, site)
		if err != nil {
			return err
		}
		c.Hosts = append(c.Hosts, h)
		if i == 0 {
			err = c.initFirstNode(ctx, h)
		} else {
			err = c.joinNode(ctx, i, h)
		}
		if err != nil {
			return err
		}
		if err := c.Start(ctx, h); err != nil {
			return fmt.Errorf("start %s: %w", h.Name, err)
		}
	}
	return c.WaitSettled(ctx)
}

// initFirstNode creates the cluster in h's data directory.
func (c *Cluster) initFirstNode(ctx context.Context, h *Host) error {
	initNode := node.Init
	if c.cfg.Found != nil {
		initNode = c.cfg.Found
	}
	if err := initNode(ctx, h.cfg); err != nil {
		return fmt.Errorf("initialise %s: %w", h.Name, err)
	}
	return nil
}

// joinNode joins node i, whose host is h, with an invitation from the first node.
func (c *Cluster) joinNode(ctx context.Context, i int, h *Host) error {
	invitation, err := c.Host(0).node.Admin().Invite(ctx, api.InviteRequest{
		Site:    c.cfg.Sites[i],
		Witness: c.cfg.Witness != nil && c.cfg.Witness(i),
	})
	if err != nil {
		return fmt.Errorf("invite %s: %w", h.Name, err)
	}

	const attempts = 4 // on a busy machine, the first two nodes may be holding an election
	var joined node.Config
	for range attempts {
		joined, err = node.Join(ctx, h.cfg, invitation.Ticket)
		if err == nil {
			break
		}
	}
	h.cfg = joined
	if err != nil {
		return fmt.Errorf("join %s: %w", h.Name, err)
	}
	return nil
}

// NewHost prepares the disk, ports and configuration of node number i. It neither joins nor starts the node, and does
// not add it to Hosts.
func (c *Cluster) NewHost(i int, site string) (*Host, error) {
	h := &Host{Name: fmt.Sprintf("%s-%d", site, i+1), conns: map[net.Conn]struct{}{}}

	cfg := node.DefaultConfig(0) // no base port; the ports are chosen below
	cfg.Organisation = "example.org"
	cfg.Site = site
	cfg.Name = h.Name
	cfg.Store.Reserve = 0
	cfg.Store.Cache = 8 << 20
	ip := c.NewAddress()
	err := freeAddrs(ip, &cfg.Listen.SMTP, &cfg.Listen.Files, &cfg.Listen.App, &cfg.Listen.Metrics, &cfg.Listen.Libp2p,
		&cfg.Listen.Ledger)
	if err != nil {
		return nil, err
	}

	// TestHooks holds the node's test hooks, through which the host replaces its disk, clock and network.
	cfg.Dir = "/" + h.Name
	cfg.TestHooks.Fast = true // shortens the timers of background tasks
	if c.cfg.Dir != "" {
		cfg.Dir = filepath.Join(c.cfg.Dir, h.Name)
	} else {
		h.disk = vfs.NewCrashableMem()
		cfg.TestHooks.FS = &faultyFS{FS: h.disk, faults: &h.faults}
		cfg.TestHooks.Free = h.freeSpace
		cfg.TestHooks.PackSize = 2 << 20
	}

	cfg.TestHooks.Clock = func() time.Time { return time.Now().Add(time.Duration(h.skew.Load())) }
	if c.cfg.Wires {
		if err := c.addProxy(h, &cfg); err != nil {
			return nil, err
		}
	}
	if c.cfg.Logger != nil {
		cfg.Logger = c.cfg.Logger
	}

	cfg.TestHooks.Reach = func(p peer.ID) bool { return c.canReach(h, p) }
	cfg.TestHooks.Listen = h.listen
	cfg.TestHooks.Dial = h.dial
	if c.cfg.Adjust != nil {
		c.cfg.Adjust(i, &cfg)
	}
	cfg.Logger = c.watchPanics(cfg.Logger)
	h.cfg = cfg
	return h, nil
}

// freeSpace returns the number of free bytes that the in-memory disk reports.
func (h *Host) freeSpace() (int64, error) {
	if h.diskFull.Load() {
		return 0, nil
	}
	return 1 << 40, nil
}

// addProxy starts a proxy in front of the node, and makes the node advertise the proxy's address.
func (c *Cluster) addProxy(h *Host, cfg *node.Config) (err error) {
	for range 10 { // find an address on which the node's port numbers are free
		ip := c.NewAddress()
		h.proxy, err = newProxy(ip, cfg.Listen.Libp2p, cfg.Listen.Ledger)
		if err == nil {
			cfg.Advertise = []string{ip}
			return nil
		}
	}
	return fmt.Errorf("start proxy for %s: %w", h.Name, err)
}

// Start starts a node. It retries while one of the node's ports is in use, which happens while a connection is still
// closing, or while a child process that is being started holds this process's descriptors.
func (c *Cluster) Start(ctx context.Context, h *Host) error {
	const maxRetries = 50
	err := c.startOnce(ctx, h)
	for retries := 0; isAddrInUse(err) && retries < maxRetries; retries++ {
		time.Sleep(100 * time.Millisecond)
		err = c.startOnce(ctx, h)
	}
	return err
}

func isAddrInUse(err error) bool {
	return err != nil && strings.Contains(err.Error(), syscall.EADDRINUSE.Error())
}

func (c *Cluster) startOnce(ctx context.Context, h *Host) error {
	var n *node.Node
	var err error
	runID := c.nextRunID()
	c.withRunLabel(runID, func() { n, err = node.Open(ctx, h.cfg) })
	if err != nil {
		c.ignoreLeaksIfFaulty(h, runID)
		return err
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	h.node = n
	h.runID = runID
	h.adminCtx, h.cancelAdmin = context.WithCancel(context.Background())
	if h.peer == "" { // write only once, because Partition reads it without the lock
		h.peer = n.ID()
	}
	return nil
}

// canReach reports whether the simulated network lets h communicate with peer p.
func (c *Cluster) canReach(h *Host, p peer.ID) bool {
	h.mu.Lock()
	isolated, self := h.isolated, h.peer
	h.mu.Unlock()

	c.mu.Lock()
	defer c.mu.Unlock()
	separates := func(inside map[peer.ID]bool) bool { return inside[self] != inside[p] }
	if isolated || slices.ContainsFunc(c.partitions, separates) {
		return false
	}
	return !slices.Contains(c.brokenPairs, [2]peer.ID{self, p}) && !slices.Contains(c.brokenPairs, [2]peer.ID{p, self})
}

// listen returns a listener whose connections are closed by Kill.
func (h *Host) listen(network, addr string) (net.Listener, error) {
	l, err := net.Listen(network, addr)
	if err != nil {
		return nil, err
	}
	return &listener{Listener: l, h: h}, nil
}

// dial connects to a mail server. Kill closes the connection.
func (h *Host) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return h.track(c), nil
}

// track registers a connection so that Kill can close it. If the node is being killed, track closes it immediately.
func (h *Host) track(c net.Conn) net.Conn {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.isolated {
		c.Close()
		return c
	}
	h.conns[c] = struct{}{}
	return &trackedConn{Conn: c, h: h}
}

// listener registers accepted connections with its host, and can simulate running out of file descriptors.
type listener struct {
	net.Listener
	h *Host
}

func (l *listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if l.h.outOfFDs.Load() {
		c.Close()
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: syscall.EMFILE}
	}
	return l.h.track(c), nil
}

// trackedConn unregisters itself from its host when it is closed.
type trackedConn struct {
	net.Conn
	h *Host
}

func (c *trackedConn) Close() error {
	c.h.mu.Lock()
	delete(c.h.conns, c.Conn)
	c.h.mu.Unlock()
	return c.Conn.Close()
}

// SetLinger forwards the call to the underlying connection, if it supports it.
func (c *trackedConn) SetLinger(sec int) error {
	if l, ok := c.Conn.(interface{ SetLinger(sec int) error }); ok {
		return l.SetLinger(sec)
	}
	return nil
}

// WaitSettled waits until every running node knows all members, is in contact with a quorum, and sees the expected
// number of voters.
func (c *Cluster) WaitSettled(ctx context.Context) error {
	for _, h := range c.Hosts {
		if !h.Running() {
			continue
		}
		err := c.Wait(ctx, h.Name+" to settle", func() (bool, error) {
			s, err := h.node.Admin().Status(ctx)
			if err != nil {
				return false, err
			}
			return c.isSettled(s), nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) isSettled(s api.Status) bool {
	nodes := len(c.Hosts) + len(c.BlocksOnlyHosts)
	hasLeader := s.Ledger.Quorum && s.Ledger.Leader != ""
	knowsAllNodes := len(s.Members) == nodes && s.Replication.Nodes == nodes
	return hasLeader && knowsAllNodes && s.Ledger.Voters == c.expectedVoters()
}

// expectedVoters returns the number of voters when all nodes are up: 1, 3 or 5, or 2 in a cluster of two. With three or
// more sites, there are five voters only if no site would have a majority of them.
func (c *Cluster) expectedVoters() int {
	nodesPerSite := make(map[string]int)
	for _, h := range c.Hosts {
		nodesPerSite[h.cfg.Site]++
	}
	eligibleVoters := 0
	for _, n := range nodesPerSite {
		eligibleVoters += min(n, 2) // a third voter at one site would give that site a majority of the five
	}

	n := len(c.Hosts)
	switch {
	case n >= 5 && (len(nodesPerSite) < 3 || eligibleVoters >= 5):
		return 5
	case n >= 3:
		return 3
	default:
		return n
	}
}

// Wait polls done until it returns true or ctx ends. Errors from done do not stop it, but the last one is included in
// the result.
func (c *Cluster) Wait(ctx context.Context, description string, done func() (bool, error)) error {
	for {
		ok, err := done()
		if ok {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w", description, errors.Join(context.Cause(ctx), err))
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Close stops all nodes and the mail sink. It fails if the drives have had an orphan and, on every call, if a node has recovered from
// a panic.
func (c *Cluster) Close() error {
	var errs []error
	for i, h := range c.Hosts {
		errs = append(errs, h.verifyTree())
		errs = append(errs, c.Stop(i))
		if h.proxy != nil {
			errs = append(errs, h.proxy.Close())
		}
	}
	for _, host := range c.BlocksOnlyHosts {
		const kill = false
		errs = append(errs, c.StopBlocksOnly(host, kill))
	}
	if c.Mail != nil {
		errs = append(errs, c.Mail.Close())
	}
	if err := c.firstPanic.Load(); err != nil {
		errs = append(errs, *err)
	}
	return errors.Join(errs...)
}

// verifyTree fails if a running node's drives have had an orphan. A ledger that a test has made unreadable is no failure.
func (h *Host) verifyTree() error {
	n := h.Node()
	if n == nil {
		return nil
	}
	if err := n.VerifyTree(); errors.Is(err, treecheck.ErrOrphans) {
		return fmt.Errorf("%s: %w", h.Name, err)
	}
	return nil
}

var _ io.Closer = (*Cluster)(nil)
