package dht

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/ipfs/go-cid"
	"github.com/ipfs/go-datastore"
	"github.com/ipfs/go-datastore/query"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/valise-mail/valise/internal/netio/freeport"
)

// These tests cover the Kademlia DHT in which nodes find content. A node announces the "root" (content ID) of data that
// it stores, and is then a "holder" of that root. The Kademlia library calls a holder a provider, and an announcement a
// provider record.

// rootCID returns a content ID derived from name.
func rootCID(t testing.TB, name string) cid.Cid {
	t.Helper()
	sum, err := multihash.Sum([]byte(name), multihash.SHA2_256, -1)
	if err != nil {
		t.Fatal(err)
	}
	return cid.NewCidV1(cid.DagCBOR, sum)
}

// findHolders returns the sorted IDs of the members that have announced c, as node finds them.
func findHolders(t testing.TB, node *Network, root cid.Cid) []peer.ID {
	t.Helper()
	ids, err := node.Holders(testContext(t), root)
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(ids)
	return ids
}

func TestAnnouncedRootIsFoundByAllMembers(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t).startMembers(5)
	root := rootCID(t, "a file")
	var want []peer.ID
	for _, node := range nodes[:2] {
		if err := node.Announce(t.Context(), root); err != nil {
			t.Fatal(err)
		}
		want = append(want, node.Self())
	}
	slices.Sort(want)

	for _, node := range nodes {
		others := slices.DeleteFunc(slices.Clone(want), func(id peer.ID) bool { return id == node.Self() })
		waitFor(t, "the holders are found", func() bool { return cmp.Equal(findHolders(t, node, root), others) })
	}
}

// A search without results returns no error, even while members are down.
func TestSearchForUnknownRootReturnsPromptly(t *testing.T) {
	t.Parallel()
	cluster := newTestCluster(t)
	nodes := cluster.startMembers(4)
	blackhole := cluster.startNode()
	entry := peerOf(blackhole, Member, "")
	entry.Bulk = addrs("/ip4/192.0.2.1/tcp/9") // unroutable
	cluster.addPeers(entry)
	cluster.publishList(nodes...)
	if err := nodes[3].Close(); err != nil {
		t.Fatal(err)
	}

	start := time.Now()
	if got := findHolders(t, nodes[0], rootCID(t, "nothing")); len(got) > 0 {
		t.Errorf("got holders %v, want none", got)
	}
	if took := time.Since(start); took > findTimeout+10*time.Second {
		t.Errorf("took %v", took)
	}

	if got := findHolders(t, newTestCluster(t).startMembers(1)[0], rootCID(t, "alone")); len(got) > 0 {
		t.Errorf("a cluster of one: %v", got)
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := nodes[0].Holders(ctx, rootCID(t, "x")); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
}

func TestHoldersOmitsRemovedMember(t *testing.T) {
	t.Parallel()
	cluster := newTestCluster(t)
	nodes := cluster.startMembers(4)
	root := rootCID(t, "a file")
	for _, node := range nodes[2:] {
		if err := node.Announce(t.Context(), root); err != nil {
			t.Fatal(err)
		}
	}
	waitFor(t, "both holders are found", func() bool { return len(findHolders(t, nodes[0], root)) == 2 })

	cluster.removePeer(nodes[3].Self())
	cluster.publishList(nodes[:3]...)
	if got, want := findHolders(t, nodes[0], root), []peer.ID{nodes[2].Self()}; !cmp.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := nodes[0].routes.kad.RoutingTable().Find(nodes[3].Self()); got != "" {
		t.Error("the routing table keeps a removed member")
	}
}

// A member that Kademlia dropped while it was down is queried again.
func TestRestartedMemberRejoinsRouting(t *testing.T) {
	t.Parallel()
	cluster := newTestCluster(t)
	// The kernel could give a port of its own choice to another process while the node is stopped.
	nodes := cluster.startMembers(2, func(cfg *Config) {
		base, err := freeport.ListenBase()
		if err != nil {
			t.Fatal(err)
		}
		cfg.BulkListen = addrs(fmt.Sprint("/ip4/127.0.0.1/tcp/", base))
		cfg.LedgerListen = addrs(fmt.Sprint("/ip4/127.0.0.1/tcp/", base+1))
	})
	a, b := nodes[0], nodes[1]
	root := rootCID(t, "a file")
	key, oldConfig := b.config.Key, b.config
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if got := findHolders(t, a, root); len(got) > 0 {
		t.Fatalf("got holders %v, want none", got)
	}

	b = cluster.startNode(func(cfg *Config) {
		cfg.Key = key
		cfg.FS = oldConfig.FS
		cfg.Dir = oldConfig.Dir
		cfg.BulkListen = cluster.list.Peers[1].Bulk
		cfg.LedgerListen = cluster.list.Peers[1].Ledger
	})
	if err := b.Announce(t.Context(), root); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "it is found again", func() bool { return len(findHolders(t, a, root)) == 1 })
}

