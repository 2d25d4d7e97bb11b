package mail_test

import (
	"bytes"
	"errors"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/types/mailhooks"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/links/linknotices"
	"github.com/valise-mail/valise/replication"
)

// quote reports a message with a link as the gateway does, and returns the resulting notices.
func (c *company) quote(from, link string, to ...string) []string {
	c.Helper()
	before := len(c.inbox(annAddress))
	beforeOfSender := len(c.inbox(from))
	account := must.Value[authz.AccountID](c.T)(c.node.Operator().Account(c.Context(), from))
	message := mailhooks.Quote{Account: string(account), From: from, Recipients: to, Links: []string{link}}
	must.OK(c.T, c.node.LinkNotices.NoticeQuotes(c.Context(), message))
	if from == annAddress {
		return c.inbox(from)[before:]
	}
	return append(c.inbox(annAddress)[before:], c.inbox(from)[beforeOfSender:]...)
}

// noticeURL returns the URL in the only notice, or "" if it has none.
func (c *company) noticeURL(notices []string) string {
	c.Helper()
	if len(notices) != 1 {
		c.Fatalf("got the notices %q, want one", notices)
	}
	return urlPattern.FindString(notices[0])
}

// confirm gives people access to the only link of a notice. Without people, it revokes the link.
func (c *company) confirm(page string, to ...string) *nodetest.Tab {
	tab, field := c.openNotice(page), "link"
	if len(to) == 0 {
		field = "revoke"
	}
	form := url.Values{"to": to}
	if id := regexp.MustCompile(`type="hidden" name="` + field + `" value="([^"]+)"`).FindStringSubmatch(tab.Page); id != nil {
		form.Set(field, id[1])
	}
	return tab.Do(http.MethodPost, page, form)
}

func (c *company) revoke(r api.RevokeRequest) {
	must.Value[api.RevokeResponse](c.T)(c.node.Admin().Revoke(c.Context(), r))
}

func wantLinkClosed(t *testing.T, tab *nodetest.Tab) {
	t.Helper()
	if got := tab.Do(http.MethodPost, "?", url.Values{"do": {"get"}}); strings.Contains(got.Page, margins) {
		t.Errorf("%s still serves the file", tab.Location)
	}
}

func TestInternalMailOpensOnlyForColleagues(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	bob := nodetest.NewEmployee(t, c.node, "bob")
	link := c.sendFile(bobAddress, "sales@example.org")
	wantLinkClosed(t, nodetest.NewTab(t, c.node).Open(link).WantText("sender's organisation").WantText("Ask for access"))
	c.wantNoCode(link, patAddress, "pat@example.org.client.test")
	c.openWithCode(link, carolAddress) // on the list, without an account
	nodetest.WantServed(t, c.sendFile(bobAddress, patAddress), margins)

	must.Value[api.AccountAdded](t)(c.node.Admin().AddAccount(t.Context(), nodetest.APIAccount(patAddress)))
	wantLinkClosed(t, openWithLogin(nodetest.AcceptInvitation(t, c.node, patAddress), link).WantText("none of your"))
	if _, err := c.node.Admin().Revoke(t.Context(), api.RevokeRequest{Link: link, Recipient: bobAddress}); err == nil {
		t.Error("a recipient was revoked who can still open the link")
	}

	tab := c.openWithCode(link, bobAddress)
	nodetest.Offboard(t, bob, nodetest.NewEmployee(t, c.node, "dora"), "keep")
	wantLinkClosed(t, tab)
	c.wantNoCode(link, bobAddress)
}

func TestComposedMailToColleaguesIsProtected(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	ann := nodetest.NewEmployee(t, c.node, "ann")
	file := ann.Save("", "margins.pdf", margins).ID
	sent := authz.SentMessage{ID: "composed", Account: ann.ID, From: annAddress, MessageID: "1@example.org", Created: c.node.Now()}
	issued, _, err := c.node.Links.ForMessage(t.Context(), sent, []string{file}, nil, api.Terms{To: []string{bobAddress}, Each: true}, nil)
	must.OK(t, err)
	c.wantNoCode(issued[0].Files[0], patAddress)
	c.openWithCode(issued[0].Files[0], carolAddress)
}

