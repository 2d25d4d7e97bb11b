package integration

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// A fileRestoreFixture is a node with one user, and a file system for its backup.
type fileRestoreFixture struct {
	t     *testing.T
	node  *nodetest.Node
	owner authz.AccountID
	drive *driveapi.Client
	disk  vfs.FS
	keys  []byte
}

func newFileRestoreFixture(t *testing.T) *fileRestoreFixture {
	t.Helper()
	n := nodetest.New(t)
	id := nodetest.AddSender(t, n)
	return &fileRestoreFixture{t: t, node: n, owner: id, drive: nodetest.DriveOf(t, n, id), disk: vfs.NewMem()}
}

func (f *fileRestoreFixture) backUp() {
	f.t.Helper()
	must.Value[api.BackupDone](f.t)(f.node.Backup(f.t.Context(), backup.Options{FS: f.disk, Dir: "/backup"}))
	f.keys = must.Value[api.KeysResponse](f.t)(apitest.BackupKeys(f.t.Context(), f.node.Admin())).Keys
}

func (f *fileRestoreFixture) apply(step api.DriveStep) api.DriveEntry {
	f.t.Helper()
	return must.Value[api.BatchResult](f.t)(f.drive.BatchUpdate(f.t.Context(), step)).Entries[0]
}

func (f *fileRestoreFixture) store(folder, name, text string) api.DriveEntry {
	f.t.Helper()
	return must.Value[api.DriveEntry](f.t)(f.drive.Store(f.t.Context(), folder, name, "", strings.NewReader(text), 0))
}

func (f *fileRestoreFixture) replace(file api.DriveEntry, text string) api.DriveEntry {
	f.t.Helper()
	return must.Value[api.DriveEntry](f.t)(f.drive.Store(f.t.Context(), file.ID, "", file.CID, strings.NewReader(text), 0))
}

func (f *fileRestoreFixture) tryRestore(r api.RestoreFileRequest) (api.RestoreFileDone, error) {
	r.Dir = "/backup"
	r.Keys = f.keys
	if r.Account == "" && r.SharedFolder == "" {
		r.Account = "sender@example.org"
	}
	return f.node.RestoreFile(f.t.Context(), f.disk, r, nil)
}

// wantRestored runs the request and checks the outcome for each path: "new" (restored as a new file), "version" (added
// as a new version), "same" (already present) or "deleted" (skipped, because it was permanently deleted). DATE in a
// path stands for the time of the backup.
func (f *fileRestoreFixture) wantRestored(r api.RestoreFileRequest, want map[string]string) api.RestoreFileDone {
	f.t.Helper()
	done := must.Value[api.RestoreFileDone](f.t)(f.tryRestore(r))
	got := map[string]string{}
	for _, file := range done.Files {
		got[strings.ReplaceAll(file.Path, done.At.UTC().Format("2006-01-02 15.04"), "DATE")] = file.Did
	}
	if diff := cmp.Diff(want, got); diff != "" {
		f.t.Errorf("restore %+v (-want +got):\n%s", r, diff)
	}
	return done
}

func (f *fileRestoreFixture) wantRejected(r api.RestoreFileRequest, hint string) {
	f.t.Helper()
	done, err := f.tryRestore(r)
	if err == nil || !strings.Contains(errhint.Of(err), hint) || len(done.Files) > 0 {
		f.t.Errorf("restore %+v: %+v, %v, hint %q; want a hint with %q", r, done.Files, err, errhint.Of(err), hint)
	}
}

func (f *fileRestoreFixture) wantContent(d *driveapi.Client, path, want string) {
	f.t.Helper()
	e := must.Value[api.DriveEntry](f.t)(d.Stat(f.t.Context(), "", path))
	content := must.Value[io.ReadCloser](f.t)(d.Open(f.t.Context(), e.ID, 0, 0, ""))
	defer content.Close()
	if got := must.Value[[]byte](f.t)(io.ReadAll(content)); string(got) != want {
		f.t.Errorf("%s has %q, want %q", path, got, want)
	}
}

