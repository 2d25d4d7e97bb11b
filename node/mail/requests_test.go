package mail_test

import (
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/types/linktoken"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links/linkaccess"
)

func (c *company) askForCode(link, address string) *nodetest.Tab {
	return nodetest.NewTab(c.T, c.node).Do(http.MethodPost, link, url.Values{"do": {"request"}, "address": {address}})
}

// askForAccess goes through the visitor's pages, which must reveal nothing.
func (c *company) askForAccess(link, address string) *nodetest.Tab {
	c.Helper()
	since := len(c.inbox(address))
	offer := nodetest.NewTab(c.T, c.node).Open(link).WantText("Ask for access")
	form := offer.Open("?request=address").Submit("?", "address", address)
	mail := c.awaitMail(address, since)
	if seen := offer.Page + form.Page + mail; strings.Contains(seen, "margins") || strings.Contains(seen, annAddress) {
		c.Errorf("the visitor has seen\n%s", seen)
	}
	form = form.Open(link) // a phone returns to the link after reading the mail
	return form.Submit("?", "code", regexp.MustCompile(`    \d{6}`).FindString(mail))
}

// grantLastRequest presses the only button behind Ann's newest notice.
func (c *company) grantLastRequest() *nodetest.Tab {
	c.Helper()
	inbox := c.inbox(annAddress)
	page := c.openNotice(urlPattern.FindString(inbox[len(inbox)-1]))
	return page.Submit(page.Location.Path).WantText("now opens for")
}

func (c *company) wantNotRequestable(link string) {
	c.Helper()
	page := nodetest.NewTab(c.T, c.node).Open(link).Page + c.askForCode(link, "eve@client.test").Page
	if strings.Contains(page, "Ask for access") {
		c.Errorf("the link can be requested:\n%s", page)
	}
}

func TestOutsideMemberOfAListAsksForAccess(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	link := c.sendFile("board@example.org")
	c.askForCode(link, "not an address").WantText("Enter a valid")
	c.askForCode(link, quinnAddress).Submit("?", "code", "abcdef").WantText("incorrect")
	c.askForAccess(link, carolAddress).WantText("margins.pdf")
	nodetest.WantEqual(t, "requests from the unverified and the admitted", len(c.inbox(annAddress)), 0)

	c.askForAccess(link, patAddress).WantText("Request sent")
	tab := c.askForAccess(link, patAddress).WantText("Request sent")
	if got := c.inbox(annAddress); len(got) != 1 || !nodetest.ContainsAll(got[0], patAddress, "margins.pdf", "In-Reply-To") {
		t.Fatalf("got %q, want one request", got)
	}
	wantLinkClosed(t, tab)

	c.grantLastRequest()
	tab.Open(tab.Location.String()).WantText("margins.pdf")
	granted := urlPattern.FindString(c.awaitMail(patAddress, 2))
	c.openWithCode(granted, patAddress)
	c.wantNoCode(granted, quinnAddress)

	// Pat forwards the new link to Quinn, which Valise does not see.
	c.awaitMail(quinnAddress, 0)
	c.askForAccess(granted, quinnAddress)
	c.grantLastRequest()
	tab = c.openWithCode(granted, quinnAddress)
	c.revoke(api.RevokeRequest{Link: granted})
	wantLinkClosed(t, tab)
	c.askForAccess(link, patAddress).WantText("revoked")
	nodetest.WantEqual(t, "requests", len(c.inbox(annAddress)), 2)
}

// New keys end the owner's notice, so the visitor's next request must reach them.
func TestRequestIsRepeatedAfterItsNoticeHasEnded(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	link := c.sendFile("board@example.org")
	c.askForAccess(link, patAddress).WantText("Request sent")
	must.Value[api.KeysRotated](t)(c.node.Admin().RotateKeys(t.Context()))
	c.askForAccess(link, patAddress).WantText("Request sent")
	nodetest.WantEqual(t, "requests", len(c.inbox(annAddress)), 2)
	c.grantLastRequest()
}

