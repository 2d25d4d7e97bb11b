package replication

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"
	"github.com/libp2p/go-libp2p/core/control"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multiaddr"

	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/testutil/p2ptest"
	"github.com/valise-mail/valise/replication/internal/raftnet"
)

// testTimeout bounds every wait of a test; the machine may be loaded.
const testTimeout = 90 * time.Second

// A testNetwork implements Network, the ledger's network, with a libp2p host. It can simulate slow links, and two kinds of
// network failure:
//
//   - A blocked peer's connections are closed, and dials to it fail at once.
//   - A silenced peer's connections stay open but drop all data, and dials to it hang.
type testNetwork struct {
	host host.Host

	mu       sync.Mutex
	blocked  map[peer.ID]bool
	silenced map[peer.ID]bool
	delay    atomic.Int64 // nanoseconds that each write takes to arrive
	rate     atomic.Int64 // bytes per second for each stream; 0 is unlimited
}

func (l *testNetwork) Handle(name string, fn func(network.Stream)) {
	l.host.SetStreamHandler(protocol.ID("/test/"+name), func(s network.Stream) { fn(testStream{Stream: s, network: l}) })
}

func (l *testNetwork) Dial(ctx context.Context, id peer.ID, name string) (network.Stream, error) {
	if l.isSilenced(id) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	s, err := l.host.NewStream(ctx, id, protocol.ID("/test/"+name))
	if err != nil {
		return nil, err
	}
	return testStream{Stream: s, network: l}, nil
}

func (l *testNetwork) isSilenced(id peer.ID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.silenced[id]
}

// A testStream applies its network's faults. A silenced stream stays open but drops all data.
type testStream struct {
	network.Stream
	network *testNetwork
}

func (s testStream) Read(p []byte) (int, error) {
	for {
		n, err := s.Stream.Read(p)
		if err != nil || !s.network.isSilenced(s.Conn().RemotePeer()) {
			return n, err
		}
	}
}

func (s testStream) Write(p []byte) (int, error) {
	if s.network.isSilenced(s.Conn().RemotePeer()) {
		return len(p), nil
	}
	if delay := s.network.delay.Load(); delay > 0 {
		lifecycle.Sleep(context.Background(), time.Duration(delay))
	}

	rate := s.network.rate.Load()
	if rate == 0 {
		return s.Stream.Write(p)
	}
	// Limit the rate by writing in pieces of about 20 ms.
	for written := 0; ; {
		part := p[written:min(len(p), written+int(rate)/50+1)]
		lifecycle.Sleep(context.Background(), time.Duration(len(part))*time.Second/time.Duration(rate))
		n, err := s.Stream.Write(part)
		written += n
		if err != nil || written == len(p) {
			return written, err
		}
	}
}

func (l *testNetwork) isUnblocked(id peer.ID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.blocked[id]
}

func (l *testNetwork) setBlocked(id peer.ID, blocked bool) {
	l.mu.Lock()
	l.blocked[id] = blocked
	l.mu.Unlock()
	if blocked {
		l.host.Network().ClosePeer(id)
	}
}

// InterceptPeerDial and the following methods implement libp2p's ConnectionGater, and refuse blocked peers.
func (l *testNetwork) InterceptPeerDial(id peer.ID) bool { return l.isUnblocked(id) }
func (l *testNetwork) InterceptAddrDial(id peer.ID, _ multiaddr.Multiaddr) bool {
	return l.isUnblocked(id)
}
func (l *testNetwork) InterceptAccept(network.ConnMultiaddrs) bool { return true }
func (l *testNetwork) InterceptUpgraded(c network.Conn) (bool, control.DisconnectReason) {
	return l.isUnblocked(c.RemotePeer()), 0 // the peer may have been blocked during the handshake
}
func (l *testNetwork) InterceptSecured(_ network.Direction, id peer.ID, _ network.ConnMultiaddrs) bool {
	return l.isUnblocked(id)
}

// newTestNetwork listens on the loopback interface, or in memory if that is not nil.
func newTestNetwork(tb testing.TB, memory *p2ptest.Memory) *testNetwork {
	tb.Helper()
	l := &testNetwork{blocked: make(map[peer.ID]bool), silenced: make(map[peer.ID]bool)}
	h := p2ptest.NewHost(tb, p2ptest.Config{Gater: l, Listen: true, Memory: memory})
	l.host = h
	tb.Cleanup(func() { h.Close() })
	return l
}

// A member is one node of a test cluster.
type member struct {
	network *testNetwork
	conf    Config
	db      *DB // nil while stopped
}

func (m *member) id() peer.ID { return m.conf.ID }

// A testCluster is an in-process cluster with real libp2p hosts and real Raft.
type testCluster struct {
	testing.TB
	members []*member
	dir     string
	memory  *p2ptest.Memory // nil for real sockets

	primarySite string
}