// Deleted files can be restored by ID, by path, by folder or all at once. Restoring again changes nothing.
func TestRestoreFileByPathAndFolder(t *testing.T) {
	t.Parallel()
	f, ctx := newFileRestoreFixture(t), t.Context()
	year := f.apply(api.DriveStep{Make: "Projects/2026"})
	f.apply(api.DriveStep{Make: "Projects/Empty"})
	top := f.store(api.DriveTop, "top.txt", "at the top")
	modified := time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC)
	f.apply(api.DriveStep{Touch: top.ID, Modified: modified})
	f.store(year.ID, "plan.txt", "the plan")
	f.store(year.Parent, "notes.txt", "the notes")
	put := api.PutRequest{Account: string(f.owner), Name: "sent.txt"}
	sent := must.Value[api.PutDone](t)(f.node.Admin().Put(ctx, put, strings.NewReader("was sent")))
	f.backUp()

	for _, id := range []string{top.ID, year.Parent, sent.File} {
		f.apply(api.DriveStep{Delete: id})
	}

	f.wantRestored(api.RestoreFileRequest{File: top.ID}, map[string]string{"top.txt": "new"})
	f.wantContent(f.drive, "top.txt", "at the top")
	if e := must.Value[api.DriveEntry](t)(f.drive.Stat(ctx, "", "top.txt")); !e.Modified.Equal(modified) {
		t.Errorf("modified %v, want %v", e.Modified, modified)
	}

	f.wantRestored(api.RestoreFileRequest{Path: "/projects/2026/PLAN.txt"}, map[string]string{"Projects/2026/plan.txt": "new"})
	f.wantContent(f.drive, "Projects/2026/plan.txt", "the plan")
	done := f.wantRestored(api.RestoreFileRequest{Path: "Projects/"},
		map[string]string{"Projects/2026/plan.txt": "same", "Projects/notes.txt": "new"})
	if diff := cmp.Diff([]string{"Projects/Empty"}, done.Folders); diff != "" {
		t.Error(diff)
	}
	must.Value[api.DriveEntry](t)(f.drive.Stat(ctx, "", "Projects/Empty"))

	f.wantRestored(api.RestoreFileRequest{Path: "Attachments/sent.txt"}, map[string]string{"Attachments/sent.txt": "new"})
	done = f.wantRestored(api.RestoreFileRequest{All: true}, map[string]string{
		"top.txt": "same", "Projects/2026/plan.txt": "same", "Projects/notes.txt": "same", "Attachments/sent.txt": "same",
	})
	if len(done.Folders) > 0 {
		t.Errorf("a second restore created %q", done.Folders)
	}

	for _, path := range []string{"Projects/absent", "top.txt/below", "../Projects"} {
		f.wantRejected(api.RestoreFileRequest{Path: path}, "as it was at the time of the backup")
	}
}

// Restoring everything puts old content next to whatever now has its name. Restoring one file by path adds a version.
func TestRestoreFileKeepsNewerContent(t *testing.T) {
	t.Parallel()
	f := newFileRestoreFixture(t)
	work := f.apply(api.DriveStep{Make: "Work"})
	blocked := f.apply(api.DriveStep{Make: "Blocked"})
	changed := f.store(work.ID, "changed.txt", "old")
	displaced := f.store(work.ID, "taken.txt", "first owner of the name")
	moved := f.store(work.ID, "moved.txt", "moved")
	f.store(blocked.ID, "inner.txt", "inner")
	f.backUp()

	f.replace(changed, "new")
	f.apply(api.DriveStep{Delete: displaced.ID})
	f.store(work.ID, "taken.txt", "second owner of the name")
	f.apply(api.DriveStep{Move: moved.ID, In: api.DriveTop})
	f.apply(api.DriveStep{Delete: blocked.ID})
	f.store(api.DriveTop, "Blocked", "a file now")

	// The second restore finds the files from the first.
	for _, outcome := range []string{"new", "same"} {
		f.wantRestored(api.RestoreFileRequest{All: true}, map[string]string{
			"Work/changed (DATE).txt": outcome, "Work/taken (DATE).txt": outcome, "Blocked (restored)/inner.txt": outcome,
			"moved.txt": "same",
		})
	}
	f.wantContent(f.drive, "Work/changed.txt", "new")
	f.wantContent(f.drive, "Work/taken.txt", "second owner of the name")

	f.wantRestored(api.RestoreFileRequest{Path: "Work/changed.txt"}, map[string]string{"Work/changed.txt": "version"})
	f.wantContent(f.drive, "Work/changed.txt", "old")
	// The restore names the version that it replaces, because named versions are never pruned ("thinned out").
	versions := must.Value[api.FileVersions](t)(f.drive.Versions(t.Context(), changed.ID)).Versions
	if len(versions) != 3 || versions[1].Name == "" {
		t.Errorf("the replaced version has no name, so it can be thinned out: %+v", versions)
	}
}

