package integration

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// These tests check that nobody takes a locked file from its holder unawares.

var breakLock = api.LockRequest{Break: true}

const lockEnded = `Your lock on "deck.dwg" has ended`

// wantRefusal checks that a request was refused because of Bob's lock, and says so.
func (o *drawingOffice) wantRefusal(what string, err error) {
	o.t.Helper()
	wantStatus(o.t, what, err, http.StatusLocked)
	if err != nil && !nodetest.ContainsAll(err.Error(), "deck.dwg", o.bob.Address) {
		o.t.Errorf("%s: %q does not name the file and its holder", what, err)
	}
}

// bobsInbox returns a function that waits for an email to Bob.
func (o *drawingOffice) bobsInbox() (await func(text string)) {
	server := nodetest.NewFakeMailServer(o.t)
	must.OK(o.t, o.Admin().AddMailbox(o.t.Context(), nodetest.MailboxAt(o.bob.Address, server.Addr)))
	return func(text string) {
		o.t.Helper()
		nodetest.Eventually(o.t, text, func() bool {
			server.Mu.Lock()
			defer server.Mu.Unlock()
			return slices.ContainsFunc(server.Mails, func(mail string) bool {
				return nodetest.ContainsAll(strings.ReplaceAll(mail, "=\r\n", ""), "To: <bob@", text)
			})
		})
	}
}

func TestPathOfFileStaysWhileItIsOpenOverWebDAV(t *testing.T) {
	o, ctx := newDrawingOffice(t), t.Context()
	archive := o.ann.NewSharedFolder("Archive", o.bob.Address, "write").ID
	old := o.ann.Apply(api.DriveStep{In: o.team, Make: "Old"}).ID
	annsDAV, bobsDAV := o.dav(o.ann), o.dav(o.bob)
	token := bobsDAV.Lock(200, "Team/Bridge/deck.dwg", "exclusive")

	refuseAll := func(when string) {
		annsDAV.Do(423, "MOVE Team/Bridge\nDestination: /dav/Team/Viaduct").Has("deck.dwg", o.bob.Address)
		for _, step := range []api.DriveStep{{Move: o.bridge, Name: "Viaduct"}, {Move: o.bridge, In: old}, {Move: o.bridge, In: archive}} {
			_, err := o.ann.BatchUpdate(ctx, step)
			o.wantRefusal(fmt.Sprintf("%+v %s", step, when), err)
		}
		_, err := o.ann.Copy(ctx, o.bridge, api.CopyRequest{In: old, Move: true})
		o.wantRefusal("the move of the command line "+when, err)
		bobsDAV.Do(204, "PUT Team/Bridge/deck.dwg\nIf: (%s)\n\n%s", token, when)
	}
	refuseAll("in a plain folder")
	nodetest.ShareFolder(t, o.ann.Client, api.ShareFolderRequest{Folder: o.bridge})
	refuseAll("in a folder with its own members")

	// None of these is part of Bob's path.
	o.ann.Apply(api.DriveStep{Move: old, Name: "Older"})
	o.ann.Apply(api.DriveStep{Move: o.team, Name: "Ann's team"})

	must.OK(t, o.ann.Unlock(ctx, o.deck, breakLock))
	o.ann.Apply(api.DriveStep{Move: o.bridge, Name: "Viaduct"})
}

func TestHolderCanUnlockAfterRenamingTheFolderElsewhere(t *testing.T) {
	o := newDrawingOffice(t)
	dav := o.dav(o.bob)
	token := dav.Lock(200, "Team/Bridge/deck.dwg", "exclusive")
	o.bob.Apply(api.DriveStep{Move: o.bridge, Name: "Viaduct"})
	o.dav(o.ann).Do(404, "UNLOCK Team/Bridge/deck.dwg\nLock-Token: %s", token)
	dav.Do(204, "UNLOCK Team/Bridge/deck.dwg\nLock-Token: %s", token)
	dav.Do(204, "PUT Team/Viaduct/deck.dwg\n\n3")
}

