package integration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/accounts"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// Offboarding disables the account of a user who leaves (the leaver), and hands their files over to a colleague in a
// new shared folder. The leaver's links are either kept or revoked.
//
// In newTeamWithLeaver (see leavers_test.go), Ann has the file own.txt,
// manages the shared folders Team (with Bob) and Solo, is in the group Sales, and has three links.

// Ann is offboarded with her links kept. She loses all access, and Carol receives her files, with versions and trash,
// and the shared folders that only Ann managed.
func TestOffboardingHandsEverythingToTheColleague(t *testing.T) {
	t.Parallel()
	org, ctx := newTeamWithLeaver(t), t.Context()
	n, ann := org.n, org.ann
	carol := nodetest.NewEmployee(t, n, "carol")

	// Also give Ann a role, a folder through her group, a file with two versions, a deleted file and an attachment.
	must.Value[api.AccountStatus](t)(n.Admin().ChangeAccount(ctx,
		api.ChangeAccountRequest{Account: ann.Address, AdminRoles: "administrator"}))
	board := org.bob.NewSharedFolder("Board", "Sales", "manage")
	projects := ann.Apply(api.DriveStep{Make: "Projects"})
	ann.Save(projects.ID, "offer.txt", "first")
	offer := ann.Save(projects.ID, "offer.txt", "second")
	deleted := ann.Save("", "deleted.txt", "deleted on her last day")
	ann.Apply(api.DriveStep{Delete: deleted.ID})
	attachment := must.Value[api.PutDone](t)(n.Admin().Put(ctx, api.PutRequest{Account: ann.Address, Name: "sent.txt"},
		strings.NewReader("sent")))

	// A dry run reports what would be affected.
	r := api.OffboardRequest{Account: ann.Address, To: carol.Address, Links: api.KeepLinks, DryRun: true}
	plan := must.Value[api.Offboarding](t)(n.Admin().Offboard(ctx, r))
	if plan.Done || plan.Files != 4 || plan.Links != 4 {
		t.Errorf("plan = %+v, want 4 files, 4 links and nothing done", plan)
	}
	if len(plan.Managed) != 2 || len(plan.Other) != 1 || len(plan.Groups) != 1 {
		t.Errorf("plan = %+v, want 2 managed folders, 1 other folder and 1 group", plan)
	}
	if len(plan.Warnings) != 1 || !strings.HasPrefix(plan.Warnings[0], "1 link to a shared folder passes to the colleague") {
		t.Errorf("warnings: %q", plan.Warnings)
	}
	stored := must.Value[api.MyShared](t)(ann.Shared(ctx)).Stored // the dry run has left her logged in

	// The real run locks Ann out.
	done := nodetest.Offboard(t, ann, carol, api.KeepLinks)
	if _, err := ann.Shared(ctx); !errors.Is(err, driveapi.ErrLoggedOut) {
		t.Errorf("the leaver's token: %v", err)
	}
	if _, err := n.Admin().AddPassword(ctx, api.PasswordRequest{Account: ann.Address}); !errors.Is(err, authz.ErrDisabled) {
		t.Errorf("a new app password for the leaver: %v", err)
	}
	status := must.Value[api.AccountsResponse](t)(n.Admin().Accounts(ctx,
		api.AccountsRequest{Account: ann.Address})).Accounts[0]
	if status.Status != "disabled" || status.AdminRoles != "none" {
		t.Errorf("the leaver's account = %+v, want it disabled and without a role", status)
	}
	if status.LogIns+status.AppPasswords > 0 || status.Stored != 0 {
		t.Errorf("the leaver's account = %+v, want no credentials and no data", status)
	}

	// Carol has Ann's files in a new shared folder.
	diff := cmp.Diff([]string{"Attachments", "Files of ann@example.org", "Solo", "Team"},
		nodetest.ListNames(t, carol.Client, ""))
	if diff != "" {
		t.Errorf("the colleague's drive: %s", diff)
	}
	if inTeam, inBoard := carol.RightIn(org.team.ID), carol.RightIn(board.ID); inTeam != "manage" || inBoard != "nothing" {
		t.Errorf("the colleague may %s in the leaver's folder, and %s in the folder that another user manages", inTeam, inBoard)
	}
	if bobRight, annRight := org.bob.RightIn(org.team.ID), ann.RightIn(board.ID); bobRight != "write" || annRight != "nothing" {
		t.Errorf("the editor may %s, and the leaver may %s through her group", bobRight, annRight)
	}

	want := []string{"Attachments/sent.txt", "Projects/offer.txt", "deleted.txt (trash)", "own.txt"}
	if diff := cmp.Diff(want, nodetest.DrivePaths(t, n, done.Folder)); diff != "" || len(nodetest.DrivePaths(t, n, ann.Address)) > 0 {
		t.Errorf("files handed over: %s", diff)
	}
	versions := must.Value[api.FileVersions](t)(carol.Versions(ctx, offer.ID)).Versions
	if len(versions) != 2 || versions[0].By != ann.Address {
		t.Errorf("versions = %+v, want two, still attributed to Ann", versions)
	}
	if restored := carol.Apply(api.DriveStep{Undelete: deleted.ID}); restored.Path != "Files of ann@example.org/deleted.txt" {
		t.Errorf("restored from the trash to %q", restored.Path)
	}

	got := must.Value[api.DriveFiles](t)(n.Admin().DriveFiles(ctx, api.DriveFilesRequest{Of: done.Folder})).Stored
	if got != stored {
		t.Errorf("the folder stores %d bytes, the account stored %d", got, stored)
	}
	nodetest.WantNoMiscounts(t, n)
	org.bob.Save(org.team.ID, "plan.txt", "new work")
	nodetest.WantServed(t, org.newestLink, "as sent")
	nodetest.WantServed(t, org.folderLink+"/plan.txt", "new work") // Carol owns it now
	nodetest.WantServed(t, org.ownLink, "her own")
	nodetest.WantServed(t, attachment.Link, "sent")

	// Repeating the offboarding changes nothing.
	if again := nodetest.Offboard(t, ann, carol, api.KeepLinks); again.Folder != done.Folder {
		t.Errorf("a second run made the folder %s beside %s", again.Folder, done.Folder)
	}
	offboardings := 0
	for _, e := range nodetest.AuditEvents(t, n, api.AuditRequest{Account: ann.Address}) {
		if e.Action == adminlog.AccountOffboarded {
			offboardings++
		}
	}
	if offboardings != 1 {
		t.Errorf("%d audit events of the offboarding, want 1", offboardings)
	}

	// Deleting Ann's account revokes her links, but Carol keeps the files.
	var deletion api.AccountDeletion
	for !deletion.Done {
		deletion = must.Value[api.AccountDeletion](t)(n.Admin().DeleteAccount(ctx,
			api.DeleteAccountRequest{Account: string(ann.ID)}))
	}
	if got := string(nodetest.BytesOf(t, carol.Client, attachment.File)); got != "sent" {
		t.Errorf("after the account was deleted the colleague reads %q", got)
	}
	nodetest.WantServed(t, attachment.Link, nodetest.LinkForbidden)
}