func TestRestoreFileLeavesALockedFileAlone(t *testing.T) {
	t.Parallel()
	f, ctx := newFileRestoreFixture(t), t.Context()
	file := f.store(api.DriveTop, "deck.dwg", "old")
	f.backUp()
	f.replace(file, "new")
	must.Value[api.FileLock](t)(f.drive.Lock(ctx, file.ID, api.LockRequest{}))

	done := f.wantRestored(api.RestoreFileRequest{Path: "deck.dwg"}, map[string]string{"deck (DATE).dwg": "new"})
	nodetest.WantEqual(t, "the result names the lock", done.Files[0].Locked, true)
	f.wantContent(f.drive, "deck.dwg", "new")
	f.wantContent(f.drive, done.Files[0].Path, "old")
	activity := must.Value[api.EntryActivity](t)(f.drive.Activity(ctx, file.ID))
	nodetest.WantEqual(t, "the holder", activity.Lock.By, "sender@example.org")

	must.OK(t, f.drive.Unlock(ctx, file.ID, api.LockRequest{}))
	f.wantRestored(api.RestoreFileRequest{Path: "deck.dwg"}, map[string]string{"deck.dwg": "version"})
}

// Revoking with AsSent withdraws the version that a link was sent with. Restoring that version must create a separate
// file, or the link would serve it again.
func TestRestoreFileKeepsWithdrawnVersionOffItsLink(t *testing.T) {
	t.Parallel()
	f, ctx := newFileRestoreFixture(t), t.Context()
	file := f.store(api.DriveTop, "offer.txt", "wrong")
	link := must.Value[api.ShareResponse](t)(f.node.Admin().Share(ctx,
		api.ShareRequest{Account: string(f.owner), File: file.ID})).Links[0].Link
	f.backUp()
	f.replace(file, "corrected")
	must.Value[api.RevokeResponse](t)(f.node.Admin().Revoke(ctx, api.RevokeRequest{Link: link, AsSent: true}))

	f.wantRestored(api.RestoreFileRequest{Path: "offer.txt"}, map[string]string{"offer (DATE).txt": "new"})
	nodetest.WantServed(t, link, "corrected")
}

// A folder was private in the backup and is shared now. Files that left it before then must not be restored into it.
func TestRestoreFileIntoFolderSharedLater(t *testing.T) {
	t.Parallel()
	f := newFileRestoreFixture(t)
	folder := f.apply(api.DriveStep{Make: "Work/Team"})
	plan := f.store(folder.ID, "plan.txt", "old plan")
	private := f.store(folder.ID, "private.txt", "private")
	f.backUp()

	f.apply(api.DriveStep{Move: private.ID, In: api.DriveTop})
	nodetest.ShareFolder(t, f.drive, api.ShareFolderRequest{Folder: folder.ID})
	f.replace(plan, "new plan")

	f.wantRestored(api.RestoreFileRequest{SharedFolder: "Team", Path: "plan.txt"}, map[string]string{"plan.txt": "version"})
	f.wantContent(f.drive, "Work/Team/plan.txt", "old plan")
	f.wantRejected(api.RestoreFileRequest{SharedFolder: "Team", Path: "private.txt"}, `--path "Work/Team/private.txt"`)
	f.wantRejected(api.RestoreFileRequest{SharedFolder: "Team", All: true}, `--path "Work/Team"`)
}

