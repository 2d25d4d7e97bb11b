package integration

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multistream"

	"github.com/valise-mail/valise/dht"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/testutil/p2ptest"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// Every peer has a class:
//   - Member is a full node.
//   - BlocksOnly is a node that only stores encrypted blocks.
//   - Federated is a node of another organisation.
//   - TicketHolder is a node that has been invited, but has not joined yet.
//
// dht.Class is a bit set, so it can also stand for several classes.

// fullNodeProtocols lists, for the data ("bulk") and control ("ledger") networks, every protocol that a full node
// serves and the peer classes that may use it.
var fullNodeProtocols = map[string]map[string]dht.Class{
	"bulk": {
		"kad/1.0.0":          dht.Member,
		"alive/1":            dht.Member | dht.BlocksOnly,
		"farewell/1":         dht.Member,
		"blocks/1":           dht.Member | dht.BlocksOnly,
		"push/1":             dht.Member,
		"have/1":             dht.Member,
		"pull/1":             dht.Member,
		"echo/1":             dht.Member | dht.BlocksOnly,
		"ipfs/bitswap/1.2.0": dht.Member,
		"members/1":          dht.Member | dht.BlocksOnly,
		"join/1":             dht.TicketHolder,
		"audit/1":            dht.Member,
		"mail-relay/1":       dht.Member,
		"system-mail/1":      dht.Member,
		"held-mail/1":        dht.Member,
		"mailstats/1":        dht.Member,
		"text/2":             dht.Member,
	},
	"ledger": {
		"alive/1":         dht.Member,
		"raft/1":          dht.Member,
		"ledger/1":        dht.Member,
		"partner-nonce/1": dht.Member,
	},
}

// blocksOnlyProtocols is the same for a blocks-only node, which has only the data network.
var blocksOnlyProtocols = map[string]dht.Class{
	"alive/1":    dht.Member,
	"farewell/1": dht.Member,
	"blocks/1":   dht.Member | dht.BlocksOnly,
	"push/1":     dht.Member,
	"have/1":     dht.Member,
	"pull/1":     dht.Member,
	"echo/1":     dht.Member | dht.BlocksOnly,
	"ward/1":     dht.Member,
	"members/1":  dht.Member | dht.BlocksOnly,
}

// admittedClasses lists the peer classes that may connect to each network.
var admittedClasses = map[string]dht.Class{
	"bulk":   dht.Member | dht.BlocksOnly | dht.Federated | dht.TicketHolder,
	"ledger": dht.Member,
}

// A full node serves exactly the protocols in the table, and a peer of each class can open only those meant for it. A
// dht.RoleNetwork is one of the two networks.
func TestProtocolsAreRestrictedByPeerClass(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	networks := map[string]*dht.RoleNetwork{"bulk": n.Cluster.Net.Bulk(), "ledger": n.Cluster.Net.Ledger()}
	want := map[string]map[protocol.ID]dht.Class{}
	for networkName, names := range fullNodeProtocols {
		want[networkName] = map[protocol.ID]dht.Class{}
		for name, classes := range names {
			want[networkName][protocol.ID("/valise/"+n.Cluster.File.Cluster+"/"+name)] = classes
		}
	}
	for networkName, network := range networks {
		if diff := cmp.Diff(want[networkName], network.Serves()); diff != "" {
			t.Errorf("%s network (-want +got):\n%s", networkName, diff)
		}
	}

	for class, key := range addPeerOfEachClass(t, n) {
		for networkName, network := range networks {
			t.Run(class.String()+" on the "+networkName+" network", func(t *testing.T) {
				t.Parallel()
				isAdmitted := admittedClasses[networkName]&class != 0
				// Try the protocols of both networks.
				for _, servedOn := range slices.Sorted(maps.Keys(networks)) {
					for name := range networks[servedOn].Serves() {
						wantOpen := want[networkName][name]&class != 0
						tryProtocol(t, key, n.ID(), network, name, wantOpen, isAdmitted)
					}
				}
			})
		}
	}
}

