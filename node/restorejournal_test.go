package node

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/internal/backups/journal"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/replication"
)

// The revocation journal records deletions and losses of access, so that restoring an older backup does not undo them.
// The tests in this file make a backup, change something, and check that replaying the journal repeats the change in
// the restored cluster. An employee (see leavers_test.go) is a test user with a logged-in client.

// eachRestore restores the backup twice, with the exported journal and with the node's journal file, and checks both
// results.
func (f *restoreFixture) eachRestore(check func(restored *Node)) {
	f.t.Helper()
	exported, fromFile := f.journals()
	for _, revocations := range [][]byte{exported, fromFile} {
		restored := f.restore(revocations)
		check(restored)
		restored.Close()
	}
}

// asVersion1 converts a journal to format 1, by removing the fields and entries that were added in format 2.
func asVersion1(t *testing.T, n *Node, revocations []byte) []byte {
	t.Helper()
	old := journal.EncodeLine(journal.Entry{Version: 1, Cluster: n.cluster.File.Cluster})
	_, err := journal.Read(bytes.NewReader(revocations), n.cluster.File.Cluster, func(e journal.Entry) error {
		line := journal.Entry{
			At:             e.At,
			RevokedGrant:   e.RevokedGrant,
			File:           e.File,
			Reason:         e.Reason,
			DeletedFile:    e.DeletedFile,
			Account:        e.Account,
			DeletedAccount: e.DeletedAccount,
			ErasedPerson:   e.ErasedPerson,
			AccountState:   e.AccountState,
			SharedFolder:   e.SharedFolder,
			Group:          e.Group,
			Members:        e.Members,
		}
		if m := line.AccountState; m != nil {
			m.KeepLinks = false
			m.Suspended = false
			m.Aliases = nil
			m.Former = nil
			m.TakenOver = nil
		}
		// An entry that has no subject left is of a kind that format 1 did not have.
		if line.Subject() != "" {
			old = append(old, journal.EncodeLine(line)...)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return old
}

// on returns the employee, logged in to a restored cluster.
func (e employee) on(n *Node) employee {
	e.n = n
	e.Client = driveOf(e.t, n, e.id)
	return e
}

func (e employee) caller() session.Caller {
	return session.Caller{Account: e.id, Role: authz.Member, Device: true, LogIn: authz.ParseSecret(e.Token).Hash()}
}

func (e employee) purge(id string) {
	e.t.Helper()
	e.apply(api.DriveStep{Delete: id})
	if err := e.n.folders.Purge(e.t.Context(), e.caller(), id); err != nil {
		e.t.Fatal(err)
	}
}

// wantDrive checks the user's drive. A folder is written as "path/", and a file as "path: content".
func (e employee) wantDrive(want ...string) {
	e.t.Helper()
	if diff := cmp.Diff(want, listTree(e.t, e.Client, "", "")); diff != "" {
		e.t.Errorf("the drive of %s (-want +got):\n%s", e.address, diff)
	}
}

// linkOn rewrites a link so that it points to the files server of n.
func linkOn(n *Node, link string) string {
	return "http://" + n.servers.files + link[strings.Index(link, "/a/"):]
}

func deleteAccountOf(t *testing.T, e employee) {
	t.Helper()
	for done := false; !done; {
		done = must[api.AccountDeletion](t)(e.n.admin().DeleteAccount(t.Context(),
			api.DeleteAccountRequest{Account: e.address})).Done
	}
}

// After the backup, Ann takes one file out of a folder, shares the folder, and permanently deletes another file. Bob
// must see neither of them after a restore.
func TestRestoreAfterDeletingFromAFolderThatWasSharedLater(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	ann := newEmployee(t, f.n, "ann")
	bob := newEmployee(t, f.n, "bob")
	folder := ann.apply(api.DriveStep{Make: "Team"})
	ann.save(folder.ID, "kept.txt", "kept")
	deleted := ann.save(folder.ID, "deleted.txt", "deleted")
	private := ann.save(folder.ID, "private.txt", "private")
	f.backup()

	ann.apply(api.DriveStep{Move: private.ID, In: api.DriveTop, Name: private.Name})
	shareFolder(t, ann.Client, api.ShareFolderRequest{
		Folder:  folder.ID,
		Members: []api.FolderMember{{Address: bob.address, May: "write"}},
	})
	ann.purge(deleted.ID)

	f.eachRestore(func(n *Node) {
		ann.on(n).wantDrive("private.txt: private", "Team/", "Team/kept.txt: kept")
		bob.on(n).wantDrive("Team/", "Team/kept.txt: kept")
	})

	// An older journal does not say which files had left the folder, so the folder stays private.
	exported, _ := f.journals()
	n := f.restore(asVersion1(t, f.n, exported))
	ann.on(n).wantDrive("Team/", "Team/kept.txt: kept", "Team/private.txt: private")
	bob.on(n).wantDrive()
}

func TestRestoreKeepsAFolderThatADeletedAccountHadShared(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	ann := newEmployee(t, f.n, "ann")
	bob := newEmployee(t, f.n, "bob")
	folder := ann.apply(api.DriveStep{Make: "Team"})
	ann.save(folder.ID, "plan.txt", "plan")
	ann.save("", "private.txt", "private")
	f.backup()

	shareFolder(t, ann.Client, api.ShareFolderRequest{
		Folder:  folder.ID,
		Members: []api.FolderMember{{Address: bob.address, May: "write"}},
	})
	deleteAccountOf(t, ann)

	check := func(n *Node) {
		bob.on(n).wantDrive("Team/", "Team/plan.txt: plan")
		if right := bob.on(n).rightIn(folder.ID); right != "manage" {
			t.Errorf("the remaining member may %s", right)
		}
	}
	f.eachRestore(check)
	exported, _ := f.journals()
	check(f.restore(asVersion1(t, f.n, exported)))
}

// Versions that were deleted after the backup stay deleted. A file whose only backed-up version was deleted disappears.
func TestRestoreDeletesVersionsAgain(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	ann := newEmployee(t, f.n, "ann")
	ann.save("", "older.txt", "secret")
	older := ann.save("", "older.txt", "clean")
	ann.save("", "newest.txt", "draft")
	newest := ann.save("", "newest.txt", "another secret")
	only := ann.save("", "only.txt", "a third secret")
	f.backup()

	ann.save("", "newest.txt", "clean")
	ann.save("", "only.txt", "clean")
	for id, version := range map[string]uint32{older.ID: 1, newest.ID: 2, only.ID: 1} {
		if err := f.n.folders.DeleteVersion(t.Context(), ann.caller(), id, version); err != nil {
			t.Fatal(err)
		}
	}

	f.eachRestore(func(n *Node) {
		ann := ann.on(n)
		ann.wantDrive("newest.txt: draft", "older.txt: clean")
		for _, file := range []api.DriveEntry{older, newest} {
			for _, v := range must[api.FileVersions](t)(ann.Versions(t.Context(), file.ID)).Versions {
				file.Version = v.Version
				if text := versionOf(t, ann.Client, file); bytes.Contains(text, []byte("secret")) {
					t.Errorf("version %d of %s is %q", v.Version, file.Name, text)
				}
			}
		}
	})
}

// With "?v=sent", a link serves the version that it was sent with. Revoking with AsSent withdraws that version.
func TestRestoreKeepsSentVersionsWithdrawn(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	ann := newEmployee(t, f.n, "ann")
	replacedBefore := ann.newLink(ann.save("", "before.txt", "wrong").ID, api.Terms{})
	replacedAfter := ann.newLink(ann.save("", "after.txt", "also wrong").ID, api.Terms{})
	ann.save("", "before.txt", "corrected")
	wantServed(t, replacedBefore+"?v=sent", "wrong")
	f.backup()

	ann.save("", "after.txt", "corrected")
	for _, link := range []string{replacedBefore, replacedAfter} {
		must[api.RevokeResponse](t)(f.n.admin().Revoke(t.Context(), api.RevokeRequest{Link: link, AsSent: true}))
	}

	f.eachRestore(func(n *Node) {
		wantServed(t, linkOn(n, replacedBefore), "corrected")
		wantServed(t, linkOn(n, replacedBefore)+"?v=sent", linkForbidden)
		wantServed(t, linkOn(n, replacedAfter), linkForbidden) // the backup has only the withdrawn version
	})
}

// The backup has a file in a trash that has expired since. A restored cluster must not empty it before it knows of
// the hold that was placed after the backup.
func TestRestoreKeepsLegalHolds(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	ann := newEmployee(t, f.n, "ann")
	bob := newEmployee(t, f.n, "bob")
	ann.apply(api.DriveStep{Delete: ann.save("", "evidence.txt", "evidence").ID})
	changeHold(t, f.n, api.HoldRequest{Of: bob.address, Why: "settled"})
	f.backup()

	changeHold(t, f.n, api.HoldRequest{Of: ann.address, Why: "litigation"})
	changeHold(t, f.n, api.HoldRequest{Of: bob.address, End: true})
	f.advance(40 * 24 * time.Hour)

	check := func(n *Node) {
		if err := n.folders.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
		if files := drivePaths(t, n, ann.address); !slices.Equal(files, []string{"evidence.txt (trash)"}) {
			t.Errorf("the held account has %q", files)
		}
	}
	f.eachRestore(func(n *Node) {
		check(n)
		holds := readLedger(t, n, func(tx *replication.Tx) ([]drive.Hold, error) { return drive.Holds(tx) })
		if len(holds) != 1 || holds[0].Drive != ann.id {
			t.Errorf("holds: %+v", holds)
		}
	})
	check(f.restore(nil)) // without a journal
}

// After the backup, Ann hands each folder to another manager and leaves it.
func TestRestoreKeepsThePromotedManager(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	ann := newEmployee(t, f.n, "ann")
	bob := newEmployee(t, f.n, "bob")
	carol := newEmployee(t, f.n, "carol")
	withEditor := ann.newSharedFolder("With editor", bob.address, "write", carol.address, "read")
	alone := ann.newSharedFolder("Alone")
	forNewcomer := ann.newSharedFolder("For newcomer")
	ann.save(forNewcomer.ID, "plan.txt", "plan")
	f.backup()

	dave := newEmployee(t, f.n, "dave")
	for folder, manager := range map[string]employee{withEditor.ID: carol, alone.ID: carol, forNewcomer.ID: dave} {
		setMember(t, ann.Client, folder, manager.address, "manage")
		setMember(t, ann.Client, folder, ann.address, "none")
	}

	check := func(n *Node) {
		wantRight := func(e employee, folder api.DriveEntry, want string) {
			t.Helper()
			if got := e.on(n).rightIn(folder.ID); got != want {
				t.Errorf("%s may %s in %q, want %s", e.address, got, folder.Name, want)
			}
		}
		wantRight(ann, withEditor, "nothing")
		wantRight(bob, withEditor, "write")
		wantRight(carol, withEditor, "manage")
		wantRight(ann, alone, "nothing")
		wantRight(carol, alone, "manage")

		// The newcomer's account is not in the backup. The folder waits for an operator, and is not deleted.
		if names := unmanagedNames(t, n); !slices.Equal(names, []string{"For newcomer"}) {
			t.Errorf("folders without a manager: %q", names)
		}
	}
	f.eachRestore(check)
	exported, _ := f.journals()
	check(f.restore(asVersion1(t, f.n, exported)))
}

// Rights that were removed or reduced after the backup, directly or through a group, stay that way.
func TestRestoreKeepsRemovedMembersOut(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	ann := newEmployee(t, f.n, "ann")
	want := map[employee]string{
		newEmployee(t, f.n, "bob"):   "nothing",
		newEmployee(t, f.n, "carol"): "read",
		newEmployee(t, f.n, "dave"):  "nothing",
		newEmployee(t, f.n, "eve"):   "write",
	}
	sales := api.GroupRequest{Name: "Sales", Add: []string{"dave@example.org", "eve@example.org"}}
	must[api.GroupStatus](t)(f.n.admin().ChangeGroup(t.Context(), sales))
	folder := ann.newSharedFolder("Team", "bob@example.org", "write", "carol@example.org", "write", "Sales", "write")
	f.backup()

	setMember(t, ann.Client, folder.ID, "bob@example.org", "none")
	setMember(t, ann.Client, folder.ID, "carol@example.org", "read")
	must[api.GroupStatus](t)(f.n.admin().ChangeGroup(t.Context(),
		api.GroupRequest{Name: "Sales", Remove: []string{"dave@example.org"}}))

	f.eachRestore(func(n *Node) {
		for e, right := range want {
			if got := e.on(n).rightIn(folder.ID); got != right {
				t.Errorf("%s may %s, want %s", e.address, got, right)
			}
		}
	})
}

// A journal that is older than the backup must not undo what the backup knows.
func TestRestoreIgnoresAnOutdatedJournal(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	ann := newEmployee(t, f.n, "ann")
	bob := newEmployee(t, f.n, "bob")
	carol := newEmployee(t, f.n, "carol")
	folder := ann.newSharedFolder("Team", bob.address, "manage")
	outdated, _ := f.journals()

	setMember(t, ann.Client, folder.ID, bob.address, "none")
	setMember(t, ann.Client, folder.ID, carol.address, "read")
	ann.newSharedFolder("Later")
	changeHold(t, f.n, api.HoldRequest{Of: ann.address, Why: "litigation"})
	f.backup()

	n := f.restore(outdated)
	ann.on(n).wantDrive("Later/", "Team/")
	removed, added := bob.on(n).rightIn(folder.ID), carol.on(n).rightIn(folder.ID)
	if removed != "nothing" || added != "read" {
		t.Errorf("the removed member may %s, and the added one may %s", removed, added)
	}
	if !readLedger(t, n, func(tx *replication.Tx) (bool, error) { return drive.Held(tx, ann.id), nil }) {
		t.Error("the hold is gone")
	}
}

// After the backup, Ann redacts a report and moves it into a linked folder. The backup has only the unredacted version,
// so the restore must not repeat that move. It does repeat the move of another file out of the folder.
func TestRestoreDoesNotPublishAnOlderVersion(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	ann := newEmployee(t, f.n, "ann")
	public := ann.apply(api.DriveStep{Make: "Public"})
	retracted := ann.save(public.ID, "retracted.txt", "retracted")
	link := ann.newLink(public.ID, api.Terms{})
	report := ann.save("", "report.txt", "with names")
	f.backup()

	ann.save("", "report.txt", "redacted")
	ann.apply(api.DriveStep{Move: report.ID, In: public.ID, Name: report.Name})
	ann.apply(api.DriveStep{Move: retracted.ID, In: api.DriveTop, Name: retracted.Name})

	f.eachRestore(func(n *Node) {
		ann.on(n).wantDrive("Public/", "report.txt: with names", "retracted.txt: retracted")
		wantServed(t, linkOn(n, link)+"/report.txt", linkNotFound)
	})
}

// A move to another drive is a copy and a deletion.
func TestRestoreKeepsAFileThatMovedToAnotherDrive(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	ann := newEmployee(t, f.n, "ann")
	bob := newEmployee(t, f.n, "bob")
	folder := ann.newSharedFolder("Team", bob.address, "write")
	file := ann.save("", "plan.txt", "plan")
	f.backup()

	must[api.BatchResult](t)(f.n.folders.Copy(t.Context(), ann.caller(), file.ID,
		api.CopyRequest{In: folder.ID, Move: true}))
	deleteAccountOf(t, ann)

	f.eachRestore(func(n *Node) { bob.on(n).wantDrive("Team/", "Team/plan.txt: plan") })
}

func TestRestoreWithKeysThatWereRotatedAfterTheBackup(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	ann := newEmployee(t, f.n, "ann")
	file := ann.save("", "plan.txt", "plan")
	sent := ann.newLink(file.ID, api.Terms{})
	f.backup()

	must[api.KeysRotated](t)(f.n.admin().RotateKeys(t.Context()))

	f.eachRestore(func(n *Node) {
		wantServed(t, linkOn(n, sent), "plan")
		wantServed(t, linkOn(n, ann.on(n).newLink(file.ID, api.Terms{})), "plan")
	})
}

// Two messages with the same attachment share a file until it is changed through one of their links.
func TestRestoreDeletesAnAttachmentForOneMessageOnly(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	ann := newEmployee(t, f.n, "ann")
	send := func() string {
		sharing := prepareShare(t, f.n, ann.id, "offer.txt", "offer")
		sharing.Sending.From = authz.Address(ann.address)
		sharing.Sending.MessageID = authz.NewID()
		shared := must[links.Shared](t)(f.n.links.Share(t.Context(), sharing))
		return linkOn(f.n, fmt.Sprintf("/a/%s/%s/offer.txt", sharing.Files[0].Content.Root, string(shared.Token)))
	}
	first, second := send(), send()
	f.backup()

	must[api.ReceiptResponse](t)(f.n.admin().Delete(t.Context(), api.DeleteRequest{Account: ann.address, File: first}))

	f.eachRestore(func(n *Node) {
		wantServed(t, linkOn(n, first), linkForbidden)
		wantServed(t, linkOn(n, second), "offer")
	})
}

func TestRestoreDeletesAnAbandonedFolderAgain(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	ann := newEmployee(t, f.n, "ann")
	folder := ann.newSharedFolder("Team")
	ann.save(folder.ID, "plan.txt", "plan")
	f.backup()

	setMember(t, ann.Client, folder.ID, ann.address, "none")
	f.advance(40 * 24 * time.Hour)
	if err := f.n.folders.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}

	f.eachRestore(func(n *Node) {
		ann.on(n).wantDrive()
		err := n.cluster.Ledger.View(func(tx *replication.Tx) error {
			_, err := drivetree.LoadShared(tx, authz.AccountID(folder.ID))
			return err
		})
		if !errors.Is(err, drivetree.ErrNotFound) {
			t.Errorf("load the deleted folder: got %v, want %v", err, drivetree.ErrNotFound)
		}
	})
}

func TestRestoreKeepsTheHoldOnAFolderThatWasSharedLater(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	ann := newEmployee(t, f.n, "ann")
	folder := ann.apply(api.DriveStep{Make: "Team"})
	f.backup()

	shareFolder(t, ann.Client, api.ShareFolderRequest{Folder: folder.ID})
	changeHold(t, f.n, api.HoldRequest{Of: folder.ID, Why: "litigation"})

	f.eachRestore(func(n *Node) {
		held := readLedger(t, n, func(tx *replication.Tx) (bool, error) {
			return drive.Held(tx, authz.AccountID(folder.ID)), nil
		})
		if !held {
			t.Error("the hold is gone")
		}
	})
}

func TestCheckFailsWhileTheJournalCannotBeWritten(t *testing.T) {
	t.Parallel()
	disk := filepath.Join(t.TempDir(), "unmounted")
	c := testConfig(t)
	c.Backup.Journal = filepath.Join(disk, "journal")
	n := initAndStart(t, c)
	fails := func() bool {
		findings := must[api.Health](t)(n.admin().health(t.Context())).Findings
		return slices.ContainsFunc(findings, func(f api.Finding) bool {
			return f.Check == "revocation journal" && f.Level == api.Failure
		})
	}

	eventually(t, "the check to fail", fails)
	if err := os.Mkdir(disk, 0o700); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the journal to catch up and the check to pass", func() bool {
		text, _ := os.ReadFile(c.Backup.Journal)
		// The test takes the journal's entry for legal holds as the sign that the file has been written.
		return bytes.Contains(text, []byte(`"holds"`)) && !fails()
	})
}