func TestLockedFileDoesNotMoveOutOfItsHoldersReach(t *testing.T) {
	o, ctx := newDrawingOffice(t), t.Context()
	forViewing := o.ann.NewSharedFolder("Published", o.bob.Address, "read").ID
	o.lock(o.bob, byHand)
	refuseAll := func() {
		for _, to := range []string{api.DriveTop, forViewing} {
			step := api.DriveStep{Move: o.bridge, In: to}
			_, err := o.ann.PreviewAccess(ctx, api.AccessAction{Steps: []api.DriveStep{step}})
			o.wantRefusal("the preview", err)
			_, err = o.ann.BatchUpdate(ctx, step)
			o.wantRefusal("the move", err)
		}
		o.dav(o.ann).Do(423, "MOVE Team/Bridge\nDestination: /dav/Bridge")
	}
	refuseAll()
	nodetest.ShareFolder(t, o.ann.Client, api.ShareFolderRequest{Folder: o.bridge})
	refuseAll()

	nodetest.SetMember(t, o.ann.Client, o.bridge, o.bob.Address, "write")
	o.ann.Apply(api.DriveStep{Move: o.bridge, In: forViewing})
	o.wantHolder("as a member of the folder itself", o.bob.Address)
}

func TestRefusalDoesNotNameAHiddenFile(t *testing.T) {
	o := newDrawingOffice(t)
	outer := o.ann.Apply(api.DriveStep{In: o.team, Make: "Outer"}).ID
	o.ann.Apply(api.DriveStep{Move: o.bridge, In: outer})
	nodetest.ShareFolder(t, o.ann.Client, api.ShareFolderRequest{Folder: o.bridge, Restricted: new(true)})
	o.dav(o.ann).Lock(200, "Team/Outer/Bridge/deck.dwg", "exclusive")
	for _, step := range []api.DriveStep{{Move: outer, Name: "Other"}, {Delete: outer}} {
		_, err := o.bob.BatchUpdate(t.Context(), step)
		wantStatus(t, "the step", err, http.StatusLocked)
		if problem, _ := errors.AsType[*api.Problem](err); strings.Contains(fmt.Sprintf("%#v", problem), "deck") {
			t.Errorf("Bob learns of the file: %#v", problem)
		}
	}
}

func TestRewindChangesNothingUntilTheLockIsBroken(t *testing.T) {
	for name, change := range map[string]func(o *drawingOffice) (path string){
		"its content": func(o *drawingOffice) string {
			o.bob.Save(o.bridge, "deck.dwg", "3")
			return "Team/Bridge/deck.dwg"
		},
		"its folder's name": func(o *drawingOffice) string {
			o.bob.Apply(api.DriveStep{Move: o.bridge, Name: "Viaduct"})
			return "Team/Viaduct/deck.dwg"
		},
	} {
		t.Run(name, func(t *testing.T) {
			o, ctx := newDrawingOffice(t), t.Context()
			o.ann.Save(o.team, "notes", "old")
			before := o.advance(time.Minute)
			o.advance(time.Minute)
			o.ann.Save(o.team, "notes", "new")
			o.dav(o.bob).Lock(200, change(o), "exclusive")

			_, err := o.ann.PreviewAccess(ctx, api.AccessAction{ID: o.team, Rewind: before})
			o.wantRefusal("the preview", err)
			_, err = o.ann.Rewind(ctx, o.team, before)
			o.wantRefusal("the rewind", err)
			o.dav(o.ann).WantContent("Team/notes", "new")

			must.OK(t, o.ann.Unlock(ctx, o.deck, breakLock))
			must.Value[api.RewindResult](t)(o.ann.Rewind(ctx, o.team, before))
			o.dav(o.ann).WantContent("Team/Bridge/deck.dwg", "2")
		})
	}
}

