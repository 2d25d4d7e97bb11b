package integration

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/backup/restore"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// These tests change an account's drive with batches of api.DriveStep. In a step, Make is the path of a folder to
// create. Move, Delete and Undelete take the ID of a file or folder. In is the destination folder, and If is the
// content ID (CID) that the file must still have.

// A link keeps working when its file is moved or renamed, serves the newest version, and is blocked while the file is
// in the trash.
func TestLinksFollowDriveFiles(t *testing.T) {
	t.Parallel()
	n, ctx := nodetest.New(t), t.Context()
	id := nodetest.AddSender(t, n)
	client := nodetest.DriveOf(t, n, id)
	created := must.Value[api.BatchResult](t)(client.BatchUpdate(ctx, api.DriveStep{Make: "Projects/2026"}))
	folder := created.Entries[0]
	plan := nodetest.StoreText(t, client, folder.ID, "plan.txt", "", "first")
	if plan.Path != "Projects/2026/plan.txt" || plan.Version != 1 || plan.Size != 5 {
		t.Errorf("stored %+v, want version 1 of Projects/2026/plan.txt with 5 bytes", plan)
	}

	shared := must.Value[api.ShareResponse](t)(n.Admin().Share(ctx, api.ShareRequest{
		Account: string(id),
		File:    plan.ID,
		Terms:   api.Terms{To: []string{"guest@example.net"}, Open: true, Newest: true},
	}))
	link := shared.Links[0].Link
	if got := nodetest.FetchLink(t, link); got != "first" {
		t.Errorf("the link gives %q", got)
	}

	// Store a second version. The argument after the name is the CID of the version to replace, or "" for a new file.
	second := nodetest.StoreText(t, client, folder.ID, "plan.txt", plan.CID, "second")
	_, err := client.Store(ctx, folder.ID, "plan.txt", plan.CID, strings.NewReader("a colleague's"), 0)
	if driveapi.Status(err) != http.StatusPreconditionFailed {
		t.Errorf("a change to an older version: %v", err)
	}
	_, err = client.Store(ctx, folder.ID, "PLAN.txt", "", strings.NewReader("other"), 0)
	if driveapi.Status(err) != http.StatusPreconditionFailed {
		t.Errorf("creating a file over an existing one: %v", err)
	}

	// Rename the file and move it to the top of the drive.
	must.Value[api.BatchResult](t)(client.BatchUpdate(ctx, api.DriveStep{
		Move: plan.ID,
		In:   api.DriveTop,
		Name: "renamed.txt",
		If:   second.CID,
	}))
	if got := nodetest.FetchLink(t, link); got != "second" {
		t.Errorf("renamed and moved, the link gives %q", got)
	}

	// Restoring version 1 adds a third version with its content.
	must.Value[api.DriveEntry](t)(client.Restore(ctx, plan.ID, 1))
	if got := nodetest.FetchLink(t, link); got != "first" {
		t.Errorf("back at the first version, the link gives %q", got)
	}
	v := must.Value[api.FileVersions](t)(client.Versions(ctx, plan.ID))
	if len(v.Versions) != 3 || v.Versions[0].CID != plan.CID {
		t.Errorf("versions = %+v, want three, the newest with the first content", v)
	}
	// Version 2 can still be read.
	old := must.Value[io.ReadCloser](t)(client.Open(ctx, plan.ID, 2, 0, ""))
	defer old.Close()
	if text, err := io.ReadAll(old); string(text) != "second" || err != nil {
		t.Errorf("version 2 is %q, %v", text, err)
	}

	// Move the file back, and put the folder Projects into the trash.
	must.Value[api.BatchResult](t)(client.BatchUpdate(ctx, api.DriveStep{Move: plan.ID, In: folder.ID}))
	deleted := must.Value[api.BatchResult](t)(client.BatchUpdate(ctx, api.DriveStep{Delete: folder.Parent}))
	if deleted.Links != 1 || !slices.Equal(deleted.To, []string{"guest@example.net"}) {
		t.Errorf("the deletion reports %+v, want one affected link and its recipient", deleted)
	}
	if got := nodetest.FetchLink(t, link); !strings.HasPrefix(got, "403") {
		t.Errorf("in the trash, the link gives %q", got)
	}
	if _, err := client.Open(ctx, plan.ID, 0, 0, ""); driveapi.Status(err) != http.StatusNotFound {
		t.Errorf("reading a file in the trash: %v", err)
	}

	must.Value[api.BatchResult](t)(client.BatchUpdate(ctx, api.DriveStep{Undelete: folder.Parent}))
	if got := nodetest.FetchLink(t, link); got != "first" {
		t.Errorf("back from the trash, the link gives %q", got)
	}

	// Files in the trash count towards the quota until they are purged.
	must.Value[api.BatchResult](t)(client.BatchUpdate(ctx, api.DriveStep{Delete: folder.Parent}))
	before := must.Value[api.FilesResponse](t)(n.Admin().Files(ctx, api.FilesRequest{Account: string(id)}))
	if err := client.Purge(ctx, api.DriveTrash); err != nil {
		t.Fatal(err)
	}
	after := must.Value[api.FilesResponse](t)(n.Admin().Files(ctx, api.FilesRequest{Account: string(id)}))
	if before.Stored != int64(len("first")+len("second")) || after.Stored != 0 {
		t.Errorf("%d bytes count in the trash, %d when it is empty", before.Stored, after.Stored)
	}
	if left := nodetest.ListNames(t, client, api.DriveTrash); len(left) > 0 {
		t.Errorf("in the trash: %q", left)
	}
}

