package integration

import (
	"errors"
	"io"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/replication"
)

// A rollbackFixture is a node whose target is on its own file system, but outside its snapshots.
type rollbackFixture struct {
	*nodetest.RestoreFixture
	owner nodetest.Employee
}

func newRollbackFixture(t *testing.T) rollbackFixture {
	f := nodetest.NewRestoreFixture(t)
	f.BackupFS = f.Node.Config.TestHooks.FS
	f.Node.Config.Backup.Journal = "" // from the next start, so that only the target reveals a rollback
	return rollbackFixture{f, nodetest.NewEmployee(t, f.Node, "ann")}
}

func (f rollbackFixture) ann() nodetest.Employee { return f.owner.On(f.Node) }

// link returns a link to a new file that contains its own name.
func (f rollbackFixture) link(name string) string {
	ann := f.ann()
	return ann.NewLink(ann.Save("", name, name).ID, api.Terms{})
}

func (f rollbackFixture) revoke(link string) {
	must.Value[api.RevokeResponse](f.T)(f.Node.Admin().Revoke(f.T.Context(), api.RevokeRequest{Link: link}))
}

func serves(t *testing.T, n *nodetest.Node, link string) bool {
	u := must.Value[*url.URL](t)(url.Parse(link))
	u.Host = must.Value[api.Status](t)(n.Admin().Status(t.Context())).Faces.Files
	status, _, _ := nodetest.HTTPGet(t, u.String(), "*/*")
	return status == 200
}

func (f rollbackFixture) wantServed(want bool, urls ...string) {
	f.T.Helper()
	for _, link := range urls {
		if serves(f.T, f.Node, link) != want {
			f.T.Errorf("%s: served is %t", link, !want)
		}
	}
}

// wantFinding checks the level of the finding about a rollback, which is "" if there is none.
func (f rollbackFixture) wantFinding(want string) {
	f.T.Helper()
	f.wantLevel("rollback", want)
}

func (f rollbackFixture) wantLevel(check, want string) {
	f.T.Helper()
	var got api.Finding
	for _, finding := range must.Value[api.Checked](f.T)(f.Node.Admin().Check(f.T.Context())).Findings {
		if finding.Check == check {
			got = finding
		}
	}
	if got.Level != want {
		f.T.Errorf("check reports %+v, want the level %q", got, want)
	}
}

func (f rollbackFixture) backUpTo(dir string) error {
	_, err := f.Node.Backup(f.T.Context(), backup.Options{FS: f.BackupFS, Dir: dir})
	return err
}

func (f rollbackFixture) wantGenerations(want ...uint64) {
	f.T.Helper()
	var got []uint64
	for _, h := range must.Value[backupformat.Inventory](f.T)(backupformat.Folder(f.BackupFS, "/backup").Inventory()).Generations {
		got = append(got, h.State)
	}
	if !slices.Equal(got, want) {
		f.T.Errorf("the target has the generations %v, want %v", got, want)
	}
}

func (f rollbackFixture) wantLoggedOut(device authtypes.Caller) {
	f.T.Helper()
	hasLogIn := func(tx *replication.Tx) (bool, error) { return authz.HasLogIn(tx, device.Account, device.LogIn), nil }
	if nodetest.ReadLedger(f.T, f.Node, hasLogIn) {
		f.T.Error("a device from before the rollback is logged in")
	}
}

// schedule makes the node write its journal to the target continuously.
func (f rollbackFixture) schedule() {
	must.OK(f.T, f.BackupFS.MkdirAll("/backup", 0o700))
	f.Restart(func() { f.Node.Config.Backup.Dir = "/backup" })
	nodetest.Eventually(f.T, "the first backup", func() bool {
		_, err := f.BackupFS.Stat("/node/backed-up")
		return err == nil
	})
	f.awaitJournal()
}

func (f rollbackFixture) awaitJournal() {
	f.T.Helper()
	keys := must.Value[backupformat.Keys](f.T)(backupformat.DecodeKeys(must.Value[api.KeysResponse](f.T)(apitest.BackupKeys(f.T.Context(), f.Node.Admin())).Keys))
	nodetest.Eventually(f.T, "the journal in the target", func() bool {
		journal, err := backupformat.Folder(f.BackupFS, "/backup").Journal(keys)
		if err != nil {
			return false
		}
		stored, err := io.ReadAll(journal)
		active, failure := f.Node.Schedule.JournalStatus()
		return active && err == nil && failure == nil && nodetest.JournalLag(f.Node, stored) == nil
	})
}

