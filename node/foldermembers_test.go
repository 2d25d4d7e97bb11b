package node

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
)

// Each member of a shared folder has a right, which the API calls May: "read", "write" or "manage". Setting it to
// "none" removes the member.

// addUser creates an account and returns a logged-in client for it.
func addUser(t *testing.T, n *Node, name string) (*driveapi.Client, authz.AccountID) {
	t.Helper()
	added := must[api.AccountAdded](t)(n.Admin().AddAccount(t.Context(), api.AccountRequest{Address: name + "@example.org"}))
	id := authz.AccountID(added.Account)
	return driveOf(t, n, id), id
}

// newTeamFolder creates the shared folder "Team". members are pairs of an address and a right.
func newTeamFolder(t *testing.T, d *driveapi.Client, members ...string) api.DriveEntry {
	t.Helper()
	r := api.ShareFolderRequest{Name: "Team"}
	for pair := range slices.Chunk(members, 2) {
		r.Members = append(r.Members, api.FolderMember{Address: pair[0], May: pair[1]})
	}
	return shareFolder(t, d, r)
}

// storeText saves a file. baseCID is the version that it replaces, or "" for a new file.
func storeText(t *testing.T, d *driveapi.Client, folder, name, baseCID, text string) api.DriveEntry {
	t.Helper()
	return must[api.DriveEntry](t)(d.Store(t.Context(), folder, name, baseCID, strings.NewReader(text), 0))
}

// applyStep runs a batch update with one step and returns the affected entry.
func applyStep(t *testing.T, d *driveapi.Client, step api.DriveStep) api.DriveEntry {
	t.Helper()
	return must[api.BatchResult](t)(d.BatchUpdate(t.Context(), step)).Entries[0]
}

func setMember(t *testing.T, d *driveapi.Client, folder, address, right string) {
	t.Helper()
	if _, status := trySetMember(t, d, folder, address, right); status != 0 {
		t.Fatalf("setting the right of %s to %q: status %d", address, right, status)
	}
}

func wantStatus(t *testing.T, what string, err error, status int) {
	t.Helper()
	if driveapi.Status(err) != status {
		t.Errorf("%s: status %d (%v), want %d", what, driveapi.Status(err), err, status)
	}
}

// Bob links to a file in a shared folder and is then removed from it. His link keeps serving the version that he sent.
func TestFormerMembersLinksServeNoNewVersions(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	ann, _ := addUser(t, n, "ann")
	_, bob := addUser(t, n, "bob")
	folder := newTeamFolder(t, ann, "bob@example.org", "read")
	plan := storeText(t, ann, folder.ID, "plan.txt", "", "as sent")
	link := must[api.ShareResponse](t)(n.Admin().Share(t.Context(), api.ShareRequest{
		Account: string(bob),
		File:    plan.ID,
		Terms:   api.Terms{Newest: true},
	})).Links[0].Link

	setMember(t, ann, folder.ID, "bob@example.org", "none")
	storeText(t, ann, folder.ID, "plan.txt", plan.CID, "written after bob left")
	if got := fetchLink(t, link); got != "as sent" {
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
	carol, _ := addUser(t, n, "carol")
	setMember(t, ann, folder.ID, "carol@example.org", "write")
	if err := carol.Call(t.Context(), list, nil, &listed); err != nil || len(listed.Links) != 1 {
		t.Fatalf("a writer lists %+v, %v; want Bob's link", listed, err)
	}
	wantStatus(t, "a writer revokes the link", revoke(carol, folder.ID), http.StatusForbidden)
	wantStatus(t, "the manager of another folder revokes the link", revoke(carol, newTeamFolder(t, carol).ID),
		http.StatusNotFound)
	if err := revoke(ann, folder.ID); err != nil || !strings.HasPrefix(fetchLink(t, link), "403") {
		t.Errorf("the revoked link gives %q: %v", fetchLink(t, link), err)
	}
}

// rightOf returns a user's right in their only shared folder.
func rightOf(t *testing.T, d *driveapi.Client) string {
	t.Helper()
	folders := must[api.MyShared](t)(d.Shared(t.Context())).Folders
	if len(folders) == 0 {
		return "none"
	}
	return folders[0].May
}

func TestReaderIsNotPromotedWhenManagerLeaves(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	ann, _ := addUser(t, n, "ann")
	bob, _ := addUser(t, n, "bob")
	folder := newTeamFolder(t, ann, "bob@example.org", "read", "ann@example.org", "read")
	if got := rightOf(t, ann); got != "manage" {
		t.Errorf("the creator's right is %s, want manage even though she listed herself as a reader", got)
	}
	if _, status := trySetMember(t, ann, folder.ID, "bbo@example.org", "none"); status != http.StatusNotFound {
		t.Errorf("removing an address that is not a member: %d", status)
	}
	setMember(t, ann, folder.ID, "ann@example.org", "none")
	if got := rightOf(t, bob); got != "read" {
		t.Errorf("the manager has left, and a reader may %s", got)
	}
}

func TestLargeGroupGainsAndLosesFolder(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	ann, _ := addUser(t, n, "ann")
	group := api.GroupRequest{Name: "Staff"}
	var staff []*driveapi.Client
	for i := range 60 {
		d, id := addUser(t, n, fmt.Sprint("person", i))
		staff = append(staff, d)
		group.Add = append(group.Add, string(id))
	}
	must[api.GroupStatus](t)(n.Admin().(api.DriveAdmin).ChangeGroup(t.Context(), group))

	folder := newTeamFolder(t, ann)
	for _, want := range []string{"manage", "none"} {
		setMember(t, ann, folder.ID, "staff", want)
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
	n, advance := newNodeWithClock(t)
	ctx := t.Context()
	ann, _ := addUser(t, n, "ann")
	bob, _ := addUser(t, n, "bob")
	since := must[api.DriveChanges](t)(bob.Changes(ctx, "", 0)).Cursor
	folder := newTeamFolder(t, ann)
	advance(time.Minute)
	storeText(t, ann, folder.ID, "before", "", "1")
	setMember(t, ann, folder.ID, "bob@example.org", "read")
	// With the clock set back, the later change gets the earlier timestamp.
	advance(-time.Minute)
	storeText(t, ann, folder.ID, "after", "", "2")

	changes := must[api.DriveChanges](t)(bob.Changes(ctx, since, 0)).Changes
	if len(changes) != 2 || changes[0].Name != "Team" || changes[1].Name != "after" {
		t.Errorf(`Bob's changes = %+v, want "Team" and "after"`, changes)
	}

	for _, want := range []bool{true, false} {
		if got := must[api.MyShared](t)(bob.Shared(ctx)).Folders[0].New; got != want {
			t.Errorf("new: %v, want %v", got, want)
		}
		if err := bob.MarkSeen(ctx, folder.ID); err != nil {
			t.Fatal(err)
		}
	}
}