func TestRequiredVerificationIsWidenedOnlyForLists(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	c.setPolicy(requireVerification)
	nodetest.NewEmployee(t, c.node, "bob")
	c.wantNoCode(c.sendFile(bobAddress), carolAddress)
	c.openWithCode(c.sendFile("sales@example.org"), carolAddress)
}

func TestLoginOpensOwnAndReceivedLinks(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), requireVerification)
	nodetest.NewEmployee(t, c.node, "bob")
	nodetest.NewEmployee(t, c.node, "carol")
	link := c.sendFile("bob+sales@example.org")
	for address, want := range map[string]string{annAddress: "margins.pdf", bobAddress: "margins.pdf", carolAddress: "none of your"} {
		openWithLogin(nodetest.AcceptInvitation(t, c.node, address), link).WantText(want)
	}
}

func TestSenderPassesOnAQuotedLink(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	link := c.sendFile(bobAddress)
	c.setPolicy(api.SettingsChange{MaxExpiryDays: new(7)})
	must.OK(t, c.submit(bobAddress, "\nAdding two.\n\n> "+link+"\n", annAddress, carolAddress, quinnAddress, patAddress))
	notice := c.awaitMail(bobAddress, 1)
	if !nodetest.ContainsAll(notice, patAddress, quinnAddress, "margins.pdf") || strings.Contains(notice, carolAddress) {
		t.Errorf("got the notice\n%s", notice)
	}
	nodetest.WantEqual(t, "notices about a second reply", len(c.quote(bobAddress, link, patAddress)), 0)

	page := urlPattern.FindString(notice)
	c.openNotice(page).WantText("Give access")
	c.confirm(page, "eve@client.test").WantText("Choose at least one")
	c.confirm(page+"x", patAddress).WantText("has expired")
	c.wantNoCode(link, patAddress)
	c.confirm(page, patAddress).WantText("now opens for " + patAddress)
	c.wantNoCode(link, quinnAddress)
	c.openWithCode(urlPattern.FindString(c.awaitMail(patAddress, 1)), patAddress)
	tab := c.openWithCode(link, patAddress)
	tab.Open(link + "?v=message").WantText("Only recipients")
	nodetest.WantEqual(t, "notices about someone with access", len(c.quote(annAddress, link, patAddress)), 0)

	listed := c.linksOfAnn()
	i := slices.IndexFunc(listed, func(l api.LinkStatus) bool { return l.ForwardedBy == bobAddress && l.Expires != nil })
	if i < 0 {
		t.Fatalf("got %+v, want a link that Bob passed on under the policy", listed)
	}
	sent := nodetest.AcceptInvitation(t, c.node, annAddress).Open("/links")
	nodetest.WantEqual(t, "links with the subject", strings.Count(sent.Page, ">Second quarter<"), 2)
	reshared := sent.Open("/links?find=" + patAddress).WantText(">1 message<").OpenMessage().WantText("Passed on by")
	nodetest.WantEqual(t, "the forward can be sent again", strings.Contains(reshared.Page, "/resend"), false)
	sent.Open("/links?find=" + bobAddress).OpenMessage().WantText("/resend").WantText("lose access too:</strong> <bdi>" + patAddress)
	c.revoke(api.RevokeRequest{Link: listed[i].Link})
	c.confirm(page, patAddress) // this must not undo the owner's decision
	wantLinkClosed(t, tab)
	c.wantNoCode(link, patAddress)
}

