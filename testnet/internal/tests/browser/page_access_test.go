//go:build external

package browser

import (
	"fmt"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
)

// waitForMarks waits until exactly these rows, separated by "|", are marked as reachable by outsiders.
func (u *pageUser) waitForMarks(names string) {
	u.T.Helper()
	u.waitUntil(fmt.Sprintf(`[...document.querySelectorAll('#files .name:has(.outsiders) a')].map(a => a.text).join('|') === %q`, names))
}

func TestShareDialogOpensWithWhoHasAccess(t *testing.T) {
	atBothWidths(t, func(u sharingUser) {
		const colleague = "bob@example.org"
		team := u.shareFolder(u.addUser(colleague), "Team")
		offer := u.put(u.drive, "Project/Offer.txt", "offer")
		u.applyStep(u.drive, api.DriveStep{Move: team.ID, In: offer.Parent})
		u.post(u.drive, "letters", api.Message{To: []string{"client@example.net"}, Files: []string{offer.ID}})
		u.post(u.drive, "files/"+offer.ID+"/members", api.FileMembersChange{Members: []api.FolderMember{{Address: colleague, Permission: "write"}}})

		const omission = "leaves out the shared folders inside it: “Project/Team”"
		u.waitForRows("Attachments", "Project")
		u.command("Project", "Share")
		u.WaitForText(omission)
		u.copyLink("Copy link", "Link copied.")
		u.check("access-folder", "No expiry")
		u.click("Close")
		u.waitForMarks("Project")

		u.visit(offer.Parent)
		u.waitForMarks("Offer.txt")
		u.check("access-marks", "not in folder link")
		u.command("Offer.txt", "Share")
		u.check("access-file", "Through the folder “Project”")
		u.waitUntil(`/client@example.net.*later changes.*bob@example.org/.test($('.share .access').textContent)`)
		u.waitUntil(`$('.share').scrollTop === 0 && !$('#link-password').checkVisibility()`)

		u.visit("top")
		u.command("Project", "Send by email")
		u.enter("partner@example.net")
		u.click("Send")
		u.WaitForText(omission)
		u.click("Send")
		u.WaitForText("Sent to partner@example.net")
	})
}

func TestPageAsksBeforeAccessChanges(t *testing.T) {
	t.Parallel()
	u := sharingUser{pageUser: newPageUser(t, testnet.Config{})}
	public := u.put(u.drive, "Public/Inner/brochure.txt", "brochure")
	folder := u.applyStep(u.drive, api.DriveStep{Make: "Public"})
	u.post(u.drive, "files/"+folder.ID+"/links", api.Terms{})
	u.put(u.drive, "salaries.txt", "confidential")
	u.logIn(pageAddress)
	answer := func(question, choice string) {
		t.Helper()
		u.waitUntil(fmt.Sprintf(`[...document.querySelectorAll('dialog[open]')].at(-1)?.textContent.includes(%q)`, question))
		u.Screenshot("access-question-" + choice)
		u.click(choice)
	}
	const gain, loss = "Will get access", "Will lose access"

	u.command("salaries.txt", "Copy to…")
	u.click("Public", "Copy here")
	answer(gain, "Cancel")
	u.drop("Public", u.localFile("draft.txt", []byte("draft")))
	answer(gain, "Cancel")
	u.command("Public", "Request files")
	answer("leaves out the files that outsiders upload", "Close")
	for _, choice := range []string{"Cancel", "Move"} {
		u.command("salaries.txt", "Move to…")
		u.click("Public", "Move here")
		answer(gain, choice)
	}
	u.waitForRows("Attachments", "Public")
	u.visit(folder.ID)
	u.waitForRows("Inner", "salaries.txt")

	u.command("salaries.txt", "Delete")
	answer(loss, "Delete")
	u.waitForRows("Inner")
	u.click("Trash", "Restore salaries.txt")
	answer(gain, "Restore")
	u.waitForRows()

	// A folder that becomes a shared folder drops out of the link above it.
	u.visit(folder.ID)
	u.command("Inner", "Share")
	u.enter("bob@example.org")
	u.WaitForText("There is no account for bob@example.org.")
	u.click("Share")
	answer("leaves out the shared folders", "Cancel")
	u.waitUntil(`$('[name=people]').value === 'bob@example.org'`)
	u.visit(public.Parent)
	u.waitForMarks("brochure.txt")
}

func TestPageUpdatesOneOfSeveralMessages(t *testing.T) {
	atBothWidths(t, func(u sharingUser) {
		offer := u.put(u.drive, "Offer.txt", "blank")
		u.post(u.drive, "letters", api.Message{To: []string{"first@example.net"}, Files: []string{offer.ID}})
		u.command("Offer.txt", "Send by email")
		u.enter("second@example.net")
		u.click("Send")
		u.WaitForText("Sent to second@example.net")

		u.put(u.drive, "Offer.txt", "prices")
		u.visit("top")
		u.command("Offer.txt", "Share")
		const outdated = `$('.share .access')?.textContent.match(/Has an older version/g)?.length === `
		u.waitUntil(outdated + "2")
		u.check("access-outdated", "Update email")
		u.click("css:.access .item:first-child button")
		u.WaitForText("All recipients of this email")
		u.click("Update email")
		u.waitUntil(outdated + "1")
	})
}