func TestAnnounceNeverBlocks(t *testing.T) {
	t.Parallel()
	cluster := newTestCluster(t)
	nodes := cluster.startMembers(2)
	if err := nodes[1].Close(); err != nil {
		t.Fatal(err)
	}
	var err error
	for i := range 4 * announceQueue {
		if err = nodes[0].Announce(t.Context(), rootCID(t, fmt.Sprint(i))); err != nil {
			break
		}
	}
	if err != nil && !errors.Is(err, ErrBusy) {
		t.Errorf("got %v, want ErrBusy or nothing", err)
	}

	if err := nodes[0].Announce(t.Context(), cid.Undef); err == nil {
		t.Error("an undefined cid was announced")
	}
	if err := nodes[1].Announce(t.Context(), rootCID(t, "x")); err == nil {
		t.Error("Announce succeeded after Close")
	}
}

func TestProviderRecordsAreBounded(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t).startMembers(2)
	providers := nodes[1].routes.providers
	if providers.max != maxRecords {
		t.Errorf("%d records may be held, want %d", providers.max, maxRecords)
	}
	providers.mu.Lock()
	providers.max = 50
	providers.mu.Unlock()

	for i := range 400 { // Kademlia writes records in batches of a few hundred
		if err := nodes[0].routes.provide(rootCID(t, fmt.Sprint(i))); err != nil {
			t.Fatal(err)
		}
	}
	waitFor(t, "the newest are held", func() bool {
		providers.mu.Lock()
		defer providers.mu.Unlock()
		// lastSeq counts all roots that were ever added, so some must have been evicted.
		return providers.lastSeq > 50 && providers.count == 50
	})
}

// Addresses learned through Kademlia are ignored.
func TestAddressesComeOnlyFromList(t *testing.T) {
	t.Parallel()
	cluster := newTestCluster(t)
	nodes := cluster.startMembers(3)
	root := rootCID(t, "a file")
	if err := nodes[1].Announce(t.Context(), root); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "found", func() bool { return len(findHolders(t, nodes[0], root)) == 1 })

	ps := nodes[0].routes.kad.Host().Peerstore() // Kademlia's view of the peerstore
	ps.AddAddrs(nodes[1].Self(), addrs("/ip4/192.0.2.66/tcp/1"), time.Hour)
	ps.SetAddrs(nodes[1].Self(), addrs("/ip4/192.0.2.66/tcp/1"), time.Hour)
	for _, id := range []peer.ID{nodes[1].Self(), nodes[2].Self()} {
		want := cluster.list.Peers[slices.IndexFunc(cluster.list.Peers, func(p Peer) bool { return p.ID == id })].Bulk
		diff := cmp.Diff(want, nodes[0].Bulk().Host().Peerstore().Addrs(id), cmp.Comparer(multiaddr.Multiaddr.Equal))
		if diff != "" {
			t.Error(diff)
		}
	}
}

// kademliaProtocol returns the ID of node's Kademlia protocol.
func kademliaProtocol(node *Network) protocol.ID { return node.bulk.protocol("kad/1.0.0") }

// Only provider records are supported. Values are neither stored nor returned.
func TestKademliaServesNoValues(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t).startMembers(2)
	client, server := nodes[0], nodes[1]
	// A Kademlia message is a length-prefixed protobuf with fields 1 (type), 2 (key) and 3 (record).
	const putValue, getValue, ping = 0, 1, 5
	message := func(kind byte, rest ...byte) []byte {
		m := append([]byte{0x08, kind, 0x12, 2, '/', 'k'}, rest...)
		return append([]byte{byte(len(m))}, m...)
	}

	tests := map[string]struct {
		message  []byte
		answered bool
	}{
		"ping": {message(ping), true}, // control case
		"get":  {message(getValue), false},
		// The extra bytes are the record {key: "/k", value: "v"}.
		"put": {message(putValue, 0x1a, 7, 0x0a, 2, '/', 'k', 0x12, 1, 'v'), false},
	}
	for name, c := range tests {
		s, err := client.bulk.host.NewStream(testContext(t), server.Self(), kademliaProtocol(server))
		if err != nil {
			t.Fatal(err)
		}
		if err := s.SetDeadline(time.Now().Add(testTimeout)); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Write(c.message); err != nil {
			t.Fatal(err)
		}
		_, err = io.ReadFull(s, make([]byte, 1))
		s.Reset()
		answered := err == nil
		if answered != c.answered || isTimeout(err) {
			t.Errorf("%s: got %v, want answered = %v", name, err, c.answered)
		}
	}
}

// mute makes a member accept Kademlia requests but never respond.
func mute(node *Network) {
	node.bulk.host.SetStreamHandler(kademliaProtocol(node), func(s network.Stream) {
		_, _ = io.Copy(io.Discard, s)
		s.Reset()
	})
}

