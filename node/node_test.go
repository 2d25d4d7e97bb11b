package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/gateway"
	"github.com/valise-mail/valise/node/internal/cluster"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/internal/mail/mailbox"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/replication"
)

// testConfig returns the config of a one-node cluster with an in-memory file system and ephemeral ports.
func testConfig(t testing.TB) Config {
	t.Helper()
	c := DefaultConfig(0)
	c.Organisation = "example.org"
	c.Site = "berlin"
	c.Dir = "/node"
	const anyPort = "127.0.0.1:0"
	c.Listen = Listen{SMTP: anyPort, Files: anyPort, App: anyPort, Metrics: anyPort, Libp2p: anyPort, Ledger: anyPort}
	c.Store.Reserve = 0

	// Seams holds the test hooks. Fast shortens the node's timers.
	c.Seams.Fast = true
	c.Seams.InsecureHashes = true
	c.Seams.FS = vfs.NewMem()
	c.Seams.Free = func() (int64, error) { return 1 << 40, nil }
	c.Logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	return c
}

// startNode opens an initialised one-node cluster and waits until it can store files.
func startNode(t testing.TB, c Config) *Node {
	t.Helper()
	n, err := Open(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, n)
	eventually(t, "a quorum", func() bool {
		s := n.cluster.Ledger.Status()
		return s.Quorum && len(n.cluster.Members.Holders()) == 1
	})
	return n
}

// eventually polls done until it returns true, and fails the test after a minute.
func eventually(t testing.TB, what string, done func() bool) {
	t.Helper()
	began := time.Now()
	for !done() {
		waited := time.Since(began)
		if waited > time.Minute {
			t.Fatalf("waited a minute for %s", what)
		}
		pause := min(max(waited/10, 10*time.Millisecond), 200*time.Millisecond) // long waits poll less often
		select {
		case <-time.After(pause):
		case <-t.Context().Done():
			t.Fatal(t.Context().Err())
		}
	}
}

// newTestNode initialises and starts a one-node cluster.
func newTestNode(t testing.TB) *Node {
	t.Helper()
	return initAndStart(t, testConfig(t))
}

// addSender creates the account sender@example.org.
func addSender(t testing.TB, n *Node) authz.AccountID {
	t.Helper()
	a, err := n.Admin().AddAccount(t.Context(), api.AccountRequest{Address: "sender@example.org"})
	if err != nil {
		t.Fatal(err)
	}
	return authz.AccountID(a.Account)
}

// newDeviceToken creates an API token for the account.
func newDeviceToken(t *testing.T, n *Node, id authz.AccountID) authz.Secret {
	t.Helper()
	device := authz.NewSecret()
	err := n.cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
		return authz.PutLogIn(tx, authz.LogIn{Hash: device.Hash(), Account: id, Kind: authz.Device, Created: n.cfg.now()})
	})
	if err != nil {
		t.Fatal(err)
	}
	return device
}

