package integration

import (
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/mailbox/notices"
)

const restoringPage = "This link is paused"

// followRemedy replaces the node as "valise check" advises after a rollback.
func (f rollbackFixture) followRemedy(keys []byte) {
	t := f.T
	t.Helper()
	var advice string
	for _, finding := range must.Value[api.Checked](t)(f.Node.Admin().Check(t.Context())).Findings {
		if finding.Check == "rollback" {
			advice = finding.Mend
		}
	}
	command := regexp.MustCompile(`(run "valise backup /backup".*)?backup restore --from /backup --at (\d+) `).FindStringSubmatch(advice)
	if command == nil {
		t.Fatalf("the advice is %q", advice)
	}
	if command[1] != "" {
		must.OK(t, f.backUpTo("/backup"))
	}
	must.OK(t, f.Node.Close())
	f.Advance(2 * time.Second)
	f.Generation = must.Value[uint64](t)(strconv.ParseUint(command[2], 10, 64))
	f.Node = f.RestoreWith(restore.Options{Keys: keys, JournalFromBackup: true})
	f.Generation = 0
	f.Advance(2 * time.Second)
}

func (f rollbackFixture) awaitNewHistory() {
	nodetest.Eventually(f.T, "a backup of the new history", func() bool {
		newest, err := backupformat.Folder(f.BackupFS, "/backup").Find(backupformat.Selector{})
		return err == nil && !newest.Restored.IsZero()
	})
	f.awaitJournal()
	awaitChanges(f.T, f.Node)
}

func (f rollbackFixture) keys() []byte {
	return must.Value[api.KeysResponse](f.T)(apitest.BackupKeys(f.T.Context(), f.Node.Admin())).Keys
}

func (f rollbackFixture) wantNotices(want int) {
	f.T.Helper()
	due := must.Value[[]notices.Notice](f.T)(f.Node.Links.DueLostLinkNotices(f.T.Context(), f.Node.Cluster.Now()))
	nodetest.WantEqual(f.T, "notices about lost links", len(due), want)
}

func TestRemedyBringsBackTheLinksAndRepeatsNewRevocations(t *testing.T) {
	t.Parallel()
	for _, target := range []string{"scheduled", "manual"} {
		t.Run(target, func(t *testing.T) {
			t.Parallel()
			f := newRollbackFixture(t)
			save := func() { must.OK(t, f.backUpTo("/backup")) }
			if target == "scheduled" {
				f.schedule()
				save = func() { f.awaitJournal(); awaitChanges(t, f.Node) }
			}
			revoked := f.link("revoked")
			save()
			snapshot := f.Snapshot()
			later := sendWithMessageID(f.ann(), "later")
			save()
			f.rollBack(snapshot)
			if target == "manual" {
				openAsLost(t, f.Node)
			}

			wantLinkPage(t, f.Node, restoringPage, later)
			nodetest.WantEqual(t, "lost messages", lostMessageIDs(t, f.Node, f.owner), "")
			f.wantNotices(0)
			f.revoke(revoked)
			since := sendWithMessageID(f.ann(), "since")
			if target == "scheduled" {
				f.awaitNewHistory()
			}

			f.followRemedy(f.keys())
			if target == "manual" { // one segment has both the lost work and the changes since
				nodetest.WantServed(t, linkOn(f.Node, later), closedLink)
				reopenAsOperator(t, f.Node)
			}
			nodetest.WantEqual(t, "the link", contentAt(t, f.Node, later), "later")
			f.wantServed(false, revoked)
			wantLinkPage(t, f.Node, lostPage, since)
			nodetest.WantEqual(t, "lost messages", lostMessageIDs(t, f.Node, f.owner), "<since@client.test>")
			f.wantFinding("")
		})
	}
}

func TestRemedyWorksWhileTheClusterIsClosed(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	f.Backup()
	snapshot := f.Snapshot()
	later := sendWithMessageID(f.ann(), "later")
	f.AddGeneration()
	f.rollBack(snapshot)

	f.followRemedy(f.keys())
	nodetest.WantEqual(t, "the link", contentAt(t, f.Node, later), "later")
}

func TestRollbackThatLostOnlyAnUploadIsDetected(t *testing.T) {
	t.Parallel()
	f := newContinuousFixture(t)
	snapshot := f.Snapshot()
	journal := vfs.NewMem() // a start adds a mark, which a snapshot of a running node would know
	f.Restart(func() {
		nodetest.CopyDir(t, f.BackupFS, snapshot, f.Node.Config.Dir)
		nodetest.CopyDir(t, f.BackupFS, journal, "/backup/journal")
	})
	file := f.ann().Save("", "upload", "text")
	awaitChanges(t, f.Node)
	f.Restart(func() {
		nodetest.CopyDir(t, snapshot, f.BackupFS, f.Node.Config.Dir)
		nodetest.CopyDir(t, journal, f.BackupFS, "/backup/journal")
	})
	awaitRollback(t, f.Node)

	f.followRemedy(f.keys())
	nodetest.WantEqual(t, "the file is back", f.ann().CanOpen(file.ID), true)
}

func TestChangesThatARestoreLeavesOutAreKept(t *testing.T) {
	t.Parallel()
	f := newContinuousFixture(t)
	link := f.link("later")
	awaitChanges(t, f.Node)
	keys := f.keys()
	must.OK(t, f.Node.Close())
	f.Advance(2 * time.Second)

	f.Generation = 1
	f.Node = f.RestoreWith(restore.Options{Keys: keys, JournalFromBackup: true})
	must.OK(t, f.backUpTo("/backup"))
	f.Generation = 2
	nodetest.WantEqual(t, "the link is in a generation", serves(t, f.RestoreWith(restore.Options{Lost: true}), link), true)
}

func TestChangesWithALostKeyAreKeptForTheRemedy(t *testing.T) {
	t.Parallel()
	for _, decision := range []string{"restore", "start over"} {
		t.Run(decision, func(t *testing.T) {
			t.Parallel()
			f := newContinuousFixture(t)
			snapshot := f.Snapshot()
			_, err := f.Node.Admin().RotateKeys(t.Context())
			must.OK(t, err)
			link, keys := f.link("later"), f.keys()
			awaitChanges(t, f.Node)
			f.rollBack(snapshot)
			nodetest.Eventually(t, "the backup to be refused", func() bool { return f.Node.Schedule.Failure() != nil })

			if decision == "restore" {
				f.followRemedy(keys)
				nodetest.WantEqual(t, "the link", contentAt(t, f.Node, link), "later")
				return
			}
			nodetest.Eventually(t, "a backup", func() bool {
				_, err := f.Node.Backup(t.Context(), backup.Options{FS: f.BackupFS, Dir: "/backup", StartOver: true})
				return err == nil
			})
			nodetest.Eventually(t, "the alarm to end", func() bool { return f.Node.Schedule.Failure() == nil })
		})
	}
}
