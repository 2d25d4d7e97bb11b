//go:build external

package browser

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
)

// A user sorts, moves, restores, downloads, deletes and searches for files with the mouse.
//
// In these tests, u is a user with a browser, whose email address is pageAddress:
//   - u.put and u.waitForContent bypass the browser, and use an API client such as the user's own, u.drive.
//   - u.click clicks each of its arguments in turn. Each is a label, or a selector that starts with "css:".
//   - u.locate waits for such an element, and returns its position.
//   - u.enter types text, and u.cdp sends a Chrome DevTools Protocol command.
func TestManageFilesWithMouse(t *testing.T) {
	t.Parallel()
	u := newPageUser(t, testnet.Config{})
	u.put(u.drive, "plan 10.txt", "the longer one")
	u.put(u.drive, "plan 2.txt", "first")
	u.put(u.drive, "plan 2.txt", "second")
	u.logIn(pageAddress)

	// Names are sorted in natural order, and sizes with the largest first.
	u.waitForRows("Attachments", "plan 2.txt", "plan 10.txt")
	u.click("Size")
	u.waitForRows("Attachments", "plan 10.txt", "plan 2.txt")

	// Spaces around the name of a new folder are trimmed.
	u.click("Name", "New folder")
	u.enter(" Site ")
	u.click("Create")
	u.waitForRows("Attachments", "Site", "plan 2.txt", "plan 10.txt")

	// Drag a file onto the folder, and undo the move.
	fromX, fromY := u.locate("plan 10.txt")
	toX, toY := u.locate("Site")
	u.mouse("mousePressed", fromX, fromY)
	// Keep moving the mouse until the folder's row is highlighted as the drop target.
	u.eventually("true", func() string {
		u.mouse("mouseMoved", toX+3, toY)
		u.mouse("mouseMoved", toX, toY)
		return fmt.Sprint(u.Run(`return !!document.querySelector('tr.target')`))
	})
	u.mouse("mouseReleased", toX, toY)
	u.waitForContent(u.drive, "Site/plan 10.txt", "the longer one")
	u.click("Undo")
	u.waitForRows("Attachments", "Site", "plan 2.txt", "plan 10.txt")

	// Restore the first version, undo that, and copy the file.
	u.click("Actions for plan 2.txt", "Versions and details", "Restore")
	u.waitForContent(u.drive, "plan 2.txt", "first")
	u.click("Undo")
	u.WaitForText("Undone")
	u.waitForContent(u.drive, "plan 2.txt", "second")
	u.click("Close", "Actions for plan 2.txt", "Copy to…", "Copy here")
	u.waitForContent(u.drive, "plan 2 (2).txt", "second")

	// Download a file.
	downloadDir := t.TempDir()
	u.cdp("Browser.setDownloadBehavior", `{"behavior": "allow", "downloadPath": %q}`, downloadDir)
	u.locate("plan 2 (2).txt")
	u.click("Actions for plan 2.txt", "Download")
	u.eventually("second", func() string {
		data, _ := os.ReadFile(filepath.Join(downloadDir, "plan 2.txt"))
		return string(data)
	})

	// Delete two files, restore one, and empty the trash.
	u.click("Clear selection", `css:input[aria-label="plan 2.txt"]`, `css:input[aria-label="plan 10.txt"]`,
		"More", "Delete")
	u.WaitForText("Moved 2 items to the trash.")
	u.click("Trash")
	u.WaitForText("Empty my trash")
	u.click("Actions for plan 2.txt", "Restore")
	u.waitForRows("plan 10.txt")
	u.click("Empty my trash", "Delete permanently")
	u.waitForRows()

	// Search ignores case.
	u.click("css:#search")
	u.enter("PLAN (")
	u.waitForRows("plan 2 (2).txt")
	u.click("Recent")
	u.WaitForText("2 items")
}