// prepareShare uploads one file and returns the request that would share it. Its field Sending is the record of the
// sent message.
func prepareShare(t testing.TB, n *Node, id authz.AccountID, name, text string) links.Sharing {
	t.Helper()
	up, err := n.blobs.Upload(t.Context(), id, "text/plain", strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return links.Sharing{
		Mode:  authz.Following,
		Files: []links.File{{Name: name, PlacedContent: up}},
		Sending: authz.Sending{
			ID: authz.SendingID(authz.NewID()), Account: id, From: "sender@example.org", Created: n.cfg.now(),
		},
	}
}

// newNodeWithLink starts a node whose only account has shared one file, a.txt.
func newNodeWithLink(t testing.TB) (*Node, authz.AccountID, links.Shared) {
	t.Helper()
	n := newTestNode(t)
	id := addSender(t, n)
	shared, err := n.links.Share(t.Context(), prepareShare(t, n, id, "a.txt", "hello"))
	if err != nil {
		t.Fatal(err)
	}
	return n, id, shared
}

// Undo reverts the sharing of a message that could not be sent. If it arrives before the grant (the record that
// authorises the link) is written, it leaves a marker that makes the sharing fail.
func TestUndoBeforeGrantPreventsGrant(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	s := prepareShare(t, n, addSender(t, n), "a.txt", "hello")
	if err := n.links.Undo(t.Context(), s.Sending.ID); err != nil {
		t.Fatal(err)
	}
	if _, err := n.links.Share(t.Context(), s); !errors.Is(err, links.ErrUndone) {
		t.Errorf("share after its undo: got %v, want %v", err, links.ErrUndone)
	}
	files, err := n.Files(string(s.Sending.Account))
	if err != nil || len(files) != 0 {
		t.Errorf("files %v, %v", files, err)
	}
}

// A file that several messages share is removed only when the last of them is undone.
func TestUndoRemovesFileWithLastMessage(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	id := addSender(t, n)
	first := prepareShare(t, n, id, "a.txt", "hello")
	second := prepareShare(t, n, id, "a.txt", "hello")
	second.Sending.Created = second.Sending.Created.Add(time.Second)
	for _, s := range []links.Sharing{first, second} {
		if _, err := n.links.Share(t.Context(), s); err != nil {
			t.Fatal(err)
		}
	}

	undos := []struct {
		message   links.Sharing
		wantFiles int
	}{{first, 1}, {second, 0}, {second, 0}} // repeating an undo is harmless
	for i, undo := range undos {
		if err := n.links.Undo(t.Context(), undo.message.Sending.ID); err != nil {
			t.Fatal(err)
		}
		files, err := n.Files(string(id))
		if err != nil || len(files) != undo.wantFiles {
			t.Errorf("after undo %d: files %v, %v; want %d", i+1, files, err, undo.wantFiles)
		}
	}
}

// Values that are invalid in the signed member list are rejected before they are written. An invalid record that is
// already in the ledger does not stop the node.
func TestInvalidMemberRecordsDoNotStopNode(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	n := initAndStart(t, c)
	for _, site := range []string{"", "a b", "a/b", strings.Repeat("x", cluster.MaxSite+1), "tab\t"} {
		if _, err := n.Admin().Invite(t.Context(), api.InviteRequest{Site: site}); err == nil || errhint.Of(err) == "" {
			t.Errorf("site %q: got %v, want an error with a hint", site, err)
		}
	}

	// Store an invalid record: a ticket with the ID of a member.
	err := n.cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
		records.Put(tx, cluster.TicketKey(n.ID()), cluster.TicketRecord{
			Site:    "paris",
			Created: n.cfg.now(),
			Expires: n.cfg.now().Add(time.Hour),
		})
		cluster.BumpMembers(tx)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := n.cluster.Refresh(); err != nil {
		t.Errorf("a ticket with a member's id: %v", err)
	}
	if _, err := n.Admin().Invite(t.Context(), api.InviteRequest{Site: "paris"}); err != nil {
		t.Errorf("invite afterwards: %v", err)
	}

	n.Close()
	c.Seams.FS = n.cluster.FS
	startNode(t, c)
}

func TestRevokedTicketIsRejected(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	ticket, err := n.Admin().Invite(t.Context(), api.InviteRequest{Site: "paris"})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := n.Admin().CancelTicket(t.Context(), api.CancelRequest{Ticket: ticket.Ticket}); err != nil {
			t.Fatal(err)
		}
	}

	joiner := testConfig(t)
	if _, err := Join(t.Context(), joiner, ticket.Ticket); err == nil || errhint.Of(err) == "" {
		t.Errorf("join: got %v, want an error with a hint", err)
	}
}

// A cluster without a quorum cannot admit a node, and the hint says when to retry.
func TestJoinWithoutQuorumHasHint(t *testing.T) {
	t.Parallel()
	berlin, paris, logs := startPair(t, nil)
	ticket, err := berlin.Admin().Invite(t.Context(), api.InviteRequest{Site: "rome"})
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "paris to vote", func() bool { return logs.has("step=promote", "err=<nil>") })
	paris.Close()
	_, err = Join(t.Context(), testConfig(t), ticket.Ticket)
	if err == nil || !strings.Contains(errhint.Of(err), "majority") {
		t.Errorf("got %v, hint %q", err, errhint.Of(err))
	}
}