// A blocks-only node restricts its protocols in the same way, and does not listen on the control network.
func TestBlocksOnlyProtocolsAreRestrictedByPeerClass(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	blocksOnlyNode := joinBlocksOnly(t, n)
	want := map[protocol.ID]dht.Class{}
	for name, classes := range blocksOnlyProtocols {
		want[protocol.ID("/valise/"+n.Cluster.File.Cluster+"/"+name)] = classes
	}
	dataNetwork := blocksOnlyNode.Cluster.Net.Bulk()
	if diff := cmp.Diff(want, dataNetwork.Serves()); diff != "" {
		t.Errorf("data network (-want +got):\n%s", diff)
	}
	addrs, serves := blocksOnlyNode.Cluster.Net.Ledger().Addrs(), blocksOnlyNode.Cluster.Net.Ledger().Serves()
	if len(addrs) > 0 || len(serves) > 0 {
		t.Errorf("its control network listens at %v and serves %v", addrs, serves)
	}

	keys := addPeerOfEachClass(t, n)
	nodetest.Eventually(t, "the blocks-only node to receive the member list", func() bool {
		// Number is the version of the member list.
		return blocksOnlyNode.Cluster.Net.Peers().Number >= n.Cluster.Net.Peers().Number
	})

	// Try the protocols of a full node too.
	allProtocols := n.Cluster.Net.Ledger().Serves()
	maps.Copy(allProtocols, n.Cluster.Net.Bulk().Serves())
	maps.Copy(allProtocols, dataNetwork.Serves())

	for class, key := range keys {
		t.Run(class.String(), func(t *testing.T) {
			t.Parallel()
			isAdmitted := admittedClasses["bulk"]&class != 0
			for name := range allProtocols {
				wantOpen := want[name]&class != 0
				tryProtocol(t, key, blocksOnlyNode.ID(), dataNetwork, name, wantOpen, isAdmitted)
			}
		})
	}
}

// addPeerOfEachClass adds one peer of each class to the member list and returns their keys. The key for class 0 is not on
// the list.
func addPeerOfEachClass(t *testing.T, n *nodetest.Node) map[dht.Class]crypto.PrivKey {
	t.Helper()
	keys := map[dht.Class]crypto.PrivKey{}
	listed := map[dht.Class]peer.ID{}
	for _, class := range []dht.Class{0, dht.Member, dht.BlocksOnly, dht.Federated} {
		id, err := keyring.NewIdentity()
		if err != nil {
			t.Fatal(err)
		}
		keys[class] = id.P2P
		if class == 0 {
			continue
		}
		listed[class] = id.ID
		err = n.Cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
			records.Put(tx, cluster.MemberKey(id.ID), cluster.MemberRecord{
				Name:    class.String(),
				Site:    "paris",
				Class:   uint8(class),
				SealKey: id.SealKey(),
			})
			cluster.BumpMembers(tx)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	invited, err := n.Admin().Invite(t.Context(), api.InviteRequest{Site: "paris"})
	if err != nil {
		t.Fatal(err)
	}
	ticket, err := dht.ParseTicket(invited.Ticket)
	if err != nil {
		t.Fatal(err)
	}
	listed[dht.TicketHolder] = ticket.PeerID()
	keys[dht.TicketHolder], err = dht.KeyFromSeed(ticket.Seed)
	if err != nil {
		t.Fatal(err)
	}

	nodetest.Eventually(t, "the member list to include all peers", func() bool {
		found := 0
		for _, p := range n.Cluster.Net.Peers().Peers {
			if listed[p.Class] == p.ID {
				found++
			}
		}
		return found == len(listed)
	})
	return keys
}

// tryProtocol requests a protocol from a plain libp2p host with the given key. An admitted peer that may not use the
// protocol must be told that it is unsupported. A peer that is not admitted must be disconnected without a response.
func tryProtocol(t *testing.T, key crypto.PrivKey, to peer.ID, network *dht.RoleNetwork, name protocol.ID, wantOpen, isAdmitted bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var err error
	for {
		h := p2ptest.NewHost(t, p2ptest.Config{Key: key})
		err = negotiate(ctx, h, peer.AddrInfo{ID: to, Addrs: network.Addrs()}, name)
		h.Close()
		// libp2p allows 5 s for a local handshake, which may not be enough on a busy machine.
		if err == nil || ctx.Err() != nil || !strings.Contains(err.Error(), context.DeadlineExceeded.Error()) {
			break
		}
	}

	_, unsupported := errors.AsType[multistream.ErrNotSupported[protocol.ID]](err)
	switch {
	case wantOpen && err != nil:
		t.Errorf("%s does not open: %v", name, err)
	case !wantOpen && err == nil:
		t.Errorf("%s opens", name)
	case !wantOpen && isAdmitted && !unsupported:
		t.Errorf("%s: got %v, want ErrNotSupported", name, err)
	case !isAdmitted && unsupported:
		t.Errorf("%s: a peer that is not admitted got a response", name)
	case !isAdmitted && ctx.Err() != nil:
		t.Errorf("%s: the connection was not closed", name)
	}
}

func negotiate(ctx context.Context, h host.Host, to peer.AddrInfo, name protocol.ID) error {
	h.Peerstore().AddAddrs(to.ID, to.Addrs, time.Hour)
	if _, err := h.Network().DialPeer(ctx, to.ID); err != nil {
		return err
	}
	s, err := h.Network().NewStream(network.WithNoDial(ctx, "connected"), to.ID)
	if err != nil {
		return err
	}
	defer s.Reset()
	if end, ok := ctx.Deadline(); ok {
		if err := s.SetDeadline(end); err != nil {
			return err
		}
	}
	_, err = multistream.SelectOneOf([]protocol.ID{name}, s)
	return err
}