// Sent files appear in the Attachments folder under unique names. Recipients keep their access, and the original name,
// after a file is moved or renamed.
func TestAttachmentsCanBeMovedAndRenamed(t *testing.T) {
	t.Parallel()
	n, ctx := nodetest.New(t), t.Context()
	id := nodetest.AddSender(t, n)
	client := nodetest.DriveOf(t, n, id)
	var sent []api.PutDone
	for _, text := range []string{"january", "february"} {
		request := api.PutRequest{Account: string(id), Name: "report.pdf"}
		sent = append(sent, must.Value[api.PutDone](t)(n.Admin().Put(ctx, request, strings.NewReader(text))))
	}
	nodetest.Eventually(t, "both files to be in Attachments", func() bool {
		return slices.Equal(nodetest.ListNames(t, client, api.DriveAttachments), []string{"report (2).pdf", "report.pdf"})
	})

	// Rename the second file, and move both into a new folder.
	must.Value[api.BatchResult](t)(client.BatchUpdate(ctx, api.DriveStep{Make: "Reports"},
		api.DriveStep{Move: sent[1].File, Name: "february.pdf"}))
	reports := must.Value[api.Listing](t)(client.Lookup(ctx, "", "Reports", "")).Entry
	must.Value[api.BatchResult](t)(client.BatchUpdate(ctx, api.DriveStep{Move: sent[0].File, In: reports.ID},
		api.DriveStep{Move: sent[1].File, In: reports.ID}))
	for i, want := range []string{"january", "february"} {
		if got := nodetest.FetchLink(t, sent[i].Link); got != want || !strings.HasSuffix(sent[i].Link, "/report.pdf") {
			t.Errorf("%s gives %q, want %q", sent[i].Link, got, want)
		}
	}
	if diff := cmp.Diff([]string{"february.pdf", "report.pdf"}, nodetest.ListNames(t, client, reports.ID)); diff != "" {
		t.Error(diff)
	}

	left := must.Value[api.FilesResponse](t)(n.Admin().Files(ctx, api.FilesRequest{Account: string(id)}))
	if len(left.Files) != 0 || left.Stored != int64(len("january")+len("february")) {
		t.Errorf("got %+v, want no attachments, with both files still counted as stored", left)
	}

	_, err := client.BatchUpdate(ctx, api.DriveStep{Make: "Attachments/sorted"})
	if driveapi.Status(err) != http.StatusConflict {
		t.Errorf("creating a folder in Attachments: %v", err)
	}

	again := must.Value[api.PutDone](t)(n.Admin().Put(ctx, api.PutRequest{Account: string(id), Name: "report.pdf"},
		strings.NewReader("january")))
	if again.File == sent[0].File {
		t.Error("sending the content again reused the file that was moved")
	}
}