// An unresponsive member delays a search by findTimeout, or by findGrace once a holder is known.
//
//test:alone
func TestSearchTimesOutOnSilentMember(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t).startMembers(2)
	client := nodes[0]
	mute(nodes[1])
	start := time.Now()
	if got := findHolders(t, client, rootCID(t, "nothing")); len(got) > 0 {
		t.Errorf("got holders %v, want none", got)
	}
	took := time.Since(start)
	if took < findTimeout/2 || took > findTimeout+5*time.Second { // Kademlia itself gives up after 10 s
		t.Errorf("with no holder: took %v, want about %v", took, findTimeout)
	}

	known := rootCID(t, "a file")
	addProvider(t, client, known, nodes[1].Self())
	start = time.Now()
	if got := findHolders(t, client, known); !cmp.Equal(got, []peer.ID{nodes[1].Self()}) {
		t.Errorf("got %v, want %v", got, nodes[1].Self())
	}
	if took := time.Since(start); took < findGrace || took > findTimeout*3/4 {
		t.Errorf("with one holder: took %v, want about %v", took, findGrace)
	}
}

func TestSearchStopsAtMaxHolders(t *testing.T) {
	t.Parallel()
	cluster := newTestCluster(t)
	client := cluster.startNode()
	cluster.addPeers(peerOf(client, Member, ""))
	root := rootCID(t, "a file")
	for range 3 * maxHolders {
		_, key := ticketKey(t)
		id, err := peer.IDFromPrivateKey(key)
		if err != nil {
			t.Fatal(err)
		}
		cluster.addPeers(Peer{ID: id, Class: Member})
		addProvider(t, client, root, id)
	}
	cluster.publishList(client)

	var got []peer.ID
	waitFor(t, "a search reaches maxHolders", func() bool { // on a busy machine, findGrace may expire first
		got = findHolders(t, client, root)
		return len(got) >= maxHolders
	})
	if len(got) != maxHolders {
		t.Errorf("got %d holders, want %d", len(got), maxHolders)
	}
}

// addProvider stores a provider record in node as if holder had announced root.
func addProvider(t *testing.T, node *Network, root cid.Cid, holder peer.ID) {
	t.Helper()
	if err := node.routes.kad.ProviderStore().AddProvider(t.Context(), root.Hash(), peer.AddrInfo{ID: holder}); err != nil {
		t.Fatal(err)
	}
}

// A store for 10 records receives 100 roots with three providers each. It keeps the newest three roots.
func TestRecords(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	store := newProviderStore(10)
	key := func(root, peer int) datastore.Key {
		return datastore.NewKey(fmt.Sprintf("/providers/R%02d/P%02d", root, peer))
	}
	count := func(prefix string) int {
		res, err := store.Query(ctx, query.Query{Prefix: prefix})
		if err != nil {
			t.Fatal(err)
		}
		all, err := res.Rest()
		if err != nil {
			t.Fatal(err)
		}
		return len(all)
	}

	for i := range 100 {
		b, err := store.Batch(ctx)
		if err != nil {
			t.Fatal(err)
		}
		// Each record is put twice, and must count once.
		for p := range 3 {
			err := errors.Join(b.Put(ctx, key(i, p), []byte{byte(i)}), b.Put(ctx, key(i, p), []byte{byte(i)}))
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := b.Commit(ctx); err != nil {
			t.Fatal(err)
		}
	}

	if got := count("/providers/"); got != 9 {
		t.Errorf("%d records are held, want 9", got)
	}
	if got := count("/providers/R99"); got != 3 {
		t.Errorf("%d records of the newest root, want 3", got)
	}
	if got := count("/providers/R01"); got != 0 {
		t.Errorf("%d records of an old root, want 0", got)
	}
	if v, err := store.Get(ctx, key(99, 1)); err != nil || v[0] != 99 {
		t.Errorf("Get = %v, %v, want [99]", v, err)
	}
	if n, err := store.GetSize(ctx, key(99, 1)); err != nil || n != 1 {
		t.Errorf("GetSize = %v, %v, want 1", n, err)
	}

	for p := range 3 {
		if err := store.Delete(ctx, key(99, p)); err != nil {
			t.Fatal(err)
		}
	}
	ok, _ := store.Has(ctx, key(99, 1))
	if ok || count("/providers/R99") != 0 {
		t.Error("a deleted record is still found")
	}
	if store.count != 6 || len(store.groups) != 2 {
		t.Errorf("%d records of %d roots remain, want 6 of 2", store.count, len(store.groups))
	}
	if _, err := store.Get(ctx, key(99, 1)); !errors.Is(err, datastore.ErrNotFound) {
		t.Errorf("got %v, want ErrNotFound", err)
	}

	for range 1000 { // the order list stays small when roots come and go
		if err := errors.Join(store.Put(ctx, key(5, 5), nil), store.Delete(ctx, key(5, 5))); err != nil {
			t.Fatal(err)
		}
	}
	if len(store.order) > 100 {
		t.Errorf("order holds %d names", len(store.order))
	}
}