// A shared folder's files are selected by the folder or by a path in a member's drive, but not by restoring a whole
// account.
func TestRestoreFileIntoSharedFolder(t *testing.T) {
	t.Parallel()
	f, ctx := newFileRestoreFixture(t), t.Context()
	added := must.Value[api.AccountAdded](t)(f.node.Admin().AddAccount(ctx, api.AccountRequest{Address: "bob@example.org"}))
	bob := nodetest.DriveOf(t, f.node, authz.AccountID(added.Account))
	inner := f.apply(api.DriveStep{Make: "Team/Reports"})
	later := f.apply(api.DriveStep{Make: "Later"})
	team := nodetest.ShareFolder(t, f.drive, api.ShareFolderRequest{
		Folder: inner.Parent, Members: []api.FolderMember{{Address: "bob@example.org", Permission: "read"}},
	})
	f.store(inner.ID, "q1.txt", "first quarter")
	readme := f.store(team.ID, "readme.txt", "read me")
	plan := f.store(team.ID, "plan.txt", "old plan")
	f.backUp()

	f.apply(api.DriveStep{Delete: inner.ID})
	f.apply(api.DriveStep{Delete: readme.ID})
	f.replace(plan, "new plan")
	nodetest.ShareFolder(t, f.drive, api.ShareFolderRequest{Folder: later.ID})

	f.wantRestored(api.RestoreFileRequest{All: true}, map[string]string{})
	f.wantRestored(api.RestoreFileRequest{SharedFolder: "team", Path: "Reports"}, map[string]string{"Reports/q1.txt": "new"})
	f.wantContent(bob, "Team/Reports/q1.txt", "first quarter")
	f.wantRestored(api.RestoreFileRequest{Account: "bob@example.org", Path: "Team/readme.txt"},
		map[string]string{"readme.txt": "new"})
	f.wantContent(f.drive, "Team/readme.txt", "read me")
	f.wantRestored(api.RestoreFileRequest{SharedFolder: team.ID, File: plan.ID}, map[string]string{"plan.txt": "version"})
	f.wantContent(bob, "Team/plan.txt", "old plan")
	f.wantRestored(api.RestoreFileRequest{SharedFolder: "Team", All: true},
		map[string]string{"Reports/q1.txt": "same", "readme.txt": "same", "plan.txt": "same"})
	f.wantRejected(api.RestoreFileRequest{SharedFolder: "Absent", All: true}, "valise cluster folders")
	f.wantRejected(api.RestoreFileRequest{SharedFolder: "Later", All: true}, "--account "+string(f.owner))
}

// If an address has passed to a new account, the previous owner's files can be restored only by account ID.
func TestRestoreFileGivesSuccessorNoFilesOfPredecessor(t *testing.T) {
	t.Parallel()
	f, ctx := newFileRestoreFixture(t), t.Context()
	private := f.store(api.DriveTop, "private.txt", "private")
	f.backUp()
	f.apply(api.DriveStep{Delete: private.ID})
	addSuccessor := func() {
		must.Value[api.AccountStatus](t)(f.node.Admin().ChangeAccount(ctx, api.ChangeAccountRequest{Account: "sender@example.org", Status: "disabled"}))
		must.Value[api.AccountAdded](t)(f.node.Admin().AddAccount(ctx, api.AccountRequest{Address: "sender@example.org", Successor: true}))
	}
	addSuccessor()

	for _, r := range []api.RestoreFileRequest{{All: true}, {File: private.ID}, {Path: "private.txt"}} {
		f.wantRejected(r, "--account "+string(f.owner))
	}
	f.wantRestored(api.RestoreFileRequest{Account: string(f.owner), All: true}, map[string]string{"private.txt": "new"})

	// In a new cluster the account has another id, and its address identifies it until that is passed on.
	f.node = nodetest.New(t)
	f.drive = nodetest.DriveOf(t, f.node, nodetest.AddSender(t, f.node))
	f.wantRestored(api.RestoreFileRequest{All: true}, map[string]string{"private.txt": "new"})
	f.wantContent(f.drive, "private.txt", "private")
	addSuccessor()
	f.wantRejected(api.RestoreFileRequest{All: true}, "only restored to the account that had them")
}

