package mail_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/icaptest"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/smtptest"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

var withSecret = strings.Replace(withMargins, margins, margins+icaptest.Mark, 1)

func wantErrorText(t *testing.T, err error, texts ...string) {
	t.Helper()
	if !nodetest.ContainsAll(fmt.Sprint(err), texts...) {
		t.Errorf("got %v, want %q", err, texts)
	}
}

func TestBlockedAttachmentReachesOnlyColleagues(t *testing.T) {
	t.Parallel()
	c, scanner := newCompany(t, nodetest.New(t), api.SettingsChange{MailFallback: new(true)}), icaptest.Start(t)
	ann := nodetest.NewEmployee(t, c.node, "ann")
	nodetest.NewEmployee(t, c.node, "bob")
	must.OK(t, c.node.Admin().AddMailbox(t.Context(), nodetest.MailboxAt(annAddress, c.server.Addr)))
	must.OK(t, nodetest.ChangeDLP(t, c.node, api.DLPRequest{URL: scanner.URL, MaxSize: icaptest.Limit}))
	wantRefusals := func(message string) {
		t.Helper()
		before := len(c.inbox(patAddress))
		err := c.submit(annAddress, message, bobAddress, patAddress)
		wantErrorText(t, err, "554", `attachment 1, "margins.pdf", is blocked by data loss prevention: `+icaptest.Rule)
		scanner.Failing.Store(true)
		wantErrorText(t, c.submit(annAddress, strings.Replace(message, icaptest.Mark, "new", 1), patAddress), "451", "data loss prevention")
		scanner.Failing.Store(false)
		nodetest.WantEqual(t, "messages to the outsider", len(c.inbox(patAddress)), before)
	}

	kept := strings.Replace(withSecret, "X-Valise: link", "X-Valise: keep", 1)
	wantRefusals(withSecret)
	wantRefusals(kept)
	nodetest.WantServed(t, c.sendFile(patAddress), margins)

	must.OK(t, c.submit(annAddress, kept, bobAddress))
	must.OK(t, c.submit(annAddress, withSecret, bobAddress))
	c.openAs(urlPattern.FindString(c.lastMail(bobAddress)), bobAddress, "?").Submit("?", "do", "get").WantText(icaptest.Mark)

	// A full quota triggers the fallback.
	nodetest.SetQuota(t, c.node, ann.ID, "1B")
	large := strings.NewReplacer("X-Valise: link\n", "", margins, strings.Repeat("long text\n", 60_000)).Replace(withSecret)
	wantRefusals(large)
	must.OK(t, c.submit(annAddress, strings.Replace(large, icaptest.Mark, "", 1), patAddress))
	if !strings.Contains(c.lastMail(patAddress), "long text") {
		t.Error("a harmless message was not sent unchanged")
	}
}

func TestSenderIsToldOfALaterBlock(t *testing.T) {
	t.Parallel()
	c, scanner := newCompany(t, nodetest.New(t), defaultPolicy), icaptest.Start(t)
	must.OK(t, c.submit(annAddress, withSecret, patAddress))
	link := urlPattern.FindString(c.lastMail(patAddress))
	tab := c.openAs(link, patAddress, "?v=message")
	tab.WantText(icaptest.Mark)

	nodetest.TurnOnDLP(t, c.node, scanner)
	tab.Open(link + "?v=message").WantText("does not allow this file")
	nodetest.Eventually(t, "the notice", func() bool {
		return nodetest.ContainsAll(strings.Join(c.inbox(annAddress), ""), "is blocked for outsiders", "margins.pdf: "+icaptest.Rule)
	})
}

// openAs verifies an address, and then requests a link with a query.
func (c *company) openAs(link, address, query string) *nodetest.Tab {
	since := len(c.inbox(address))
	tab := nodetest.NewTab(c.T, c.node).Open(link+query).Submit(query, "address", address)
	c.awaitMail(address, since)
	return tab.Submit(query, "code", c.server.LastCode(c.T, address)).Open(link + query)
}