func TestForwardEndsWithItsSource(t *testing.T) {
	t.Parallel()
	for name, takeBack := range map[string]func(c *company, ann nodetest.Employee, link, file string){
		"revoked": func(c *company, _ nodetest.Employee, link, _ string) { c.revoke(api.RevokeRequest{Link: link}) },
		"deleted": func(_ *company, ann nodetest.Employee, _, file string) { ann.DeleteAndPurge(file) },
		"withdrawn": func(c *company, _ nodetest.Employee, link, _ string) {
			r := api.PutRequest{Account: annAddress, Replace: link}
			must.Value[api.PutDone](c.T)(c.node.Admin().Put(c.Context(), r, strings.NewReader("Corrected.")))
			c.revoke(api.RevokeRequest{Link: link, AsSent: true})
		},
		"file withdrawn": func(c *company, _ nodetest.Employee, link, file string) {
			c.revoke(api.RevokeRequest{Link: link, File: file})
		},
		"deleted through the link": func(c *company, _ nodetest.Employee, link, _ string) {
			_, err := c.node.Admin().Delete(c.Context(), api.DeleteRequest{Account: annAddress, File: link})
			must.OK(c.T, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, f := newRestorableCompany(t)
			ann := nodetest.NewEmployee(t, c.node, "ann")
			link := c.sendFile(bobAddress)
			c.confirm(c.noticeURL(c.quote(annAddress, link, patAddress)), patAddress)
			tab := c.openWithCode(link, patAddress)
			f.Backup()
			takeBack(c, ann, link, c.linksOfAnn()[0].Files[0].File)
			wantLinkClosed(t, tab)
			f.EachRestore(func(n *nodetest.Node) {
				c.node = n
				c.wantNoCode(tab.Location.String(), patAddress)
			})
		})
	}
}

func TestForwardNeverAllowsMoreThanItsSource(t *testing.T) {
	t.Parallel()
	c, f := newRestorableCompany(t)
	ann := nodetest.NewEmployee(t, c.node, "ann")
	link := c.sendFile(bobAddress)
	c.confirm(c.noticeURL(c.quote(annAddress, link, patAddress)), patAddress)
	tab := c.openWithCode(link, patAddress)
	forward := tab.Location.String()
	edit := func(link string, change api.LinkChange) error {
		_, err := links.UserService{Core: c.node.Links}.EditLink(t.Context(), ann.Caller(), link, change)
		return err
	}
	f.Backup()

	must.OK(t, edit(link, api.LinkChange{Password: new("a new password")}))
	wantLinkClosed(t, tab)
	if edit(forward, api.LinkChange{Password: new("")}) == nil {
		t.Error("the password was removed from the forward alone")
	}
	must.OK(t, edit(link, api.LinkChange{Password: new(""), Expires: c.node.Now().Add(time.Minute)}))
	tab.Do(http.MethodPost, "?", url.Values{"do": {"get"}}).WantText(margins)
	if edit(forward, api.LinkChange{NoExpiry: true}) == nil {
		t.Error("the forward was extended beyond its source")
	}

	f.Advance(2 * time.Minute)
	wantExpired := func(n *nodetest.Node) {
		nodetest.NewTab(t, n).Open("http://" + n.Addrs.Files + tab.Location.Path).WantText("has expired")
	}
	wantExpired(c.node)
	f.EachRestore(wantExpired)
}

func TestOnlySendersWithAccessPassFilesOn(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), requireVerification)
	ann := nodetest.NewEmployee(t, c.node, "ann")
	nodetest.NewEmployee(t, c.node, "bob")
	nodetest.NewEmployee(t, c.node, "carol")
	link := c.sendFile(bobAddress, quinnAddress)
	if notices := c.quote(carolAddress, link, "eve@client.test"); c.noticeURL(notices) != "" || strings.Contains(notices[0], "margins") {
		t.Errorf("a sender without access got %q", notices)
	}
	limited := ann.NewLink(ann.Save("", "once.pdf", margins).ID, api.Terms{To: []string{bobAddress}, Downloads: 1})
	nodetest.WantEqual(t, "the offer for a limited link", c.noticeURL(c.quote(bobAddress, limited, patAddress)), "")

	// Once Bob can log in, the notice alone is not enough.
	page := c.noticeURL(c.quote(bobAddress, link, patAddress))
	bob := nodetest.AcceptInvitation(t, c.node, bobAddress)
	nodetest.WantEqual(t, "the page without a login", c.confirm(page, patAddress).Location.Path, "/login")
	nodetest.AcceptInvitation(t, c.node, carolAddress).Open(page).WantText("another user")
	form := bob.Open(page).WantText("Give access")
	c.revoke(api.RevokeRequest{Link: link, Recipient: bobAddress})
	form.Submit(form.Location.Path, "to", patAddress).WantText("You cannot pass on")
	c.wantNoCode(link, patAddress)
}