// Adding a mailbox that belongs to another account fails with a hint.
func TestMailboxOfAnotherAccount(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	addSender(t, n)
	if _, err := n.Admin().AddAccount(t.Context(), api.AccountRequest{Address: "other@example.org"}); err != nil {
		t.Fatal(err)
	}
	err := n.Admin().AddMailbox(t.Context(), api.MailboxRequest{
		Account: "other@example.org",
		Address: "sender@example.org",
		NextHop: "127.0.0.1:25",
		TLS:     "none",
	})
	if !errors.Is(err, authz.ErrAddressTaken) || errhint.Of(err) == "" {
		t.Errorf("got %v, hint %q", err, errhint.Of(err))
	}
}

// A store that can no longer write its index stops the node, with a hint.
func TestBrokenStoreStopsTheNode(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	if err := Init(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	var broken atomic.Bool
	c.Seams.FS = errorfs.Wrap(c.Seams.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if broken.Load() && op.Kind.ReadOrWrite() == errorfs.OpIsWrite && strings.Contains(op.Path, "/store/index/") {
			return errors.New("input/output error")
		}
		return nil
	}))
	n := startNode(t, c)
	id := addSender(t, n)

	broken.Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	go func() { _, _ = n.blobs.Upload(ctx, id, "", bytes.NewReader(make([]byte, 1000))) }() // may block forever
	select {
	case <-n.Done():
	case <-ctx.Done():
		t.Fatal("the node keeps running")
	}
	if err := n.Err(); err == nil || errhint.Of(err) == "" {
		t.Errorf("got %v, want an error with a hint", err)
	}
}

// Concurrent refreshes never replace the member list with an older one.
func TestMemberListNeverGoesBack(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	refresh := func() {
		if err := n.cluster.Refresh(); err != nil {
			t.Error(err)
		}
	}
	// setSite changes the node's member record. It changes the site rather than the name, because the node would
	// restore its name.
	setSite := func(site string) error {
		return n.cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
			var m cluster.MemberRecord
			if _, err := records.Get(tx, cluster.MemberKey(n.ID()), &m); err != nil {
				return err
			}
			m.Site = site
			records.Put(tx, cluster.MemberKey(n.ID()), m)
			return nil
		})
	}

	for round := range 20 {
		var wg sync.WaitGroup
		site := fmt.Sprintf("site-%d", round)
		for range 4 {
			wg.Go(refresh)
		}
		wg.Go(func() {
			if err := setSite(site); err != nil {
				t.Error(err)
			}
			refresh()
		})
		wg.Wait()
		if m, _ := n.cluster.Members.Find(n.ID()); m.Site != site {
			t.Fatalf("round %d: the member list has site %q", round, m.Site)
		}
	}
}

// A node that has not received the ledger yet asks clients to retry instead of denying access.
func TestNodeWithoutLedgerAsksClientsToRetry(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	n.cluster.Members.Set(nil, nil, cluster.PolicyRecord{}) // such a node knows no members
	_, err := (links.Library{Core: n.links}).Open(t.Context(), gateway.Request{Token: "x"})
	if !errors.Is(err, gateway.ErrGrantNotReplicated) {
		t.Errorf("a link: got %v, want %v", err, gateway.ErrGrantNotReplicated)
	}
	_, err = (mailbox.Directory{Mailboxes: n.mailboxes}).Authenticate(t.Context(),
		mailgw.Login{User: "sender@example.org", Password: "x"})
	if !errors.Is(err, mailgw.ErrTryLater) {
		t.Errorf("a login: got %v, want %v", err, mailgw.ErrTryLater)
	}
}

// Folders need the newest format. A new cluster has it before its first election.
func TestNewLedgerHasNewestFormat(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	if err := Init(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	n := must[*Node](t)(Open(t.Context(), c))
	defer n.Close()
	if got := n.cluster.Ledger.Status().Format; got != replication.NewestFormat {
		t.Errorf("format %d, want %d", got, replication.NewestFormat)
	}
}
