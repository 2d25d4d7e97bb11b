package node

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
)

func shareFolder(t *testing.T, d *driveapi.Client, r api.ShareFolderRequest) api.DriveEntry {
	t.Helper()
	var e api.DriveEntry
	if err := d.Call(t.Context(), driveapi.Request{Method: http.MethodPost, Path: "shared"}, r, &e); err != nil {
		t.Fatal(err)
	}
	return e
}

// trySetMember sets a member's right and returns the member list, with the HTTP status if the request failed.
func trySetMember(t *testing.T, d *driveapi.Client, folder, address, right string) (api.FolderMembers, int) {
	t.Helper()
	var members api.FolderMembers
	err := d.Call(t.Context(), driveapi.Request{Method: http.MethodPost, Path: "shared/" + folder + "/members"},
		api.FolderMember{Address: address, May: right}, &members)
	return members, driveapi.Status(err)
}

// Members get and lose access to a shared folder immediately, according to their rights. The folder outlives its
// creator's account and is invisible to everyone else.
func TestSharedFolders(t *testing.T) {
	t.Parallel()
	n, ctx := newTestNode(t), t.Context()
	ann, annID := addUser(t, n, "ann")
	bob, _ := addUser(t, n, "bob")
	carol, carolID := addUser(t, n, "carol")
	eve, _ := addUser(t, n, "eve")
	users := map[string]*driveapi.Client{"bob": bob, "carol": carol, "eve": eve}

	// Ann shares Team with Bob, with Carol, who already has a folder of that name, and with Dave, who has no account.
	since := must[api.DriveChanges](t)(bob.Changes(ctx, "", 0)).Cursor
	must[api.BatchResult](t)(carol.BatchUpdate(ctx, api.DriveStep{Make: "Team"}))
	team := shareFolder(t, ann, api.ShareFolderRequest{Name: "Team", Members: []api.FolderMember{
		{Address: "bob@example.org", May: "write"},
		{Address: "carol@example.org", May: "read"},
		{Address: "dave@example.org", May: "write"},
	}})
	plan := storeText(t, ann, team.ID, "plan.txt", "", "ann's")

	tests := map[string][]string{
		"bob":   {"Attachments", "Team"},
		"carol": {"Attachments", "Team", "Team (2)"},
		"eve":   {"Attachments"},
	}
	for name, want := range tests {
		if diff := cmp.Diff(want, listNames(t, users[name], "")); diff != "" {
			t.Errorf("%s sees %s", name, diff)
		}
	}
	feed := must[api.DriveChanges](t)(bob.Changes(ctx, since, 0))
	if len(feed.Changes) != 2 || feed.Changes[0].ID != team.ID || feed.Changes[1].Path != "Team/plan.txt" ||
		feed.Changes[1].Parent != team.ID {
		t.Errorf("Bob's changes = %+v, want the folder and then its file", feed.Changes)
	}

	// Each member's right is enforced.
	bobsVersion := storeText(t, bob, team.ID, "plan.txt", plan.CID, "bob's")
	_, err := carol.Store(ctx, team.ID, "more.txt", "", strings.NewReader("carol's"), 0)
	if driveapi.Status(err) != http.StatusForbidden {
		t.Errorf("carol writes: %v", err)
	}
	if got := string(bytesOf(t, carol, plan.ID)); got != "bob's" {
		t.Errorf("carol reads %q", got)
	}
	v := must[api.FileVersions](t)(carol.Versions(ctx, plan.ID)).Versions
	if len(v) != 2 || v[0].By != "bob@example.org" {
		t.Errorf("versions = %+v, want two, the newest by Bob", v)
	}

	// For Eve, who is not a member, the folder does not exist.
	_, err = eve.Lookup(ctx, team.ID, "", "")
	wantStatus(t, "Eve looks up the folder", err, http.StatusNotFound)
	_, err = eve.Lookup(ctx, plan.ID, "", "")
	wantStatus(t, "Eve looks up the file", err, http.StatusNotFound)
	_, err = eve.Open(ctx, plan.ID, 0, 0, "")
	wantStatus(t, "Eve reads the file", err, http.StatusNotFound)
	_, err = eve.Open(ctx, plan.ID, 1, 0, "")
	wantStatus(t, "Eve reads version 1", err, http.StatusNotFound)
	_, err = eve.BatchUpdate(ctx, api.DriveStep{Delete: plan.ID})
	wantStatus(t, "Eve deletes the file", err, http.StatusNotFound)
	_, err = eve.BatchUpdate(ctx, api.DriveStep{Copy: plan.ID, In: api.DriveTop})
	wantStatus(t, "Eve copies the file", err, http.StatusNotFound)
	_, err = eve.Store(ctx, team.ID, "x", "", strings.NewReader("x"), 0)
	wantStatus(t, "Eve adds a file", err, http.StatusNotFound)

	if _, status := trySetMember(t, eve, team.ID, "eve@example.org", "manage"); status != http.StatusNotFound {
		t.Errorf("eve makes herself a member: %d", status)
	}
	if _, status := trySetMember(t, bob, team.ID, "eve@example.org", "read"); status != http.StatusForbidden {
		t.Errorf("bob, who does not manage it, adds eve: %d", status)
	}

	// A link to a file in a shared folder is pinned to the version sent, unless its sender chooses otherwise.
	createLink := func(terms api.Terms) string {
		return must[api.ShareResponse](t)(n.Admin().Share(ctx, api.ShareRequest{
			Account: string(carolID),
			File:    plan.ID,
			Terms:   terms,
		})).Links[0].Link
	}
	pinned := createLink(api.Terms{})
	newest := createLink(api.Terms{Newest: true})
	storeText(t, ann, team.ID, "plan.txt", bobsVersion.CID, "the last")
	wantServed(t, pinned, "bob's")
	wantServed(t, newest, "the last")

	// Files can be moved in from a private drive, and each member can rename the folder for themselves.
	own := storeText(t, bob, "", "own.txt", "", "mine")
	moved := applyStep(t, bob, api.DriveStep{Move: own.ID, In: team.ID})
	if got := string(bytesOf(t, carol, moved.ID)); got != "mine" || moved.Path != "Team/own.txt" {
		t.Errorf("moved there: %+v, %q", moved, got)
	}
	must[api.BatchResult](t)(bob.BatchUpdate(ctx, api.DriveStep{Move: team.ID, Name: "Our team"}))
	if got := listNames(t, ann, ""); !slices.Contains(got, "Team") {
		t.Errorf("after bob renamed the folder, ann sees %q", got)
	}

	// A user who was invited before their account existed has the folder from the start.
	dave, _ := addUser(t, n, "dave")
	if got := listNames(t, dave, ""); !slices.Equal(got, []string{"Attachments", "Team"}) {
		t.Errorf("dave sees %q", got)
	}

	// Removing a member takes effect immediately.
	since = must[api.DriveChanges](t)(bob.Changes(ctx, "", 0)).Cursor
	longPoll := make(chan api.DriveChanges)
	go func() {
		a, _ := bob.Changes(ctx, since, 20*time.Second)
		longPoll <- a
	}()
	members, status := trySetMember(t, ann, team.ID, "bob@example.org", "none")
	if status != 0 || len(members.Members) != 3 {
		t.Errorf("removing bob: status %d, %+v; want three members", status, members)
	}
	if a := <-longPoll; len(a.Changes) != 1 || a.Changes[0].What != "gone" || a.Changes[0].ID != team.ID {
		t.Errorf("Bob's changes = %+v, want the folder to be gone", a)
	}
	if _, err := bob.Open(ctx, plan.ID, 0, 0, ""); driveapi.Status(err) != http.StatusNotFound {
		t.Errorf("bob can still read: %v", err)
	}

	// The folder outlives its creator, and another member becomes the manager.
	must[api.AccountDeletion](t)(n.Admin().DeleteAccount(ctx, api.DeleteAccountRequest{Account: string(annID)}))
	if got := string(bytesOf(t, dave, plan.ID)); got != "the last" {
		t.Errorf("after ann has left, dave reads %q", got)
	}
	members, status = trySetMember(t, dave, team.ID, "carol@example.org", "write")
	if status != 0 || len(members.Members) != 2 {
		t.Errorf("dave manages it: %d, %+v", status, members)
	}
	if _, status := trySetMember(t, dave, team.ID, "dave@example.org", "read"); status != http.StatusConflict {
		t.Errorf("demoting the last manager: %d", status)
	}
}