func TestOwnerPassesOnAFolder(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), requireVerification)
	ann := nodetest.NewEmployee(t, c.node, "ann")
	folder := ann.Apply(api.DriveStep{Make: "Plans"})
	ann.Save(folder.ID, "margins.pdf", margins)
	nodetest.NewEmployee(t, c.node, "carol")
	link := ann.NewLink(folder.ID, api.Terms{To: []string{bobAddress}})
	c.confirm(c.noticeURL(c.quote(annAddress, link, carolAddress)), carolAddress)
	openWithLogin(nodetest.AcceptInvitation(t, c.node, carolAddress), link).WantText("margins.pdf")
}

func TestOwnerPassesOnASlimmedAttachment(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), api.SettingsChange{})
	ann := nodetest.NewEmployee(t, c.node, "ann")
	s := ann.PrepareMail("margins.pdf", margins)
	slimmed := links.ArchivedMessage{ID: s.SentMessage.ID, From: quinnAddress, Files: s.Files, Rest: s.Message}
	errs := must.Value[[]error](t)(c.node.Links.Archive(t.Context(), ann.ID, annAddress, []links.ArchivedMessage{slimmed}))
	must.OK(t, errors.Join(errs...))
	link := nodetest.ReadLedger(t, c.node, func(tx *replication.Tx) (string, error) {
		block, err := c.node.Links.ArchivedBlock(tx, slimmed.ID)
		return block.Landing, err
	})

	c.openWithCode(link, annAddress)
	nodetest.WantEqual(t, "notices about a reply to the author", len(c.quote(annAddress, link, quinnAddress)), 0)
	c.confirm(c.noticeURL(c.quote(annAddress, link, patAddress)), patAddress)
	c.openWithCode(link, patAddress)
	nodetest.WantEqual(t, "links under Sent", len(c.linksOfAnn()), 1)
}

func TestOwnerIsToldOnceThatOutsidersCanOpenInternalMail(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), openInternalMail)
	nodetest.NewEmployee(t, c.node, "bob")
	external := c.sendFile(bobAddress, quinnAddress)
	nodetest.WantEqual(t, "notices about external mail", len(c.quote(bobAddress, external, patAddress)), 0)

	link := c.sendFile(bobAddress)
	nodetest.WantEqual(t, "notices about a colleague", len(c.quote(bobAddress, link, carolAddress)), 0)
	page := c.noticeURL(c.quote(bobAddress, link, annAddress, patAddress))
	nodetest.WantEqual(t, "notices for the owner", len(c.inbox(annAddress)), 1)
	nodetest.WantEqual(t, "notices about a second reply", len(c.quote(annAddress, link, bobAddress, patAddress)), 0)
	c.openNotice(page).WantText(patAddress)
	nodetest.WantServed(t, link, margins)

	c.confirm(page).WantText("has been revoked")
	wantLinkClosed(t, nodetest.NewTab(t, c.node).Open(link))
	nodetest.WantEqual(t, "notices about a revoked link", len(c.quote(bobAddress, link, quinnAddress)), 0)
}

func TestNoticeIsSentOnceItsRouteIsRepaired(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	c := newCompany(t, n, openInternalMail)
	link := c.sendFile(bobAddress)
	mismatched := nodetest.MailboxAt(systemAddress, c.server.Addr)
	mismatched.User = carolAddress // the server rejects the sender permanently
	must.OK(t, n.Admin().AddMailbox(t.Context(), mismatched))
	reply := mailhooks.Quote{From: bobAddress, Recipients: []string{patAddress}, Links: []string{link}}
	if err := n.LinkNotices.NoticeQuotes(t.Context(), reply); err == nil {
		t.Fatal("the broken route sent a notice")
	}

	must.OK(t, n.Admin().AddMailbox(t.Context(), nodetest.MailboxAt(systemAddress, c.server.Addr)))
	advance(2 * time.Minute)
	if notice := c.awaitMail(annAddress, 0); !nodetest.ContainsAll(notice, bobAddress, patAddress) {
		t.Errorf("got the notice\n%s", notice)
	}
}