func TestBothAreToldWhenLosingAccessEndsALock(t *testing.T) {
	for _, name := range []string{"restricted", "made a viewer", "locked again at once"} {
		t.Run(name, func(t *testing.T) {
			o, ctx := newDrawingOffice(t), t.Context()
			awaitMail := o.bobsInbox()
			o.lock(o.bob, byHand)
			action := api.AccessAction{ID: o.team, Member: &api.FolderMember{Address: o.bob.Address, Permission: "read"}}
			if name == "restricted" {
				action = api.AccessAction{ID: o.bridge, Restricted: new(true)}
			}
			warnings := must.Value[api.AccessChange](t)(o.ann.PreviewAccess(ctx, action)).Warnings
			if !slices.ContainsFunc(warnings, func(w string) bool { return nodetest.ContainsAll(w, "lock", "deck.dwg", o.bob.Address) }) {
				t.Errorf("the warnings are %q", warnings)
			}

			if name == "restricted" {
				nodetest.ShareFolder(t, o.ann.Client, api.ShareFolderRequest{Folder: o.bridge, Restricted: new(true)})
			} else {
				nodetest.SetMember(t, o.ann.Client, o.team, o.bob.Address, "read")
			}
			if name == "locked again at once" {
				o.lock(o.ann, byHand)
			}
			must.OK(t, o.Folders.SweepLocks(ctx))
			awaitMail(lockEnded)
		})
	}
}

func TestPreviewOfARestrictionNamesOnlyWhatItEnds(t *testing.T) {
	o, ctx := newDrawingOffice(t), t.Context()
	must.OK(t, o.Admin().CreateGroup(ctx, api.GroupRequest{Name: "engineers", Add: []string{o.bob.Address}}))
	o.lock(o.bob, byHand)
	preview := func(folder string, members ...api.FolderMember) api.AccessChange {
		return must.Value[api.AccessChange](t)(o.ann.PreviewAccess(ctx, api.AccessAction{ID: folder, Restricted: new(true), Members: members}))
	}

	change := preview(o.bridge, member(o.bob, "write"))
	if lost := change.Lost.Members; len(change.EndedLocks) > 0 || len(lost) != 1 || lost[0].Address != o.eve.Address {
		t.Errorf("with Bob as an editor, the locks %+v end, and %+v lose access; want only Eve", change.EndedLocks, lost)
	}
	group := api.FolderMember{Address: "engineers", Permission: "write"}
	nodetest.WantEqual(t, "the locks that end with Bob's group", len(preview(o.bridge, group).EndedLocks), 0)
	nodetest.WantEqual(t, "the locks that end with Bob as a viewer", len(preview(o.bridge, member(o.bob, "read")).EndedLocks), 1)

	nodetest.ShareFolder(t, o.ann.Client, api.ShareFolderRequest{Folder: o.bridge, Restricted: new(true)})
	other := o.ann.Apply(api.DriveStep{In: o.team, Make: "Other"}).ID
	nodetest.WantEqual(t, "the locks that end with another folder", len(preview(other).EndedLocks), 0)
}

func TestLockOfAFilesMemberIsNamedBeforeItEnds(t *testing.T) {
	t.Parallel()
	n, ctx := nodetest.New(t), t.Context()
	d := newDAVDocument(t, n, 1)
	davOf(d.bob).Lock(200, "Shared%20with%20me/plan.txt", "exclusive")
	wantLock := func(what string, locks []api.FileLock) {
		t.Helper()
		if len(locks) != 1 || locks[0].File != d.id || locks[0].By != d.bob.Address {
			t.Errorf("%s names the locks %+v, want Bob's", what, locks)
		}
	}
	preview := func(right string) []api.FileLock {
		action := api.AccessAction{ID: d.id, Member: new(member(d.bob, right))}
		return must.Value[api.AccessChange](t)(d.ann.PreviewAccess(ctx, action)).EndedLocks
	}
	planDeletion := func(address string) []api.FileLock {
		request := api.DeleteAccountRequest{Account: address, Plan: true}
		return must.Value[api.AccountDeletion](t)(n.Admin().DeleteAccount(ctx, request)).Locks
	}

	wantLock("the removal of Bob", preview("none"))
	wantLock("making Bob a viewer", preview("read"))
	nodetest.WantEqual(t, "the locks that end with Bob as an editor", len(preview("write")), 0)
	wantLock("the deletion of Ann's account", planDeletion(d.ann.Address))
	nodetest.WantEqual(t, "the others' locks that end with Bob's account", len(planDeletion(d.bob.Address)), 0)
}

