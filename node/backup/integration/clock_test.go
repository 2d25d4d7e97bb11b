package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

const (
	clockDay  = 24 * time.Hour
	clockYear = 365 * clockDay
)

// A dead battery, a mistyped year, and a time server that has gone wrong.
var clockErrors = []time.Duration{-30 * clockYear, -clockYear, 10 * clockYear}

func eachClockError(t *testing.T, test func(t *testing.T, f rollbackFixture, wrong time.Duration)) {
	t.Parallel()
	for _, wrong := range clockErrors {
		t.Run(fmt.Sprint(int(wrong/clockYear), " years"), func(t *testing.T) {
			t.Parallel()
			test(t, newRollbackFixture(t), wrong)
		})
	}
}

func (f rollbackFixture) wantAfterMaintenance(paths ...string) {
	f.T.Helper()
	must.OK(f.T, f.Node.Folders.Maintain(f.T.Context()))
	if got := nodetest.DrivePaths(f.T, f.Node, f.owner.Address); !slices.Equal(got, paths) {
		f.T.Errorf("the drive has %q, want %q", got, paths)
	}
}

func TestWrongClockNeitherShortensNorExtendsRetention(t *testing.T) {
	eachClockError(t, func(t *testing.T, f rollbackFixture, wrong time.Duration) {
		must.Value[api.RetentionStatus](t)(f.Node.Admin().Retention(t.Context(), api.RetentionRequest{Deleted: 90 * clockDay}))
		before, during := f.ann().Save("", "before", "1"), f.ann().Save("", "during", "2")
		wantRetained := func() {
			t.Helper()
			f.wantAfterMaintenance("before (trash)", "during (trash)")
			for _, id := range []string{before.ID, during.ID} {
				if err := f.Node.Folders.Purge(t.Context(), f.ann().Caller(), id); !errors.Is(err, filerecords.ErrHeld) {
					t.Errorf("deleting it by hand: %v", err)
				}
			}
		}
		f.ann().Apply(api.DriveStep{Delete: before.ID})
		f.Advance(10 * clockDay)
		f.WithClockError(wrong, func() {
			f.ann().Apply(api.DriveStep{Delete: during.ID})
			f.wantLevel("clock", api.Warning)
			wantRetained()
		})
		f.wantLevel("clock", api.Good)
		wantRetained()
		f.Advance(79 * clockDay)
		wantRetained()
		f.Advance(2 * clockDay)
		f.wantAfterMaintenance("during (trash)")
		f.Advance(10 * clockDay)
		f.wantAfterMaintenance()
	})
}

func TestOldBackupDistrustsTheClockForADayAndKeepsItsTrash(t *testing.T) {
	t.Parallel()
	f := newRollbackFixture(t)
	f.ann().Apply(api.DriveStep{Delete: f.ann().Save("", "plan", "plan").ID})
	f.Backup()
	keys := must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), f.Node.Admin())).Keys
	must.OK(t, f.Node.Close())
	f.Advance(clockYear)
	f.Node = f.RestoreWith(restore.Options{JournalFromBackup: true, Keys: keys})
	f.Advance(20 * time.Hour)
	f.Restart(func() { f.Advance(10 * time.Hour) })
	if _, err := f.Node.Cluster.VerifiedNow(t.Context()); !errors.Is(err, cluster.ErrClockJumped) {
		t.Errorf("after 20 hours of running time: %v, want the clock on probation", err)
	}
	f.Advance(5 * time.Hour)
	must.Value[time.Time](t)(f.Node.Cluster.VerifiedNow(t.Context()))
	f.Advance(28 * clockDay)
	f.wantAfterMaintenance("plan (trash)")
	f.Advance(clockDay)
	f.wantAfterMaintenance()
}

func TestLinksOutliveRotationsWithWrongClock(t *testing.T) {
	eachClockError(t, func(t *testing.T, f rollbackFixture, wrong time.Duration) {
		links := []string{f.link("before")}
		f.WithClockError(wrong, func() {
			must.Value[api.KeysRotated](t)(f.Node.Admin().RotateKeys(t.Context()))
			links = append(links, f.link("during"))
		})
		must.Value[api.KeysRotated](t)(f.Node.Admin().RotateKeys(t.Context()))
		f.wantServed(true, links...)
	})
}

