package nodetest

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/openapicheck"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/web/userapi"
	"github.com/valise-mail/valise/replication"
)

// DrivePaths returns the sorted paths of all files of a drive, as the operator sees them.
func DrivePaths(t *testing.T, n *Node, owner string) (paths []string) {
	t.Helper()
	r := api.DriveFilesRequest{Of: owner}
	for {
		page := must.Value[api.DriveFiles](t)(n.Admin().DriveFiles(t.Context(), r))
		for _, f := range page.Files {
			if !f.Deleted.IsZero() {
				f.Path += " (trash)"
			}
			paths = append(paths, f.Path)
		}
		if page.Next == "" {
			slices.Sort(paths)
			return paths
		}
		r.After = page.Next
	}
}

// UnmanagedNames returns the sorted names of the shared folders that have no active manager.
func UnmanagedNames(t *testing.T, n *Node) (names []string) {
	t.Helper()
	unmanaged := ReadLedger(t, n, func(tx *replication.Tx) ([]drivetree.SharedFolder, error) {
		return drivetree.UnmanagedFolders(tx)
	})
	for _, s := range unmanaged {
		if !s.AbandonedAt.IsZero() {
			s.Name += " (scheduled for deletion)"
		}
		names = append(names, s.Name)
	}
	slices.Sort(names)
	return names
}

// DriveOf returns a drive API client that is logged in to the account with a new device token.
func DriveOf(t *testing.T, n *Node, id authz.AccountID) *driveapi.Client {
	t.Helper()
	return &driveapi.Client{
		Site:  "http://" + n.Addrs.App,
		Token: NewDeviceToken(t, n, id).Reveal(),
		HTTP:  SpecCheckingClient(t),
	}
}

// SpecCheckingClient returns an HTTP client that fails the test if a response does not match the OpenAPI document.
func SpecCheckingClient(t *testing.T) *http.Client {
	t.Helper()
	checker := must.Value[*openapicheck.Checker](t)(apiChecker())
	return &http.Client{
		Transport: openapicheck.Transport{
			RoundTripper: http.DefaultTransport,
			Checker:      checker,
			Prefix:       "/api/",
			Report:       func(err error) { t.Error(err) },
		},
	}
}

// ListNames returns the names in a folder.
func ListNames(t *testing.T, client *driveapi.Client, folder string) (names []string) {
	t.Helper()
	for e, err := range client.List(t.Context(), folder) {
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, e.Name)
	}
	return names
}

// apiChecker parses the OpenAPI document once for all tests.
var apiChecker = sync.OnceValues(func() (*openapicheck.Checker, error) { return openapicheck.New(userapi.Document()) })

// AddUser creates an account and returns a logged-in client for it.
func AddUser(t *testing.T, n *Node, name string) (*driveapi.Client, authz.AccountID) {
	t.Helper()
	added := must.Value[api.AccountAdded](t)(n.Admin().AddAccount(t.Context(),
		api.AccountRequest{Address: name + "@example.org"}))
	id := authz.AccountID(added.Account)
	return DriveOf(t, n, id), id
}

// NewTeamFolder creates the shared folder "Team". members are pairs of an address and a right.
func NewTeamFolder(t *testing.T, d *driveapi.Client, members ...string) api.DriveEntry {
	t.Helper()
	r := api.ShareFolderRequest{Name: "Team"}
	for pair := range slices.Chunk(members, 2) {
		r.Members = append(r.Members, api.FolderMember{Address: pair[0], Permission: pair[1]})
	}
	return ShareFolder(t, d, r)
}

// StoreText saves a file. baseCID is the version that it replaces, or "" for a new file.
func StoreText(t *testing.T, d *driveapi.Client, folder, name, baseCID, text string) api.DriveEntry {
	t.Helper()
	return must.Value[api.DriveEntry](t)(d.Store(t.Context(), folder, name, baseCID, strings.NewReader(text), 0))
}

// ApplyStep runs a batch update with one step and returns the affected entry.
func ApplyStep(t *testing.T, d *driveapi.Client, step api.DriveStep) api.DriveEntry {
	t.Helper()
	return must.Value[api.BatchResult](t)(d.BatchUpdate(t.Context(), step)).Entries[0]
}

// SetMember changes a member's right in a shared folder.
func SetMember(t *testing.T, d *driveapi.Client, folder, address, right string) {
	t.Helper()
	if _, status := TrySetMember(t, d, folder, address, right); status != 0 {
		t.Fatalf("setting the right of %s to %q: status %d", address, right, status)
	}
}

// ListTree lists a folder recursively, with the content of each file.
func ListTree(t *testing.T, client *driveapi.Client, folder, prefix string) (lines []string) {
	t.Helper()
	for e, err := range client.List(t.Context(), folder) {
		if err != nil {
			t.Fatal(err)
		}
		if e.ID == api.DriveAttachments {
			continue
		}
		if e.Folder {
			subfolder := prefix + e.Name + "/"
			lines = append(lines, subfolder)
			lines = append(lines, ListTree(t, client, e.ID, subfolder)...)
			continue
		}
		lines = append(lines, prefix+e.Name+": "+string(VersionOf(t, client, e)))
	}
	return lines
}

// VersionOf downloads the version e.Version of a file.
func VersionOf(t *testing.T, client *driveapi.Client, e api.DriveEntry) []byte {
	t.Helper()
	content := must.Value[io.ReadCloser](t)(client.Open(t.Context(), e.ID, e.Version, 0, ""))
	defer content.Close()
	return must.Value[[]byte](t)(io.ReadAll(content))
}

// ScopedClient returns a client whose token is limited to a scope and a folder.
func ScopedClient(t *testing.T, n *Node, id authz.AccountID, scope authz.Scope, folder string) *driveapi.Client {
	t.Helper()
	secret := authz.NewSecret()
	err := n.Cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
		return authz.PutLogIn(tx, authz.LogIn{
			Hash:    secret.Hash(),
			Account: id,
			Kind:    authz.Device,
			Created: n.Now(),
			Scope:   scope,
			Folder:  authz.FileID(folder),
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	return &driveapi.Client{Site: "http://" + n.Addrs.App, Token: secret.Reveal(), HTTP: SpecCheckingClient(t)}
}

// ShareFolder shares a folder, and ends the test if that fails.
func ShareFolder(t *testing.T, d *driveapi.Client, r api.ShareFolderRequest) api.DriveEntry {
	t.Helper()
	var e api.DriveEntry
	if err := d.Call(t.Context(), driveapi.Request{Method: http.MethodPost, Path: "shared"}, r, &e); err != nil {
		t.Fatal(err)
	}
	return e
}

// TrySetMember sets a member's right and returns the member list, with the HTTP status if the request failed.
func TrySetMember(t *testing.T, d *driveapi.Client, folder, address, right string) (api.FolderMembers, int) {
	t.Helper()
	var members api.FolderMembers
	err := d.Call(t.Context(), driveapi.Request{Method: http.MethodPost, Path: "shared/" + folder + "/members"},
		api.FolderMember{Address: address, Permission: right}, &members)
	return members, driveapi.Status(err)
}

// Do performs one action, and returns its error.
func Do(t testing.TB, c *driveapi.Client, action api.Action) (err error) {
	for _, err = range c.Do(t.Context(), action) {
	}
	return err
}
