package mail_test

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

// chooseFile requests a link as Thunderbird does, before the message has recipients.
func chooseFile(e nodetest.Employee, file string) api.SharedLink {
	var chosen api.ShareResponse
	request := driveapi.Request{Method: http.MethodPost, Path: "files/" + file + "/choose"}
	must.OK(e.T, e.Call(e.T.Context(), request, api.Terms{}, &chosen))
	return chosen.Links[0]
}

func addressDraft(e nodetest.Employee, link string, to ...string) error {
	request := driveapi.Request{Method: http.MethodPut, Path: "links/" + link + "/recipients"}
	return e.Call(e.T.Context(), request, api.DraftRecipients{To: to}, &api.LinkDetails{})
}

func TestLinkOfADraftOpensForItsFinalRecipients(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	bob, dan := nodetest.NewEmployee(t, c.node, "bob"), nodetest.NewEmployee(t, c.node, "dan")
	eva := nodetest.NewEmployee(t, c.node, "eva")
	file := eva.Save("", "margins.pdf", margins).ID
	link := chooseFile(eva, file)

	must.OK(t, addressDraft(eva, link.ID, bob.Address))
	wantLinkClosed(t, nodetest.NewTab(t, c.node).Open(link.Link))
	c.wantNoCode(link.Link, dan.Address)
	c.openWithCode(link.Link, bob.Address)

	// Sending has failed, and Eva adds a customer.
	must.OK(t, addressDraft(eva, link.ID, bob.Address, patAddress))
	nodetest.WantServed(t, link.Link, margins)

	nodetest.WantEqual(t, "another user's link", driveapi.Status(addressDraft(dan, link.ID, dan.Address)), http.StatusNotFound)
	named := must.Value[api.ShareResponse](t)(c.node.Admin().Share(t.Context(),
		api.ShareRequest{Account: string(eva.ID), File: file, Terms: api.Terms{To: []string{bob.Address}, Verification: true}})).Links[0]
	nodetest.WantEqual(t, "a link that is not a draft's", driveapi.Status(addressDraft(eva, named.ID, patAddress)), http.StatusUnprocessableEntity)
}

func TestRestoreKeepsTheRecipientsOfADraftsLink(t *testing.T) {
	t.Parallel()
	c, f := newRestorableCompany(t)
	bob, eva := nodetest.NewEmployee(t, c.node, "bob"), nodetest.NewEmployee(t, c.node, "eva")
	link := chooseFile(eva, eva.Save("", "margins.pdf", margins).ID)
	f.Backup()
	must.OK(t, addressDraft(eva, link.ID, bob.Address))

	f.EachRestore(func(n *nodetest.Node) {
		address := must.Value[*url.URL](t)(url.Parse(link.Link))
		address.Host = n.Addrs.Files
		wantLinkClosed(t, nodetest.NewTab(t, n).Open(address.String()))
	})
}