func TestSaveDoesNotGuessWhichEmailToUpdate(t *testing.T) {
	atBothWidths(t, func(u sharingUser) {
		first := u.mailFile("Your offer", "Offer.txt", "blank", "first@example.net")
		offer := must.Value[api.DriveEntry](u.T)(u.drive.Find(u.ctx, "Offer.txt"))
		u.post(u.drive, "letters", api.Message{To: []string{"second@example.net"}, Files: []string{offer.ID}})
		u.command("Offer.txt", "Upload new version")
		u.chooseFile("Offer.txt", "for the first")
		u.WaitForText("will not get the new version")
		u.click("css:dialog[open] button.main")
		u.WaitForText("Several of your emails")
		u.click("css:#toast button")
		u.waitUntil(`$('dialog[open] .access')?.textContent.includes('first@example.net')`)
		u.check("access-choose", "second@example.net")
		u.click("css:dialog[open] .access .item:nth-child(2) button")
		u.WaitForText("get the current version (first@example.net)")
		u.click("Update email")
		u.waitForLink(first, "for the first")
		if contents := u.downloadsFor("second@example.net"); len(contents) != 1 || contents[0] != "blank" {
			u.T.Errorf("the second customer gets %q", contents)
		}
	})
}

func TestAnotherLinkIsASeparateAction(t *testing.T) {
	t.Parallel()
	u := sharingUser{pageUser: newPageUser(t, testnet.Config{})}
	u.put(u.drive, "plan.txt", "plan")
	u.logIn(pageAddress)
	u.command("plan.txt", "Share")
	open := u.copyLink("Copy link", "has no password")

	u.click("Link settings")
	u.Type("#link-password", "open sesame")
	u.click("Keep recipients up to date")
	u.waitUntil(`$('[title="Copy link"]').hidden`)
	if u.copyLink("Create a new link", "Your earlier link still works.") == open {
		t.Error("the link without a password was copied")
	}
	u.waitUntil(`$('.share .access .item:first-child').textContent.includes('Password-protected')`)
	u.Screenshot("access-settings")
	u.click("css:.access .item:nth-child(2) > button:last-child", "Revoke link")
	u.WaitForText("has been revoked")

	// The remaining link does not serve this version.
	u.put(u.drive, "plan.txt", "changed")
	u.visit("top")
	u.command("plan.txt", "Share")
	u.click("Copy link")
	u.WaitForText("Check the settings and create a new link.")
	u.locate("Create a new link")
}

// People press Enter after an address, or after a password, long before they mean to send.
func TestEnterInTheShareDialogSendsNothing(t *testing.T) {
	t.Parallel()
	u := sharingUser{pageUser: newPageUser(t, testnet.Config{})}
	u.put(u.drive, "salaries.txt", "confidential")
	u.logIn(pageAddress)
	u.command("salaries.txt", "Share")
	u.enter("client@example.net")
	u.pressKeys("Enter")
	u.click("Link settings")
	u.Type("#link-password", "open sesame"+keyCodes["Enter"])
	u.Type("#link-password", " now")
	// On some platforms, but not on Linux, Enter on a dropdown submits its form unless the event is cancelled.
	u.waitUntil(`!$('.share select[name=until]').dispatchEvent(new KeyboardEvent('keydown', {key: 'Enter', bubbles: true, cancelable: true}))`)
	u.pressKeys("Ctrl+Enter")
	u.WaitForText("Sent to client@example.net")

	u.visit("top")
	u.command("salaries.txt", "Share")
	u.waitUntil(`$('.share .access')?.textContent.match(/Password-protected/g)?.length === 1`)
	u.waitUntil(`$('.share .access').querySelectorAll('.item').length === 2`) // the link and the owner
}

func TestFailedCopyIsNeverSilent(t *testing.T) {
	t.Parallel()
	u := sharingUser{pageUser: newPageUser(t, testnet.Config{})}
	u.put(u.drive, "plan.txt", "plan")
	u.logIn(pageAddress)
	wantFailure := func(reason string) {
		t.Helper()
		u.click("Copy link")
		u.waitUntil(`/was not copied.*` + reason + `/.test($('dialog:last-of-type').innerText) && !$('#toast').textContent`)
	}
	u.command("plan.txt", "Share")
	u.locate("Copy link")
	u.cdp("Network.enable", `{}`)
	u.cdp("Network.setBlockedURLs", `{"urls": ["*/links"]}`)
	wantFailure("server")
	u.cdp("Network.setBlockedURLs", `{"urls": []}`)

	u.Run(`delete Navigator.prototype.clipboard`) // as over plain HTTP
	u.copyLink("Copy link", "Link copied.")

	u.Run(`document.execCommand = () => false`)
	wantFailure("from the field")
	u.Screenshot("access-not-copied")
	u.click("Copy or edit")
	u.locate("Save")
	wantFailure("from the field")
}
