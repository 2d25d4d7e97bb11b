package integration

import (
	"errors"
	"io"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/netio/smtpclient"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/mailbox"
)

// restartWithHangingJournal restarts the node, which cannot read the journal in /backup until release is called.
func (f rollbackFixture) restartWithHangingJournal() (release func()) {
	slow := slowJournalFS{f.BackupFS, make(chan struct{})}
	f.Restart(func() { f.Node.Config.TestHooks.FS = slow })
	return func() { close(slow.ready) }
}

func TestOnlyMailWithLinksWaitsForTheScheduledTarget(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	must.OK(t, f.Node.Admin().AddMailbox(t.Context(), nodetest.MailboxAt(f.owner.Address, f.StartMailServer().Addr)))
	f.schedule()
	defer f.restartWithHangingJournal()()

	sender := mailgw.Sender{Account: string(f.owner.ID), Mailbox: f.owner.Address}
	must.Value[smtpclient.NextHop](t)(mailbox.Directory{Mailboxes: f.Node.Mailboxes}.Upstream(t.Context(), sender, ""))
	_, err := f.Node.Publisher.Grant(t.Context(), mailgw.SentMessage{Sender: sender}, nil)
	if !errors.Is(err, mailgw.ErrNoQuorum) {
		t.Errorf("links during the comparison: %v", err)
	}
}

func TestLinksDoNotWaitForATargetWithoutASchedule(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	link := f.link("open")
	f.Backup()
	defer f.restartWithHangingJournal()()
	f.wantServed(true, link)
}

// A pausedFS calls pause before it creates a file.
type pausedFS struct {
	vfs.FS
	pause func()
}

func (fs pausedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	fs.pause()
	return fs.FS.Create(name, category)
}

func TestScheduledBackupWaitsForAManualOne(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	f.schedule()
	first, _ := f.Node.Schedule.LastRun()
	makeDue := sync.OnceFunc(func() {
		f.Advance(f.Node.Schedule.Plan().Every)
		nodetest.Eventually(t, "the scheduled backup to start", func() bool {
			started, _ := f.Node.Schedule.LastRun()
			return started.After(first)
		})
	})
	must.Value[api.BackupDone](t)(f.Node.Backup(t.Context(), backup.Options{FS: pausedFS{vfs.NewMem(), makeDue}, Dir: "/manual"}))

	nodetest.Eventually(t, "the second generation", func() bool {
		must.OK(t, f.Node.Schedule.Failure())
		newest, err := backupformat.Folder(f.BackupFS, "/backup").Find(backupformat.Selector{})
		return err == nil && newest.State > 1
	})
}

func TestFirstBackupToASwappedDiskHasTheJournal(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	f.revoke(f.link("revoked"))
	f.schedule()
	keys := must.Value[backupformat.Keys](t)(backupformat.DecodeKeys(must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), f.Node.Admin())).Keys))

	must.OK(t, f.BackupFS.Rename("/backup", "/first-disk"))
	must.Value[api.BackupDone](t)(f.Node.Backup(t.Context(), backup.Options{FS: f.BackupFS, Dir: "/backup", StartOver: true}))
	must.OK(t, f.BackupFS.Rename("/backup", "/second-disk"))
	stored := must.Value[*backupformat.Journal](t)(backupformat.Folder(f.BackupFS, "/second-disk").Journal(keys))
	must.OK(t, nodetest.JournalLag(f.Node, must.Value[[]byte](t)(io.ReadAll(stored))))
}

func TestOldCopyOfATargetHidesNoDamage(t *testing.T) {
	t.Parallel()
	f := conditionFixture{newRollbackFixture(t)}
	f.link("plan")
	must.OK(t, f.backUpTo("/old"))
	must.Value[bool](t)(vfs.Clone(f.BackupFS, f.BackupFS, "/old", "/backup"))
	f.AddGeneration()
	f.flipBit(f.filesIn("blocks")[1]) // the first file has the metadata
	if err := f.verify(); !errors.Is(err, backupformat.ErrDamaged) {
		t.Fatal(err)
	}
	f.wantDamage("/backup")
	must.OK(t, f.BackupFS.Rename("/backup", "/unmounted"))
	f.wantDamage("/backup")
	must.OK(t, f.BackupFS.Rename("/old", "/backup"))
	f.wantDamage("/backup")
}

func TestLosingTheNodeThatMadeTheBackupsIsReported(t *testing.T) {
	t.Parallel()
	for name, dir := range map[string]string{"scheduled": "/backup", "manual": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			berlin, paris, _ := nodetest.StartPair(t, func(c *node.Config) {
				must.OK(t, c.TestHooks.FS.MkdirAll("/backup", 0o700))
				c.Backup.Dir = dir
			})
			backUp := func(n *nodetest.Node) {
				must.Value[api.BackupDone](t)(n.Backup(t.Context(), backup.Options{FS: vfs.NewMem(), Dir: "/manual"}))
			}
			if dir == "" {
				backUp(paris)
			}
			nodetest.Eventually(t, "a backup", func() bool {
				paris.Schedule.TryNow() // the first attempt may have preceded the join
				return !nodetest.ReadLedger(t, berlin, backup.NewestComplete).IsZero()
			})
			f := rollbackFixture{RestoreFixture: &nodetest.RestoreFixture{T: t, Node: berlin}}
			f.wantLevel("backup schedule", "")

			_, err := berlin.Cluster.Remove(t.Context(), api.RemoveRequest{Node: paris.Cluster.Name, Force: true})
			must.OK(t, err)
			nodetest.Eventually(t, "the removal", func() bool { return len(berlin.Cluster.Members.All()) == 1 })
			f.wantLevel("backup schedule", api.Warning)
			backUp(berlin)
			f.wantLevel("backup schedule", "")
		})
	}
}