// confirmDeletions follows the advice of "valise check", if a rollback waits for the operator.
func confirmDeletions(t *testing.T, n *nodetest.Node) {
	t.Helper()
	if marker := nodetest.ReadLedger(t, n, links.LoadRestored); marker.AwaitsJournal() || marker.Rollback.Deletions > 0 {
		saved := must.Value[[]byte](t)(atomicfile.Read(n.Config.TestHooks.FS, marker.Rollback.Journal))
		compareWith(t, n, saved)
	}
}

// awaitRollback waits for a comparison that may have outlasted the start of the node.
func awaitRollback(t *testing.T, n *nodetest.Node) {
	t.Helper()
	nodetest.Eventually(t, "the rollback to be handled", func() bool {
		marker := nodetest.ReadLedger(t, n, links.LoadRestored)
		isNew := marker.Rollback != nil && !marker.At.Before(n.Cluster.Started.Truncate(time.Second))
		return isNew && (marker.Rollback.Compared || !marker.AwaitsJournal())
	})
}

func (f rollbackFixture) rollBack(snapshot vfs.FS) {
	f.T.Helper()
	f.RollBack(snapshot)
	awaitRollback(f.T, f.Node)
}

// rollBackAndOpen is for a cluster with only manual backups, which stays closed until the operator opens it.
func (f rollbackFixture) rollBackAndOpen(snapshot vfs.FS) {
	f.T.Helper()
	f.rollBack(snapshot)
	openAsLost(f.T, f.Node)
}