func TestExpiredLinkIsRenewedForOneVisitor(t *testing.T) {
	t.Parallel()
	for name, takeBack := range map[string]api.RevokeRequest{"revoked": {}, "withdrawn": {File: "margins.pdf"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, f := newRestorableCompany(t)
			ann := nodetest.NewEmployee(t, c.node, "ann")
			c.setPolicy(api.SettingsChange{MaxExpiryDays: new(2)})
			link := c.sendFile(patAddress)
			var tab *nodetest.Tab
			for round := range 2 { // the new link expires too
				f.Advance(49 * time.Hour)
				edit := api.PutRequest{Account: annAddress, Replace: link}
				must.Value[api.PutDone](t)(c.node.Admin().Put(t.Context(), edit, strings.NewReader("Written after the expiry.")))
				c.askForAccess(link, patAddress).WantText("Request sent")
				nodetest.WantEqual(t, "requests", len(c.inbox(annAddress)), round+1)
				since := len(c.inbox(patAddress))
				c.grantLastRequest()
				ann.EditLink(link, api.LinkChange{Downloads: new(uint32(9 - round))})
				tab = c.openWithCode(urlPattern.FindString(c.awaitMail(patAddress, since)), patAddress)
				nodetest.NewTab(t, c.node).Open(link).WantText("has expired")
			}

			f.Backup()
			takeBack.Link = link
			c.revoke(takeBack)
			wantLinkClosed(t, tab)
			c.wantNotRequestable(link)
			f.EachRestore(func(n *nodetest.Node) {
				c.node = n
				c.wantNoCode(tab.Location.String(), patAddress)
			})
		})
	}
}

func TestExpiredMessageCanBeRevokedUnderSent(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	c := newCompany(t, n, api.SettingsChange{DefaultExpiryDays: new(1)})
	link := c.sendFile(patAddress)
	id := c.linksOfAnn()[0].Link
	advance(25 * time.Hour)
	nodetest.AcceptInvitation(t, n, annAddress).Open("/links?all=1&open=" + id).Submit("/links")
	c.wantNotRequestable(link)
}

func TestAccessCannotAlwaysBeRequested(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	ann := nodetest.NewEmployee(t, c.node, "ann")
	file := ann.Save("", "plan.pdf", "A plan.").ID
	c.wantNotRequestable(ann.NewLink(file, api.Terms{}))
	c.wantNotRequestable(ann.NewLink(file, api.Terms{To: []string{bobAddress}, Verification: true, Password: "a password"}))
	deleted := ann.NewLink(file, api.Terms{To: []string{bobAddress}, Verification: true})
	ann.DeleteAndPurge(file)
	c.wantNotRequestable(deleted)

	link := c.sendFile(bobAddress)
	c.setPolicy(api.SettingsChange{AccessRequests: new(false)})
	c.wantNotRequestable(link)
	c.setPolicy(api.SettingsChange{AccessRequests: new(true)})
	c.askForAccess(link, patAddress)
	nodetest.Offboard(t, ann, nodetest.NewEmployee(t, c.node, "carol"), "keep")
	c.confirm(c.noticeURL(c.inbox(annAddress)), patAddress).WantText("notice has expired")
}

func TestRequestsCannotFloodAnyone(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	const day = 24 * time.Hour
	advance(n.Now().Truncate(day).Add(day + time.Hour).Sub(n.Now()))
	c := newCompany(t, n, requireVerification)
	link := c.sendFile(patAddress)
	for _, address := range []string{patAddress, quinnAddress} { // only Pat is a recipient
		for range 3 {
			c.askForCode(link, address).WantText("Enter the code")
		}
		c.askForCode(link, address).WantText("Try again after")
	}
	for i := range 14 {
		c.askForCode(link, fmt.Sprintf("visitor%d@client.test", i)).WantText("Enter the code")
	}
	c.askForCode(link, "late@client.test").WantText("Try again after")
	c.awaitMail(patAddress, 3)
	for range 3 {
		c.openWithCode(link, patAddress)
	}

	advance(day)
	c.askForAccess(link, "late@client.test").WantText("Request sent")
}

