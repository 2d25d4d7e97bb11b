package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// A node writes audit events to a local file, a segment. A closed segment is archived: it is stored in the cluster like
// any other file, its signed hash (the head) is recorded in the ledger, and the local file is removed.

// An operator's action is in the audit log if and only if it succeeded.
func TestAdminActionsAreAuditedAtomically(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	adminAPI, ctx := n.Admin(), t.Context()
	nodetest.AddSender(t, n)
	put, err := adminAPI.Put(ctx, api.PutRequest{Account: "sender@example.org", Name: "a.txt"}, strings.NewReader("hello"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := adminAPI.AddAccount(ctx, api.AccountRequest{Address: "leaver@example.org"}); err != nil {
		t.Fatal(err)
	}

	var ticket api.InviteResponse
	tests := []struct {
		action string
		run    func() error
	}{
		{adminlog.PasswordAdded, func() error {
			_, err := adminAPI.AddPassword(ctx, api.PasswordRequest{Account: "sender@example.org"})
			return err
		}},
		{adminlog.AccountChanged, func() error {
			_, err := adminAPI.ChangeAccount(ctx,
				api.ChangeAccountRequest{Account: "sender@example.org", AdminRoles: "auditor"})
			return err
		}},
		{adminlog.CredentialRevoked, func() error {
			_, err := adminAPI.Credentials(ctx, api.CredentialsRequest{
				Account: "sender@example.org",
				Kind:    "app-passwords",
				EndAll:  true,
			})
			return err
		}},
		{adminlog.MailboxChanged, func() error {
			return adminAPI.AddMailbox(ctx, api.MailboxRequest{
				Account: "sender@example.org",
				Address: "sender@example.org",
				NextHop: "127.0.0.1:25",
				TLS:     "none",
			})
		}},
		{adminlog.DomainChanged, func() error {
			_, err := adminAPI.AddDomain(ctx, api.DomainRequest{
				Domain:  "example.org",
				NextHop: "127.0.0.1:1",
				TLS:     "none",
				Force:   true,
			})
			return err
		}},
		{adminlog.ProviderChanged, func() error {
			_, err := adminAPI.AddProvider(ctx, api.ProviderRequest{
				Name:     "staff",
				Label:    "Staff",
				Kind:     "oidc",
				Issuer:   "https://login.example.org",
				ClientID: "valise",
			})
			return err
		}},
		{adminlog.ChatChanged, func() error {
			return adminAPI.AddChat(ctx, api.ChatRequest{
				Name: "team",
				Kind: "slack",
				URL:  "https://hooks.slack.com/services/a/b/c",
			})
		}},
		{adminlog.TicketCreated, func() (err error) {
			ticket, err = adminAPI.Invite(ctx, api.InviteRequest{Site: "paris"})
			return err
		}},
		{adminlog.TicketCancelled, func() error {
			return adminAPI.CancelTicket(ctx, api.CancelRequest{Ticket: ticket.Ticket})
		}},
		{adminlog.PrimarySiteChanged, func() error {
			operations := adminAPI
			return operations.SetPrimarySite(ctx, api.PrimarySiteRequest{Site: "berlin"})
		}},
		{adminlog.ReplicationChanged, func() error {
			_, err := adminAPI.Replication(ctx, api.ReplicationRequest{Wanted: 2})
			return err
		}},
		{adminlog.NodeChanged, func() error {
			_, err := adminAPI.Move(ctx, api.MoveRequest{Site: "rome"})
			return err
		}},
		{adminlog.LinkRevoked, func() error {
			_, err := adminAPI.Revoke(ctx, api.RevokeRequest{Link: put.Link})
			return err
		}},
		{adminlog.FileDeleted, func() error {
			_, err := adminAPI.Delete(ctx, api.DeleteRequest{Account: "sender@example.org", File: put.File})
			return err
		}},
		{adminlog.AccountDeleted, func() error {
			_, err := adminAPI.DeleteAccount(ctx, api.DeleteAccountRequest{Account: "leaver@example.org"})
			return err
		}},
		{adminlog.KeysExported, func() error {
			_, err := apitest.BackupKeys(ctx, adminAPI)
			return err
		}},
		{adminlog.BackupCreated, func() error {
			_, err := n.Backup(ctx, backup.Options{FS: vfs.NewMem(), Dir: "/backup"})
			return err
		}},
	}
	for _, tt := range tests {
		before := len(nodetest.AuditEvents(t, n, api.AuditRequest{}))
		if err := tt.run(); err != nil {
			t.Fatalf("%s: %v", tt.action, err)
		}
		events := nodetest.AuditEvents(t, n, api.AuditRequest{})
		if len(events) != before+1 || events[before].Action != tt.action ||
			events[before].Node != n.ID().String() {
			t.Errorf("%s: the new audit events are %q, want only that action, recorded by this node",
				tt.action, nodetest.ActionsOf(events[before:]))
		}
	}

	// Actions that fail add no events.
	before := len(nodetest.AuditEvents(t, n, api.AuditRequest{}))
	failing := map[string]func() error{
		"address in use": func() error {
			_, err := adminAPI.AddAccount(ctx, api.AccountRequest{Address: "sender@example.org"})
			return err
		},
		"missing file": func() error {
			_, err := adminAPI.Delete(ctx, api.DeleteRequest{Account: "sender@example.org", File: put.File})
			return err
		},
		"unknown backup": func() error { return adminAPI.ForgetBackup(ctx, api.ForgetBackupRequest{Backup: "none"}) },
		"too many replicas": func() error {
			_, err := adminAPI.Replication(ctx, api.ReplicationRequest{Wanted: 99})
			return err
		},
	}
	for name, run := range failing {
		if run() == nil {
			t.Errorf("%s: succeeded", name)
		}
	}
	if events := nodetest.AuditEvents(t, n, api.AuditRequest{}); len(events) != before {
		t.Errorf("rejected actions were audited: %q", nodetest.ActionsOf(events[before:]))
	}
}

// If a node stops after recording a segment but before removing its local file, the segment is still archived only
// once.
func TestSegmentIsArchivedOnce(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	if err := n.AuditLog.Flush(t.Context(), n.ID()); err != nil || len(archivedSegments(t, n)) != 0 {
		t.Fatalf("an empty segment was archived: %v", err)
	}

	// Close the first segment and copy its file while archiving ("shipping") is paused.
	n.AuditLog.Record(auditchain.Event{Action: "first"})
	n.AuditLog.Shipping.Lock()
	err := n.AuditLog.Local.End(t.Context())
	data, readErr := n.AuditLog.Local.Read(1)
	n.AuditLog.Shipping.Unlock()
	if err != nil || readErr != nil {
		t.Fatal(err, readErr)
	}
	nodetest.Eventually(t, "the segment to be archived", func() bool { return len(archivedSegments(t, n)) == 1 })
	nodetest.Eventually(t, "its file to be gone", func() bool { _, err := n.AuditLog.Local.Read(1); return err != nil })

	blobCount := func() int {
		held, err := n.Held()
		if err != nil {
			t.Fatal(err)
		}
		return len(held)
	}
	// Put the local file back, as if the node had crashed before removing it.
	before := blobCount()
	name := n.Cluster.FS.PathJoin(n.Config.Dir, "audit", fmt.Sprintf("%016d.trail", 1))
	if err := atomicfile.Write(n.Cluster.FS, name, data); err != nil {
		t.Fatal(err)
	}
	wantOneEvent := func(when string) {
		t.Helper()
		if got := nodetest.ActionsOf(nodetest.AuditEvents(t, n, api.AuditRequest{})); !slices.Equal(got, []string{"first"}) {
			t.Errorf("%s the audit log has %q", when, got)
		}
		verifyAuditLog(t, n, "")
	}

	wantOneEvent("with both a local and an archived segment")
	if err := n.AuditLog.ShipClosed(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := n.AuditLog.Local.Read(1); err == nil || len(archivedSegments(t, n)) != 1 || blobCount() != before {
		t.Errorf("archived again: %d segments, %d blobs, previously %d", len(archivedSegments(t, n)), blobCount(), before)
	}
	wantOneEvent("afterwards")

	// A reader that listed the local files just before the removal still gets each segment once.
	staleListing := &auditlog.NodeLog{ID: n.ID(), OnDisk: []uint64{1, 2}}
	var numbers []uint64
	for p := range n.AuditLog.Segments(t.Context(), staleListing, time.Time{}) {
		if p.Err != nil {
			t.Error(p.Err)
		}
		numbers = append(numbers, p.Number)
	}
	if !slices.Equal(numbers, []uint64{1, 2}) {
		t.Errorf("segments %d, want [1 2]", numbers)
	}
}

func archivedSegments(t *testing.T, n *nodetest.Node) (numbers []uint64) {
	t.Helper()
	var err error
	for _, signed := range n.Cluster.Paged(auditlog.HeadPrefix, nil, &err) {
		h, err := auditchain.OpenHead(signed)
		if err != nil {
			t.Fatal(err)
		}
		numbers = append(numbers, h.Segment)
	}
	if err != nil {
		t.Fatal(err)
	}
	return numbers
}

// A restore keeps the audit log and repeats the erasures that followed the backup.
func TestRestoreKeepsAuditLog(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	s := nodetest.PrepareShare(t, n, nodetest.AddSender(t, n), "a.txt", "hello")
	var err error
	s.To, err = n.AuditLog.Recipients([]string{"bob@example.net", "eve@example.net", "before@example.net"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.Links.Share(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	if err := n.Admin().AuditErase(t.Context(), api.AuditEraseRequest{Address: "before@example.net"}); err != nil {
		t.Fatal(err)
	}

	// Back up the node.
	heads, err := n.Admin().AuditHeads(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	fs := vfs.NewMem()
	if _, err := n.Backup(t.Context(), backup.Options{FS: fs, Dir: "/backup"}); err != nil {
		t.Fatal(err)
	}
	keys, err := apitest.BackupKeys(t.Context(), n.Admin())
	if err != nil {
		t.Fatal(err)
	}

	// This erasure is not in the backup, only in the revocation journal.
	if err := n.Admin().AuditErase(t.Context(), api.AuditEraseRequest{Address: "bob@example.net"}); err != nil {
		t.Fatal(err)
	}
	var journal strings.Builder
	if err := n.Admin().Revocations(t.Context(), &journal); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(journal.String(), "bob") {
		t.Errorf("the journal contains an erased address:\n%s", journal.String())
	}
	n.Close()

	// Restore the backup, with the journal.
	c := nodetest.Config(t)
	c.TestHooks.FS = vfs.NewMem()
	_, err = node.Restore(t.Context(), c, restore.Options{
		FS:      fs,
		From:    "/backup",
		Keys:    keys.Keys,
		Journal: strings.NewReader(journal.String()),
	})
	if err != nil {
		t.Fatal(err)
	}
	restored := nodetest.Start(t, c)

	events := nodetest.AuditEvents(t, restored, api.AuditRequest{})
	got := nodetest.ActionsOf(events)
	want := []string{
		adminlog.AccountAdded, adminlog.FileShared, adminlog.PersonErased, adminlog.ClusterRestored, adminlog.LinksOpened,
	}
	if !slices.Equal(got, want) {
		t.Errorf("the audit log after a restore: got %q, want %q", got, want)
	}
	if p := events[1].Persons; p[0].Address != "" || p[1].Address != "eve@example.net" {
		t.Errorf("recipients = %+v, want Bob erased and Eve kept", p)
	}
	got = nodetest.ActionsOf(nodetest.AuditEvents(t, restored, api.AuditRequest{Recipient: "eve@example.net"}))
	if !slices.Equal(got, []string{adminlog.FileShared}) {
		t.Errorf("by a recipient: %q", got)
	}

	// Both erasures are recorded, because the next restore may be from an older backup.
	erasures := nodetest.ReadLedger(t, restored, func(tx *replication.Tx) (count int, _ error) {
		for range tx.Scan(adminlog.ErasedPersonPrefix, replication.PrefixEnd(adminlog.ErasedPersonPrefix)) {
			count++
		}
		return count, nil
	})
	nodetest.WantEqual(t, "erasures", erasures, 2)
	if a := verifyAuditLog(t, restored, heads.Heads[0].Head); a.Heads != 1 || len(a.Nodes) != 2 {
		t.Errorf("verified %+v, want one head and the logs of two nodes", a)
	}
}
