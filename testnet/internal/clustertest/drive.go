package clustertest

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"testing"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
)

const password = "four words of mine"

// DeviceToken accepts an invitation, sets a password and returns a new device token for the account.
func DeviceToken(t testing.TB, ctx context.Context, visitor *Visitor, appAddr, invitationLink string) string {
	t.Helper()
	// Open the invitation and submit its password form, which logs the visitor in.
	_, _, page := visitor.OpenAt(t, ctx, appAddr, invitationLink, nil)
	hiddenField := KeepField.FindStringSubmatch(page)
	if hiddenField == nil {
		t.Fatalf("the invitation %s asks for no password\n%s", invitationLink, page)
	}

	status, next, page := visitor.OpenAt(t, ctx, appAddr, invitationLink,
		url.Values{"password": {password}, "keep": {hiddenField[1]}})
	if status != http.StatusSeeOther {
		t.Fatalf("set password: got status %d and location %q, want a redirect\n%s", status, next, page)
	}
	return createToken(t, ctx, visitor, appAddr)
}

// TokenOf returns a new device token for an account. It logs in with the password that DeviceToken sets if it can, because
// replacing a password sends the user an email.
func TokenOf(t testing.TB, ctx context.Context, cluster *testnet.Cluster, admin *api.Admin, address string) string {
	t.Helper()
	visitor, appAddr := NewVisitor(cluster), cluster.Host(0).Config().Listen.App
	found, err := admin.Accounts(ctx, api.AccountsRequest{Account: address})
	must.OK(t, err)
	if found.Accounts[0].Password {
		status, _, _ := visitor.OpenAt(t, ctx, appAddr, "/login", url.Values{"address": {address}, "password": {password}})
		if status == http.StatusSeeOther {
			return createToken(t, ctx, visitor, appAddr)
		}
	}

	invited, err := admin.InviteAccount(ctx, api.InviteAccountRequest{Account: address})
	must.OK(t, err)
	return DeviceToken(t, ctx, visitor, appAddr, invited.Link)
}

func createToken(t testing.TB, ctx context.Context, visitor *Visitor, appAddr string) string {
	t.Helper()
	_, _, page := visitor.OpenAt(t, ctx, appAddr, "/account/devices", url.Values{"label": {"script"}})
	token := SecretOnPage.FindStringSubmatch(page)
	if token == nil {
		t.Fatalf("no token in\n%s", page)
	}
	return token[1]
}

// DriveClients returns a client of the user's drive for each node.
func DriveClients(
	t testing.TB, ctx context.Context, cluster *testnet.Cluster, user testnet.User,
) (clients []*driveapi.Client) {
	t.Helper()
	token := TokenOf(t, ctx, cluster, cluster.Node(0).Admin(), user.Address)

	for _, h := range cluster.Hosts {
		clients = append(clients, &driveapi.Client{
			Site:  "http://" + h.Config().Listen.App,
			Token: token,
			HTTP:  &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}},
		})
	}
	return clients
}

// ListDrive returns the path, ID and CID of every entry in a drive, sorted. It omits the Attachments folder itself, but
// not the files in it.
func ListDrive(t *testing.T, ctx context.Context, client *driveapi.Client) []string {
	t.Helper()
	var entries []string
	var walk func(folder, dir string)
	walk = func(folder, dir string) {
		for e, err := range client.List(ctx, folder) {
			must.OK(t, err)
			entryPath := path.Join(dir, e.Name)
			if e.ID != api.DriveAttachments {
				entries = append(entries, fmt.Sprintf("%s %s %s", entryPath, e.ID, e.CID))
			}
			if e.Folder {
				walk(e.ID, entryPath)
			}
		}
	}

	walk(api.DriveTop, "")
	slices.Sort(entries)
	return entries
}