func testLogger(tb testing.TB) *slog.Logger {
	if os.Getenv("LEDGER_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(tb.Output(), &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// testConfig returns a Config with fast promotion and a generous write timeout.
func testConfig(tb testing.TB, network *testNetwork, dir, site string) Config {
	return Config{
		Dir: dir, ID: network.host.ID(), Site: site, Network: network, Logger: testLogger(tb),
		PromoteAfter: 50 * time.Millisecond, WriteTimeout: testTimeout / 3,
	}
}

// newTestCluster starts one node for each entry in sites, and waits until the expected number of them are voters. edit
// may change each node's Config.
func newTestCluster(tb testing.TB, edit func(i int, c *Config), sites ...string) *testCluster {
	tb.Helper()
	return startCluster(tb, nil, edit, sites)
}

// newBubbleCluster is like newTestCluster inside synctest.Test. Its clock is simulated, so a busy machine causes no election.
//
// That clock stops while a goroutine waits for a mutex, or runs without a pause. A test in which a disk hangs, or whose clients never
// sleep, therefore needs newTestCluster.
func newBubbleCluster(t *testing.T, edit func(i int, c *Config), sites ...string) *testCluster {
	t.Helper()
	return startCluster(t, new(p2ptest.Memory), edit, sites)
}

func startCluster(tb testing.TB, memory *p2ptest.Memory, edit func(i int, c *Config), sites []string) *testCluster {
	tb.Helper()
	tc := &testCluster{TB: tb, dir: tb.TempDir(), memory: memory}
	for i, site := range sites {
		network := newTestNetwork(tb, memory)
		m := &member{network: network, conf: testConfig(tb, network, filepath.Join(tc.dir, fmt.Sprint(i)), site)}
		if edit != nil {
			edit(i, &m.conf)
		}
		tc.members = append(tc.members, m)
	}

	for _, a := range tc.members {
		for _, b := range tc.members {
			if a != b {
				a.network.host.Peerstore().AddAddrs(b.id(), b.network.host.Addrs(), peerstore.PermanentAddrTTL)
			}
		}
	}

	tb.Cleanup(tc.close)
	for i, m := range tc.members {
		bootstrap := i == 0
		if err := Create(m.conf, bootstrap); err != nil {
			tb.Fatal(err)
		}
		tc.start(i)
	}

	// Wait until the configuration and the log format have settled on every node.
	tc.waitFor("the voters to be promoted", func() bool {
		return countVoters(tc.members[0].db.Status()) == wantVoters(sites) &&
			len(tc.members[0].db.Status().Servers) == len(sites)
	})
	format := uint64(NewestFormat)
	for _, m := range tc.members {
		format = min(format, cmp.Or(m.conf.maxFormat, NewestFormat))
	}
	for _, m := range tc.members {
		tc.waitFor("the format to be raised", func() bool { return m.db.machine.activeFormat().Format == format })
		// A node does not stand for election until it knows that it is a voter.
		tc.waitFor("the node to learn the voters", func() bool {
			return countVoters(m.db.Status()) == wantVoters(sites)
		})
		tc.noError(m.db.ReadIndex(tc.ctx()))
	}
	return tc
}

// freshHandshaker returns a Handshaker that presents an empty replica.
func freshHandshaker(tb testing.TB) *raftnet.Handshaker {
	hello := func() raftnet.Hello {
		return raftnet.Hello{Lowest: firstFormat, Highest: NewestFormat, Active: firstFormat, Fresh: true}
	}
	acceptAll := func(peer.ID, raftnet.Hello) error { return nil }
	return raftnet.NewHandshaker(hello, acceptAll, testLogger(tb))
}

// wantVoters returns the expected number of voters, given the site of each server. With three or more sites, five
// servers vote only if no site needs more than two votes.
func wantVoters(sites []string) int {
	perSite := make(map[string]int)
	for _, site := range sites {
		perSite[site]++
	}
	spread := 0 // possible voters with at most two per site
	for _, n := range perSite {
		spread += min(n, 2)
	}
	switch {
	case len(sites) >= 5 && (len(perSite) < 3 || spread >= 5):
		return 5
	case len(sites) >= 3:
		return 3
	}
	return len(sites)
}

func (tc *testCluster) servers() (all []Server) {
	for _, m := range tc.members {
		all = append(all, Server{ID: m.id(), Site: m.conf.Site, Primary: tc.primarySite != "" && m.conf.Site == tc.primarySite})
	}
	return all
}

func (tc *testCluster) start(i int) {
	tc.Helper()
	db, err := Open(tc.ctx(), tc.members[i].conf)
	if err != nil {
		tc.Fatal(err)
	}
	db.SetServers(tc.servers())
	tc.members[i].db = db
}

func (tc *testCluster) stop(i int) {
	tc.Helper()
	db := tc.members[i].db
	tc.members[i].db = nil
	tc.noError(db.Close())
}

func (tc *testCluster) close() {
	for i, m := range tc.members {
		if m.db != nil {
			tc.stop(i)
		}
	}
}

// isolate blocks node i and all other nodes from each other.
func (tc *testCluster) isolate(i int) { tc.setIsolated(i, true) }

// reconnect undoes isolate.
func (tc *testCluster) reconnect(i int) { tc.setIsolated(i, false) }

func (tc *testCluster) setIsolated(i int, blocked bool) {
	for j, m := range tc.members {
		if j != i {
			tc.members[i].network.setBlocked(m.id(), blocked)
			m.network.setBlocked(tc.members[i].id(), blocked)
		}
	}
}

// blackhole permanently silences node i and closes its connections, so that dials to and from it hang.
func (tc *testCluster) blackhole(i int) {
	tc.silence(i)
	for j, m := range tc.members {
		if j != i {
			m.network.host.Network().ClosePeer(tc.members[i].id())
		}
	}
}

// silence drops all traffic to and from node i, without closing any connection.
func (tc *testCluster) silence(i int) {
	silenceAt := func(node, other *member) {
		node.network.mu.Lock()
		defer node.network.mu.Unlock()
		node.network.silenced[other.id()] = true
	}
	for j, m := range tc.members {
		if j != i {
			silenceAt(m, tc.members[i])
			silenceAt(tc.members[i], m)
		}
	}
}

func (tc *testCluster) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	tc.Cleanup(cancel)
	return ctx
}

func (tc *testCluster) noError(err error) {
	tc.Helper()
	if err != nil {
		tc.Fatal(err)
	}
}

// waitFor waits for a condition.
func (tc *testCluster) waitFor(desc string, cond func() bool) { tc.Helper(); waitFor(tc, desc, cond) }

func waitFor(tb testing.TB, desc string, cond func() bool) {
	tb.Helper()
	end := time.Now().Add(testTimeout)
	for !cond() {
		if time.Now().After(end) {
			tb.Fatalf("timed out after %s waiting for %s", testTimeout, desc)
		}
		lifecycle.Sleep(context.Background(), 5*time.Millisecond)
	}
}

func countVoters(s Status) (n int) {
	for _, server := range s.Servers {
		if server.Voter {
			n++
		}
	}
	return n
}

// leader waits for a ready leader and returns its index.
func (tc *testCluster) leader() int {
	tc.Helper()
	found := -1
	tc.waitFor("a leader", func() bool {
		found = slices.IndexFunc(tc.members, func(m *member) bool {
			return m.db != nil && m.db.raft.State() == raft.Leader &&
				m.db.leader.readyTerm.Load() == m.db.raft.CurrentTerm()
		})
		return found >= 0
	})
	return found
}

// makeLeader transfers the leadership to node i.
func (tc *testCluster) makeLeader(i int) {
	tc.Helper()
	tc.waitFor("the leadership transfer", func() bool {
		l := tc.leader()
		if l != i {
			id := raft.ServerID(tc.members[i].id().String())
			db := tc.members[l].db
			db.leader.await(tc.ctx(), db.raft.LeadershipTransferToServer(id, raft.ServerAddress(id)))
		}
		return l == i
	})
}

// follower returns a node that does not lead.
func (tc *testCluster) follower() int {
	tc.Helper()
	return (tc.leader() + 1) % len(tc.members)
}

func (tc *testCluster) put(i int, key, value string) {
	tc.Helper()
	tc.noError(tc.members[i].db.Update(tc.ctx(), func(tx *Tx) error {
		tx.Put([]byte(key), []byte(value))
		return nil
	}))
}

func get(db *DB, key string) (value string, ok bool) {
	err := db.View(func(tx *Tx) error {
		var b []byte
		b, ok = tx.Get([]byte(key))
		value = string(b)
		return nil
	})
	return value, ok && err == nil
}

func dump(db *DB) map[string]string {
	all := make(map[string]string)
	db.View(func(tx *Tx) error {
		for k, v := range tx.Scan(nil, nil) {
			all[string(k)] = string(v)
		}
		return nil
	})
	return all
}

// crashableDisk returns a crashable file system with a durable directory /data.
func crashableDisk(tb testing.TB) *vfs.MemFS {
	mem := vfs.NewCrashableMem()
	if err := mem.MkdirAll("/data", 0o755); err != nil {
		tb.Fatal(err)
	}
	if err := atomicfile.SyncDir(mem, "/"); err != nil {
		tb.Fatal(err)
	}
	return mem
}

// newCrashableNode starts a cluster of one node on a crashable file system.
func newCrashableNode(tb testing.TB, edit func(*Config)) (*testCluster, *vfs.MemFS) {
	mem := crashableDisk(tb)
	tc := newTestCluster(tb, func(_ int, c *Config) {
		c.FS = mem
		c.Dir = "/data/ledger"
		if edit != nil {
			edit(c)
		}
	}, "berlin")
	return tc, mem
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
