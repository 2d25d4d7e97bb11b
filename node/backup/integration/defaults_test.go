package integration

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/mailbox"
)

// findingOf returns the level and the text of a check's finding, or "".
func findingOf(t *testing.T, n *nodetest.Node, check string) string {
	t.Helper()
	for _, f := range must.Value[api.Health](t)(n.Health(t.Context())).Findings {
		if f.Check == check {
			return fmt.Sprint(f.Level, ": ", f.What, "; ", f.Mend)
		}
	}
	return ""
}

func wantFinding(t *testing.T, n *nodetest.Node, check, prefix string) {
	t.Helper()
	if got := findingOf(t, n, check); !strings.HasPrefix(got, prefix) {
		t.Errorf("check %q: got %q, want %q", check, got, prefix)
	}
}

func TestBackupCountsOnlyOnceItsKeysAreExported(t *testing.T) {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	wantCounted := func(n *nodetest.Node, want bool) {
		t.Helper()
		status := must.Value[api.Status](t)(n.Admin().Status(t.Context()))
		nodetest.WantEqual(t, "in the status", !status.Backup.IsZero(), want)
		page := must.Value[api.BackupStatus](t)(backup.Admin{Operator: n.Operator(), Service: n.Backups}.BackupStatus(t.Context()))
		nodetest.WantEqual(t, "in the console", !page.LastComplete.IsZero(), want)
	}
	f.Backup()
	wantCounted(f.Node, false)
	wantFinding(t, f.Node, "backup", api.Warning+": no backup can be restored")

	must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), f.Node.Admin()))
	wantCounted(f.Node, true)
	wantFinding(t, f.Node, "backup", api.Good)
	journal, _ := f.Journals()
	wantCounted(f.Restore(journal), true) // the restore has used the keys file

	nodetest.ExportKeysWithoutIdentity(t, f.Node)
	before := nodetest.ReadLedger(t, f.Node, backup.NewestRestorable)
	must.Value[api.KeysRotated](t)(f.Node.Admin().RotateKeys(t.Context()))
	f.Advance(clockDay)
	must.Value[api.BackupDone](t)(f.Node.Backup(t.Context(), backup.Options{FS: vfs.NewMem(), Dir: "/other"}))
	nodetest.WantEqual(t, "the last backup after a rotation", nodetest.ReadLedger(t, f.Node, backup.NewestRestorable), before)
}

func TestRestoreAcceptsNoLoginsOrMailWithoutItsJournal(t *testing.T) {
	t.Parallel()
	const address = "ann@example.org"
	f := nodetest.NewRestoreFixture(t)
	ann := must.Value[api.AccountAdded](t)(f.Node.Admin().AddAccount(t.Context(), nodetest.APIAccount(address)))
	bob := nodetest.NewEmployee(t, f.Node, "bob")
	nodetest.AcceptInvitation(t, f.Node, "bob@example.org")
	f.Backup()
	journal, _ := f.Journals()
	n := f.Restore(nil)

	webDAV := func() int {
		request := must.Value[*http.Request](t)(http.NewRequestWithContext(t.Context(), "PROPFIND", n.AppOrigin()+"/dav/", nil))
		request.SetBasicAuth(address, ann.AppPassword)
		request.Header.Set("Depth", "0")
		response := must.Value[*http.Response](t)(http.DefaultClient.Do(request))
		must.OK(t, response.Body.Close())
		return response.StatusCode
	}
	directory := mailbox.Directory{Mailboxes: n.Mailboxes}
	mail := func() (submission, filter error) {
		_, submission = directory.Authenticate(t.Context(), mailgw.Login{User: address, Password: ann.AppPassword})
		_, filter = directory.Vouched(t.Context(), address, address)
		return submission, filter
	}

	wantFinding(t, n, "restore", api.Failure)
	const reason = "until an administrator has completed the restore"
	form := nodetest.NewTab(t, n).Open("/login").WantText(reason)
	refused := form.Submit("/login", "address", bob.Address, "password", nodetest.InvitedPassword).WantText(reason)
	nodetest.WantEqual(t, "a login", refused.Status, http.StatusServiceUnavailable)
	nodetest.WantEqual(t, "a token works", bob.On(n).CanOpen(""), false)
	nodetest.WantEqual(t, "WebDAV", webDAV(), http.StatusServiceUnavailable)
	if submission, filter := mail(); !errors.Is(submission, errkind.ErrTryLater) || !errors.Is(filter, errkind.ErrTryLater) {
		t.Errorf("mail is not deferred: %v; %v", submission, filter)
	}

	must.Value[api.OpenResult](t)(n.Admin().OpenLinks(t.Context(), api.OpenRequest{}, bytes.NewReader(journal)))
	nodetest.WantEqual(t, "the finding afterwards", findingOf(t, n, "restore"), "")
	tab := nodetest.NewTab(t, n).Open("/login").Submit("/login", "address", "bob@example.org", "password", nodetest.InvitedPassword)
	nodetest.WantEqual(t, "logged in afterwards", tab.IsLoggedIn(), true)
	nodetest.WantEqual(t, "a token works afterwards", bob.On(n).CanOpen(""), true)
	nodetest.WantEqual(t, "WebDAV afterwards", webDAV(), http.StatusUnauthorized) // it takes no app passwords
	must.OK(t, errors.Join(mail()))
}

func TestRestoreServesNoLinkAndDeletesNothingWithoutItsJournal(t *testing.T) {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	ann := nodetest.NewEmployee(t, f.Node, "ann")
	open, revoked := ann.NewLink(ann.Save("", "a.txt", "a").ID, api.Terms{}), ann.NewLink(ann.Save("", "b.txt", "b").ID, api.Terms{})
	trashed := ann.Apply(api.DriveStep{Delete: ann.Save("", "c.txt", "c").ID}).ID
	f.Backup()

	n := f.Restore(nil)
	nodetest.WantServed(t, linkOn(n, open), closedLink)
	wantPurgeRefused(ann.On(n), trashed)
	must.Value[api.RevokeResponse](t)(n.Admin().Revoke(t.Context(), api.RevokeRequest{Link: revoked}))
	if err := n.Admin().Revocations(t.Context(), io.Discard); err == nil {
		t.Error("the closed cluster exported a journal, which would confirm the whole backup")
	}

	openAsLost(t, n)
	nodetest.WantServed(t, linkOn(n, open), "a")
	nodetest.WantServed(t, linkOn(n, revoked), nodetest.LinkForbidden)
	must.OK(t, ann.On(n).Purge(t.Context(), trashed))
}
