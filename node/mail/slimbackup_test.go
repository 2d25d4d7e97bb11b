package mail_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/testutil/disktest"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

func exportKeys(t *testing.T, n *nodetest.Node) {
	t.Helper()
	must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), n.Admin()))
}

// startBackedUp starts a single node that can slim in one run.
func startBackedUp(t *testing.T, c node.Config) *nodetest.Node {
	t.Helper()
	c.Backup.Dir = "/backup"
	must.OK(t, c.TestHooks.FS.MkdirAll(c.Backup.Dir, 0o700))
	n := nodetest.InitAndStart(t, c)
	exportKeys(t, n)
	return n
}

func backUpOnce(t *testing.T, n *nodetest.Node) {
	t.Helper()
	must.Value[api.BackupDone](t)(n.Backup(t.Context(), backup.Options{FS: n.Cluster.FS, Dir: "/manual"}))
}

// wantRun checks that a preview and a run agree on whether Ann's message lacks a second copy.
func (o slimOperator) wantRun(want string) {
	o.t.Helper()
	single := 0
	if want == "original" {
		single = 1
	}
	for _, isPreview := range []bool{true, false} {
		must.OK(o.t, o.start(api.SlimRequest{DryRun: isPreview}))
		if run := o.awaitEnd(annAddress); run.Skipped[api.SlimSkipOneCopy] != single || run.Changed != 1-single {
			o.t.Fatalf("want the mailbox to hold %s, got %+v", want, run)
		}
	}
	nodetest.WantEqual(o.t, "the mailbox", o.server.holds(annAddress), want)
}

func TestSingleNodeSlimsOnlyWhatARestorableBackupHas(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	o := newSlimOperator(t, n)
	o.addUser("ann")
	o.setMaster()
	nodetest.ExportKeysWithoutIdentity(t, n)
	backUpOnce(t, n)
	o.wantRun("original") // that backup is too early
	nodetest.WantEqual(t, "findings", o.findings(), "[]")

	must.Value[api.KeysRotated](t)(n.Admin().RotateKeys(t.Context()))
	backUpOnce(t, n)
	o.wantRun("original") // the exported keys do not decrypt this one

	exportKeys(t, n)
	o.wantRun("slimmed")
	nodetest.WantEqual(t, "findings afterwards", o.findings(), "[]")
}

func TestScheduledBackupWithoutExportedKeysIsNoSecondCopy(t *testing.T) {
	t.Parallel()
	c := nodetest.Config(t)
	c.Backup.Dir = "/backup"
	must.OK(t, c.TestHooks.FS.MkdirAll(c.Backup.Dir, 0o700))
	o := newSlimOperator(t, nodetest.InitAndStart(t, c))
	o.addUser("ann")
	o.setMaster()
	o.setSchedule()
	nodetest.WantEqual(t, "skipped by the schedule", o.awaitEnd(annAddress).Skipped[api.SlimSkipOneCopy], 1)
	o.wantRun("original")
	exportKeys(t, o.node)
	o.wantRun("slimmed")
}

func TestSecondReplicaLetsSlimmingRemoveAttachments(t *testing.T) {
	t.Parallel()
	berlin := nodetest.New(t)
	o := newSlimOperator(t, berlin)
	o.addUser("ann")
	o.setMaster()
	o.wantRun("original")
	nodetest.JoinNode(t, berlin, func(*node.Config) {})
	nodetest.Eventually(t, "the second node to store replicas", func() bool { return !o.status(annAddress).Unprotected })
	o.wantRun("slimmed") // which waits for the replica of what the first run has stored
}

func TestSlimmingWaitsForTheScheduledBackup(t *testing.T) {
	t.Parallel()
	c := nodetest.Config(t)
	c.Backup.Dir = "/backup" // which is not mounted yet
	n := nodetest.InitAndStart(t, c)
	exportKeys(t, n)
	o := newSlimOperator(t, n)
	o.addUser("ann")
	o.setMaster()
	original := o.server.holds(annAddress)

	must.OK(t, o.start(api.SlimRequest{}))
	nodetest.Eventually(t, "the run to say that it waits", func() bool { return o.status(annAddress).Run.AwaitsBackup })
	nodetest.WantEqual(t, "the mailbox meanwhile", o.server.holds(annAddress), original)

	must.OK(t, c.TestHooks.FS.MkdirAll("/backup", 0o700))
	n.Schedule.TryNow()
	run := o.awaitEnd(annAddress)
	nodetest.WantEqual(t, "the run", run.State, api.SlimDone)
	nodetest.WantEqual(t, "the mailbox afterwards", o.server.holds(annAddress), "slimmed")
}

// startOnDisk starts a single node on the real file system, with a mailbox to slim. scheduled is its target, if any.
func startOnDisk(t *testing.T, scheduled string) slimOperator {
	t.Helper()
	c := nodetest.Config(t)
	c.TestHooks.FS = vfs.Default
	c.Dir = t.TempDir()
	c.Backup.Dir = scheduled
	o := newSlimOperator(t, nodetest.InitAndStart(t, c))
	exportKeys(t, o.node)
	o.addUser("ann")
	o.setMaster()
	return o
}

func (o slimOperator) wantBackupCheck(level string) {
	o.t.Helper()
	findings := must.Value[api.Checked](o.t)(o.node.Admin().Check(o.t.Context())).Findings
	finding := findings[slices.IndexFunc(findings, func(f api.Finding) bool { return f.Check == "backup" })]
	if finding.Level != level || strings.Contains(finding.What, "file system") != (level == api.Warning) {
		o.t.Errorf("check reports %+v, want the level %q", finding, level)
	}
}

func TestBackupOnTheNodesFileSystemIsNoSecondCopy(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"manual", "scheduled"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			local, elsewhere := t.TempDir(), disktest.OtherTempDir(t)
			o := startOnDisk(t, map[string]string{"scheduled": local}[mode])
			backUp := func(dir string) {
				must.Value[api.BackupDone](t)(o.node.Backup(t.Context(), backup.Options{Dir: dir}))
			}
			backUp(local)
			o.wantRun("original")
			backUp(local)
			o.wantRun("original")
			o.wantBackupCheck(api.Warning)

			backUp(elsewhere)
			backUp(local)
			o.wantRun("slimmed")
			o.wantBackupCheck(api.Good)
		})
	}
}

func TestScheduledBackupOnAnotherFileSystemIsASecondCopy(t *testing.T) {
	t.Parallel()
	startOnDisk(t, disktest.OtherTempDir(t)).wantRun("slimmed")
}
