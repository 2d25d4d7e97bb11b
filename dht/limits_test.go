package dht

import (
	"fmt"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
)

// testLimits returns the resource manager of one libp2p host. Peers are named by the number passed to fixedID: 1 to 4
// have one class each, and those from 10 up are members.
func testLimits(t *testing.T, memory int64) network.ResourceManager {
	t.Helper()
	g := &gate{clock: time.Now, isReachable: func(peer.ID) bool { return true }}
	peers := []Peer{
		{ID: fixedID(t, 1), Class: Member},
		{ID: fixedID(t, 2), Class: BlocksOnly},
		{ID: fixedID(t, 3), Class: Federated},
		{ID: fixedID(t, 4), Class: TicketHolder, Until: time.Now().Add(time.Hour)},
	}
	for i := range byte(100) {
		peers = append(peers, Peer{ID: fixedID(t, 10+i), Class: Member})
	}
	g.index.Store(newPeerIndex("", List{Peers: peers}))
	rm, err := newResources(g, memory)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { rm.Close() })
	return rm
}

// libp2p's default allows eight connections per non-loopback address, which would lock out the ninth node behind a NAT.
// Admitted members have no per-address limit.
func TestAdmittedPeersHaveNoPerAddressLimit(t *testing.T) {
	t.Parallel()
	for _, from := range []string{"/ip4/203.0.113.1", "/ip6/2001:db8::1"} {
		for _, transport := range []string{"/tcp/%d", "/udp/%d/quic-v1"} {
			rm := testLimits(t, 1<<30)
			for i := range 400 { // four connections of each member
				c, err := rm.OpenConnection(network.DirInbound, true,
					multiaddr.StringCast(from+fmt.Sprintf(transport, i+1)))
				if err != nil {
					t.Fatalf("connection %d from %s: %v", i, from, err)
				}
				defer c.Done()
				if err := c.SetPeer(fixedID(t, byte(10+i%100))); err != nil {
					t.Fatalf("connection %d from %s: %v", i, from, err)
				}
			}
		}
	}
}

// Each peer takes connections, streams and memory until it is rejected. The totals must equal its class's limits.
func TestPeerResourcesAreLimitedByClass(t *testing.T) {
	t.Parallel()
	rm := testLimits(t, 4<<30)
	tests := map[byte]struct{ conns, streams, memory int }{
		1: {conns: 16, streams: 1024, memory: 512 << 20}, // member
		2: {conns: 16, streams: 1024, memory: 512 << 20}, // blocks-only node
		3: {conns: 4, streams: 16, memory: 16 << 20},     // federated node
		4: {conns: 4, streams: 16, memory: 16 << 20},     // ticket holder
		5: {conns: 4, streams: 16, memory: 16 << 20},     // unlisted peer
	}
	for n, want := range tests {
		id := fixedID(t, n)
		conns := countSuccesses(5000, func() error {
			c, err := rm.OpenConnection(network.DirInbound, true, multiaddr.StringCast("/ip4/203.0.113.1/tcp/1"))
			if err != nil {
				return err
			}
			t.Cleanup(c.Done)
			return c.SetPeer(id)
		})

		var last network.StreamManagementScope
		streams := countSuccesses(5000, func() error {
			s, err := rm.OpenStream(id, network.DirInbound)
			if err == nil {
				last = s
				t.Cleanup(s.Done)
				err = s.SetProtocol("/a")
			}
			return err
		})

		memory := reserveAll(last, 4096)
		if conns != want.conns || streams != want.streams || memory != want.memory {
			t.Errorf("peer %d holds %d connections, %d streams and %d bytes, want %+v", n, conns, streams, memory, want)
		}
	}
}

// The configured limit applies to all peers together.
//
//test:norace
func TestNetworkMemoryIsBounded(t *testing.T) {
	t.Parallel()
	const memory = 64 << 20
	rm := testLimits(t, memory)
	total := 0
	for n := range byte(20) {
		s, err := rm.OpenStream(fixedID(t, 10+n), network.DirInbound)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Done()
		if err := s.SetProtocol("/a"); err != nil {
			t.Fatal(err)
		}
		total += reserveAll(s, 16)
	}
	if total != memory {
		t.Errorf("%d bytes are held, want %d", total, memory)
	}
}

// reserveAll reserves memory 1 MiB at a time, until that fails or reaches maxMiB. It returns the bytes reserved.
func reserveAll(scope network.ResourceScope, maxMiB int) int {
	const mib = 1 << 20
	reserve := func() error { return scope.ReserveMemory(mib, network.ReservationPriorityAlways) }
	return countSuccesses(maxMiB, reserve) * mib
}

// countSuccesses returns how many times in a row fn succeeds, up to bound.
func countSuccesses(bound int, fn func() error) (n int) {
	for n < bound && fn() == nil {
		n++
	}
	return n
}