func TestAbandonedGenerationIsKeptFor30Days(t *testing.T) {
	t.Parallel()
	for name, abandon := range map[string]func(rollbackFixture, vfs.FS){
		"rollback": rollbackFixture.rollBackAndOpen,
		"rollback, journal lost": func(f rollbackFixture, snapshot vfs.FS) {
			must.OK(f.T, f.BackupFS.RemoveAll("/backup/journal"))
			f.rollBackAndOpen(snapshot)
		},
		"rollback, clock behind": func(f rollbackFixture, snapshot vfs.FS) {
			f.Advance(-time.Hour)
			f.rollBackAndOpen(snapshot)
		},
		"restore": func(f rollbackFixture, _ vfs.FS) {
			f.Node = f.RestoreWith(restore.Options{JournalFromBackup: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newRollbackFixture(t)
			f.Backup()
			snapshot := f.Snapshot()
			f.link("newer")
			f.AddGeneration()
			abandon(f, snapshot)
			for range 3 {
				f.AddGeneration()
			}
			f.wantGenerations(1, 2, 4, 5)
			f.Advance(31 * 24 * time.Hour)
			f.AddGeneration()
			f.wantGenerations(5, 6)
		})
	}
}

// No generation is written between the snapshot and the first rollback.
func TestRevocationsSurviveRepeatedRollbacks(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	first, second, third, open := f.link("first"), f.link("second"), f.link("third"), f.link("open")
	f.schedule()
	snapshot := f.Snapshot()
	f.revoke(first)
	f.awaitJournal()
	f.wantFinding("")
	f.wantGenerations(1)

	f.rollBack(snapshot)
	f.wantServed(false, first)
	f.wantServed(true, second)
	f.wantFinding(api.Warning)
	later := f.Snapshot()
	f.revoke(second)
	f.awaitJournal()

	f.rollBack(later)
	f.wantServed(false, first, second)
	f.revoke(third)
	f.awaitJournal()

	f.rollBack(snapshot)
	f.wantServed(false, first, second, third)
	f.wantServed(true, open)
}

// A machine that is resumed with its memory does not start again. A second node plays the history that it has lost.
func TestRollbackWithoutRestart(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	link := f.link("plan")
	f.Backup()
	c := f.Config()
	c.TestHooks.FS = f.Snapshot()
	resumed := f.Node
	f.Node = nodetest.Start(t, c)
	f.revoke(link)
	f.AddGeneration()

	f.Node = resumed
	must.OK(t, f.Node.Admin().DeclareRollback(t.Context()))
	openAsLost(t, f.Node)
	f.wantServed(false, link)
	f.wantFinding(api.Warning)
}

func TestRollbackEndsAllLogins(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	f.Backup()
	stolen, other := f.ann().Caller(), f.ann().Caller()
	scimToken := nodetest.NewSCIMClient(t, f.Node).Token
	snapshot := f.Snapshot()
	nodetest.WriteLedger(t, f.Node, func(tx *replication.Tx) error { return authz.RevokeLogIn(tx, stolen.Account, stolen.LogIn) })
	f.AddGeneration()
	f.rollBackAndOpen(snapshot)
	f.wantLoggedOut(stolen)
	f.wantLoggedOut(other)
	if _, err := f.Node.Directory.Authenticate(t.Context(), scimToken); err == nil {
		t.Error("the SCIM token still works")
	}
}

func TestOperatorDecidesOnDeletionsAfterRollback(t *testing.T) {
	t.Parallel()
	for name, want := range map[string][]string{"keep": {"plan: plan", "revoked: revoked"}, "delete": {"revoked: revoked"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newRollbackFixture(t)
			f.Node.Config.Backup.Journal = f.JournalFile
			plan, revoked := f.ann().Save("", "plan", "plan"), f.link("revoked")
			bob := nodetest.NewEmployee(t, f.Node, "bob")
			f.Backup()
			snapshot := f.Snapshot()
			f.ann().DeleteAndPurge(plan.ID)
			f.revoke(revoked)
			nodetest.Offboard(t, bob.On(f.Node), f.ann(), api.RevokeLinks)
			f.Journals()
			f.AddGeneration()

			f.rollBack(snapshot)
			f.Restart(func() {})
			f.wantFinding(api.Failure)
			if nodetest.ReadLedger(t, f.Node, func(tx *replication.Tx) (authz.Account, error) { return authz.LoadAccount(tx, bob.ID) }).CanLogIn() {
				t.Error("an offboarded user can log in until the operator decides")
			}
			if name == "keep" {
				openAsLost(t, f.Node)
			}
			confirmDeletions(t, f.Node)
			f.wantServed(false, revoked)
			f.ann().WantDrive(want...)

			for _, f.Generation = range []uint64{1, f.AddGeneration()} {
				f.owner.On(f.RestoreWith(restore.Options{JournalFromBackup: true})).WantDrive(want...)
			}
			f.EachRestore(func(n *nodetest.Node) { f.owner.On(n).WantDrive(want...) })
			if name == "keep" { // the journal already has the same line
				f.ann().DeleteAndPurge(plan.ID)
				f.AddGeneration()
				f.owner.On(f.RestoreWith(restore.Options{JournalFromBackup: true})).WantDrive(want[1])
			}
		})
	}
}

