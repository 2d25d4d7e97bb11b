package integration

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/storage/blobs"
)

func awaitChanges(t *testing.T, n *nodetest.Node) {
	t.Helper()
	nodetest.Eventually(t, "the backup to catch up", func() bool {
		status := n.Backups.ChangesStatus()
		return status.IsOn && status.Lag == 0
	})
}

func newContinuousFixture(t *testing.T) rollbackFixture {
	f := newRollbackFixture(t)
	f.schedule()
	awaitChanges(t, f.Node)
	return f
}

func (f rollbackFixture) changeSets() []string {
	names, _ := f.BackupFS.List("/backup/changes")
	slices.Sort(names)
	return names
}

func contentAt(t *testing.T, n *nodetest.Node, link string) string {
	u := must.Value[*url.URL](t)(url.Parse(link))
	u.Host = must.Value[api.Status](t)(n.Admin().Status(t.Context())).Faces.Files
	return nodetest.FetchLink(t, u.String())
}

func TestRestoreIncludesTheChangesUnlessAGenerationIsSelected(t *testing.T) {
	t.Parallel()
	f := newContinuousFixture(t)
	kept, revoked := f.link("kept"), f.link("revoked")
	f.revoke(revoked)
	f.awaitJournal()
	awaitChanges(t, f.Node)
	keys := must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), f.Node.Admin())).Keys
	must.OK(t, f.Node.Close())

	restored := f.RestoreWith(restore.Options{Keys: keys, JournalFromBackup: true})
	nodetest.WantEqual(t, "a later link", contentAt(t, restored, kept), "kept")
	nodetest.WantEqual(t, "a revoked link", serves(t, restored, revoked), false)
	restored = f.RestoreWith(restore.Options{Keys: keys, JournalFromBackup: true, RevocationsOnly: true})
	nodetest.WantEqual(t, "after an attack", serves(t, restored, kept), false)
	f.Generation = 1
	restored = f.RestoreWith(restore.Options{Keys: keys, JournalFromBackup: true})
	nodetest.WantEqual(t, "from a selected generation", serves(t, restored, kept), false)

	_, read, err := node.RunRestoreTest(t.Context(), t.TempDir()+"/test", restore.Options{FS: f.BackupFS, From: "/backup", Keys: keys})
	must.OK(t, err)
	nodetest.WantEqual(t, "the files that a restore test reads", read.Files, 2)
}

func TestChangesFromBeforeARestartAreBackedUp(t *testing.T) {
	t.Parallel()
	f := newContinuousFixture(t)
	deleted := f.ann().Save("", "deleted", "text")
	awaitChanges(t, f.Node)
	f.Restart(func() { f.Node.Config.Backup.Dir = "" })
	link := f.link("later")
	f.ann().DeleteAndPurge(deleted.ID)
	f.schedule()
	awaitChanges(t, f.Node)

	restored := f.RestoreWith(restore.Options{Lost: true})
	nodetest.WantEqual(t, "the link", contentAt(t, restored, link), "later")
	f.owner.On(restored).WantDrive("later: later")
}

func TestOutdatedKeysRestoreTheChangesUntilTheRotation(t *testing.T) {
	t.Parallel()
	f := newContinuousFixture(t)
	keys := nodetest.ExportKeysWithoutIdentity(t, f.Node)
	before := f.link("before")
	awaitChanges(t, f.Node)
	_, err := f.Node.Admin().RotateKeys(t.Context())
	must.OK(t, err)
	f.link("after")
	awaitChanges(t, f.Node)

	// The revocations after the rotation are unreadable, so the journal must not pass for complete.
	f.revoke(f.link("revoked"))
	f.awaitJournal()
	_, err = node.Restore(t.Context(), f.Config(), restore.Options{FS: f.BackupFS, From: "/backup", Keys: keys, JournalFromBackup: true})
	if !strings.Contains(fmt.Sprint(err), "newer key") {
		t.Errorf("with the journal: %v", err)
	}

	c := f.Config()
	result, err := node.Restore(t.Context(), c, restore.Options{FS: f.BackupFS, From: "/backup", Keys: keys, Lost: true})
	must.OK(t, err)
	if !strings.Contains(fmt.Sprint(result.SkippedChanges), "exported before") {
		t.Errorf("the reason for skipping changes is %v", result.SkippedChanges)
	}
	nodetest.WantEqual(t, "the earlier link", contentAt(t, nodetest.Start(t, c), before), "before")
}

