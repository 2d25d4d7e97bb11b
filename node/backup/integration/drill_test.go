package integration

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// A trial runs with its original's config, on the same machine.
func TestTrialHasNoEffectOutsideItself(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	link, plan := f.link("linked"), f.ann().Save("", "plan", "plan")
	must.OK(t, f.Node.Admin().AddMailbox(t.Context(), nodetest.MailboxAt(f.owner.Address, f.StartMailServer().Addr)))
	f.Backup()
	keys := must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), f.Node.Admin())).Keys
	must.OK(t, f.Node.Close())
	outside := func() string {
		target := vfs.NewMem()
		nodetest.CopyDir(t, f.BackupFS, target, "/backup")
		return target.String() + string(must.Value[[]byte](t)(os.ReadFile(f.JournalFile)))
	}
	before := outside()

	c := f.Config()
	c.Dir = "/trial"
	c.TestHooks.FS = f.BackupFS
	options := restore.Options{FS: f.BackupFS, From: "/backup", Keys: keys, JournalFromBackup: true, Trial: true}
	must.Value[restore.Result](t)(node.Restore(t.Context(), c, options))
	c.Backup.Dir = "/backup"
	c.Backup.Journal = f.JournalFile
	c.Store.S3URL = "s3://production/packs"
	c.Store.S3Endpoint = "http://127.0.0.1:9"
	c.TestHooks.Dial = func(_ context.Context, _, addr string) (net.Conn, error) {
		t.Errorf("the trial dialled %s", addr)
		return nil, errors.ErrUnsupported
	}
	f.Node = nodetest.Start(t, c)
	f.wantServed(true, link)
	f.revoke(link)
	f.ann().DeleteAndPurge(plan.ID)
	f.wantLevel("trial", api.Warning)

	_, inviteErr := f.Node.Admin().Invite(t.Context(), api.InviteRequest{Site: "paris"})
	_, hops, err := f.Node.Mailboxes.Servers(1)
	must.OK(t, err)
	refusals := []error{inviteErr, f.backUpTo("/backup")}
	for _, probe := range hops {
		refusals = append(refusals, probe(t.Context()))
	}
	if err := errors.Join(refusals...); err == nil || strings.Count(err.Error(), "trial restore") != 3 {
		t.Errorf("a ticket, a backup and mail are refused with: %v", err)
	}
	if f.Node.Schedule.Plan().Dir != "" || f.Node.Blobs.Mover.Load() != nil {
		t.Error("the trial has its original's schedule or bucket")
	}
	must.OK(t, f.Node.Close())
	nodetest.WantEqual(t, "the target and the journal", outside(), before)
}

func TestOriginalTakesTargetBackFromDrillWithoutFlag(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	kept, revoked, plan := f.link("kept"), f.link("revoked"), f.ann().Save("", "plan", "plan")
	f.Backup()
	for range 2 {
		original := f.Node
		f.Advance(time.Minute)
		f.Node = f.RestoreWith(restore.Options{JournalFromBackup: true})
		f.revoke(kept)
		f.ann().DeleteAndPurge(plan.ID)
		must.Value[api.KeysRotated](t)(f.Node.Admin().RotateKeys(t.Context()))
		f.AddGeneration()
		drill := f.Node

		f.Node = original
		f.Restart(func() {})
		f.wantServed(true, kept)
		f.revoke(revoked)
		if err := f.backUpTo("/backup"); !strings.Contains(errhint.Of(err), "valise backup --start-over") {
			t.Fatalf("got %v, want the remedy", err)
		}
		options := backup.Options{FS: f.BackupFS, Dir: "/backup", StartOver: true}
		newest := must.Value[api.BackupDone](t)(f.Node.Backup(t.Context(), options)).State
		options.StartOver = false
		if _, err := drill.Backup(t.Context(), options); err == nil {
			t.Error("the drill can still back up")
		}

		for _, f.Generation = range []uint64{f.Generation, newest} {
			restored := f.RestoreWith(restore.Options{JournalFromBackup: true})
			f.owner.On(restored).WantDrive("kept: kept", "plan: plan", "revoked: revoked")
			if !serves(t, restored, kept) || serves(t, restored, revoked) {
				t.Errorf("generation %d does not have exactly the original's revocations", f.Generation)
			}
			must.OK(t, restored.Close())
		}
	}
}

func TestReclaimingCoversAllTargetsOfADrill(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	link, original := f.link("linked"), f.Node
	must.OK(t, f.backUpTo("/other"))
	f.Backup()
	f.Advance(time.Minute)
	f.Node = f.RestoreWith(restore.Options{JournalFromBackup: true})
	f.revoke(link)
	must.OK(t, f.backUpTo("/other"))
	f.AddGeneration()

	f.Node = original
	must.Value[api.BackupDone](t)(f.Node.Backup(t.Context(), backup.Options{FS: f.BackupFS, Dir: "/other", StartOver: true}))
	f.AddGeneration()
	f.Node = f.RestoreWith(restore.Options{JournalFromBackup: true})
	f.wantServed(true, link)
}

func TestScheduleResumesOnceTheTargetIsTakenBack(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	f.schedule()
	f.awaitJournal()
	original := f.Node
	f.Advance(time.Minute)
	f.Node = f.RestoreWith(restore.Options{JournalFromBackup: true})
	f.AddGeneration()
	must.OK(t, f.Node.Close())

	f.Node = original
	f.Advance(f.Node.Schedule.Plan().Every)
	nodetest.Eventually(t, "the scheduled backup to fail", func() bool { return f.Node.Schedule.Failure() != nil })
	must.Value[api.BackupDone](t)(f.Node.Backup(t.Context(), backup.Options{FS: f.BackupFS, Dir: "/backup", StartOver: true}))
	f.Advance(time.Minute)
	nodetest.Eventually(t, "the failure to end", func() bool { return f.Node.Schedule.Failure() == nil })
	f.awaitJournal()
}