// The target is unreachable at two starts, and the ledger passes the last index of the abandoned history meanwhile.
func TestLateComparisonKeepsWorkSinceRollback(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	bob, carol, dave := nodetest.NewEmployee(t, f.Node, "bob"), nodetest.NewEmployee(t, f.Node, "carol"), nodetest.NewEmployee(t, f.Node, "dave")
	changeGroup := func(add, remove []string) {
		_, err := f.Node.Admin().ChangeGroup(t.Context(), api.GroupRequest{Name: "team", Add: add, Remove: remove})
		must.OK(t, err)
	}
	changeGroup([]string{bob.Address, carol.Address}, nil)
	team := f.ann().ShareWithGroup("Team", "team")
	revoked, plan, private := f.link("revoked"), f.ann().Save("", "plan", "old"), f.ann().Apply(api.DriveStep{Make: "Private"})
	f.schedule()
	snapshot := f.Snapshot()
	f.revoke(revoked)
	f.ann().DeleteAndPurge(plan.ID)
	changeGroup(nil, []string{bob.Address})
	nodetest.ShareFolder(t, f.ann().Client, api.ShareFolderRequest{Folder: private.ID, Members: []api.FolderMember{{Address: bob.Address, Permission: "read"}}})
	f.awaitJournal()
	abandonedIndex := f.Node.Cluster.Ledger.Status().Applied

	must.OK(t, f.Node.Close())
	must.OK(t, f.BackupFS.Rename("/backup", "/unmounted"))
	f.RollBack(snapshot)
	nodetest.Eventually(t, "the node to stop waiting", func() bool { return f.Node.Cluster.RollbackGate().IsOpen() })
	f.wantLevel("rollback detection", api.Warning)
	changeGroup([]string{dave.Address}, []string{carol.Address})
	f.ann().Save("", "plan", "new")
	f.ann().Save(private.ID, "diary", "diary")
	f.ann().NewSharedFolder("Empty")
	f.Restart(func() {})
	for f.Node.Cluster.Ledger.Status().Applied <= abandonedIndex {
		f.ann()
	}
	f.wantServed(true, revoked)
	want := nodetest.ListTree(t, f.ann().Client, "", "")

	must.OK(t, f.BackupFS.Rename("/unmounted", "/backup"))
	awaitRollback(t, f.Node)
	confirmDeletions(t, f.Node)
	f.awaitJournal()
	f.wantServed(false, revoked)
	wantClosed(t, f.Node, "file plan: missing")
	reopenAsOperator(t, f.Node)
	f.ann().WantDrive(want...)
	nodetest.WantEqual(t, "versions", len(must.Value[api.FileVersions](t)(f.ann().Versions(t.Context(), plan.ID)).Versions), 1)
	got := []bool{bob.On(f.Node).CanOpen(team), carol.On(f.Node).CanOpen(team), dave.On(f.Node).CanOpen(team), bob.On(f.Node).CanOpen(private.ID)}
	if !slices.Equal(got, []bool{false, false, true, false}) {
		t.Errorf("access of bob, carol and dave to Team, and of bob to Private: %v", got)
	}
}

func TestRollbackWithSeveralTargets(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	first, second := f.link("first"), f.link("second")
	f.Backup()
	snapshot := f.Snapshot()
	must.OK(t, f.backUpTo("/older"))
	f.revoke(first)
	f.AddGeneration()
	f.revoke(second)
	must.OK(t, f.backUpTo("/newer"))

	f.rollBackAndOpen(snapshot)
	f.wantServed(false, first)
	start := nodetest.ReadLedger(t, f.Node, links.Restored)
	must.OK(t, f.backUpTo("/older"))
	if !nodetest.ReadLedger(t, f.Node, links.Restored).Equal(start) {
		t.Error("an older journal was applied after a newer one")
	}
	must.OK(t, f.backUpTo("/newer"))
	openAsLost(t, f.Node)
	f.wantServed(false, first, second)
}

// The original has lost nothing, so it must not apply the journal of a copy that someone started for a trial.
func TestCopyOfTheClusterIsNoRollback(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	link := f.link("plan")
	f.Backup()
	older := f.Snapshot()
	f.AddGeneration()
	original := f.Snapshot()
	f.rollBackAndOpen(older)
	f.revoke(link)
	f.AddGeneration()

	f.RollBack(original)
	if err := f.backUpTo("/backup"); !errors.Is(err, backupformat.ErrDiverged) {
		t.Fatalf("got %v, want ErrDiverged", err)
	}
	f.wantServed(true, link)
	must.OK(t, f.Node.Admin().DeclareRollback(t.Context()))
	openAsLost(t, f.Node)
	f.wantServed(false, link)
	f.AddGeneration()
}

func TestOutdatedOrForgottenTargetIsNoRollback(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	f.Backup()
	outdated := vfs.NewMem()
	nodetest.CopyDir(t, f.BackupFS, outdated, "/backup")
	f.AddGeneration()
	f.Restart(func() { nodetest.CopyDir(t, outdated, f.BackupFS, "/backup") })
	f.AddGeneration()
	id := must.Value[backupformat.Header](t)(backupformat.Folder(f.BackupFS, "/backup").Find(backupformat.Selector{})).Folder
	must.OK(t, f.Node.Admin().ForgetBackup(t.Context(), api.ForgetBackupRequest{Backup: id}))
	f.AddGeneration()
	f.Restart(func() {})
	f.wantFinding("")
}