func TestReceiptListsTheChangesUntilTheyArePruned(t *testing.T) {
	t.Parallel()
	f := newContinuousFixture(t)
	f.Advance(2 * time.Second)
	file := f.ann().Save("", "secret", "text")
	awaitChanges(t, f.Node)
	f.ann().DeleteAndPurge(file.ID)
	listed := func() []api.ReceiptBackup {
		return must.Value[api.ReceiptResponse](t)(f.Node.Admin().Receipt(t.Context(), api.ReceiptRequest{File: file.ID})).Receipt.Backups
	}
	if got := listed(); len(got) != 1 || !got[0].Changes {
		t.Errorf("before the next backup, the receipt lists %+v", got)
	}

	awaitChanges(t, f.Node)
	earlier := f.changeSets()
	nodetest.Eventually(t, "a backup after the deletion has finished", func() bool { return f.backUpTo("/backup") == nil && len(listed()) == 0 })
	if slices.Contains(f.changeSets(), earlier[0]) {
		t.Errorf("%s was not pruned", earlier[0])
	}
}

func TestHousekeepingWritesNoChangeSet(t *testing.T) {
	t.Parallel()
	f := newContinuousFixture(t)
	link := f.link("a")
	awaitChanges(t, f.Node)
	must.OK(t, f.backUpTo("/backup"))
	awaitChanges(t, f.Node)
	before := f.changeSets()

	f.wantServed(true, link)
	f.Node.Cluster.FlushAuditLogs(t.Context(), f.Node.Cluster.Members.All()...)
	f.Node.Folders.Maintain(t.Context())
	awaitChanges(t, f.Node)
	nodetest.WantEqual(t, "the change sets", fmt.Sprint(f.changeSets()), fmt.Sprint(before))
}

func TestAbsentTargetCatchesUp(t *testing.T) {
	t.Parallel()
	f := newContinuousFixture(t)
	must.OK(t, f.BackupFS.Rename("/backup", "/unmounted"))
	file := f.ann().Save("", "a", "text")
	nodetest.Eventually(t, "the failure to be noticed", func() bool {
		status := f.Node.Backups.ChangesStatus()
		_, journalErr := f.Node.Schedule.JournalStatus()
		return (status.Failure != nil || journalErr != nil) && status.Lag > time.Second
	})
	_, err := f.BackupFS.Stat("/backup")
	nodetest.WantEqual(t, "something was written to the mount point", err == nil, false)

	must.OK(t, f.BackupFS.Rename("/unmounted", "/backup"))
	awaitChanges(t, f.Node)
	nodetest.WantEqual(t, "the file is restored", f.owner.On(f.RestoreWith(restore.Options{Lost: true})).CanOpen(file.ID), true)
}

func TestLostNodeKeepsItsLinks(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			c, disk := nodetest.Config(t), vfs.NewCrashableMem()
			c.TestHooks.FS = disk
			c.Backup.Dir = "/backup"
			must.OK(t, disk.MkdirAll("/backup", 0o700))
			root := must.Value[vfs.File](t)(disk.OpenDir("/"))
			must.OK(t, root.Sync())
			must.OK(t, root.Close())
			loseNodeWhileSending(t, c, seed, func() restore.Options {
				return restore.Options{FS: disk.CrashClone(vfs.CrashCloneCfg{})}
			})
		})
	}
}

