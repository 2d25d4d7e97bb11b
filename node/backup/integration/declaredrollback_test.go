package integration

import (
	"bytes"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// A login that is revoked after a snapshot leaves no trace in the journal.
func TestDeclaredRollbackEndsLogins(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	link := f.link("plan")
	f.schedule()
	ann := f.ann()
	nodetest.WantEqual(t, "the token works before", ann.CanOpen(""), true)

	must.OK(t, f.Node.Admin().DeclareRollback(t.Context()))
	nodetest.WantEqual(t, "the token works", ann.CanOpen(""), false)
	nodetest.WantEqual(t, "a new token works", f.ann().CanOpen(""), true)
	f.wantServed(true, link)
}

func TestDeclaredRollbackFailsWithoutItsScheduledTarget(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	f.schedule()
	ann := f.ann()
	must.OK(t, f.BackupFS.Rename("/backup", "/unmounted"))

	if err := f.Node.Admin().DeclareRollback(t.Context()); err == nil {
		t.Error("the command succeeded without reading the journal")
	}
	nodetest.WantEqual(t, "the token works", ann.CanOpen(""), false)
}

func TestDeclaredRollbackWithoutAContinuousJournalClosesTheCluster(t *testing.T) {
	t.Parallel()
	for _, remedy := range []string{"export", "lost"} {
		t.Run(remedy, func(t *testing.T) {
			t.Parallel()
			f := newRollbackFixture(t)
			revoked, open := f.link("revoked"), f.link("open")
			trashed := f.ann().Apply(api.DriveStep{Delete: f.ann().Save("", "trashed", "1").ID}).ID
			f.Backup()
			stolen := f.ann().Caller()
			snapshot := f.Snapshot()
			f.revoke(revoked)
			var exported bytes.Buffer
			must.OK(t, f.Node.Admin().Revocations(t.Context(), &exported))

			f.RollBack(snapshot)
			must.OK(t, f.Node.Admin().DeclareRollback(t.Context()))
			f.Restart(func() {})
			f.wantFinding(api.Failure)
			f.wantServed(false, revoked, open)
			nodetest.WantEqual(t, "a new token works", f.ann().CanOpen(""), false)
			wantPurgeRefused(f.ann(), trashed)

			if remedy == "export" {
				compareWith(t, f.Node, exported.Bytes())
			} else {
				openAsLost(t, f.Node)
			}
			f.wantServed(remedy == "lost", revoked)
			f.wantServed(true, open)
			f.wantFinding("")
			f.wantLoggedOut(stolen)
			must.OK(t, f.ann().Purge(t.Context(), trashed))
		})
	}
}

// A manual backup reveals the rollback, but not what was revoked after that backup.
func TestRollbackThatOnlyAManualBackupRevealsClosesTheCluster(t *testing.T) {
	t.Parallel()
	for _, remedy := range []string{"export", "lost"} {
		t.Run(remedy, func(t *testing.T) {
			t.Parallel()
			f := newRollbackFixture(t)
			early, late, open := f.link("early"), f.link("late"), f.link("open")
			f.Backup()
			snapshot := f.Snapshot()
			f.revoke(early)
			f.AddGeneration()
			f.revoke(late)
			var exported bytes.Buffer
			must.OK(t, f.Node.Admin().Revocations(t.Context(), &exported))

			f.rollBack(snapshot)
			f.wantServed(false, early, late, open)
			must.OK(t, f.Node.Admin().DeclareRollback(t.Context()))
			f.Restart(func() {})
			f.wantServed(false, early, late, open)
			wantFinding(t, f.Node, "rollback", api.Failure+": the cluster was rolled back to a snapshot, and its manual backup")

			if remedy == "export" {
				compareWith(t, f.Node, exported.Bytes())
			} else {
				openAsLost(t, f.Node)
			}
			f.wantServed(false, early)
			f.wantServed(remedy == "lost", late)
			f.wantServed(true, open)
		})
	}
}