func TestRollbackWithDamagedJournalKeepsLinksClosed(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	link := f.link("plan")
	f.Backup()
	snapshot := f.Snapshot()
	before := must.Value[[]string](t)(f.BackupFS.List("/backup/journal"))
	f.revoke(link)
	f.AddGeneration()
	for _, name := range must.Value[[]string](t)(f.BackupFS.List("/backup/journal")) {
		if !slices.Contains(before, name) {
			must.OK(t, atomicfile.Write(f.BackupFS, "/backup/journal/"+name, []byte("damaged")))
		}
	}
	f.rollBack(snapshot)
	f.wantServed(false, link)
	f.wantFinding(api.Failure)
}

// A slowJournalFS blocks the reading of a target's journal until ready is closed.
type slowJournalFS struct {
	vfs.FS
	ready chan struct{}
}

func (fs slowJournalFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	if strings.HasPrefix(name, "/backup/journal/") {
		<-fs.ready
	}
	return fs.FS.Open(name, opts...)
}

func TestNothingIsServedWhileASlowTargetIsCompared(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	revoked, open := f.link("revoked"), f.link("open")
	f.Backup()
	snapshot := f.Snapshot()
	f.revoke(revoked)
	f.AddGeneration()

	slow := slowJournalFS{f.BackupFS, make(chan struct{})}
	release := sync.OnceFunc(func() { close(slow.ready) })
	defer release()
	f.Node.Config.TestHooks.FS = slow
	f.RollBack(snapshot)
	f.wantServed(false, revoked)
	release()
	awaitRollback(t, f.Node)
	openAsLost(t, f.Node)
	nodetest.Eventually(t, "links to work", func() bool { return serves(t, f.Node, open) })
	f.wantServed(false, revoked)
	f.wantLevel("rollback detection", "")
}

func TestJournalFileRevealsRollback(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	f.Node.Config.Backup.Journal = f.JournalFile
	first, second := f.link("first"), f.link("second")
	snapshot := f.Snapshot()
	f.revoke(first)
	f.Journals()
	f.wantFinding("")
	f.rollBack(snapshot)
	f.wantServed(false, first)
	f.wantServed(true, second)

	f.revoke(second)
	_, text := f.Journals()
	must.OK(t, f.Node.Close())
	copy(text[len(text)-20:], "damaged")
	must.OK(t, os.WriteFile(f.JournalFile, text, 0o600))
	f.rollBack(snapshot)
	f.wantServed(false, first, second)
	f.wantFinding(api.Failure)
}

func TestDamagedEndOfJournalHidesNoRollback(t *testing.T) {
	t.Parallel()
	for _, rollBack := range []bool{false, true} {
		f := newRollbackFixture(t)
		link := f.link("plan")
		f.schedule()
		snapshot := vfs.NewMem()
		var before []string
		f.Restart(func() {
			nodetest.CopyDir(t, f.BackupFS, snapshot, f.Node.Config.Dir)
			before = must.Value[[]string](t)(f.BackupFS.List("/backup/journal"))
		})
		f.revoke(link)
		f.awaitJournal()
		marked := must.Value[[]string](t)(f.BackupFS.List("/backup/journal"))
		must.OK(t, f.Node.Close())
		for _, name := range must.Value[[]string](t)(f.BackupFS.List("/backup/journal")) {
			// A stopping node may append without a committed mark. Damage to that record is treated as a rollback.
			if !slices.Contains(marked, name) {
				must.OK(t, f.BackupFS.Remove("/backup/journal/"+name))
			} else if !slices.Contains(before, name) {
				must.OK(t, atomicfile.Write(f.BackupFS, "/backup/journal/"+name, []byte("damaged")))
			}
		}

		want := ""
		if rollBack {
			f.rollBack(snapshot)
			f.wantServed(false, link)
			openAsLost(t, f.Node)
			want = api.Warning
		}
		f.Restart(func() {})
		f.awaitJournal()
		f.wantFinding(want)
	}
}

