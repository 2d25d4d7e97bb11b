package integration

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/cluster/keyring"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/replication"
)

// These tests cover the rotation of the cluster's secret keys, which happens when a node is removed.
//   - The keys are stored in the ledger (the replicated metadata), wrapped (encrypted) separately for each node.
//   - An epoch is one generation of keys. A new cluster starts with epoch 1.
//   - A ring holds the keys that one node has unwrapped.
//   - Each file is encrypted with its own root key, which is in turn wrapped with the cluster's content key.

// currentEpoch makes Ring.Secret return the key that is in use.
const currentEpoch = 0

// startTrio starts a cluster of three voters. wrapBatchSize limits the key wrapping done in one transaction.
func startTrio(t *testing.T, wrapBatchSize int) (berlin, paris, third *nodetest.Node) {
	t.Helper()
	berlin, paris, _ = nodetest.StartPair(t, func(c *node.Config) { c.Name = "paris-1" })
	third = nodetest.JoinNode(t, berlin, func(c *node.Config) { c.Name = "paris-2" })
	for _, n := range []*nodetest.Node{berlin, paris, third} {
		n.Cluster.WrapBatchSize = wrapBatchSize
	}
	nodetest.Eventually(t, "three voters", func() bool {
		voters := 0
		for _, s := range berlin.Cluster.Ledger.Status().Servers {
			if s.Voter {
				voters++
			}
		}
		return voters == 3
	})
	return berlin, paris, third
}

// forceRemove removes a member by force and checks that the removal is complete.
func forceRemove(t *testing.T, n *nodetest.Node, id peer.ID) api.Removal {
	t.Helper()
	removal, err := n.Admin().Remove(t.Context(), api.RemoveRequest{Node: id.String(), Force: true})
	if err != nil || !removal.Done {
		t.Fatalf("got %+v, %v, hint %q", removal, err, errhint.Of(err))
	}
	return removal
}

// A removed node cannot decrypt anything that is encrypted after its removal, even with a later copy of the ledger. The
// remaining nodes can still decrypt older data. Existing links keep working, but the old signing key cannot issue new
// ones.
func TestRemovedNodeCannotDecryptNewData(t *testing.T) {
	t.Parallel()
	for _, wrapBatchSize := range []int{cluster.DefaultWrapBatchSize, 1} {
		t.Run(fmt.Sprintf("%d at once", wrapBatchSize), func(t *testing.T) {
			t.Parallel()
			checkRemovedNodeIsLockedOut(t, wrapBatchSize)
		})
	}
}