// An app password gives access only to the attachments, and an account has no access to another account's drive.
func TestDriveIsPrivate(t *testing.T) {
	t.Parallel()
	n, ctx := nodetest.New(t), t.Context()
	id := nodetest.AddSender(t, n)
	client := nodetest.DriveOf(t, n, id)
	mine := nodetest.StoreText(t, client, "", "mine.txt", "", "mine")

	added := must.Value[api.AccountAdded](t)(n.Admin().AddPassword(ctx, api.PasswordRequest{Account: string(id)}))
	mailClient := func(r *http.Request) { r.SetBasicAuth("sender@example.org", added.AppPassword) }
	other := must.Value[api.AccountAdded](t)(n.Admin().AddAccount(ctx, api.AccountRequest{Address: "other@example.org"}))
	device := nodetest.NewDeviceToken(t, n, authz.AccountID(other.Account))
	otherUser := func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+device.Reveal()) }

	tests := []struct{ method, path, body string }{
		{"GET", "/drive/" + mine.ID, ""},
		{"GET", "/files/" + mine.ID, ""},
		{"GET", "/files/" + mine.ID + "/versions", ""},
		{"GET", "/files/" + mine.ID + "/versions/1", ""},
		{"POST", "/files/" + mine.ID + "/versions/1/newest", ""},
		{"DELETE", "/drive/" + mine.ID, ""},
		{"PUT", "/drive/" + mine.ID + "?path=x", ""},
		{"POST", "/drive", `{"steps":[{"delete":"` + mine.ID + `"}]}`},
		{"POST", "/drive", `{"steps":[{"move":"` + mine.ID + `","name":"x"}]}`},
		{"POST", "/files/" + mine.ID + "/choose", "{}"},
	}
	callers := map[string]func(*http.Request){"a mail client": mailClient, "another account": otherUser}
	for _, req := range tests {
		for name, authorize := range callers {
			code := nodetest.CallAPI(t, n, req.method, req.path, authorize, req.body)
			if code != http.StatusNotFound && code != http.StatusForbidden {
				t.Errorf("%s: %s %s returned %d", name, req.method, req.path, code)
			}
		}
	}

	if code := nodetest.CallAPI(t, n, "GET", "/drive", mailClient); code != http.StatusNotFound {
		t.Errorf("a mail client sees the drive: %d", code)
	}
	if got := nodetest.ListNames(t, client, api.DriveTop); !slices.Equal(got, []string{"Attachments", "mine.txt"}) {
		t.Errorf("the drive has %q, want it unchanged", got)
	}
}