// After Ann's files go to Bob, her kept links serve them as she left them, without his later changes.
func TestKeptLinksDoNotServeTheColleaguesWork(t *testing.T) {
	t.Parallel()
	n, ctx := nodetest.New(t), t.Context()
	ann := nodetest.NewEmployee(t, n, "ann")
	bob := nodetest.NewEmployee(t, n, "bob")
	inner := ann.Apply(api.DriveStep{Make: "Client/2026"})
	fileLink := ann.NewLink(ann.Save(inner.ID, "offer.txt", "as sent").ID, api.Terms{})
	folderLink := ann.NewLink(inner.Parent, api.Terms{})
	ann.Save(inner.ID, "offer.txt", "her last version")
	unchangedLink := ann.NewLink(ann.Save("", "terms.txt", "terms").ID, api.Terms{})

	nodetest.Offboard(t, ann, bob, api.KeepLinks)
	if _, page, _ := nodetest.HTTPGet(t, unchangedLink, "text/html"); !strings.Contains(string(page), "It will not change.") {
		t.Errorf("the page of a kept link does not say that it is final:\n%s", page)
	}
	offboarded := n.Cluster.Now()
	bob.Save(inner.ID, "offer.txt", "his version")
	bob.Save(inner.ID, "new.txt", "his file")
	// Times are recorded in whole seconds, and Bob's folder must be dated after the offboarding.
	nodetest.Eventually(t, "the next second", func() bool { return n.Cluster.Now().After(offboarded) })
	bob.Apply(api.DriveStep{Make: "His folder", In: inner.Parent})

	nodetest.WantServed(t, fileLink, "her last version")
	nodetest.WantServed(t, folderLink+"/2026/offer.txt", "her last version")
	nodetest.WantServed(t, folderLink+"/2026/new.txt", nodetest.LinkNotFound)
	_, archive, _ := nodetest.HTTPGet(t, folderLink, "*/*")
	if diff := cmp.Diff([]string{"2026/: ", "2026/offer.txt: her last version"}, nodetest.Unzip(t, archive)); diff != "" {
		t.Errorf("archive: %s", diff)
	}
	_, list, _ := nodetest.HTTPGet(t, folderLink+"/2026", "application/json")
	if strings.Contains(string(list), "new.txt") || !strings.Contains(string(list), "offer.txt") {
		t.Errorf("list: %s", list)
	}

	// Disabling her account blocks the links until the offboarding is repeated.
	must.Value[api.AccountStatus](t)(n.Admin().ChangeAccount(ctx,
		api.ChangeAccountRequest{Account: ann.Address, Status: "disabled"}))
	nodetest.WantServed(t, fileLink, nodetest.LinkForbidden)
	nodetest.Offboard(t, ann, bob, api.KeepLinks)
	nodetest.WantServed(t, fileLink, "her last version")

	// Revoking them is final.
	nodetest.Offboard(t, ann, bob, api.RevokeLinks)
	_, err := n.Admin().Offboard(ctx, api.OffboardRequest{Account: ann.Address, To: bob.Address, Links: api.KeepLinks})
	if err == nil {
		t.Error("revoked links are reported as kept")
	}
	must.Value[api.AccountStatus](t)(n.Admin().ChangeAccount(ctx,
		api.ChangeAccountRequest{Account: ann.Address, Status: "active"}))
	nodetest.WantServed(t, fileLink, nodetest.LinkForbidden)
	nodetest.WantServed(t, folderLink, nodetest.LinkForbidden)
}