// loseNodeWhileSending sends mail and makes backups without pause. At a random moment, cutOff must return the target as it is.
// The restore must then have every message that was older than the lag that the node had reported.
func loseNodeWhileSending(t *testing.T, c node.Config, seed uint64, cutOff func() restore.Options) {
	n := nodetest.InitAndStart(t, c)
	ann := nodetest.NewEmployee(t, n, "ann")
	keys := must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), n.Admin())).Keys
	awaitChanges(t, n)

	stop := make(chan struct{})
	var work sync.WaitGroup
	repeat := func(pause time.Duration, fn func()) {
		work.Go(func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(pause):
					fn()
				}
			}
		})
	}
	var links []string
	var acknowledged []time.Time
	repeat(5*time.Millisecond, func() {
		links = append(links, ann.Send(ann.PrepareMail(fmt.Sprint(len(links), ".txt"), fmt.Sprint("message ", len(links)))))
		acknowledged = append(acknowledged, time.Now())
	})
	repeat(600*time.Millisecond, func() { _, _ = n.Backup(t.Context(), backup.Options{FS: c.TestHooks.FS, Dir: c.Backup.Dir}) })

	var savedUntil time.Time
	enough := time.Now().Add(time.Duration(500+rand.New(rand.NewPCG(seed, 0)).IntN(1500)) * time.Millisecond)
	nodetest.Eventually(t, "the backup to advance", func() bool {
		now := time.Now()
		savedUntil = now.Add(-n.Backups.ChangesStatus().Lag)
		return savedUntil.After(enough)
	})
	options := cutOff()
	lag := time.Since(savedUntil)
	close(stop)
	work.Wait()
	n.Cluster.Lifecycle.Abandon()
	must.OK(t, n.Close())

	options.From, options.Keys, options.JournalFromBackup = c.Backup.Dir, keys, true
	c = nodetest.Config(t)
	result := must.Value[restore.Result](t)(node.Restore(t.Context(), c, options))
	must.OK(t, result.SkippedChanges)
	restored := nodetest.Start(t, c)
	saved, _ := slices.BinarySearchFunc(acknowledged, savedUntil, time.Time.Compare)
	for i, link := range links[:saved] {
		nodetest.WantEqual(t, "a link", contentAt(t, restored, link), fmt.Sprint("message ", i))
	}
	if saved == 0 || lag > backup.MaxLag {
		t.Errorf("%d of %d messages were saved, with a lag of %s", saved, len(links), lag)
	}
}

func TestOtherNodeWaitsUntilItsFileIsBackedUp(t *testing.T) {
	t.Parallel()
	berlin, paris, _ := nodetest.StartPair(t, func(c *node.Config) {
		c.Backup.Dir = "/backup"
		must.OK(t, c.TestHooks.FS.MkdirAll("/backup", 0o700))
	})
	awaitChanges(t, paris)
	nodetest.Eventually(t, "the schedule to be known", func() bool {
		return len(must.Value[api.BackupStatus](t)(backup.Admin{Operator: berlin.Operator()}.BackupStatus(t.Context())).Targets) == 1
	})
	keys := must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), berlin.Admin())).Keys
	ann := nodetest.NewEmployee(t, berlin, "ann")
	sent := ann.PrepareMail("a.txt", "text")
	link := ann.Send(sent)
	must.OK(t, berlin.Backups.AwaitScheduledBackup(t.Context(), blobs.MessageKey(ann.ID, sent.SentMessage.ID), func() {}))

	target := vfs.NewMem()
	paris.Cluster.Lifecycle.Abandon()
	must.OK(t, paris.Close())
	nodetest.CopyDir(t, paris.Config.TestHooks.FS, target, "/backup")
	c := nodetest.Config(t)
	must.Value[restore.Result](t)(node.Restore(t.Context(), c, restore.Options{FS: target, From: "/backup", Keys: keys, Lost: true}))
	nodetest.WantEqual(t, "the link", contentAt(t, nodetest.Start(t, c), link), "text")
}

func TestScheduledBackupIsRepeatedOnceTheTargetIsBack(t *testing.T) {
	t.Parallel()
	f := newContinuousFixture(t)
	must.OK(t, f.BackupFS.Rename("/backup", "/unmounted"))
	f.Advance(25 * time.Hour)
	nodetest.Eventually(t, "a failed backup", func() bool { return f.Node.Schedule.Failure() != nil })
	must.OK(t, f.BackupFS.Rename("/unmounted", "/backup"))
	nodetest.Eventually(t, "the alarm to end", func() bool { return f.Node.Schedule.Failure() == nil })
}

func TestGenerationDoesNotUploadPendingContent(t *testing.T) {
	t.Parallel()
	f := newContinuousFixture(t)
	const size = 200_000
	for i := range 3 {
		content := make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte{byte(i)}).Read(content)
		f.ann().Save("", fmt.Sprint(i), string(content))
		done := must.Value[api.BackupDone](t)(f.Node.Backup(t.Context(), backup.Options{FS: f.BackupFS, Dir: "/backup"}))
		if done.NewBytes >= size {
			t.Errorf("generation %d uploaded %d bytes", done.State, done.NewBytes)
		}
	}
}
