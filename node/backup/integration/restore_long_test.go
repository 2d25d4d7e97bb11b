//go:build long

package integration

import (
	"fmt"
	"slices"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

//test:norace
func TestRestoreModelManySeeds(t *testing.T) {
	t.Parallel()
	runRestoreModel(t, slices.Concat(modelOperations, directoryOperations), 1, 18)
}

// After a backup, Ann shares a folder, deletes a part of it, and is deleted herself. A restore repeats only the deletion
// of that part, although it needs several transactions. The rest waits in her disabled account until it is handed over.
func TestRestoreAfterLargeChanges(t *testing.T) {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	ann := nodetest.NewEmployee(t, f.Node, "ann")
	bob := nodetest.NewEmployee(t, f.Node, "bob")
	folder := ann.Apply(api.DriveStep{Make: "Team"})
	deleted := ann.Apply(api.DriveStep{In: folder.ID, Make: "Deleted"})
	source := ann.Save(folder.ID, "versions.txt", "first")
	for i := range 40 {
		ann.Save(folder.ID, "versions.txt", fmt.Sprint("version ", i))
	}
	for i := range 60 {
		must.Value[api.BatchResult](t)(f.Node.Folders.Arrange(t.Context(), ann.Caller(), []api.DriveStep{
			{Copy: source.ID, In: folder.ID, Name: fmt.Sprint("kept ", i)},
			{Copy: source.ID, In: deleted.ID, Name: fmt.Sprint("deleted ", i)},
		}))
	}
	f.Backup()

	nodetest.ShareFolder(t, ann.Client, api.ShareFolderRequest{
		Folder:  folder.ID,
		Members: []api.FolderMember{{Address: bob.Address, Permission: "write"}},
	})
	nodetest.Eventually(t, "the folder to be shared", func() bool {
		return nodetest.ReadLedger(t, f.Node,
			func(tx *replication.Tx) (bool, error) { return len(drivetree.Handovers(tx)) == 0, nil })
	})
	ann.DeleteAndPurge(deleted.ID)
	nodetest.DeleteAccountOf(t, ann)

	exported, _ := f.Journals()
	n := f.Restore(exported)
	bob.On(n).WantDrive()
	nodetest.WantEqual(t, "Ann's files", len(nodetest.DrivePaths(t, n, ann.Address)), 61)
	ann.Node = n
	nodetest.Offboard(t, ann, bob.On(n), api.RevokeLinks)
	if names := nodetest.ListNames(t, bob.On(n).Client, folder.ID); len(names) != 61 {
		t.Errorf("the folder has %d entries, want 61", len(names))
	}
	if versions := must.Value[api.FileVersions](t)(bob.On(n).Versions(t.Context(), source.ID)).Versions; len(versions) != 41 {
		t.Errorf("%d versions, want 41", len(versions))
	}
}

//test:model
//test:norace
func TestSavedRestoreHistories(t *testing.T) {
	t.Parallel()
	forSavedHistories(t, "restore", func(t *testing.T, file string) {
		m := newModel(t, allRestoreOperations, 0)
		steps := map[string]func(){"EARLIER BACKUP": m.addGeneration, "BACK UP": m.takeBackup, "RESTORE": m.checkRestores}
		for _, op := range allRestoreOperations {
			steps[op.name] = func() { m.runAndObserve(op) }
		}
		m.replay(file, steps)
	})
}
