package mail_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// awaitMailWith waits for the first message to an address that contains a text.
func (c *company) awaitMailWith(address, text string) string {
	c.Helper()
	i := -1
	nodetest.Eventually(c.T, "an email with "+text, func() bool {
		i = slices.IndexFunc(c.inbox(address), func(mail string) bool { return strings.Contains(mail, text) })
		return i >= 0
	})
	return c.inbox(address)[i]
}

func TestOwnerOfAFolderLinkIsToldOfRestoredFilesAndIncludesThem(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	bob, eva := nodetest.NewEmployee(t, c.node, "bob"), nodetest.NewEmployee(t, c.node, "eva")
	team := eva.NewSharedFolder("Tender", bob.Address, "write")
	offer := bob.Save(team.ID, "offer.txt", "draft")
	bob.Save(team.ID, "offer.txt", "final")
	notes := bob.Save(team.ID, "notes.txt", "notes")
	bob.Apply(api.DriveStep{Delete: notes.ID})
	link := must.Value[api.ShareResponse](t)(c.node.Admin().Share(t.Context(), api.ShareRequest{Account: eva.Address, File: team.ID})).Links[0]

	must.Value[api.DriveEntry](t)(bob.Restore(t.Context(), offer.ID, 1))
	bob.Apply(api.DriveStep{Undelete: notes.ID})
	nodetest.WantServed(t, link.Link+"/offer.txt", "final")
	nodetest.WantServed(t, link.Link+"/notes.txt", nodetest.LinkNotFound)
	if mail := c.awaitMailWith(eva.Address, "Include restored files"); !strings.Contains(mail, "Tender") {
		t.Errorf("the email does not name the folder:\n%s", mail)
	}

	if _, err := bob.UpdateMessage(t.Context(), team.ID, link.ID, "", driveapi.LinkVersion{}); err == nil {
		t.Error("an editor has included the files in a colleague's link")
	}
	must.Value[api.PutDone](t)(eva.UpdateMessage(t.Context(), team.ID, link.ID, "", driveapi.LinkVersion{}))
	nodetest.WantServed(t, link.Link+"/offer.txt", "draft")
	nodetest.WantServed(t, link.Link+"/notes.txt", "notes")
}

func TestSuccessorIsToldOfALinkThatTheyMayNotTakeOver(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	bob, eva := nodetest.NewEmployee(t, c.node, "bob"), nodetest.NewEmployee(t, c.node, "eva")
	team := eva.NewSharedFolder("Tender")
	eva.Save(team.ID, "offer.txt", "offer")
	link := eva.NewLink(team.ID, api.Terms{To: []string{patAddress}, Open: true})
	must.Value[api.GroupStatus](t)(c.node.Admin().ChangeGroup(t.Context(), api.GroupRequest{Name: "Sales", Add: []string{eva.Address}}))
	c.setPolicy(api.SettingsChange{PublicLinks: new("group:Sales")})

	r := api.OffboardRequest{Account: eva.Address, To: bob.Address, Links: api.KeepLinks, DryRun: true}
	plan := must.Value[api.Offboarding](t)(c.node.Admin().Offboard(t.Context(), r))
	if plan.LinksLost != 1 || !nodetest.ContainsAll(strings.Join(plan.Warnings, " "), "Tender", patAddress) {
		t.Errorf("plan = %+v, want a warning that names the folder and the customer", plan)
	}

	nodetest.Offboard(t, eva, bob, api.KeepLinks)
	if mail := c.awaitMailWith(bob.Address, "has stopped working"); !strings.Contains(mail, patAddress) {
		t.Errorf("the email does not name the customer:\n%s", mail)
	}
	if got := nodetest.FetchLink(t, link+"/offer.txt"); got == "offer" {
		t.Error("the link still works")
	}
}