func TestBlockedFileIsNotSentFromTheDrive(t *testing.T) {
	t.Parallel()
	a := newAttachTest(t, nodetest.Config(t))
	a.submitBody("[link] Plan", strings.Replace(mailWithPlan, planContent, icaptest.Mark, 1), toBob)
	a.wantMail("!" + icaptest.Mark)
	nodetest.TurnOnDLP(t, a.Node, icaptest.Start(t))

	resend(openResendPage(t, a.tab, "plan.pdf"), toBob).WantText("data loss prevention blocked “plan.pdf”: " + icaptest.Rule)
	marked := a.Save("", "secret.txt", icaptest.Mark+" too").ID
	for _, subject := range []string{"Link", "[attach] File"} {
		wantErrorText(t, a.compose(subject, marked, api.Terms{}), `"secret.txt" is blocked by data loss prevention: `+icaptest.Rule)
	}
	must.OK(t, a.compose("[attach] File", a.Save("", "open.txt", "harmless").ID, api.Terms{}))
	a.wantMail("open.txt")
}

func TestPrivateAddressOfAUserIsAnOutsiders(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	ann := nodetest.NewEmployee(t, c.node, "ann")
	must.OK(t, c.node.Cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
		return authz.AddMailbox(tx, authz.Mailbox{Address: patAddress, Account: ann.ID, VerifiedBy: authz.ByCode})
	}))
	nodetest.TurnOnDLP(t, c.node, icaptest.Start(t))

	kept := strings.Replace(withSecret, "X-Valise: link", "X-Valise: keep", 1)
	wantErrorText(t, c.submit(annAddress, kept, patAddress), "554", icaptest.Rule)
	_, err := c.node.Admin().Share(t.Context(), api.ShareRequest{
		Account: ann.Address, File: ann.Save("", "plan.txt", icaptest.Mark).ID, Terms: api.Terms{To: []string{patAddress}, Verification: true},
	})
	wantErrorText(t, err, icaptest.Rule)
}

func TestBlockedFileReplacesNoAttachment(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	ann := nodetest.NewEmployee(t, c.node, "ann")
	must.OK(t, c.node.Admin().AddMailbox(t.Context(), nodetest.MailboxAt(annAddress, c.server.Addr)))
	link := c.sendFile(patAddress)
	nodetest.TurnOnDLP(t, c.node, icaptest.Start(t))

	_, err := c.replace(ann, link, ann.Save("", "plan.txt", icaptest.Mark).ID)
	wantErrorText(t, err, icaptest.Rule)
	nodetest.WantServed(t, link, margins)
}

func TestGivingAccessToABlockedFileNamesTheReason(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	nodetest.NewEmployee(t, c.node, "bob")
	must.OK(t, c.submit(annAddress, withSecret, bobAddress))
	nodetest.TurnOnDLP(t, c.node, icaptest.Start(t))
	notices := c.quote(annAddress, urlPattern.FindString(c.lastMail(bobAddress)), patAddress)
	c.confirm(c.noticeURL(notices), patAddress).WantText(icaptest.Rule)
}

func TestMailPasswordsStillSendWithASecondFactor(t *testing.T) {
	t.Parallel()
	c := newCompany(t, nodetest.New(t), defaultPolicy)
	appPassword := c.addWithAppPassword(annAddress)
	must.OK(t, c.node.Admin().AddMailbox(t.Context(), nodetest.MailboxAt(annAddress, c.server.Addr)))
	must.OK(t, c.node.Cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
		box, err := authz.FindMailbox(tx, annAddress)
		return errors.Join(err, authz.PutSecondFactor(tx, box.Account, authz.SecondFactor{ID: "app"}))
	}))
	must.Value[api.LoginPolicy](t)(c.node.Admin().LoginPolicy(t.Context(), api.LoginPolicy{Require: "second-factor"}))
	for _, password := range []string{smtptest.Password, appPassword} {
		nodetest.WantEqual(t, "the reply", c.submitAs(annAddress, password, annAddress, annAddress), 250)
	}
}

func TestMessageLeavesBeforeASlowVerdictAndItsSenderIsTold(t *testing.T) {
	t.Parallel()
	c, scanner := newCompany(t, nodetest.New(t), defaultPolicy), icaptest.Start(t)
	nodetest.TurnOnDLP(t, c.node, scanner)
	release := scanner.Hold(t)
	must.OK(t, c.submit(annAddress, withSecret, patAddress))
	tab := nodetest.NewTab(t, c.node).Open(urlPattern.FindString(c.lastMail(patAddress))).WantText("Being checked")
	release()
	nodetest.Eventually(t, "the notice", func() bool { return strings.Contains(strings.Join(c.inbox(annAddress), ""), icaptest.Rule) })
	tab.Open(urlPattern.FindString(c.lastMail(patAddress))).WantText("does not allow this file")
}