// A new member of a shared folder is notified by mail once, and not of later changes.
func TestSharedFolderNotification(t *testing.T) {
	t.Parallel()
	n, ctx := newTestNode(t), t.Context()
	mailServer := newFakeMailServer(t)
	id := addSender(t, n)
	err := n.Admin().AddMailbox(ctx, api.MailboxRequest{
		Account: string(id),
		Address: "sender@example.org",
		NextHop: mailServer.addr,
		TLS:     "none",
	})
	if err != nil {
		t.Fatal(err)
	}
	must[api.AccountAdded](t)(n.Admin().AddAccount(ctx, api.AccountRequest{Address: "bob@example.org"}))
	d := driveOf(t, n, id)
	team := shareFolder(t, d, api.ShareFolderRequest{
		Name: "Team",
		Members: []api.FolderMember{
			{Address: "bob@example.org", May: "read"},
			{Address: "nobody@example.org", May: "write"},
		},
	})

	notified := func() []string {
		mailServer.mu.Lock()
		defer mailServer.mu.Unlock()
		return slices.Sorted(slices.Values(mailServer.to))
	}
	eventually(t, "both members to be notified", func() bool {
		return slices.Equal(notified(), []string{"bob@example.org", "nobody@example.org"})
	})
	for i, to := range mailServer.to {
		want := "You can view its files."
		if to != "bob@example.org" {
			want = "You can view and edit"
		}
		if !strings.Contains(mailServer.mails[i], `sender@example.org has shared the folder "Team" with you. `+want) {
			t.Errorf("to %s:\n%s", to, mailServer.mails[i])
		}
		if !strings.Contains(strings.NewReplacer("=\r\n", "", "=\n", "").Replace(mailServer.mails[i]), "/drive/"+team.ID) {
			t.Errorf("the mail to %s does not link to the folder:\n%s", to, mailServer.mails[i])
		}
	}

	storeText(t, d, team.ID, "a.txt", "", "a")
	trySetMember(t, d, team.ID, "bob@example.org", "write")
	trySetMember(t, d, team.ID, "carol@example.org", "read")
	eventually(t, "carol to be notified", func() bool { return slices.Contains(notified(), "carol@example.org") })
	if err := n.folders.Maintain(ctx); err != nil {
		t.Fatal(err)
	}
	if got := notified(); len(got) != 3 {
		t.Errorf("mails to %q", got)
	}
}