// A user renames, moves, deletes, views and shares files with only the keyboard, and never loses the focus.
func TestManageFilesWithKeyboard(t *testing.T) {
	t.Parallel()
	u := newPageUser(t, testnet.Config{})
	for _, name := range []string{"Site/old.txt", "one.txt", "two.txt"} {
		u.put(u.drive, name, name)
	}
	u.logIn(pageAddress)
	waitForFocus := func(name string) {
		t.Helper()
		u.waitUntil(fmt.Sprintf("document.activeElement.textContent === %q", name))
	}

	// Typing "o" selects one.txt. Rename it, at first to a name that is taken.
	u.waitForRows("Attachments", "Site", "one.txt", "two.txt")
	u.pressKeys("o F2")
	u.enter("TWO")
	u.pressKeys("Enter")
	u.WaitForText("with this name already exists")
	u.enter(" more")
	u.pressKeys("Enter")
	u.waitForRows("Attachments", "Site", "TWO more.txt", "two.txt")
	waitForFocus("TWO more.txt")

	// Cut both files, and paste them into Site.
	u.pressKeys("Shift+Down Ctrl+x Home Down Enter")
	u.waitForRows("old.txt")
	u.pressKeys("Ctrl+v")
	u.waitForRows("old.txt", "TWO more.txt", "two.txt")
	u.WaitForText("Moved 2 items to “Site”")

	// Delete everything. Then undo the deletion, the move and the rename in turn.
	u.pressKeys("Ctrl+a Del")
	u.WaitForText("Moved 3 items to the trash")
	u.pressKeys("Ctrl+z")
	u.waitForRows("old.txt", "TWO more.txt", "two.txt")
	u.WaitForText("Undone")
	u.pressKeys("Ctrl+z")
	u.waitForRows("old.txt")
	u.WaitForText("Undone: Moved 2 items to “Site”")
	u.pressKeys("Ctrl+z Backspace")
	u.waitForRows("Attachments", "Site", "one.txt", "two.txt")
	waitForFocus("Site")

	// Move the last file by using its context menu.
	u.pressKeys("End Shift+F10")
	u.tabTo("Move to…")
	u.pressKeys("Enter")
	u.Element(".choices button")
	u.tabTo("Site")
	u.pressKeys("Enter")
	waitForFocus("Parent folder")
	u.tabTo("Move here")
	u.pressKeys("Enter")
	u.waitForContent(u.drive, "Site/two.txt", "two.txt")

	// Open and close the viewer.
	waitForFocus("one.txt")
	u.pressKeys("Enter")
	u.Element(".viewer iframe")
	u.pressKeys("Esc")
	waitForFocus("one.txt")

	// Share the file from its context menu.
	u.pressKeys("Shift+F10 Enter")
	u.enter("partner@example.net")
	u.pressKeys("Ctrl+Enter")
	u.WaitForText("Sent to partner@example.net")
}

func TestFilesAreLockedAndUnlockedInTheList(t *testing.T) {
	t.Parallel()
	u := newPageUser(t, testnet.Config{})
	otherDrive := u.addUser("planning@example.org")
	u.logIn(pageAddress)
	team := u.shareFolder(otherDrive, "Team")
	file := u.put(otherDrive, "Team/deck.dwg", "a")
	must.Value[api.FileLock](t)(otherDrive.Lock(u.ctx, file.ID, api.LockRequest{}))
	holder := func() string { return must.Value[api.EntryActivity](t)(otherDrive.Activity(u.ctx, file.ID)).Lock.By }

	u.visit(team.ID)
	u.WaitForText("locked by planning")
	u.click("Actions for deck.dwg", "Break lock")
	u.WaitForText("Locked by planning@example.org since")
	u.Screenshot("break-lock")
	u.click("Break lock")
	u.eventually("", holder)
	u.click("Actions for deck.dwg", "Lock")
	u.WaitForText("locked by you")
	u.eventually(pageAddress, holder)
	u.click("Actions for deck.dwg", "Unlock")
	u.eventually("", holder)

	// A change that a lock is in the way of offers to break it.
	pier := u.put(otherDrive, "Team/Bridge/pier.dwg", "b")
	must.Value[api.FileLock](t)(otherDrive.Lock(u.ctx, pier.ID, api.LockRequest{}))
	u.click("Actions for Bridge", "Delete")
	u.WaitForText("Team/Bridge/pier.dwg")
	u.Screenshot("break-locks-first")
	u.click("Break lock")
	u.waitForRows("deck.dwg")
}