func TestOffboardingRejectsBadRequests(t *testing.T) {
	t.Parallel()
	n, ctx := nodetest.New(t), t.Context()
	ann := nodetest.NewEmployee(t, n, "ann")
	bob := nodetest.NewEmployee(t, n, "bob")
	carol := nodetest.NewEmployee(t, n, "carol")
	dave := nodetest.NewEmployee(t, n, "dave")
	if done := nodetest.Offboard(t, carol, bob, api.RevokeLinks); done.Folder != "" {
		t.Errorf("an empty drive became the folder %s", done.Folder)
	}

	// Each key is a part of the expected error.
	tests := map[string]api.OffboardRequest{
		"expected keep or revoke": {Account: ann.Address, To: bob.Address},
		"to itself":               {Account: ann.Address, To: ann.Address, Links: api.KeepLinks},
		"does not exist":          {Account: ann.Address, To: "bbo@example.org", Links: api.KeepLinks},
		"no longer in use":        {Account: ann.Address, To: carol.Address, Links: api.KeepLinks},
		"over to bob@":            {Account: carol.Address, To: dave.Address, Links: api.RevokeLinks},
	}
	for want, r := range tests {
		if _, err := n.Admin().Offboard(ctx, r); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", r, err, want)
		}
	}
	must.Value[api.MyShared](t)(ann.Shared(ctx)) // Ann is still logged in
}

// interruptedOffboarding leaves the ledger as a crash could: with the account disabled, its links kept, and a number
// of handover steps done.
func interruptedOffboarding(t *testing.T, leaver, colleague nodetest.Employee, steps int) drivetree.Offboarding {
	t.Helper()
	o := drivetree.Offboarding{
		Account: leaver.ID, To: colleague.ID, Folder: authz.AccountID(filerecords.NewFileID()),
		At: leaver.Node.Cluster.Now(), KeepLinks: true,
	}
	nodetest.WriteLedger(t, leaver.Node, func(tx *replication.Tx) error {
		drivetree.PutShared(tx, drivetree.SharedFolder{Drive: o.Folder, Name: "Files"})
		h := drivetree.Handover{From: o.Account, To: o.Folder, WholeDrive: true}
		h.BeginWhole(tx)
		if _, err := filerecords.HandOver(tx, h, steps, drivetree.Actor{At: o.At}); err != nil {
			return err
		}
		if err := authz.Offboard(tx, o.Account, o.KeepLinks); err != nil {
			return err
		}
		return drivetree.PutOffboarding(tx, o)
	})
	return o
}

