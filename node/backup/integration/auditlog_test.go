package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// recordDownloads records events, and does what the node's timer would do next.
func recordDownloads(t *testing.T, n *nodetest.Node, count int) {
	for range count {
		n.AuditLog.Record(auditchain.Event{Action: adminlog.FileDownloaded})
	}
	must.OK(t, n.AuditLog.Local.Sync(t.Context()))
	must.OK(t, n.AuditLog.SaveTail(t.Context()))
}

func countEvents(t *testing.T, n *nodetest.Node, action string) int {
	events := nodetest.AuditEvents(t, n, api.AuditRequest{})
	return len(slices.DeleteFunc(events, func(e api.AuditEvent) bool { return e.Action != action }))
}

func countRecords(t *testing.T, n *nodetest.Node, prefix string) (count int) {
	must.OK(t, n.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for range tx.Scan([]byte(prefix), replication.PrefixEnd([]byte(prefix))) {
			count++
		}
		return nil
	}))
	return count
}

func TestAuditEventsAloneReachTheBackup(t *testing.T) {
	t.Parallel()
	f := newContinuousFixture(t)
	awaitNextChangeSet := func() {
		before := len(f.changeSets())
		f.Advance(3 * time.Minute)
		nodetest.Eventually(t, "a change set", func() bool { return len(f.changeSets()) > before })
		awaitChanges(t, f.Node)
	}
	segments := countRecords(t, f.Node, "wh")
	for _, count := range []int{1, 500} { // more than one piece
		recordDownloads(t, f.Node, count)
		awaitNextChangeSet()
	}
	keys := must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), f.Node.Admin())).Keys // an administrative event
	awaitNextChangeSet()
	nodetest.WantEqual(t, "the shipped segments", countRecords(t, f.Node, "wh"), segments)
	must.OK(t, f.Node.Close())
	f.Advance(10 * time.Minute)

	restored := f.RestoreWith(restore.Options{Keys: keys, JournalFromBackup: true})
	nodetest.WantEqual(t, "downloads", countEvents(t, restored, adminlog.FileDownloaded), 501)
	nodetest.WantEqual(t, "exports of the keys", countEvents(t, restored, adminlog.KeysExported), 2)
	nodetest.WantEqual(t, "the remaining tails", countRecords(t, restored, "niht"), 0)

	admin := restored.Admin()
	verified := must.Value[api.AuditVerified](t)(admin.AuditVerify(t.Context(), api.AuditVerifyRequest{}, func(api.BackupProgress) {}))
	if len(verified.Problems) > 0 || len(verified.Gaps) != 1 {
		t.Fatalf("got %+v, want one gap and no problem", verified)
	}
	gap := verified.Gaps[0]
	if excess := gap.Until.Sub(gap.Since) - 10*time.Minute - auditlog.MaxDelay; excess < 0 || excess > time.Minute {
		t.Errorf("the gap is %+v, although the last change set was ten minutes old", gap)
	}
	isReported := func(e api.AuditEvent) bool { return strings.Contains(e.About, gap.Since.Format(time.RFC3339)) }
	events := nodetest.AuditEvents(t, restored, api.AuditRequest{})
	nodetest.WantEqual(t, "an event reports the gap", slices.ContainsFunc(events, isReported), true)
	before, after := gap.Since.Add(-time.Second), gap.Until.Add(time.Second)
	for request, want := range map[*api.AuditRequest]int{{}: 1, {Since: after}: 0, {Until: before}: 0} {
		listed := must.Value[api.AuditListed](t)(admin.AuditList(t.Context(), *request, func(api.AuditEvent) error { return nil }))
		nodetest.WantEqual(t, fmt.Sprintf("the gaps for %+v", request), len(listed.Gaps), want)
	}
}

func TestAuditLogOfAnIdleClusterNeedsNoChangeSet(t *testing.T) {
	t.Parallel()
	f := newContinuousFixture(t)
	runTimers := func() {
		recordDownloads(t, f.Node, 0)
		must.OK(t, f.Node.Backups.RequestAuditChanges(t.Context()))
	}
	recordDownloads(t, f.Node, 1)
	must.OK(t, f.backUpTo("/backup"))
	runTimers()
	awaitChanges(t, f.Node)

	must.OK(t, f.backUpTo("/backup"))
	awaitChanges(t, f.Node)
	before := f.changeSets()
	runTimers()
	nodetest.WantEqual(t, "the lag", f.Node.Backups.ChangesStatus().Lag, 0)
	nodetest.WantEqual(t, "the change sets", fmt.Sprint(f.changeSets()), fmt.Sprint(before))
}

// Backups contain these records, so their layout must not change.
func TestGoldenTailRecords(t *testing.T) {
	t.Parallel()
	n := nodetest.NewRestoreFixture(t).Node
	recordDownloads(t, n, 500)
	segment := must.Value[[]byte](t)(n.AuditLog.Local.Read(1))
	must.OK(t, n.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for index, want := range map[string][]byte{"\x00\x00": segment[:4096], "\x00\x01": segment[4096:8192]} {
			got, _ := tx.Get([]byte("niht\x26" + string(n.Cluster.Identity.ID) + index))
			nodetest.WantEqual(t, fmt.Sprintf("piece %q is intact", index), slices.Equal(got, want), true)
		}
		return nil
	}))
}

func TestShippedSegmentReplacesItsTail(t *testing.T) {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	recordDownloads(t, f.Node, 3)
	nodetest.WantEqual(t, "the pieces of the tail", countRecords(t, f.Node, "niht"), 1)
	f.Backup()
	recordDownloads(t, f.Node, 0)
	nodetest.WantEqual(t, "the pieces after a backup", countRecords(t, f.Node, "niht"), 0)
	nodetest.WantEqual(t, "downloads", countEvents(t, f.Restore(nil), adminlog.FileDownloaded), 3)
}

func TestAuditEventsOfAnotherNodeAreRestored(t *testing.T) {
	t.Parallel()
	f := newContinuousFixture(t)
	recordDownloads(t, nodetest.JoinNode(t, f.Node, nil), 2)
	f.link("another change")
	awaitChanges(t, f.Node)
	nodetest.WantEqual(t, "downloads", countEvents(t, f.RestoreWith(restore.Options{Lost: true}), adminlog.FileDownloaded), 2)
}