// The page shows another user's changes to a shared folder without being reloaded.
func TestOtherUsersChangesAppearLive(t *testing.T) {
	t.Parallel()
	u := newPageUser(t, testnet.Config{})
	otherDrive := u.addUser("planning@example.org")
	// Set the browser's clock more than a year ahead. Relative dates must still be correct.
	u.cdp("Page.addScriptToEvaluateOnNewDocument",
		`{"source": "{ const real = Date.now; Date.now = () => real() + 4e10 }"}`)
	u.logIn(pageAddress)

	// A newly shared folder is marked until the user opens it.
	teamFolder := u.shareFolder(otherDrive, "Team")
	u.WaitForText("newly shared")
	u.Element("#places .mark")
	file := u.put(otherDrive, "Team/Plans/a.txt", "a")
	u.click("Team", "Plans")
	u.waitForRows("a.txt")
	u.waitUntil(`!$('#places .mark') && /^(today|yesterday).*planning$/.test($('td.changed').textContent)`)

	// The page shows that the other user has the file open.
	must.OK(t, otherDrive.Call(u.ctx, driveapi.Request{
		Method: http.MethodPut,
		Path:   "files/" + file.ID + "/open",
	}, nil, &struct{}{}))
	u.WaitForText("in use by planning")

	// Conversely, the other user sees when this user has it open in the viewer.
	openedBy := func() string {
		var a api.Activities
		must.OK(t, otherDrive.Call(u.ctx, driveapi.Request{
			Method: http.MethodGet,
			Path:   "activity",
			Query:  url.Values{"id": {file.ID}},
		}, nil, &a))
		return strings.Join(a.Entries[0].Open, "")
	}
	u.click("a.txt")
	u.eventually(pageAddress, openedBy)
	u.Run("history.back()") // closes only the viewer
	u.eventually("", openedBy)

	// The first tab is hidden during this change, as on a sleeping phone.
	u.inOtherTab(func() { u.put(otherDrive, "Team/Plans/b.txt", "b") })
	u.waitForRows("a.txt", "b.txt")

	// The page follows the open folder when it is moved, deleted and restored.
	oldFolder := u.applyStep(otherDrive, api.DriveStep{Make: "Team/Old"})
	u.applyStep(otherDrive, api.DriveStep{Move: file.Parent, In: oldFolder.ID, Name: "Drafts"})
	// The heading is the folder's path, whose separators are not part of the text.
	u.waitUntil(`$('h1').textContent === 'My filesTeamOldDrafts'`)
	u.applyStep(otherDrive, api.DriveStep{Delete: file.Parent})
	u.WaitForText("This folder is in the trash.")
	u.applyStep(otherDrive, api.DriveStep{Undelete: file.Parent})
	u.locate("Upload")

	// The user loses access (May: "none") while the share dialog is open.
	u.click("Actions for a.txt", "Share")
	u.enter("partner@example.net")
	u.WaitForText("Recipients will not see later changes.")
	u.post(otherDrive, "shared/"+teamFolder.ID+"/members", api.FolderMember{Address: pageAddress, Permission: "none"})
	u.waitForRows()
	u.click("Share")
	u.waitUntil(`$('.foot .problem').textContent.includes('no longer shared') && !$('#shared-folders a')`)
}

// Undoing a copy into a shared folder warns that its members can still view the file. Losing access to a folder closes
// any open dialog about its files.
func TestNoticesAfterUndoAndLossOfAccess(t *testing.T) {
	t.Parallel()
	u := newPageUser(t, testnet.Config{})
	otherDrive := u.addUser("planning@example.org")
	teamFolder := u.shareFolder(otherDrive, "Team")
	u.put(otherDrive, "Team/plan.txt", "plan")
	u.put(u.drive, "private.txt", "private")
	u.logIn(pageAddress)

	u.click("Actions for private.txt", "Copy to…")
	u.Element(".choices button")
	u.click("Team", "Copy here")
	u.WaitForText("Will get access")
	u.click("Copy here", "Undo")
	u.WaitForText("Members can still view it")

	u.visit(teamFolder.ID)
	u.click("Actions for plan.txt", "Versions and details", "css:dialog .textual")
	u.WaitForText("plan.txt · Version 1")
	u.post(otherDrive, "shared/"+teamFolder.ID+"/members", api.FolderMember{Address: pageAddress, Permission: "none"})
	u.waitUntil(`!$('dialog')`)
	u.WaitForText("Not available")
}

// Restoring a folder to an earlier date brings back the old content, and keeps files that were added since.
func TestRestoreFromFolderHistory(t *testing.T) {
	t.Parallel()
	u := newPageUser(t, testnet.Config{})
	u.cluster.Host(0).SetClockSkew(-7 * 24 * time.Hour)
	file := u.put(u.drive, "Site/plan.txt", "last week")
	u.cluster.Host(0).SetClockSkew(0)
	u.put(u.drive, "Site/plan.txt", "today")
	u.put(u.drive, "Site/new.txt", "new")
	u.logIn(pageAddress)

	u.visit(file.ID)
	u.click("Clear selection", "More", "Folder history", "Show")
	u.waitForRows("plan.txt")
	u.click("Restore all", "Restore")
	u.waitForRows("new.txt", "plan.txt")
	u.waitForContent(u.drive, "Site/plan.txt", "last week")
}

