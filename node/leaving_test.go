package node

import (
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/driveclient"
	"github.com/valise-mail/valise/node/api"
)

// colleague makes an account, and logs a device in.
func colleague(t *testing.T, n *Node, name string) (*driveclient.Client, authz.AccountID) {
	t.Helper()
	id := authz.AccountID(must[api.AccountAdded](t)(n.Admin().AddAccount(t.Context(), api.AccountRequest{Address: name + "@example.org"})).Account)
	return driveOf(t, n, id), id
}

// team is a folder that its maker shares with others, given as names and rights in turn.
func team(t *testing.T, d *driveclient.Client, others ...string) api.DriveEntry {
	t.Helper()
	r := api.ShareFolderRequest{Name: "Team"}
	for pair := range slices.Chunk(others, 2) {
		r.Members = append(r.Members, api.FolderMember{Address: pair[0], May: pair[1]})
	}
	return share(t, d, r)
}

func storeText(t *testing.T, d *driveclient.Client, folder, name, based, text string) api.DriveEntry {
	t.Helper()
	return must[api.DriveEntry](t)(d.Store(t.Context(), folder, name, based, strings.NewReader(text), 0))
}

func arrange(t *testing.T, d *driveclient.Client, step api.DriveStep) api.DriveEntry {
	t.Helper()
	return must[api.Arranged](t)(d.Arrange(t.Context(), step)).Entries[0]
}

func setMember(t *testing.T, d *driveclient.Client, folder, address, may string) {
	t.Helper()
	if _, status := member(t, d, folder, address, may); status != 0 {
		t.Fatalf("%s is to have %q: status %d", address, may, status)
	}
}

func wantStatus(t *testing.T, what string, err error, status int) {
	t.Helper()
	if driveclient.Status(err) != status {
		t.Errorf("%s: status %d (%v), want %d", what, driveclient.Status(err), err, status)
	}
}

func TestA4_LinksOfAFormerMemberGiveNothingNew(t *testing.T) {
	t.Parallel()
	n := running(t)
	ann, _ := colleague(t, n, "ann")
	_, bob := colleague(t, n, "bob")
	folder := team(t, ann, "bob@example.org", "read")
	plan := storeText(t, ann, folder.ID, "plan.txt", "", "as sent")
	link := must[api.Shared](t)(n.Admin().Share(t.Context(), api.ShareRequest{Account: string(bob), File: plan.ID, Terms: api.Terms{Newest: true}})).Links[0].Link
	setMember(t, ann, folder.ID, "bob@example.org", "none")
	storeText(t, ann, folder.ID, "plan.txt", plan.CID, "written after bob left")
	if got := fetched(t, link); got != "as sent" {
		t.Errorf("bob's link gives %q", got)
	}
}
