package dht

import (
	"context"
	"crypto/ed25519"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
)

// testTimeout is generous, to allow for a heavily loaded machine.
const testTimeout = 60 * time.Second

var loopback = []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/127.0.0.1/tcp/0")}

// A testCluster holds an organisation's signing key and a draft of its member list. Nodes see changes to the list only
// after publishList.
type testCluster struct {
	t    testing.TB
	key  ed25519.PrivateKey
	list List
}

func newTestCluster(t testing.TB) *testCluster {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &testCluster{t: t, key: key, list: List{ClusterID: ClusterID(key.Public().(ed25519.PublicKey))}}
}

func (cluster *testCluster) publicKey() ed25519.PublicKey {
	return cluster.key.Public().(ed25519.PublicKey)
}

// startNode starts a Network on loopback. The change functions may modify its Config.
func (cluster *testCluster) startNode(change ...func(*Config)) *Network {
	cluster.t.Helper()
	key, err := NewKey()
	if err != nil {
		cluster.t.Fatal(err)
	}
	c := Config{
		Key:          key,
		OrgKey:       cluster.publicKey(),
		Dir:          "road",
		FS:           vfs.NewMem(),
		BulkListen:   loopback,
		LedgerListen: loopback,
		Logger:       testLog(cluster.t),
	}
	for _, f := range change {
		f(&c)
	}

	node, err := Open(cluster.t.Context(), c)
	if err != nil {
		cluster.t.Fatal(err)
	}
	cluster.t.Cleanup(func() {
		if err := node.Close(); err != nil {
			cluster.t.Errorf("close: %v", err)
		}
	})
	return node
}

// peerOf returns the member list entry for node.
func peerOf(node *Network, class Class, site string) Peer {
	return Peer{ID: node.Self(), Class: class, Site: site, Bulk: node.Bulk().Addrs(), Ledger: node.Ledger().Addrs()}
}

// addPeers adds peers to the list, replacing entries with the same ID.
func (cluster *testCluster) addPeers(peers ...Peer) {
	for _, p := range peers {
		cluster.removePeer(p.ID)
		cluster.list.Peers = append(cluster.list.Peers, p)
	}
}

func (cluster *testCluster) removePeer(id peer.ID) {
	cluster.list.Peers = slices.DeleteFunc(slices.Clone(cluster.list.Peers), func(p Peer) bool { return p.ID == id })
}

// signNextList increments the list's number and signs it.
func (cluster *testCluster) signNextList() []byte {
	cluster.t.Helper()
	cluster.list.Number++
	signed, err := SignList(cluster.key, cluster.list)
	if err != nil {
		cluster.t.Fatal(err)
	}
	return signed
}

// publishList signs the next list and publishes it on the networks.
func (cluster *testCluster) publishList(nodes ...*Network) {
	cluster.t.Helper()
	signed := cluster.signNextList()
	for _, node := range nodes {
		if err := node.Publish(signed); err != nil {
			cluster.t.Fatal(err)
		}
	}
}

// startMembers starts n networks that admit each other.
func (cluster *testCluster) startMembers(n int, change ...func(*Config)) []*Network {
	cluster.t.Helper()
	var nodes []*Network
	for range n {
		node := cluster.startNode(change...)
		cluster.addPeers(peerOf(node, Member, "site"))
		nodes = append(nodes, node)
	}
	cluster.publishList(nodes...)
	return nodes
}

// waitFor polls until cond is true.
func waitFor(t testing.TB, desc string, cond func() bool) {
	t.Helper()
	deadline := time.Now().Add(testTimeout)
	for !cond() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out after %v waiting for: %s", testTimeout, desc)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

// testLog logs to the test's output, and discards messages once the test has ended.
func testLog(t testing.TB) *slog.Logger {
	w := &testWriter{t: t}
	t.Cleanup(w.end)
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

type testWriter struct {
	mu     sync.Mutex
	t      testing.TB
	closed bool
}

func (w *testWriter) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
}

func (w *testWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return len(p), nil
	}
	return w.t.Output().Write(p)
}

// ticketKey returns a new key and a ticket that has only its seed set.
func ticketKey(t testing.TB) (Ticket, crypto.PrivKey) {
	key, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	seed, err := KeySeed(key)
	if err != nil {
		t.Fatal(err)
	}
	return Ticket{Seed: seed}, key
}

// issueTicket creates a ticket for inviter and adds it to the list without publishing.
func (cluster *testCluster) issueTicket(inviter *Network, until time.Time) Ticket {
	t, _ := ticketKey(cluster.t)
	t.OrgKey = cluster.publicKey()
	t.ClusterID = cluster.list.ClusterID
	t.Inviter = inviter.Self()
	t.Addrs = inviter.Bulk().Addrs()
	t.Site = "new"
	t.Expires = until.Truncate(time.Second).UTC()
	cluster.addPeers(Peer{ID: t.PeerID(), Class: TicketHolder, Until: t.Expires})
	return t
}

func echo(s network.Stream) {
	defer s.Close()
	buf := make([]byte, 32<<10)
	for {
		n, err := s.Read(buf)
		if _, werr := s.Write(buf[:n]); err != nil || werr != nil {
			return
		}
	}
}

// ping sends one byte through an echo stream.
func ping(s network.Stream) error {
	if err := s.SetDeadline(time.Now().Add(testTimeout)); err != nil {
		return err
	}
	if _, err := s.Write([]byte{42}); err != nil {
		return err
	}
	_, err := s.Read(make([]byte, 1))
	return err
}

// connect dials node at addr from a standard libp2p host. It only logs a failure.
func connect(t testing.TB, h host.Host, node *Network, addr multiaddr.Multiaddr) {
	t.Helper()
	if err := h.Connect(testContext(t), peer.AddrInfo{ID: node.Self(), Addrs: []multiaddr.Multiaddr{addr}}); err != nil {
		t.Logf("connect: %v", err)
	}
}
