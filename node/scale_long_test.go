//go:build long

package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/httpserver"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/replication"
)

func TestRestoreModelManySeeds(t *testing.T) {
	t.Parallel()
	runRestoreModel(t, slices.Concat(modelOperations, directoryOperations), 1, 12)
}

func TestTenThousandFailedLogins(t *testing.T) {
	t.Parallel()
	checkLoginRateLimit(t, 10_000)
}

func TestTenThousandWrongCodes(t *testing.T) {
	t.Parallel()
	checkCodeRateLimit(t, 10_000)
}

// An event stream may be idle for longer than a request body may take to arrive.
func TestServerSentEventsAfterALongPause(t *testing.T) {
	t.Parallel()
	followEvents(t, httpserver.BodyTimeout+2*time.Second)
}

// The members of a folder can still be changed when it has the maximum number of them.
func TestFolderWithMaximumMembers(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	d := driveOf(t, n, addSender(t, n))
	// With its creator, the folder has 500 members. Half of the addresses have no account yet.
	members := make([]api.FolderMember, 499)
	for i := range members {
		members[i] = api.FolderMember{Address: fmt.Sprintf("member%d@example.org", i), May: "read"}
	}
	for _, m := range members[:250] {
		must[api.AccountAdded](t)(n.Admin().AddAccount(t.Context(), api.AccountRequest{Address: m.Address}))
	}
	team := shareFolder(t, d, api.ShareFolderRequest{Name: "Everybody", Members: members})

	tests := []struct {
		address, right string
		wantMembers    int
	}{
		{"member7@example.org", "write", 500},
		{"member7@example.org", "none", 499},
		{"new@example.org", "read", 500},
		{"member400@example.org", "none", 499},
		{"other@example.org", "read", 500},
	}
	for _, change := range tests {
		got, status := trySetMember(t, d, team.ID, change.address, change.right)
		if status != 0 || len(got.Members) != change.wantMembers {
			t.Errorf("%+v: %d, %d members", change, status, len(got.Members))
		}
	}
}

// After a backup, Ann shares a folder, deletes a part of it, and is deleted herself. A restore repeats all that from
// the revocation journal, although one transaction can neither move nor delete this many files and versions.
func TestRestoreReplaysLargeChanges(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	ann := newEmployee(t, f.n, "ann")
	bob := newEmployee(t, f.n, "bob")
	folder := ann.apply(api.DriveStep{Make: "Team"})
	deleted := ann.apply(api.DriveStep{In: folder.ID, Make: "Deleted"})
	source := ann.save(folder.ID, "versions.txt", "first")
	for i := range 40 {
		ann.save(folder.ID, "versions.txt", fmt.Sprint("version ", i))
	}
	for i := range 60 {
		must[api.BatchResult](t)(f.n.folders.Arrange(t.Context(), ann.caller(), []api.DriveStep{
			{Copy: source.ID, In: folder.ID, Name: fmt.Sprint("kept ", i)},
			{Copy: source.ID, In: deleted.ID, Name: fmt.Sprint("deleted ", i)},
		}))
	}
	f.backup()

	shareFolder(t, ann.Client, api.ShareFolderRequest{
		Folder:  folder.ID,
		Members: []api.FolderMember{{Address: bob.address, May: "write"}},
	})
	eventually(t, "the folder to be shared", func() bool {
		return readLedger(t, f.n, func(tx *replication.Tx) (bool, error) { return len(drivetree.Handovers(tx)) == 0, nil })
	})
	ann.purge(deleted.ID)
	deleteAccountOf(t, ann)

	exported, _ := f.journals()
	n := f.restore(exported)
	if names := listNames(t, bob.on(n).Client, folder.ID); len(names) != 61 {
		t.Errorf("the folder has %d entries, want 61", len(names))
	}
	if versions := must[api.FileVersions](t)(bob.on(n).Versions(t.Context(), source.ID)).Versions; len(versions) != 41 {
		t.Errorf("%d versions, want 41", len(versions))
	}
}

// In this history, a hold is placed on an account after its offboarding, and released on the folder that has its files.
func TestRestoreDoesNotRepeatAReleasedHold(t *testing.T) {
	t.Parallel()
	runRestoreModel(t, modelOperations, 115, 115)
}

// In this history, the replay is interrupted after it has turned a private folder into a shared one.
func TestResumedReplayKeepsFilesInANewlySharedFolder(t *testing.T) {
	t.Parallel()
	runRestoreModel(t, slices.Concat(modelOperations, directoryOperations), 151, 151)
}

// In this history, a file is in the trash at the backup, and is replaced before it is recovered.
func TestRestoredLinkServesTheVersionFromBeforeTheTrash(t *testing.T) {
	t.Parallel()
	runRestoreModel(t, slices.Concat(modelOperations, directoryOperations), 13, 13)
}

// In this history, a link gets its own copy of a file, and the version in the backup is then thinned from the original.
func TestRestoredLinkServesAVersionThinnedFromTheOriginal(t *testing.T) {
	t.Parallel()
	runRestoreModel(t, slices.Concat(modelOperations, directoryOperations), 57, 57)
}