func TestKeepingDeletedFilesExposesNothing(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	bob := nodetest.NewEmployee(t, f.Node, "bob")
	ann := f.ann()
	public, private := ann.Apply(api.DriveStep{Make: "Public"}), ann.Apply(api.DriveStep{Make: "Private"})
	folderLink := ann.NewLink(public.ID, api.Terms{})
	moved, deleted := ann.Save(public.ID, "moved", "1"), ann.Save(public.ID, "deleted", "2")
	link := ann.NewLink(deleted.ID, api.Terms{})
	ann.ShareFile(deleted.ID, bob, "read")
	taken := ann.Save(ann.NewSharedFolder("Team", bob.Address, "read").ID, "taken", "3")
	f.Backup()
	snapshot := f.Snapshot()
	f.ann().Apply(api.DriveStep{Move: moved.ID, In: private.ID})
	f.ann().Apply(api.DriveStep{Copy: taken.ID, In: private.ID})
	f.ann().DeleteAndPurge(taken.ID)
	f.ann().DeleteAndPurge(deleted.ID)
	f.AddGeneration()

	f.rollBack(snapshot)
	openAsLost(t, f.Node)
	f.ann().WantDrive("Private/", "Public/", "Public/deleted: 2", "Public/moved: 1", "Team/", "Team/taken: 3")
	f.wantServed(false, link, folderLink+"/moved", folderLink+"/deleted")
	if bob = bob.On(f.Node); bob.CanOpen(deleted.ID) || bob.CanOpen(taken.ID) {
		t.Error("a former reader can open a kept file")
	}
}

func TestRollbackKeepsADeletedFileOfAMergedAccount(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	second := nodetest.NewEmployee(t, f.Node, "second")
	deleted := second.Save("", "deleted", "1")
	f.Backup()
	snapshot := f.Snapshot()
	second.On(f.Node).DeleteAndPurge(deleted.ID)
	must.OK(t, nodetest.MergeAccounts(t, f.Node, api.MergeRequest{Account: second.Address, Into: f.owner.Address}))
	f.AddGeneration()

	f.rollBack(snapshot)
	openAsLost(t, f.Node)
	second.On(f.Node).WantDrive("deleted: 1")
}

func TestOnlyDeletedFilesWaitForTheOperator(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	f.Node.Config.Backup.Journal = f.JournalFile
	link := f.link("plan")
	deleted := f.ann().Save(f.ann().Apply(api.DriveStep{Make: "Drafts"}).ID, "deleted", "1")
	f.Backup()
	snapshot := f.Snapshot()
	f.ann().DeleteAndPurge(deleted.ID)
	f.Journals()
	f.rollBack(snapshot)
	f.wantServed(true, link)
	f.wantFinding(api.Failure)
	reopenAsOperator(t, f.Node)
	wantClosed(t, f.Node, "file Drafts/deleted: deleted")
	f.ann().WantDrive("Drafts/", "plan: plan")

	openAsLost(t, f.Node)
	f.wantFinding(api.Warning)
	f.ann().WantDrive("Drafts/", "Drafts/deleted: 1", "plan: plan")
}

// The repeated rotation reuses the epoch number of the abandoned generation, with other secrets.
func TestUndoneKeyRotationFailsCheck(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	f.link("plan")
	f.Backup()
	wantRestorable := func(generation uint64, o restore.Options) {
		t.Helper()
		f.Generation = generation
		f.owner.On(f.RestoreWith(o)).WantDrive("plan: plan")
	}
	snapshot := f.Snapshot()
	must.Value[api.KeysRotated](t)(f.Node.Admin().RotateKeys(t.Context()))
	abandoned, abandonedKeys := f.AddGeneration(), f.keys()

	f.rollBackAndOpen(snapshot)
	f.wantLevel("rollback keys", api.Failure)
	beforeRotation := f.AddGeneration()
	wantRestorable(abandoned, restore.Options{JournalFromBackup: true, Keys: abandonedKeys})

	must.Value[api.KeysRotated](t)(f.Node.Admin().RotateKeys(t.Context()))
	f.wantLevel("rollback keys", "")
	for _, generation := range []uint64{f.AddGeneration(), beforeRotation} {
		wantRestorable(generation, restore.Options{JournalFromBackup: true})
	}
	wantRestorable(abandoned, restore.Options{Lost: true, Keys: abandonedKeys})
}

