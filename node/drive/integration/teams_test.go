package integration

import (
	"net/http"
	"slices"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

func wantInTrash(t *testing.T, e nodetest.Employee, folder string, want ...string) {
	t.Helper()
	var got []string
	for entry, err := range e.Trash(t.Context(), folder) {
		must.OK(t, err)
		got = append(got, entry.Name)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("the trash of %s has %q, want %q", e.Address, got, want)
	}
}

func TestManagerDeletesAnotherTeamsVersionUnread(t *testing.T) {
	t.Parallel()
	n, ctx := nodetest.New(t), t.Context()
	ann, bob, eve := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob"), nodetest.NewEmployee(t, n, "eve")
	team := bob.NewSharedFolder("Team", ann.Address, "write", eve.Address, "write")
	file := ann.Save("", "offer.txt", "a draft").ID
	ann.Save("", "offer.txt", "final")
	ann.Apply(api.DriveStep{Move: file, In: team.ID})

	for user, want := range map[nodetest.Employee][]api.HiddenVersion{ann: nil, eve: nil, bob: {{Version: 1, Size: 7}}} {
		if got := must.Value[api.FileVersions](t)(user.Versions(ctx, file)).Hidden; !slices.Equal(got, want) {
			t.Errorf("hidden from %s: %v, want %v", user.Address, got, want)
		}
	}
	_, err := bob.Restore(ctx, file, 1)
	wantStatus(t, "the manager restores it", err, http.StatusNotFound)
	wantStatus(t, "an editor deletes it", eve.DeleteVersion(ctx, file, 1), http.StatusForbidden)
	must.OK(t, bob.DeleteVersion(ctx, file, 1))
	nodetest.WantEqual(t, "versions", len(must.Value[api.FileVersions](t)(ann.Versions(ctx, file)).Versions), 1)
}

// Release 0.5.0 moved a file to another drive by copying and deleting it, and did not record who deleted.
func TestUpgradeHidesOnlyTheOriginalsOfOldMoves(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, bob, eve := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob"), nodetest.NewEmployee(t, n, "eve")
	team := ann.NewSharedFolder("Team", bob.Address, "write", eve.Address, "write")
	board := ann.NewSharedFolder("Board")
	deleteAsOldRelease := func(id string) {
		nodetest.WriteLedger(t, n, func(tx *replication.Tx) error {
			_, err := filerecords.Trash(tx, authz.AccountID(team.ID), authz.FileID(id), drivetree.Actor{At: n.Cluster.Now()})
			return err
		})
	}
	saveWithCopy := func(by nodetest.Employee, name, to string) string {
		id := ann.Save(team.ID, name, "content of "+name).ID
		by.Apply(api.DriveStep{Copy: id, In: to})
		return id
	}

	deleteAsOldRelease(saveWithCopy(ann, "moved by the manager", board.ID))
	deleteAsOldRelease(saveWithCopy(eve, "taken by an editor", api.DriveTop))
	deleteAsOldRelease(ann.Save(team.ID, "deleted", "deleted").ID)
	ann.Apply(api.DriveStep{Delete: saveWithCopy(ann, "copied and deleted since", board.ID)})

	nodetest.RepeatMigrations(t, n)
	must.OK(t, n.Folders.Maintain(t.Context()))
	wantInTrash(t, bob, team.ID, "copied and deleted since", "deleted", "taken by an editor")
	wantInTrash(t, ann, team.ID, "copied and deleted since", "deleted", "moved by the manager", "taken by an editor")
}

func TestOldCursorShowsNothingFromARestriction(t *testing.T) {
	t.Parallel()
	d := newDepartment(t, nodetest.New(t))
	changes := func(e nodetest.Employee, cursor string) api.DriveChanges {
		return must.Value[api.DriveChanges](t)(e.Changes(t.Context(), cursor, 0))
	}
	d.share(true, d.cat)
	ofBob, ofCat := changes(d.bob, "").Cursor, changes(d.cat, "").Cursor
	file := d.ann.Save(d.salaries, "dismissal of Bob.txt", "draft").ID
	d.ann.Apply(api.DriveStep{Move: file, Name: "plan.txt"})
	d.share(false)

	got := changes(d.bob, ofBob)
	if got.Anew == "" || len(got.Changes) > 0 {
		t.Errorf("Bob got %+v, want to list the drive again", got)
	}
	nodetest.WantEqual(t, "a member must list it again", changes(d.cat, ofCat).Anew, "")
	d.ann.Save(d.salaries, "plan.txt", "final")
	nodetest.WantEqual(t, "Bob's next changes", len(changes(d.bob, got.Cursor).Changes), 1)
}

func TestChoosingTheLatestAgainKeepsWhatALinkHasOffered(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	file := ann.Save("", "offer.txt", "first").ID
	link := must.Value[api.ShareResponse](t)(n.Admin().Share(t.Context(), api.ShareRequest{Account: ann.Address, File: file})).Links[0]
	ann.Save("", "offer.txt", "second")
	ann.Save("", "offer.txt", "third")

	must.Value[api.PutDone](t)(ann.UpdateMessage(t.Context(), file, link.ID, "", driveapi.LinkVersion{Live: true}))
	must.Value[api.DriveEntry](t)(ann.Restore(t.Context(), file, 2))
	nodetest.WantServed(t, link.Link, "second")
}

func TestPreviewOfASaveOmitsTheLinksThatItPins(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, bob := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob")
	file := ann.Save("", "offer.txt", "first").ID
	ann.NewLink(file, api.Terms{})
	ann.ShareFile(file, bob, "write")

	wantPreview(ann, api.AccessAction{ID: file, Upload: true}, "+link offer.txt")
	wantPreview(bob, api.AccessAction{ID: file, Upload: true})
}