func TestRequestReachesOwnerWhoIgnoredTheNotice(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	link := c.sendFile(bobAddress)
	crowd := []string{patAddress}
	for i := range 2100 {
		crowd = append(crowd, fmt.Sprintf("reader%d@client.test", i))
	}
	if page := c.noticeURL(c.quote(annAddress, link, crowd...)); len(page) > 4000 {
		t.Errorf("the URL has %d bytes", len(page))
	}
	c.askForAccess(link, patAddress)
	c.grantLastRequest()
	c.openWithCode(link, patAddress)
}

func TestInventedAddressesDoNotDisplaceARecipientsCode(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	r := linktypes.Request{Token: must.Value[authz.Token](t)(linktoken.Of(c.sendFile(bobAddress)))}
	stalled := linkaccess.New(c.node.Links, c.node.LinkNotices) // as with a slow mail server
	for i := range linkaccess.CodeQueueSize + 1 {
		must.Value[string](t)(stalled.AskCode(t.Context(), r, fmt.Sprintf("invented%d@example.org", i), "en"))
	}
	must.Value[string](t)(stalled.AskCode(t.Context(), r, bobAddress, "en"))
	stalled.Start()
	if mail := c.awaitMail(bobAddress, 1); !strings.Contains(mail, "Your code is") {
		t.Errorf("got\n%s", mail)
	}
}

func TestRequestSurvivesAMailOutage(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	c := newCompany(t, n, defaultPolicy)
	link := c.sendFile(bobAddress)
	form := c.askForCode(link, patAddress)
	code := regexp.MustCompile(`    \d{6}`).FindString(c.awaitMail(patAddress, 0))
	c.server.Reject(func(_, _ string) error {
		return &smtp.SMTPError{Code: 451, EnhancedCode: smtp.EnhancedCode{4, 3, 0}, Message: "down"}
	})
	form.Submit("?", "code", code).WantText("Request sent")
	c.askForCode(link, quinnAddress).WantText("could not be sent")

	c.server.Reject(nil)
	advance(2 * time.Minute)
	c.awaitMail(annAddress, 0)
	c.grantLastRequest()
}

func TestMailToCustomersDoesNotRevealTheUserBehindASharedAddress(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), requireVerification)
	ann := nodetest.NewEmployee(t, c.node, "ann")
	must.OK(t, c.node.Admin().AddMailbox(t.Context(), nodetest.MailboxAt(annAddress, c.server.Addr)))
	message := ann.PrepareMail("margins.pdf", margins)
	message.SentMessage.SentAs = sharedAddress
	message.Terms.To = []authz.Address{quinnAddress}
	link := ann.Send(message)
	c.askForAccess(link, patAddress)
	c.grantLastRequest()
	c.openWithCode(link, patAddress)
	if mails := strings.Join(c.inbox(patAddress), ""); strings.Contains(mails, annAddress) || !strings.Contains(mails, "Reply-To: <"+sharedAddress) {
		t.Errorf("got\n%s", mails)
	}
}

func TestRequestToALeaverReachesTheSuccessor(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	bob, dan := nodetest.NewEmployee(t, c.node, "bob"), nodetest.NewEmployee(t, c.node, "dan")
	link := c.sendFile(bob.Address)
	r := api.OffboardRequest{Account: annAddress, To: dan.Address, Links: api.KeepLinks}
	nodetest.Eventually(t, "the offboarding", func() bool {
		return must.Value[api.Offboarding](t)(c.node.Admin().Offboard(t.Context(), r)).Done
	})

	c.askForAccess(link, patAddress).WantText("Request sent")
	nodetest.WantEqual(t, "requests to the leaver", len(c.inbox(annAddress)), 0)
	i := slices.IndexFunc(c.inbox(dan.Address), func(mail string) bool { return strings.Contains(mail, patAddress) })
	if i < 0 {
		t.Fatalf("the successor got %q, want a request", c.inbox(dan.Address))
	}
	page := c.openNotice(urlPattern.FindString(c.inbox(dan.Address)[i]))
	page.Submit(page.Location.Path).WantText("now opens for")
	c.openWithCode(link, patAddress)
}