// checkRemovedNodeIsLockedOut stores a mailbox password and a file both before and after removing a node, and checks
// who can decrypt them.
func checkRemovedNodeIsLockedOut(t *testing.T, wrapBatchSize int) {
	berlin, removed, third := startTrio(t, wrapBatchSize)
	account := nodetest.AddSender(t, berlin)
	addMailbox := func(address, password string) {
		t.Helper()
		r := api.MailboxRequest{
			Account:  "sender@example.org",
			Address:  address,
			NextHop:  "127.0.0.1:1",
			TLS:      "none",
			User:     "u",
			Password: password,
		}
		if err := berlin.Admin().AddMailbox(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}

	addMailbox("before@example.org", "old secret")
	oldShare, err := berlin.Links.Share(t.Context(), nodetest.PrepareShare(t, berlin, account, "before.txt", "before"))
	if err != nil {
		t.Fatal(err)
	}
	nodetest.Eventually(t, "the node that will be removed to have the file", func() bool {
		_, err := nodetest.RootKeyWith(removed, removed.Cluster.Keys, oldShare.IDs[0])
		return err == nil
	})

	removal := forceRemove(t, berlin, removed.ID())
	if len(removal.Mailboxes) != 1 || removal.Mailboxes[0] != "before@example.org" {
		t.Errorf("passwords to change: %v", removal.Mailboxes)
	}
	if berlin.Cluster.Net.Bulk().Connected(removed.ID()) ||
		berlin.Cluster.Net.Ledger().Connected(removed.ID()) {
		t.Error("the removed node is still connected")
	}
	nodetest.Eventually(t, "the removed node to stop", func() bool { return removed.Err() != nil })

	newShare, err := berlin.Links.Share(t.Context(), nodetest.PrepareShare(t, berlin, account, "after.txt", "after"))
	if err != nil {
		t.Fatal(err)
	}
	addMailbox("after@example.org", "new secret")

	// The removal started key epoch 2. Nothing that the removed node has gives access to it.
	removedNodeRing := keyring.NewRing(removed.Cluster.File.Cluster, removed.Cluster.Identity)
	if err := berlin.Cluster.Ledger.View(removedNodeRing.Load); err != nil {
		t.Fatal(err)
	}
	tests := map[string]*keyring.Ring{
		"its memory":                     removed.Cluster.Keys,
		"its key and the current ledger": removedNodeRing,
	}
	for name, ring := range tests {
		if _, err := nodetest.RootKeyWith(berlin, ring, newShare.IDs[0]); !errors.Is(err, keyring.ErrNoKey) {
			t.Errorf("%s opens content: %v", name, err)
		}
		for _, kind := range cluster.RotatedKinds {
			if _, _, err := ring.Secret(kind, 2); !errors.Is(err, keyring.ErrNoKey) {
				t.Errorf("%s has the new %s key: %v", name, kind, err)
			}
		}
	}
	if _, _, err := removedNodeRing.Secret(keyring.Content, 1); !errors.Is(err, keyring.ErrNoKey) {
		t.Errorf("the ledger still wraps old keys to it: %v", err)
	}

	// The remaining nodes can read the data of both epochs.
	for _, n := range []*nodetest.Node{berlin, third} {
		nodetest.Eventually(t, "both files to open", func() bool {
			_, err1 := nodetest.RootKeyWith(n, n.Cluster.Keys, oldShare.IDs[0])
			_, err2 := nodetest.RootKeyWith(n, n.Cluster.Keys, newShare.IDs[0])
			return err1 == nil && err2 == nil
		})
		for address, epoch := range map[string]uint32{"before@example.org": 1, "after@example.org": 2} {
			checkPassword(t, n, address, epoch)
		}
		for _, shared := range []links.Shared{oldShare, newShare} {
			if err := authorizeToken(n, shared.Token); err != nil {
				t.Errorf("a link at %s: %v", n.ID(), err)
			}
		}
	}
	checkForgery(t, berlin, removed, oldShare)
}

// checkPassword checks that a mailbox's password is encrypted with the key of the given epoch, and that n can decrypt
// it.
func checkPassword(t *testing.T, n *nodetest.Node, address string, epoch uint32) {
	t.Helper()
	if err := n.Cluster.Ledger.ReadIndex(t.Context()); err != nil {
		t.Fatal(err)
	}
	err := n.Cluster.Ledger.View(func(tx *replication.Tx) error {
		box, err := authz.FindMailbox(tx, authz.Address(address))
		if err != nil {
			return err
		}
		if box.Password.Epoch != epoch {
			t.Errorf("password of %s is sealed under epoch %d, want %d", address, box.Password.Epoch, epoch)
		}
		_, err = n.Cluster.Keys.OpenUnder(keyring.Mail, box.Password.Epoch, mailbox.PasswordAAD(box), box.Password.Box)
		return err
	})
	if err != nil {
		t.Errorf("password of %s: %v", address, err)
	}
}

func authorizeToken(n *nodetest.Node, token authz.Token) error {
	return n.Cluster.Ledger.View(func(tx *replication.Tx) error {
		_, err := authz.DecideLanding(tx, n.Cluster.SigningKeys, token, nil, n.Cluster.MachineClock())
		return err
	})
}

// checkForgery checks that a new token for an existing link is rejected if it is signed with the removed node's key.
func checkForgery(t *testing.T, n, removed *nodetest.Node, shared links.Shared) {
	t.Helper()
	claims, err := authz.VerifySignature(shared.Token, n.Cluster.SigningKeys)
	if err != nil {
		t.Fatal(err)
	}
	old, _, err := removed.Cluster.Keys.Secret(keyring.Signing, 1)
	if err != nil {
		t.Fatal(err)
	}
	claims.Expires = n.Now().AddDate(1, 0, 0)
	forged, err := authz.Issue(authz.Signer{ID: 1, Key: ed25519.NewKeyFromSeed(old)}, claims)
	if err != nil {
		t.Fatal(err)
	}
	if err := authorizeToken(n, forged); !errors.Is(err, authz.ErrDistrustedKey) {
		t.Errorf("a token signed with the old key: %v", err)
	}
}

// A node that has not loaded the new key epochs yet must not encrypt or sign with the old ones.
func TestLaggingNodeUsesNewKeys(t *testing.T) {
	t.Parallel()
	berlin, removed, _ := startTrio(t, cluster.DefaultWrapBatchSize)
	id := nodetest.AddSender(t, berlin)
	s := nodetest.PrepareShare(t, berlin, id, "a.txt", "hello")
	forceRemove(t, berlin, removed.ID())
	forgetNewKeys := func() {
		berlin.Cluster.Keys.Replace(slices.DeleteFunc(berlin.Cluster.Keys.Secrets(), func(s keyring.Secret) bool {
			return s.Epoch > 1
		}))
	}

	forgetNewKeys()
	shared, err := berlin.Links.Share(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	if claims, err := authz.VerifySignature(shared.Token, berlin.Cluster.SigningKeys); err != nil || claims.Key != 2 {
		t.Errorf("token signed with key %d, %v; want key 2", claims.Key, err)
	}

	forgetNewKeys()
	err = berlin.Admin().AddMailbox(t.Context(), api.MailboxRequest{
		Account:  "sender@example.org",
		Address:  "b@example.org",
		NextHop:  "127.0.0.1:1",
		TLS:      "none",
		User:     "u",
		Password: "p",
	})
	if err != nil {
		t.Fatal(err)
	}
	checkPassword(t, berlin, "b@example.org", 2)

	forgetNewKeys()
	joiner := nodetest.JoinNode(t, berlin, func(c *node.Config) { c.Name = "paris-3" })
	for _, kind := range cluster.RotatedKinds {
		if _, epoch, err := joiner.Cluster.Keys.Secret(kind, currentEpoch); err != nil || epoch != 2 {
			t.Errorf("the new node has the %s key of epoch %d, %v", kind, epoch, err)
		}
		if _, _, err := joiner.Cluster.Keys.Secret(kind, 1); err != nil {
			t.Errorf("the new node lacks the old %s key: %v", kind, err)
		}
	}
}

// Content that is uploaded before a node's removal and recorded after it is protected by the new content key. The
// blocks are unchanged; only their root key is wrapped again.
func TestUploadDuringRemovalUsesNewKey(t *testing.T) {
	t.Parallel()
	berlin, removed, third := startTrio(t, cluster.DefaultWrapBatchSize)
	id := nodetest.AddSender(t, berlin)
	first, err := berlin.Links.Share(t.Context(), nodetest.PrepareShare(t, berlin, id, "first.txt", "first"))
	if err != nil {
		t.Fatal(err)
	}
	pendingShare := nodetest.PrepareShare(t, berlin, id, "a.txt", "hello")

	// Upload a new version of first.txt, and remove the node while its content is being read.
	secondHalf := strings.NewReader("second")
	replacing := io.MultiReader(strings.NewReader("the "), nodetest.ReaderFunc(func(p []byte) (int, error) {
		if secondHalf.Len() == len("second") { // only on the first call
			forceRemove(t, berlin, removed.ID())
		}
		return secondHalf.Read(p)
	}))
	if _, _, err := berlin.Folders.Replace(t.Context(), berlin.Operator(), id, first.IDs[0], "text/plain", replacing); err != nil {
		t.Fatal(err)
	}
	completedShare, err := berlin.Links.Share(t.Context(), pendingShare)
	if err != nil {
		t.Fatal(err)
	}

	for name, file := range map[string]authz.FileID{"shared": completedShare.IDs[0], "replaced": first.IDs[0]} {
		if _, err := nodetest.RootKeyWith(berlin, removed.Cluster.Keys, file); !errors.Is(err, keyring.ErrNoKey) {
			t.Errorf("%s: the removed node can decrypt it: %v", name, err)
		}
		nodetest.Eventually(t, "a remaining node to decrypt "+name, func() bool {
			_, err := nodetest.RootKeyWith(third, third.Cluster.Keys, file)
			return err == nil
		})
	}
	if got := nodetest.ContentOf(t, berlin, first.IDs[0]); got != "the second" {
		t.Errorf(`the new version is %q, want "the second"`, got)
	}
}

// The join tickets that a removed node used or issued are no longer valid.
func TestRemovalRevokesTickets(t *testing.T) {
	t.Parallel()
	berlin, removed, _ := startTrio(t, cluster.DefaultWrapBatchSize)
	invite, err := removed.Admin().Invite(t.Context(), api.InviteRequest{Site: "rome"})
	if err != nil {
		t.Fatal(err)
	}
	if err := berlin.Cluster.Ledger.ReadIndex(t.Context()); err != nil {
		t.Fatal(err)
	}

	// Find the ticket with which the node joined.
	var usedTicketID peer.ID
	err = berlin.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for k, v := range tx.Scan(cluster.TicketPrefix, replication.PrefixEnd(cluster.TicketPrefix)) {
			var r cluster.TicketRecord
			if err := replication.Unmarshal(v, &r); err != nil {
				return err
			}
			if peer.ID(r.JoinedAs) == removed.ID() {
				usedTicketID = peer.ID(k[len(cluster.TicketPrefix):])
			}
		}
		return nil
	})
	if err != nil || usedTicketID == "" {
		t.Fatalf("the ticket it joined with: %q, %v", usedTicketID, err)
	}

	forceRemove(t, berlin, removed.ID())
	err = berlin.Cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
		_, err := cluster.RedeemTicket(tx, usedTicketID, removed.ID(), berlin.Now())
		return err
	})
	if err == nil || !strings.Contains(err.Error(), "already been used") {
		t.Errorf("rejoining with the old ticket: %v", err)
	}

	c := nodetest.Config(t)
	c.Dir = "/late"
	if _, err := node.Join(t.Context(), c, invite.Ticket); err == nil {
		t.Error("a ticket issued by the removed node still works")
	}
	err = berlin.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for _, v := range tx.Scan(cluster.TicketPrefix, replication.PrefixEnd(cluster.TicketPrefix)) {
			var r cluster.TicketRecord
			if err := replication.Unmarshal(v, &r); err == nil && r.JoinedAs == nil {
				t.Error("its unused ticket is still in the ledger")
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// Replacing a dead node starts new key epochs, which the dead node cannot read. That happens in the same transaction
// or, if there are too many nodes for one, later on the leader.
func TestReplacingNodeRotatesKeys(t *testing.T) {
	t.Parallel()
	for _, wrapBatchSize := range []int{cluster.DefaultWrapBatchSize, 1} {
		t.Run(fmt.Sprintf("%d at once", wrapBatchSize), func(t *testing.T) {
			t.Parallel()
			berlin, removed, _ := startTrio(t, wrapBatchSize)
			if err := removed.Close(); err != nil {
				t.Fatal(err)
			}

			var ticket api.InviteResponse
			nodetest.Eventually(t, "the dead node to count as offline", func() (done bool) {
				var err error
				ticket, err = berlin.Admin().Invite(t.Context(), api.InviteRequest{
					Site:    "paris",
					Replace: removed.ID().String(),
				})
				return err == nil
			})

			c := nodetest.Config(t)
			c.Name = "paris-3"
			c, err := node.Join(t.Context(), c, ticket.Ticket)
			if err != nil {
				t.Fatal(err)
			}
			joiner, err := nodetest.Open(t.Context(), c)
			if err != nil {
				t.Fatal(err)
			}
			nodetest.CloseAtEnd(t, joiner)

			for _, n := range []*nodetest.Node{berlin, joiner} {
				nodetest.Eventually(t, "the new keys, and the old member gone", func() bool {
					_, isMember := n.Cluster.Members.Find(removed.ID())
					_, epoch, err := n.Cluster.Keys.Secret(keyring.Content, currentEpoch)
					return !isMember && err == nil && epoch == 2
				})
			}

			removedNodeRing := keyring.NewRing(removed.Cluster.File.Cluster, removed.Cluster.Identity)
			if err := berlin.Cluster.Ledger.View(removedNodeRing.Load); err != nil {
				t.Fatal(err)
			}
			if _, _, err := removedNodeRing.Secret(keyring.Content, 2); !errors.Is(err, keyring.ErrNoKey) {
				t.Errorf("the dead node's key opens the new epoch: %v", err)
			}
		})
	}
}

// Keys that are written in several transactions are not used until they are activated. Activation fails if the members
// have changed or another rotation has started since.
func TestMultiStepKeyRotation(t *testing.T) {
	t.Parallel()
	berlin, _, _ := nodetest.StartPair(t, nil)
	berlin.Cluster.WrapBatchSize = 1
	now := berlin.Now()
	prepare := func() *cluster.Rotation {
		t.Helper()
		r := cluster.NewRotation(berlin.Cluster.File.Cluster)
		// No node is being removed, so the ID of the node to exclude is a placeholder.
		if err := berlin.Cluster.PrepareRotation(t.Context(), r, "nobody", now); err != nil || !r.Prepared {
			t.Fatalf("prepared %v, %v", r.Prepared, err)
		}
		return r
	}
	update := func(fn func(tx *replication.Tx) error) error { return berlin.Cluster.Ledger.Update(t.Context(), fn) }
	activate := func(r *cluster.Rotation) error {
		return update(func(tx *replication.Tx) error { return r.Activate(tx, nil, now) })
	}
	activeEpoch := func() uint32 {
		t.Helper()
		ring := keyring.NewRing(berlin.Cluster.File.Cluster, berlin.Cluster.Identity)
		if err := berlin.Cluster.Ledger.View(ring.Load); err != nil {
			t.Fatal(err)
		}
		_, epoch, err := ring.Secret(keyring.Content, currentEpoch)
		if err != nil {
			t.Fatal(err)
		}
		return epoch
	}

	first := prepare()
	if got := activeEpoch(); got != 1 {
		t.Errorf("epoch before activation = %d, want 1", got)
	}
	// BumpMembers marks the member list as changed.
	if err := update(func(tx *replication.Tx) error { cluster.BumpMembers(tx); return nil }); err != nil {
		t.Fatal(err)
	}
	if err := activate(first); !errors.Is(err, cluster.ErrMembersChanged) {
		t.Errorf("after the members changed: %v", err)
	}

	// A rotation that a later one has superseded fails with the same error.
	second := prepare()
	third := prepare()
	if err := activate(second); !errors.Is(err, cluster.ErrMembersChanged) {
		t.Errorf("after another rotation started: %v", err)
	}
	if err := activate(third); err != nil {
		t.Errorf("the latest rotation: %v", err)
	}
	if got := activeEpoch(); got != 2 {
		t.Errorf("epoch after activation = %d, want 2", got)
	}
}