// resumeOffboardings finishes interrupted offboardings as the leader does. It takes two passes, because the leader only
// resumes those that have made no progress since the previous pass.
func resumeOffboardings(t *testing.T, n *nodetest.Node) {
	t.Helper()
	r := accounts.Resumer{Accounts: n.Accounts}
	must.OK(t, r.Pass(t.Context()))
	must.OK(t, r.Pass(t.Context()))
}

func TestALinkToAPartlyMovedFolderIsUnavailable(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	bob := nodetest.NewEmployee(t, n, "bob")
	folder := ann.Apply(api.DriveStep{Make: "Client"})
	for i := range 8 {
		ann.Save(folder.ID, fmt.Sprint(i), "text")
	}
	link := ann.NewLink(folder.ID, api.Terms{})

	interruptedOffboarding(t, ann, bob, 5)
	nodetest.WantServed(t, link, "503 Service Unavailable")
	resumeOffboardings(t, n)
	if _, archive, _ := nodetest.HTTPGet(t, link, "*/*"); len(nodetest.Unzip(t, archive)) != 8 {
		t.Errorf("archive: %q", nodetest.Unzip(t, archive))
	}
}

// Emptying the trash would remove a folder whose files have not arrived yet, and leave them without a parent.
func TestThePartlyMovedTrashIsNotEmptied(t *testing.T) {
	t.Parallel()
	n, ctx := nodetest.New(t), t.Context()
	ann := nodetest.NewEmployee(t, n, "ann")
	bob := nodetest.NewEmployee(t, n, "bob")
	folder := ann.Apply(api.DriveStep{Make: "Old"})
	for i := range 8 {
		ann.Save(folder.ID, fmt.Sprint(i), "text")
	}

	// Put the folder into the trash with a date two months ago, so that it has expired. A legal hold protects it
	// until the offboarding has begun.
	nodetest.ChangeHold(t, n, api.HoldRequest{Of: ann.Address})
	nodetest.WriteLedger(t, n, func(tx *replication.Tx) error {
		_, err := filerecords.Trash(tx, ann.ID, authz.FileID(folder.ID),
			drivetree.Actor{Account: ann.ID, At: n.Cluster.Now().AddDate(0, -2, 0)})
		return err
	})
	o := interruptedOffboarding(t, ann, bob, 5)
	nodetest.ChangeHold(t, n, api.HoldRequest{Of: ann.Address, End: true})
	if err := n.Folders.Maintain(ctx); err != nil {
		t.Fatal(err)
	}
	if !nodetest.ReadLedger(t, n, func(tx *replication.Tx) (bool, error) { return drivetree.HasEntries(tx, o.Folder), nil }) {
		t.Fatal("the folder was removed from the trash")
	}

	resumeOffboardings(t, n)
	if err := n.Folders.Maintain(ctx); err != nil {
		t.Fatal(err)
	}
	if left := append(nodetest.DrivePaths(t, n, string(o.Folder)), nodetest.DrivePaths(t, n, ann.Address)...); len(left) > 0 {
		t.Errorf("the expired trash still has %q", left)
	}
}

func TestConcurrentRunsOfAnOffboarding(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	bob := nodetest.NewEmployee(t, n, "bob")
	for i := range 20 {
		ann.Save("", fmt.Sprint(i), fmt.Sprint(i))
	}

	o := interruptedOffboarding(t, ann, bob, 1)
	var runs sync.WaitGroup
	for range 4 {
		runs.Go(func() {
			r := accounts.Resumer{Accounts: n.Accounts}
			if err := errors.Join(r.Pass(t.Context()), r.Pass(t.Context())); err != nil {
				t.Error(err)
			}
		})
	}
	runs.Wait()

	files, right := nodetest.DrivePaths(t, n, string(o.Folder)), bob.RightIn(string(o.Folder))
	if len(files) != 20 || right != "manage" {
		t.Errorf("the colleague may %s %d files", right, len(files))
	}
	nodetest.WantNoMiscounts(t, n)
}