func TestScheduledJournalIsRewrittenAfterARepeatedKeyRotation(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	revoked, open := f.link("revoked"), f.link("open")
	f.schedule()
	snapshot := f.Snapshot()
	must.Value[api.KeysRotated](t)(f.Node.Admin().RotateKeys(t.Context()))
	f.revoke(revoked)
	f.awaitJournal()

	f.rollBack(snapshot)
	f.awaitJournal()
	must.Value[api.KeysRotated](t)(f.Node.Admin().RotateKeys(t.Context()))
	f.awaitJournal()
	keys := f.keys()
	must.OK(t, f.Node.Close())
	f.Advance(2 * time.Second)
	f.Generation = 1
	f.Node = f.RestoreWith(restore.Options{JournalFromBackup: true, Keys: keys})
	f.wantServed(false, revoked)
	f.wantServed(true, open)
}

func TestOriginalTakesTargetBackFromTrialCopy(t *testing.T) {
	t.Parallel()
	for _, copyIsOutdated := range []bool{false, true} {
		f := newRollbackFixture(t)
		link, plan := f.link("linked"), f.ann().Save("", "plan", "plan")
		f.Backup()
		c := f.Config()
		c.TestHooks.FS = f.Snapshot()
		if copyIsOutdated {
			f.Backup()
		}
		f.Advance(time.Minute)
		original := f.Node
		f.Node = nodetest.Start(t, c)
		f.AddGeneration()
		if copyIsOutdated {
			openAsLost(t, f.Node)
		}
		f.revoke(link)
		f.ann().DeleteAndPurge(plan.ID)
		f.AddGeneration()
		must.OK(t, f.Node.Close())

		f.Node = original
		if err := f.backUpTo("/backup"); !strings.Contains(errhint.Of(err), "valise backup --start-over /backup") {
			t.Fatalf("got %v, want the remedy", err)
		}
		must.Value[api.BackupDone](t)(f.Node.Backup(t.Context(), backup.Options{FS: f.BackupFS, Dir: "/backup", StartOver: true}))
		f.wantFinding("")
		f.wantServed(true, link)
		if copyIsOutdated {
			restored := f.RestoreWith(restore.Options{JournalFromBackup: true})
			f.owner.On(restored).WantDrive("linked: linked", "plan: plan")
			nodetest.WantEqual(t, "the link that only the copy revoked works", serves(t, restored, link), true)
		}
		f.Backup()
		f.Node = f.RestoreWith(restore.Options{JournalFromBackup: true})
		f.ann().WantDrive("linked: linked", "plan: plan")
		f.wantServed(true, link)
	}
}

func TestReceiptAfterRestoreNamesTheDeleter(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	plan := f.ann().Save("", "plan", "plan")
	f.Backup()
	f.ann().DeleteAndPurge(plan.ID)
	exported, _ := f.Journals()
	deletion := nodetest.ReadLedger(t, f.Restore(exported),
		func(tx *replication.Tx) (filerecords.Deletion, error) {
			return filerecords.LoadDeletion(tx, authz.FileID(plan.ID))
		})
	if deletion.By != "its owner" {
		t.Errorf("deleted by %q", deletion.By)
	}
}

func TestUndoneNodeRemovalFailsCheck(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	invite := must.Value[api.InviteResponse](t)(f.Node.Admin().Invite(t.Context(), api.InviteRequest{Site: "paris"}))
	other := nodetest.Config(t)
	other.Name = "paris"
	must.Value[node.Config](t)(node.Join(t.Context(), other, invite.Ticket)) // it never starts, so it gets no vote
	f.Backup()
	remove := func() {
		must.Value[api.Removal](t)(f.Node.Admin().Remove(t.Context(), api.RemoveRequest{Node: other.Name, Force: true}))
		nodetest.Eventually(t, "the removal", func() bool { return len(f.Node.Cluster.Members.All()) == 1 })
	}
	snapshot := f.Snapshot()
	remove()
	f.AddGeneration()

	f.rollBackAndOpen(snapshot)
	f.wantLevel("rollback nodes", api.Failure)
	remove()
	f.wantLevel("rollback nodes", "")
	f.wantLevel("rollback keys", "")
}
