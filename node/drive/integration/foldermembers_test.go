package integration

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// Each member of a shared folder has a right, which the API calls May: "read", "write" or "manage". Setting it to
// "none" removes the member.

func wantStatus(t *testing.T, what string, err error, status int) {
	t.Helper()
	if driveapi.Status(err) != status {
		t.Errorf("%s: status %d (%v), want %d", what, driveapi.Status(err), err, status)
	}
}

// Bob links to a file in a shared folder and is then removed from it. His link keeps serving the version that he sent.
func TestFormerMembersLinksServeNoNewVersions(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, _ := nodetest.AddUser(t, n, "ann")
	_, bob := nodetest.AddUser(t, n, "bob")
	folder := nodetest.NewTeamFolder(t, ann, "bob@example.org", "read")
	plan := nodetest.StoreText(t, ann, folder.ID, "plan.txt", "", "as sent")
	link := must.Value[api.ShareResponse](t)(n.Admin().Share(t.Context(), api.ShareRequest{
		Account: string(bob),
		File:    plan.ID,
		Terms:   api.Terms{Newest: true},
	})).Links[0].Link

	nodetest.SetMember(t, ann, folder.ID, "bob@example.org", "none")
	nodetest.StoreText(t, ann, folder.ID, "plan.txt", plan.CID, "written after bob left")
	if got := nodetest.FetchLink(t, link); got != "as sent" {
		t.Errorf("bob's link gives %q", got)
	}

	// Only a manager of this folder can list and revoke the link.
	var listed api.FolderLinks
	list := driveapi.Request{Method: http.MethodGet, Path: "shared/" + folder.ID + "/links"}
	err := ann.Call(t.Context(), list, nil, &listed)
	if err != nil || len(listed.Links) != 1 || listed.Links[0].Sender != "bob@example.org" ||
		listed.Links[0].Path != "plan.txt" {
		t.Fatalf("got %+v, %v; want Bob's link to plan.txt", listed, err)
	}

	revoke := func(d *driveapi.Client, folder string) error {
		path := "shared/" + folder + "/links/" + listed.Links[0].Link
		return d.Call(t.Context(), driveapi.Request{Method: http.MethodDelete, Path: path}, nil, &api.RevokeResponse{})
	}
	carol, _ := nodetest.AddUser(t, n, "carol")
	nodetest.SetMember(t, ann, folder.ID, "carol@example.org", "write")
	if err := carol.Call(t.Context(), list, nil, &listed); err != nil || len(listed.Links) != 1 {
		t.Fatalf("a writer lists %+v, %v; want Bob's link", listed, err)
	}
	wantStatus(t, "a writer revokes the link", revoke(carol, folder.ID), http.StatusForbidden)
	wantStatus(t, "the manager of another folder revokes the link", revoke(carol, nodetest.NewTeamFolder(t, carol).ID),
		http.StatusNotFound)
	if err := revoke(ann, folder.ID); err != nil || !strings.HasPrefix(nodetest.FetchLink(t, link), "403") {
		t.Errorf("the revoked link gives %q: %v", nodetest.FetchLink(t, link), err)
	}
}

// rightOf returns a user's right in their only shared folder.
func rightOf(t *testing.T, d *driveapi.Client) string {
	t.Helper()
	folders := must.Value[api.MyShared](t)(d.Shared(t.Context())).Folders
	if len(folders) == 0 {
		return "none"
	}
	return folders[0].Permission
}

func TestReaderIsNotPromotedWhenManagerLeaves(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, _ := nodetest.AddUser(t, n, "ann")
	bob, _ := nodetest.AddUser(t, n, "bob")
	folder := nodetest.NewTeamFolder(t, ann, "bob@example.org", "read", "ann@example.org", "read")
	if got := rightOf(t, ann); got != "manage" {
		t.Errorf("the creator's right is %s, want manage even though she listed herself as a reader", got)
	}
	if _, status := nodetest.TrySetMember(t, ann, folder.ID, "bbo@example.org", "none"); status != http.StatusNotFound {
		t.Errorf("removing an address that is not a member: %d", status)
	}
	nodetest.SetMember(t, ann, folder.ID, "ann@example.org", "none")
	if got := rightOf(t, bob); got != "read" {
		t.Errorf("the manager has left, and a reader may %s", got)
	}
}

func TestLargeGroupGainsAndLosesFolder(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, _ := nodetest.AddUser(t, n, "ann")
	group := api.GroupRequest{Name: "Staff"}
	var staff []*driveapi.Client
	for i := range 60 {
		d, id := nodetest.AddUser(t, n, fmt.Sprint("person", i))
		staff = append(staff, d)
		group.Add = append(group.Add, string(id))
	}
	must.Value[api.GroupStatus](t)(n.Admin().ChangeGroup(t.Context(), group))

	folder := nodetest.NewTeamFolder(t, ann)
	for _, want := range []string{"manage", "none"} {
		nodetest.SetMember(t, ann, folder.ID, "staff", want)
		for i, d := range staff {
			if got := rightOf(t, d); got != want {
				t.Fatalf("person %d may %s, want %s", i, got, want)
			}
		}
	}
}

// A new member's change feed starts at the commit that added them, regardless of timestamps. The folder is marked as
// new until they have seen it.
func TestChangeFeedStartsWhenMemberIsAdded(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	ctx := t.Context()
	ann, _ := nodetest.AddUser(t, n, "ann")
	bob, _ := nodetest.AddUser(t, n, "bob")
	since := must.Value[api.DriveChanges](t)(bob.Changes(ctx, "", 0)).Cursor
	folder := nodetest.NewTeamFolder(t, ann)
	advance(time.Minute)
	nodetest.StoreText(t, ann, folder.ID, "before", "", "1")
	nodetest.SetMember(t, ann, folder.ID, "bob@example.org", "read")
	// With the clock set back, the later change gets the earlier timestamp.
	advance(-time.Minute)
	nodetest.StoreText(t, ann, folder.ID, "after", "", "2")

	changes := must.Value[api.DriveChanges](t)(bob.Changes(ctx, since, 0)).Changes
	if len(changes) != 2 || changes[0].Name != "Team" || changes[1].Name != "after" {
		t.Errorf(`Bob's changes = %+v, want "Team" and "after"`, changes)
	}

	for _, want := range []bool{true, false} {
		if got := must.Value[api.MyShared](t)(bob.Shared(ctx)).Folders[0].New; got != want {
			t.Errorf("new: %v, want %v", got, want)
		}
		if err := nodetest.Do(t, bob, api.Action{ID: folder.ID, Seen: true}); err != nil {
			t.Fatal(err)
		}
	}
}