// In a very large folder, the browser's own search, the End key and the filter all reach distant rows.
func TestFolderWithTenThousandEntries(t *testing.T) {
	t.Parallel()
	u := newPageUser(t, testnet.Config{})
	u.createLargeFolder(10_000)
	u.logIn(pageAddress)

	u.click("Many")
	u.WaitForText("10,000 items")
	u.waitUntil(`window.find('Invoice 7777.txt')`)
	u.pressKeys("End")
	u.locate("Actions for Invoice 10000.txt")
	u.click("css:#filter")
	u.enter("9999 inv")
	u.waitForRows("Invoice 9999.txt")
}

// Without JavaScript, a user can still page through a folder and upload with a plain form.
func TestDriveWorksWithoutJavaScript(t *testing.T) {
	t.Parallel()
	u := newPageUser(t, testnet.Config{})
	u.createLargeFolder(101)
	u.logIn(pageAddress)

	u.cdp("Emulation.setScriptExecutionDisabled", `{"value": true}`)
	u.Open(u.site + "/drive")
	u.click("Many", "Next")
	// The plain page sorts names alphabetically, so this file is the last of the 101, and is on the second page.
	u.Element(`.plain a[download="Invoice 99.txt"]`)
	u.Type("input[type=file]", u.localFile("from a form.txt", []byte("sent")))
	u.click("Upload")
	u.waitForContent(u.drive, "Many/from a form.txt", "sent")
}

func TestReturningToAFolderRestoresItsScrollPosition(t *testing.T) {
	t.Parallel()
	u := newPageUser(t, testnet.Config{})
	var steps []api.DriveStep
	for i := range 100 {
		steps = append(steps, api.DriveStep{Make: fmt.Sprintf("Projects/Site %d", i)})
	}
	created, err := u.drive.BatchUpdate(u.ctx, steps...)
	must.OK(t, err)
	u.put(u.drive, "Projects/Site 60/plan.txt", "plan")
	u.logIn(pageAddress)
	u.visit(created.Entries[0].Parent)
	u.waitUntil(`$('#list').scrollTop = 2000, $('#list').scrollTop === 2000`)

	for _, goBack := range []func(){func() { u.Run("history.back()") }, func() { u.click("Projects") }} {
		u.locate("Site 60")
		position := u.waitUntil(`$('#list').scrollTop`)
		u.click("Site 60")
		u.waitForRows("plan.txt")
		goBack()
		u.waitUntil(fmt.Sprintf(`Math.abs($('#list').scrollTop - %v) < 5`, position))
	}
}

func TestTrashStatesItsRetentionAndUndoOmitsConsequences(t *testing.T) {
	t.Parallel()
	u := newPageUser(t, testnet.Config{})
	folder := u.applyStep(u.drive, api.DriveStep{Make: "Work"})
	file := u.put(u.drive, "Work/plan.pdf", "plan")
	_, err := u.cluster.Node(0).Admin().Share(u.ctx, api.ShareRequest{Account: pageAddress, File: file.ID})
	must.OK(t, err)
	u.logIn(pageAddress)
	u.visit(folder.ID)
	u.waitForRows("plan.pdf")

	u.pressKeys("Ctrl+a Del")
	u.WaitForText("Will lose access")
	u.click("Delete")
	u.waitUntil(`$('#toast').textContent.includes('link')`)
	u.click("Undo")
	u.waitUntil(`$('#toast span').textContent === 'Undone: Moved “plan.pdf” to the trash.'`)
	u.waitForRows("plan.pdf")
	u.Screenshot("undone")
	u.resize(390)
	u.Open(u.site + "/drive/trash")
	u.WaitForText("Kept for 30 days")
	u.Screenshot("trash-retention")
}

// If the pane closed after the next view had appeared, that view's buttons would move just as the user aims at them.
func TestDetailsPaneClosesBeforeTheNextViewAppears(t *testing.T) {
	t.Parallel()
	u := newPageUser(t, testnet.Config{})
	u.put(u.drive, "plan.txt", "plan")
	u.applyStep(u.drive, api.DriveStep{Delete: u.put(u.drive, "old.txt", "old").ID})
	u.logIn(pageAddress)
	u.click(`css:input[aria-label="plan.txt"]`)
	u.waitUntil(`$('#details').offsetWidth`)

	u.Run(`new MutationObserver(() => {
		if (!document.querySelector('.restore')) return
		window.paneState ??= document.getElementById('details').offsetWidth ? 'open' : 'closed'
	}).observe(document.body, {childList: true, subtree: true})`)
	u.click("Trash")
	if got := u.waitUntil("window.paneState"); got != "closed" {
		t.Errorf("the details pane was %s when the trash appeared", got)
	}
}