// Deleting an account also deletes its folders and its trash.
func TestADeletedAccountLeavesNoFolders(t *testing.T) {
	t.Parallel()
	n, ctx := nodetest.New(t), t.Context()
	id := nodetest.AddSender(t, n)
	client := nodetest.DriveOf(t, n, id)
	must.Value[api.PutDone](t)(n.Admin().Put(ctx, api.PutRequest{Account: string(id), Name: "sent.txt"},
		strings.NewReader("sent")))
	created := must.Value[api.BatchResult](t)(client.BatchUpdate(ctx, api.DriveStep{Make: "a/b"}, api.DriveStep{Make: "c"}))
	for _, folder := range created.Entries {
		nodetest.StoreText(t, client, folder.ID, "x.txt", "", folder.Name)
	}
	must.Value[api.BatchResult](t)(client.BatchUpdate(ctx, api.DriveStep{Delete: created.Entries[1].ID}))

	dryRun := must.Value[api.AccountDeletion](t)(n.Admin().DeleteAccount(ctx,
		api.DeleteAccountRequest{Account: string(id), Plan: true}))
	if dryRun.Files != 3 {
		t.Errorf("the plan lists %d files, want 3", dryRun.Files)
	}
	done := must.Value[api.AccountDeletion](t)(n.Admin().DeleteAccount(ctx, api.DeleteAccountRequest{Account: string(id)}))
	if !done.Done {
		t.Errorf("the deletion did not finish: %+v", done)
	}

	// The records of drive trees have the key prefix "t".
	err := n.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for k := range tx.Scan([]byte("t"), []byte("u")) {
			t.Errorf("record %q remains", k)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.Lookup(ctx, "", "", ""); !errors.Is(err, driveapi.ErrLoggedOut) {
		t.Errorf("the account's device token: got %v, want ErrLoggedOut", err)
	}
}

// After a restore, a client that follows the change feed is told to list the drive again, and then receives all new
// changes. The old cursors are meaningless, because the new ledger's index restarts at 1.
func TestChangeFeedResetsAfterRestore(t *testing.T) {
	t.Parallel()
	n, ctx := nodetest.New(t), t.Context()
	id := nodetest.AddSender(t, n)
	client := nodetest.DriveOf(t, n, id)
	oldCursor := must.Value[api.DriveChanges](t)(client.Changes(ctx, "", 0)).Cursor
	// Make enough changes that the old ledger's index is far ahead of the new one's.
	for range 20 {
		must.Value[api.BatchResult](t)(client.BatchUpdate(ctx, api.DriveStep{Make: "before"}))
		must.Value[api.BatchResult](t)(client.BatchUpdate(ctx, api.DriveStep{
			Delete: must.Value[api.Listing](t)(client.Lookup(ctx, "", "before", "")).Entry.ID,
		}))
	}

	fs := vfs.NewMem()
	if _, err := n.Backup(ctx, backup.Options{FS: fs, Dir: "/backup"}); err != nil {
		t.Fatal(err)
	}
	keys := must.Value[api.KeysResponse](t)(apitest.BackupKeys(ctx, n.Admin()))
	if lastBackupTime := must.Value[api.Status](t)(n.Admin().Status(ctx)).Backup; time.Since(lastBackupTime).Abs() > time.Hour {
		t.Errorf("the status reports the last backup at %s", lastBackupTime)
	}

	// Restore into a new in-memory node. Lost declares that there is no revocation journal.
	c := nodetest.Config(t)
	c.TestHooks.FS = vfs.NewMem()
	if _, err := node.Restore(ctx, c, restore.Options{FS: fs, From: "/backup", Keys: keys.Keys, Lost: true}); err != nil {
		t.Fatal(err)
	}
	n = nodetest.Start(t, c)
	client = nodetest.DriveOf(t, n, id)

	// Anew gives the reason why the client must list the drive again.
	feed := must.Value[api.DriveChanges](t)(client.Changes(ctx, oldCursor, 0))
	if feed.Anew != "restored" || feed.Cursor == oldCursor {
		t.Errorf("changes since an old cursor: %+v", feed)
	}

	// This write takes a ledger index that a drive change had before the restore.
	must.Value[api.AccountAdded](t)(n.Admin().AddAccount(ctx, api.AccountRequest{Address: "other@example.org"}))
	newFolder := nodetest.ApplyStep(t, client, api.DriveStep{Make: "after"})
	feed = must.Value[api.DriveChanges](t)(client.Changes(ctx, feed.Cursor, 0))
	if len(feed.Changes) != 1 || feed.Changes[0].ID != newFolder.ID {
		t.Errorf("changes after the reset: %+v", feed.Changes)
	}
	if _, err := client.Changes(ctx, "nonsense", 0); driveapi.Status(err) != http.StatusUnprocessableEntity {
		t.Errorf("invalid cursor: %v", err)
	}
}
