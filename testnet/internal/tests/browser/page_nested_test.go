//go:build external

package browser

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
)

func TestPageSharesAndRestrictsASubfolder(t *testing.T) {
	atBothWidths(t, func(u sharingUser) {
		bob, cat := u.addUser("bob@example.org"), u.addUser("cat@example.org")
		members := []api.FolderMember{{Address: "bob@example.org", Permission: "write"}}
		team := u.post(u.drive, "shared", api.ShareFolderRequest{Name: "HR", Members: members})
		u.put(u.drive, "HR/Salaries/pay.txt", "pay")
		u.put(u.drive, "HR/Reviews/bob.txt", "review")
		u.visit(team.ID)

		u.command("Salaries", "Share")
		u.Type("dialog[open] input[name=people]", "cat@example.org")
		u.check("nested-add", "and can view it")
		u.click("Share")
		u.waitForContent(cat, "Salaries/pay.txt", "pay")
		u.WaitForText("Shared with cat@example.org.")
		u.waitUntil(`document.querySelectorAll('#shared-folders a').length === 1`)

		u.command("Salaries", "Share")
		u.check("nested-members", "Inherited from the folder above")
		u.waitUntil(`document.querySelectorAll('.share .access select').length === 1`)
		u.click("Restrict")
		u.check("nested-restrict", "Will lose access")
		const affected = `[...document.querySelectorAll('dialog[open]')].at(-1).querySelector('.section')?.textContent`
		u.waitUntil(affected + `.includes('bob@') && !` + affected + `.includes('cat@')`)
		u.click("Restrict")
		u.check("nested-restricted", "Only this folder's own members have access.")
		if _, err := bob.Find(u.ctx, "HR/Salaries"); err == nil {
			u.T.Error("the team still sees the restricted folder")
		}
		u.click("End restriction")
		u.WaitForText("Will get access")
		u.click("End restriction")
		u.waitForContent(bob, "HR/Salaries/pay.txt", "pay")
		u.WaitForText("Members of the folder above have access.")
		u.click("Close")

		// A plain subfolder can be restricted directly, and a nested one is deleted like any other.
		u.command("Reviews", "Share")
		u.click("Restrict")
		u.waitUntil(affected + `?.includes('bob@')`)
		u.click("Restrict")
		u.WaitForText("Only this folder's own members have access.")
		u.click("Close")
		u.command("Salaries", "Delete")
		u.waitUntil(affected + `?.includes('cat@')`) // only the team above can open its trash
		u.click("Delete")
		u.waitForRows("Reviews")
		u.visit("trash")
		u.waitForRows("Salaries")

		u.visit(team.ID)
		u.click("Reviews")
		u.command("bob.txt", "Move to…")
		u.click("Parent folder")
		u.waitUntil(`$('.choices h3').textContent.includes('HR')`)
		u.click("Move here")
		u.check("nested-move", "bob@example.org")
		u.click("Cancel")

		// An editor is told whom to ask, and someone outside the folder above leaves their entry.
		sales := u.shareFolder(bob, "Sales")
		u.applyStep(bob, api.DriveStep{Make: "Sales/Offers"})
		u.visit(sales.ID)
		u.command("Offers", "Share")
		u.check("nested-editor", "Only a manager can share this folder.")
		u.post(cat, "shared", api.ShareFolderRequest{Name: "Legal"})
		cases := u.applyStep(cat, api.DriveStep{Make: "Legal/Cases"})
		u.post(cat, "shared", api.ShareFolderRequest{Folder: cases.ID, Members: []api.FolderMember{{Address: pageAddress, Permission: "write"}}})
		u.visit("shared")
		u.waitForRows("Cases", "HR", "Reviews", "Sales")
		u.command("Cases", "Leave")
		u.WaitForText("The folder and its files are kept.")
		u.click("Leave")
		u.waitForRows("HR", "Reviews", "Sales")
	})
}