func TestSuccessorDoesNotOpenEarlierInternalMail(t *testing.T) {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	c := newCompany(t, n, defaultPolicy)
	bob := nodetest.NewEmployee(t, n, "bob")
	link := c.sendFile(bobAddress)
	nodetest.Offboard(t, bob, nodetest.NewEmployee(t, n, "carol"), "keep")
	advance(time.Minute)
	must.Value[api.AccountAdded](t)(n.Admin().AddAccount(t.Context(), api.AccountRequest{Address: bobAddress, Successor: true}))
	c.wantNoCode(link, bobAddress, "bob+tag@example.org")

	advance(time.Minute)
	c.confirm(c.noticeURL(c.quote(annAddress, link, bobAddress)), bobAddress)
	c.openWithCode(link, bobAddress)
}

func TestFilesOfALeaverArePassedOn(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	ann, carol := nodetest.NewEmployee(t, c.node, "ann"), nodetest.NewEmployee(t, c.node, "carol")
	nodetest.NewEmployee(t, c.node, "bob")
	link := c.sendFile(bobAddress)
	file := c.linksOfAnn()[0].Files[0].File
	nodetest.Offboard(t, ann, carol, "keep")
	page := c.noticeURL(c.quote(bobAddress, link, patAddress, quinnAddress))
	if page == "" {
		t.Fatal("Bob may download the file, but cannot pass it on")
	}
	c.confirm(page, patAddress).WantText("now opens for")
	tab := c.openWithCode(link, patAddress)
	c.wantNoCode(link, quinnAddress, annAddress)

	carol.DeleteAndPurge(file)
	wantLinkClosed(t, tab)
}

func TestRestoreKeepsTheAudienceOfInternalMail(t *testing.T) {
	t.Parallel()
	c, f := newRestorableCompany(t)
	bob, carol := nodetest.NewEmployee(t, c.node, "bob"), nodetest.NewEmployee(t, c.node, "carol")
	link := c.sendFile(bobAddress)
	page := c.noticeURL(c.quote(bobAddress, link, patAddress, quinnAddress))
	c.confirm(page, patAddress).WantText("now opens for")
	toList := c.sendFile("sales@example.org")
	f.Backup()
	nodetest.Offboard(t, bob, carol, "keep")
	f.Advance(time.Minute)
	must.Value[api.AccountAdded](t)(c.node.Admin().AddAccount(t.Context(), api.AccountRequest{Address: bobAddress, Successor: true}))

	check := func(n *nodetest.Node) {
		c.node = n
		if _, err := n.LinkNotices.Decision(t.Context(), path.Base(page)); !errors.Is(err, linknotices.ErrNoticeExpired) {
			t.Errorf("the successor used the leaver's notice: got %v", err)
		}
		c.wantNoCode(link, bobAddress, carolAddress, quinnAddress)
		c.wantNoCode(toList, bobAddress, "bob+tag@example.org")
		if !slices.ContainsFunc(c.linksOfAnn(), func(l api.LinkStatus) bool { return l.ForwardedBy == bobAddress }) {
			t.Error("no link names the leaver who passed it on")
		}
		for address, link := range map[string]string{annAddress: link, carolAddress: toList, patAddress: link} {
			must.OK(t, requestCode(t, n, link, address))
			c.server.LastCode(t, address)
		}
	}
	check(c.node)
	for range 2 { // the second journal is that of the restored node
		var journal bytes.Buffer
		must.OK(t, c.node.Admin().Revocations(t.Context(), &journal))
		f.Advance(time.Minute)
		check(f.Restore(journal.Bytes()))
	}
}

func TestOriginalMessageIsOfferedOnlyToItsRecipients(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	link := c.sendFile(bobAddress, "sales@example.org")
	for address, want := range map[string]bool{bobAddress: true, carolAddress: false} {
		nodetest.WantEqual(t, "the offer to "+address, strings.Contains(c.openWithCode(link, address).Page, "original message"), want)
	}
}

func TestLinkOpensWithoutItsFinalHyphen(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewEmployee(t, nodetest.New(t), "ann")
	link := ann.NewLink(ann.Save("", "draft--", margins).ID, api.Terms{})
	prefix := strings.TrimSuffix(link, path.Base(link))
	nodetest.WantServed(t, prefix+"draft--", margins) // as 0.3.0 wrote it
	nodetest.WantServed(t, prefix+"draft", margins)
}