func TestRewindFollowsTheOrderOfChanges(t *testing.T) {
	eachClockError(t, func(t *testing.T, f rollbackFixture, wrong time.Duration) {
		saveWithWrongClock := func(text string) {
			f.WithClockError(wrong, func() {
				for i := range 8 {
					f.ann().Save("", "plan", fmt.Sprint(text, i))
				}
			})
			f.Advance(3 * time.Hour)
		}
		saveWithWrongClock("early")
		afterEarly := f.Node.Now()
		f.Advance(3 * time.Hour)
		f.ann().Save("", "plan", "good")
		f.Advance(10 * time.Minute)
		afterGood := f.Node.Now()
		f.Advance(3 * time.Hour)
		saveWithWrongClock("encrypted")

		for at, want := range map[time.Time]string{afterGood: "plan: good", afterEarly: "plan: early7"} {
			must.Value[api.RewindResult](t)(f.ann().Rewind(t.Context(), api.DriveTop, at))
			f.ann().WantDrive(want)
		}
	})
}

func TestBackupsAreOrderedByGeneration(t *testing.T) {
	eachClockError(t, func(t *testing.T, f rollbackFixture, wrong time.Duration) {
		var file api.DriveEntry
		f.WithClockError(wrong, func() {
			file = f.ann().Save("", "personal", "personal")
			f.Backup()
		})
		for range 2 {
			if age := f.Node.Now().Sub(nodetest.ReadLedger(t, f.Node, backup.NewestComplete)); age.Abs() > time.Hour {
				t.Errorf("the last backup counts as %s old", age)
			}
			f.Advance(clockDay)
			must.OK(t, f.backUpTo("/other"))
		}
		f.ann().DeleteAndPurge(file.ID)
		listed := nodetest.ReadLedger(t, f.Node, func(tx *replication.Tx) ([]api.ReceiptBackup, error) {
			return backup.MayContain(tx, must.Value[filerecords.Deletion](t)(filerecords.LoadDeletion(tx, authz.FileID(file.ID))), f.Node.Now())
		})
		nodetest.WantEqual(t, "backups on the receipt", len(listed), 3)
	})
}

func TestClusterRestoredWithWrongClockBacksUp(t *testing.T) {
	eachClockError(t, func(t *testing.T, f rollbackFixture, wrong time.Duration) {
		link := f.link("linked")
		f.Backup()
		f.WithClockError(wrong, func() {
			keys := must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), f.Node.Admin())).Keys
			c := f.Config()
			_, err := node.Restore(t.Context(), c, restore.Options{FS: f.BackupFS, From: "/backup", Keys: keys, JournalFromBackup: true})
			if wrong == clockErrors[0] && strings.Contains(errhint.Of(err), "set the clock") {
				return
			}
			must.OK(t, err)
			f.Node = nodetest.Start(t, c)
		})
		f.Backup()
		f.revoke(link)
		f.AddGeneration()
		f.Node = f.RestoreWith(restore.Options{JournalFromBackup: true})
		f.wantServed(false, link)
		f.Backup()
	})
}

func TestWrongClockGivesSuccessorNoEarlierMail(t *testing.T) {
	eachClockError(t, func(t *testing.T, f rollbackFixture, wrong time.Duration) {
		var sent time.Time
		send := func() { sent = f.Node.Now() }
		succeed := func() {
			must.Value[api.AccountAdded](t)(f.Node.Admin().AddAccount(t.Context(), api.AccountRequest{Address: f.owner.Address, Successor: true}))
		}
		nodetest.Offboard(t, f.ann(), nodetest.NewEmployee(t, f.Node, "bob"), "keep")
		if wrong > 0 {
			f.WithClockError(wrong, send)
			succeed()
		} else {
			send()
			f.WithClockError(wrong, succeed)
		}
		for at, want := range map[time.Time]bool{sent: false, f.Node.Now(): true} {
			got := nodetest.ReadLedger(t, f.Node, func(tx *replication.Tx) (bool, error) {
				return authz.SentToCurrentOwner(tx, authz.Address(f.owner.Address), at), nil
			})
			nodetest.WantEqual(t, fmt.Sprint("access to mail from ", at), got, want)
		}
	})
}

func TestWrongClockDisplacesNoGeneration(t *testing.T) {
	eachClockError(t, func(t *testing.T, f rollbackFixture, wrong time.Duration) {
		backUp := func() {
			options := backup.Options{FS: f.BackupFS, Dir: "/backup", Retention: backupformat.Retention{Monthly: 3}}
			must.Value[api.BackupDone](t)(f.Node.Backup(t.Context(), options))
		}
		year, month, _ := f.Node.Now().Date()
		for i := range time.Month(3) {
			f.Advance(time.Date(year, month+1+i, 15, 0, 0, 0, 0, time.UTC).Sub(f.Node.Now()))
			backUp()
		}
		f.WithClockError(wrong, backUp)
		backUp()
		oldest := must.Value[backupformat.Inventory](t)(backupformat.Folder(f.BackupFS, "/backup").Inventory()).Generations[0]
		nodetest.WantEqual(t, "the oldest generation", oldest.State, 1)
	})
}