// The drive is larger than one transaction can scan. Its offboarding is interrupted several times, and the leader
// completes it.
func TestAnInterruptedOffboardingIsCompleted(t *testing.T) {
	t.Parallel()
	n, ctx := nodetest.New(t), t.Context()
	ann := nodetest.NewEmployee(t, n, "ann")
	bob := nodetest.NewEmployee(t, n, "bob")

	// Create a file with 35 versions, and three folders with 350 copies each. The first folder is in the trash.
	var file api.DriveEntry
	for i := range 35 {
		file = ann.Save("", "versions.txt", fmt.Sprint(i))
	}
	for batch := range 3 {
		folder := ann.Apply(api.DriveStep{Make: fmt.Sprint("batch ", batch)})
		var steps []api.DriveStep
		for i := range 350 {
			steps = append(steps, api.DriveStep{
				Copy:    file.ID,
				Version: uint32(1 + i%35),
				In:      folder.ID,
				Name:    fmt.Sprint(i),
			})
		}
		must.Value[api.BatchResult](t)(ann.BatchUpdate(ctx, steps...))
		if batch == 0 {
			ann.Apply(api.DriveStep{Delete: folder.ID})
		}
	}

	// Operations that need the whole drive are rejected while it is half moved.
	before := nodetest.DrivePaths(t, n, ann.Address)
	o := interruptedOffboarding(t, ann, bob, 10)
	if _, err := n.Admin().DeleteAccount(ctx, api.DeleteAccountRequest{Account: ann.Address}); err == nil {
		t.Fatal("the account was deleted with files that are still to be handed over")
	}
	enable := api.ChangeAccountRequest{Account: ann.Address, Status: "active"}
	if _, err := n.Admin().ChangeAccount(ctx, enable); err == nil {
		t.Fatal("the account was enabled with half a drive")
	}
	_, err := n.Admin().Export(ctx, api.ExportRequest{Dir: t.TempDir()}, func(api.BackupProgress) {})
	if !errors.Is(err, drivetree.ErrMoving) {
		t.Errorf("an export that would have gaps: %v", err)
	}
	err = n.Admin().AssignFolder(ctx, api.AssignFolderRequest{Folder: string(o.Folder), Address: bob.Address})
	if !errors.Is(err, drivetree.ErrMoving) {
		t.Errorf("naming a manager of half a folder: %v", err)
	}

	resumer := accounts.Resumer{Accounts: n.Accounts}
	for i := range 5 {
		short, cancel := context.WithTimeout(ctx, time.Duration(i+1)*5*time.Millisecond)
		_ = resumer.Pass(short) // it may stop at any step
		cancel()
	}
	resumeOffboardings(t, n)

	if diff := cmp.Diff(before, nodetest.DrivePaths(t, n, string(o.Folder))); diff != "" || len(before) != 1051 {
		t.Errorf("of %d files: %s", len(before), diff)
	}
	if versions := must.Value[api.FileVersions](t)(bob.Versions(ctx, file.ID)).Versions; len(versions) != 35 {
		t.Errorf("%d versions", len(versions))
	}
}

// The operator has already given the address away, and hands the files over afterwards.
func TestOffboardingAPredecessor(t *testing.T) {
	t.Parallel()
	org := newTeamWithLeaver(t)
	org.ann.ChangeAccount(api.ChangeAccountRequest{Status: "disabled"})
	added := must.Value[api.AccountAdded](t)(org.n.Admin().AddAccount(t.Context(),
		api.AccountRequest{Address: org.ann.Address, Successor: true}))

	r := api.OffboardRequest{Account: string(org.ann.ID), To: org.bob.Address, Links: api.KeepLinks, DryRun: true}
	plan := must.Value[api.Offboarding](t)(org.n.Admin().Offboard(t.Context(), r))
	if !nodetest.ContainsAll(strings.Join(plan.Warnings, "\n"), "lost all memberships", "no longer manages") || plan.LinksLost != 1 {
		t.Errorf("plan: %+v", plan)
	}

	done := nodetest.Offboard(t, org.ann, org.bob, api.KeepLinks)
	files := nodetest.DrivePaths(t, org.n, done.Folder)
	if done.FolderName != "Files of ann@example.org" || !slices.Equal(files, []string{"own.txt"}) {
		t.Errorf("%q has %q", done.FolderName, files)
	}
	org.wantNoNewWorkServed(t)
	successor := nodetest.DriveOf(t, org.n, authz.AccountID(added.Account))
	if diff := cmp.Diff([]string{"Attachments"}, nodetest.ListNames(t, successor, "")); diff != "" {
		t.Errorf("the successor's drive: %s", diff)
	}
}