func TestHolderIsToldOfAnOperatorsChange(t *testing.T) {
	for name, change := range map[string]func(o *drawingOffice, file string) error{
		"delete": func(o *drawingOffice, file string) error {
			request := api.DeleteRequest{Account: o.ann.Address, File: file}
			_, err := o.Admin().Delete(o.t.Context(), request)
			if !errors.Is(err, errkind.Locked) || !strings.Contains(err.Error(), o.bob.Address) {
				o.t.Fatalf("without force: %v", err)
			}
			request.Force = true
			_, err = o.Admin().Delete(o.t.Context(), request)
			return err
		},
		"delete the account": func(o *drawingOffice, _ string) error {
			nodetest.DeleteAccountOf(o.t, o.ann)
			return nil
		},
		"replace": func(o *drawingOffice, file string) error {
			request := api.PutRequest{Account: o.ann.Address, Replace: file}
			_, err := o.Admin().Put(o.t.Context(), request, strings.NewReader("corrected"))
			if !errors.Is(err, errkind.Locked) || !strings.Contains(err.Error(), o.bob.Address) {
				o.t.Fatalf("without force: %v", err)
			}
			request.Force = true
			_, err = o.Admin().Put(o.t.Context(), request, strings.NewReader("corrected"))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := newDrawingOffice(t)
			awaitMail := o.bobsInbox()
			file := o.ann.Save("", "deck.dwg", "Ann's own").ID
			o.ann.ShareFile(file, o.bob, "write")
			must.Value[api.FileLock](t)(o.bob.Lock(t.Context(), file, byHand))
			must.OK(t, change(o, file))
			awaitMail(lockEnded)
		})
	}
}

func TestNextcloudAppsSeeALockedFileAsReadOnly(t *testing.T) {
	o := newDrawingOffice(t)
	const (
		files      = "/remote.php/dav/files/me/"
		properties = `<permissions xmlns="http://owncloud.org/ns"/><lock xmlns="http://nextcloud.org/ns"/><lock-owner xmlns="http://nextcloud.org/ns"/>`
	)
	dav := o.dav(o.ann)
	o.ann.Apply(api.DriveStep{In: o.team, Make: "Other"})
	shared := o.bob.Save("", "own.dwg", "Bob's own").ID
	o.bob.ShareFile(shared, o.ann, "write")

	// The desktop app lists only the folders whose ETags have changed.
	wantNewTags := func(change func(), want ...string) {
		t.Helper()
		folders := []string{"", "Team", "Team/Bridge", "Team/Other", "Shared%20with%20me"}
		tags := map[string]string{}
		for _, folder := range folders {
			tags[folder] = dav.Propfind(files+folder, "<getetag/>").Body
		}
		change()
		changed := slices.DeleteFunc(folders, func(folder string) bool { return dav.Propfind(files+folder, "<getetag/>").Body == tags[folder] })
		if !slices.Equal(changed, want) {
			t.Errorf("the ETags of %q have changed, want %q", changed, want)
		}
	}

	wantNewTags(func() { o.lock(o.bob, byHand) }, "", "Team", "Team/Bridge")
	dav.Propfind(files+"Team/Bridge/deck.dwg", properties).Has("permissions>GR<", "lock>1<", o.bob.Address)
	o.dav(o.bob).Propfind(files+"Team/Bridge/deck.dwg", properties).Has("permissions>GDNVWR<", "lock>0<")
	wantNewTags(func() { must.OK(t, o.bob.Unlock(t.Context(), o.deck, byHand)) }, "", "Team", "Team/Bridge")
	dav.Propfind(files+"Team/Bridge/deck.dwg", properties).Has("permissions>GDNVWR<", "lock>0<")

	wantNewTags(func() { must.Value[api.FileLock](t)(o.bob.Lock(t.Context(), shared, byHand)) }, "", "Shared%20with%20me")
	dav.Propfind(files+"Shared%20with%20me/own.dwg", properties).Has("permissions>G<")
}
