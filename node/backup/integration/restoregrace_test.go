package integration

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

func (f rollbackFixture) wantVersions(id string, want int) {
	f.T.Helper()
	got := nodetest.ReadLedger(f.T, f.Node, func(tx *replication.Tx) (count int, _ error) {
		for range filerecords.Versions(tx, authz.FileID(id)) {
			count++
		}
		return count, nil
	})
	if got != want {
		f.T.Errorf("the file has %d versions, want %d", got, want)
	}
}

func (f rollbackFixture) wantSharedFolders(want int) {
	f.T.Helper()
	if all := must.Value[api.SharedFoldersResponse](f.T)(f.Node.Admin().AllShared(f.T.Context())); len(all.Folders) != want {
		f.T.Errorf("got the shared folders %+v, want %d", all.Folders, want)
	}
}

// A restore undoes the steps with which users had saved something from automatic deletion. They need time to repeat them.
func TestRestoredDriveLosesNothingByAgeFor30Days(t *testing.T) {
	t.Parallel()
	restoreBackup := func(f rollbackFixture, _ vfs.FS) { f.Node = f.RestoreWith(restore.Options{JournalFromBackup: true}) }
	for name, goBack := range map[string]func(rollbackFixture, vfs.FS){
		"restore":  restoreBackup,
		"rollback": rollbackFixture.rollBackAndOpen,
		"restore, clock ahead": func(f rollbackFixture, _ vfs.FS) {
			f.SlowRestores = true
			f.WithClockError(10*clockYear, func() { restoreBackup(f, nil) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newRollbackFixture(t)
			saveVersions := func(name string) (id string) {
				now := f.Node.Now()
				f.Advance(now.Truncate(time.Hour).Add(61 * time.Minute).Sub(now))
				for i := range 4 { // within one hour, so that pruning keeps only the first and the last
					id = f.ann().Save("", name, fmt.Sprint(name, i)).ID
				}
				return id
			}
			plan, team := f.ann().Save("", "plan", "plan"), f.ann().NewSharedFolder("Team")
			f.ann().Apply(api.DriveStep{Delete: plan.ID})
			nodetest.TrySetMember(t, f.ann().Client, team.ID, f.owner.Address, "none")
			f.Advance(29 * clockDay)
			offer := saveVersions("offer")
			f.Backup()
			snapshot := f.Snapshot()

			f.ann().Apply(api.DriveStep{Undelete: plan.ID})
			must.OK(t, f.Node.Folders.NameVersion(t.Context(), f.ann().Caller(), offer, 2, "as agreed"))
			f.Backup()
			f.Generation = 1
			goBack(f, snapshot)

			report := saveVersions("report")
			f.Advance(29 * clockDay)
			f.wantAfterMaintenance("offer", "plan (trash)", "report")
			f.wantSharedFolders(1)
			f.wantVersions(offer, 4)
			f.wantVersions(report, 2)

			f.Advance(3 * clockDay)
			f.wantAfterMaintenance("offer", "report")
			f.wantSharedFolders(0)
			f.wantVersions(offer, 2)
		})
	}
}