// A shared folder has its own quota. Files that are moved into it stop counting against their previous owner.
func TestSharedFolderQuota(t *testing.T) {
	t.Parallel()
	n, ctx := newTestNode(t), t.Context()
	ann, id := addUser(t, n, "ann")
	folder := newTeamFolder(t, ann)
	setFolderQuota(t, n, folder.ID, "1KiB")

	// Copy two files into the folder and delete the originals. The one with many copies may still count for Ann until
	// the next recount.
	for text, copies := range map[string]int{"few": 1, "many": 20} {
		e := storeText(t, ann, "", text, "", text)
		for i := range copies {
			applyStep(t, ann, api.DriveStep{Copy: e.ID, In: folder.ID, Name: fmt.Sprint(text, i)})
		}
		applyStep(t, ann, api.DriveStep{Delete: e.ID})
	}
	if err := ann.Purge(ctx, api.DriveTrash); err != nil {
		t.Fatal(err)
	}

	if got := usageOf(t, n, id).Stored; got > int64(len("many")) {
		t.Errorf("%d bytes count right after the trash was emptied", got)
	}
	must[int](t)(n.blobs.RecountAll(ctx))
	own, shared := usageOf(t, n, id).Stored, must[api.MyShared](t)(ann.Shared(ctx)).Folders[0]
	// Identical content counts once, so the folder stores the 7 bytes of "few" and "many".
	if own != 0 || shared.Stored != 7 || shared.Quota != 1024 {
		t.Errorf("%d bytes count for Ann, and the folder is %+v; want 0, and 7 of 1024 bytes", own, shared)
	}

	large := storeText(t, ann, "", "large", "", strings.Repeat("x", 1020))
	_, err := ann.BatchUpdate(ctx, api.DriveStep{Move: large.ID, In: folder.ID})
	wantStatus(t, "a move beyond the folder's quota", err, http.StatusInsufficientStorage)
}