func TestPageSendsLinksThatNeedACode(t *testing.T) {
	atBothWidths(t, func(u sharingUser) {
		u.addUser("bob@example.org")
		u.put(u.drive, "Tender/terms.txt", "terms")
		inner := u.applyStep(u.drive, api.DriveStep{Make: "Tender/Prices"})
		u.post(u.drive, "shared", api.ShareFolderRequest{Folder: inner.ID})
		u.put(u.drive, "plan.txt", "plan")
		u.visit("top")

		u.command("Tender", "Share")
		u.Type("dialog[open] input[name=people]", "bob@example.org, client@example.net")
		u.WaitForText("Outside your organisation")
		u.click("Let recipients add files")
		u.check("outsider", "They can add files")
		u.waitUntil(`!$('.share .outcome[role=status]').textContent.includes('Anyone')`)
		u.click("Share")
		u.WaitForText("keep only their own members: “Tender/Prices”")
		u.click("Share")
		u.WaitForText("Sent to client@example.net.")

		u.command("plan.txt", "Share")
		u.Type("dialog[open] input[name=people]", "bob@example.org")
		u.Click("dialog [value=link]")
		u.WaitForText("Only the recipients can open the link.")
		u.click("Share")
		u.WaitForText("Sent to bob@example.org.")

		sent := must.Value[api.LinksResponse](u.T)(u.cluster.Node(0).Admin().Links(u.ctx, api.LinksRequest{Account: pageAddress}))
		for _, link := range sent.Links {
			if !link.Verification || link.AllowUpload != strings.HasPrefix(link.To[0], "client") {
				u.T.Errorf("the dialog has created %+v", link)
			}
		}
		if len(sent.Links) != 2 {
			u.T.Errorf("got %d links, want 2", len(sent.Links))
		}
	})
}

func TestMoveIntoARestrictedFolderOffersToRevokeLinks(t *testing.T) {
	atBothWidths(t, func(u sharingUser) {
		u.addUser("bob@example.org")
		members := []api.FolderMember{{Address: "bob@example.org", Permission: "write"}}
		team := u.post(u.drive, "shared", api.ShareFolderRequest{Name: "HR", Members: members})
		salaries := u.applyStep(u.drive, api.DriveStep{Make: "HR/Salaries"})
		u.post(u.drive, "shared", api.ShareFolderRequest{Folder: salaries.ID, Restricted: new(true), ForbidOutsideLinks: new(false)})
		payslip := u.put(u.drive, "HR/payslip.txt", "pay")
		request := api.ShareRequest{Account: "bob@example.org", File: payslip.ID}
		link := must.Value[api.ShareResponse](u.T)(u.cluster.Node(0).Admin().Share(u.ctx, request)).Links[0].Link

		u.visit(team.ID)
		u.command("payslip.txt", "Move to…")
		u.click("css:.choices > .action:not(:disabled):last-of-type")
		u.waitUntil(`$('.choices h3').textContent.includes('Salaries')`)
		u.click("Move here")
		u.check("nested-links", "Links that keep working")
		u.click("Revoke")
		u.waitUntil(`![...document.querySelectorAll('dialog[open] button')].some(b => b.textContent === 'Revoke')`)
		if _, body, _ := u.cluster.Fetch(u.ctx, 0, link, nil); string(body) == "pay" {
			u.T.Error("Bob's link still serves the file")
		}
	})
}

func TestPageForbidsLinksForOutsiders(t *testing.T) {
	atBothWidths(t, func(u sharingUser) {
		bob := u.addUser("bob@example.org")
		u.post(u.drive, "shared", api.ShareFolderRequest{Name: "HR", Members: []api.FolderMember{{Address: "bob@example.org", Permission: "write"}}})
		request := api.ShareRequest{Account: "bob@example.org", File: u.put(u.drive, "HR/payslip.txt", "pay").ID}
		link := must.Value[api.ShareResponse](u.T)(u.cluster.Node(0).Admin().Share(u.ctx, request)).Links[0].Link

		u.visit("top")
		u.command("HR", "Share")
		u.click("Managers only")
		u.check("outside-links-forbid", "Will lose access")
		u.click("Managers only")
		u.check("outside-links-forbidden", "Only managers can give outsiders links.")
		if _, body, _ := u.cluster.Fetch(u.ctx, 0, link, nil); string(body) == "pay" {
			u.T.Error("Bob's link still serves the file")
		}

		members := []api.FolderMember{{Address: pageAddress, Permission: "write"}}
		legal := u.post(bob, "shared", api.ShareFolderRequest{Name: "Legal", Members: members, ForbidOutsideLinks: new(true)})
		u.put(bob, "Legal/case.txt", "case")
		u.applyStep(bob, api.DriveStep{Delete: u.put(bob, "Legal/old.txt", "old").ID})
		u.visit(legal.ID)
		u.command("case.txt", "Share")
		u.check("outside-links-member", "Your links open only for colleagues.")
		u.click("Copy link")
		u.check("outside-links-copied", "Only colleagues can open it.")
		u.visit("trash")
		u.waitForRows("old.txt")
		u.waitUntil(`$('td.changed').textContent.includes('bob')`)
	})
}