// Files and versions that were permanently deleted are not restored. Versions that were only thinned out (pruned
// automatically) are. A first version is never thinned out, so a missing one counts as deleted even without a record.
func TestRestoreFileSkipsPermanentlyDeletedFiles(t *testing.T) {
	t.Parallel()
	f, ctx := newFileRestoreFixture(t), t.Context()
	redacted := f.replace(f.store(api.DriveTop, "redacted.txt", "draft"), "secret")
	purged := f.store(api.DriveTop, "purged.txt", "gone")
	unrecorded := f.store(api.DriveTop, "unrecorded.txt", "deleted by an earlier release")
	thinned := f.replace(f.store(api.DriveTop, "thinned.txt", "draft"), "thinned out")
	empty := f.apply(api.DriveStep{Make: "Empty"})
	f.backUp()

	f.replace(redacted, "harmless")
	// Drop two versions without recording a deletion.
	for _, file := range []api.DriveEntry{unrecorded, thinned} {
		f.replace(file, "newer")
		err := f.node.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
			_, err := filerecords.Drop(tx, authz.FileID(file.ID), filerecords.DropPlan{Number: file.Version})
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	f.apply(api.DriveStep{Delete: purged.ID})
	f.apply(api.DriveStep{Delete: empty.ID})
	must.OK(t, f.drive.DeleteVersion(ctx, redacted.ID, 2))
	must.OK(t, f.drive.Purge(ctx, purged.ID))
	must.OK(t, f.drive.Purge(ctx, empty.ID))

	f.wantRestored(api.RestoreFileRequest{File: thinned.ID}, map[string]string{"thinned.txt": "version"})
	wantOutcomes := map[string]string{
		"redacted.txt": "deleted", "purged.txt": "deleted", "unrecorded.txt": "deleted", "thinned.txt": "same",
	}
	f.wantRestored(api.RestoreFileRequest{File: redacted.ID}, map[string]string{"redacted.txt": "deleted"})
	f.wantRestored(api.RestoreFileRequest{All: true}, wantOutcomes)
	f.wantContent(f.drive, "redacted.txt", "harmless")
	f.apply(api.DriveStep{Delete: redacted.ID})
	done := f.wantRestored(api.RestoreFileRequest{All: true}, wantOutcomes)
	if len(done.Folders) > 0 {
		t.Errorf("permanently deleted folders were restored: %q", done.Folders)
	}

	// If versions have a maximum age, one that is gone without a record counts as expired rather than deleted, so it
	// can be restored.
	must.Value[api.RetentionStatus](t)(f.node.Admin().Retention(ctx, api.RetentionRequest{Versions: time.Second}))
	nodetest.Eventually(t, "the period to pass", func() bool { return f.node.Cluster.Now().After(done.At) })
	f.wantRestored(api.RestoreFileRequest{File: unrecorded.ID}, map[string]string{"unrecorded.txt": "version"})
	f.wantRestored(api.RestoreFileRequest{File: redacted.ID}, map[string]string{"redacted.txt": "deleted"})
}

// Files from a backup taken before their folder was shared are restored into a private folder next to it.
func TestRestoreFilesFromBeforeSharing(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ctx := t.Context()
	dir := t.TempDir()
	id := nodetest.AddSender(t, n)
	d := nodetest.DriveOf(t, n, id)
	folder := nodetest.ApplyStep(t, d, api.DriveStep{Make: "Tender"})
	nodetest.StoreText(t, d, folder.ID, "same", "", "same")
	changed := nodetest.StoreText(t, d, folder.ID, "changed", "", "then")
	if _, err := n.Backup(ctx, backup.Options{FS: vfs.Default, Dir: dir}); err != nil {
		t.Fatal(err)
	}

	nodetest.ShareFolder(t, d, api.ShareFolderRequest{Folder: folder.ID})
	nodetest.StoreText(t, d, changed.ID, "", changed.CID, "now")
	keys := must.Value[api.KeysResponse](t)(apitest.BackupKeys(ctx, n.Admin())).Keys
	must.Value[api.RestoreFileDone](t)(n.Admin().RestoreFile(ctx,
		api.RestoreFileRequest{Dir: dir, Keys: keys, Account: string(id), All: true}, func(api.BackupProgress) {}))
	restored := must.Value[api.Listing](t)(d.Lookup(ctx, "", "Tender (restored)", "")).Entries
	if len(restored) != 1 || restored[0].CID != changed.CID {
		t.Errorf("restored %+v, want only the old version of the changed file", restored)
	}
}
