package integration

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/backup/export"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/slim/archive"
	"github.com/valise-mail/valise/node/slim/imapslim"
	"github.com/valise-mail/valise/testnet"
)

// checkOnlyExactMatch alters a rewritten message whose subject is "plan".
func checkOnlyExactMatch(t *testing.T, owner box, rewritten string) {
	t.Helper()
	quote := "\r\nThanks.\r\n> <" + linkIn(rewritten) + ">\r\n"
	reply := headerOf("Thanks") + fmt.Sprintf("In-Reply-To: <%x@example.net>\r\n", "plan") + quote
	forward := headerOf("Fwd: plan") + rewritten[strings.Index(rewritten, "Content-Type"):]
	for text, want := range map[string]imapslim.Reason{
		reply:   imapslim.OtherLinks,
		forward: imapslim.OtherLinks,
		multipart("attached", "Content-Type: message/rfc822\r\n\r\n"+rewritten): imapslim.OtherLinks,
		headerOf("plan") + quote:                              archive.Modified,
		strings.Replace(rewritten, "Hello.", "Hullo.", 1):     archive.Modified,
		rewritten + "PS\r\n":                                  archive.Modified,
		strings.Replace(rewritten, "Mar 2019", "Mar 2020", 1): archive.Modified,
	} {
		nodetest.WantEqual(t, text, owner.original(text).Skip, want)
	}
	if newBox(t, owner.Node, "bob").original(rewritten).Skip == "" {
		t.Error("another account got the original")
	}
	for _, text := range []string{reply, forward} {
		if _, err := owner.Node.Admin().Original(t.Context(), strings.NewReader(text)); !strings.Contains(fmt.Sprint(err), "only quotes") {
			t.Errorf("restoring a quotation: %v", err)
		}
	}
}

func TestSlimmedMessageIsRestoredOnlyOnExactMatch(t *testing.T) {
	t.Parallel()
	ann := newBox(t, nodetest.New(t), "ann")
	text := mail("plan", "a.bin")
	slimmed := ann.slim(text)
	checkOnlyExactMatch(t, ann, slimmed)
	field, _, _ := strings.Cut(slimmed, "From:")
	nodetest.WantEqual(t, "forged field", ann.original(field+mail("plan", "b.bin")).Skip, archive.Modified)
	ann.wantOriginal("X-Migrated: yes\r\n"+slimmed, "X-Migrated: yes\r\n"+text)
}

// startFilter returns a user, and a function that passes a message through their node's mail filter.
func startFilter(t *testing.T, config node.Config, filter node.Filter) (ann box, deliver func(from, to, text string) string) {
	t.Helper()
	sink := must.Value[*testnet.MailSink](t)(testnet.NewMailSink())
	t.Cleanup(func() { sink.Close() })
	socket := filepath.Join(t.TempDir(), "s")
	filter.Listen = "unix:" + socket
	filter.Protocol = "lmtp"
	filter.NextHop = sink.Addr()
	config.Mail.Filters = []node.Filter{filter}
	ann = newBox(t, nodetest.InitAndStart(t, config), "ann")
	if filter.Direction == "in" { // she gets links only if she can be sent a code
		must.OK(t, ann.Node.Admin().AddMailbox(t.Context(), nodetest.MailboxAt(ann.Address, nodetest.NewFakeMailServer(t).Addr)))
	}
	return ann, func(from, to, text string) string {
		client := smtp.NewClientLMTP(must.Value[net.Conn](t)(net.Dial("unix", socket)))
		defer client.Close()
		before := len(sink.Messages())
		must.OK(t, client.SendMail(from, []string{to}, strings.NewReader(text)))
		return string(sink.Messages()[before].Data)
	}
}

func TestSentMessageIsRestored(t *testing.T) {
	t.Parallel()
	ann, deliver := startFilter(t, nodetest.Config(t), node.Filter{Direction: "out", Login: "received"})
	settings := api.SettingsChange{DefaultExpiryDays: new(7), AccentColour: new("#004400")}
	must.Value[api.Settings](t)(ann.Node.Admin().ChangeSettings(t.Context(), settings))
	const login = "Received: from pc (pc [127.0.0.1])\r\n\t(Authenticated sender: ann@example.org)\r\n\tby mx (Postfix) with ESMTPSA id 1\r\n"
	text := multipart("plan", attachment("a.bin", strings.Repeat("0123456789", 30_000)))
	text = strings.NewReplacer("jo@example.net", ann.Address, "text/plain", "text/html").Replace(text)
	_, sent, _ := strings.Cut(deliver(ann.Address, "jo@example.net", login+text), login)

	const bcc = "Bcc: jo@example.net\r\n" // which the Sent copy has instead of Received
	ann.wantOriginal(bcc+sent, bcc+text)

	must.Value[api.Settings](t)(ann.Node.Admin().ChangeSettings(t.Context(), api.SettingsChange{AccentColour: new("#000044")}))
	moved := strings.ReplaceAll(sent, ann.Node.Links.Origin().Host, "former.example.org")
	ann.wantOriginal(moved, text)
	if !slices.ContainsFunc(ann.archive.LinkTexts(), func(text string) bool { return strings.Contains(moved, text) }) {
		t.Errorf("a search would not find:\n%s", moved)
	}
}

func TestInvitationWithRequiredLinksIsRestored(t *testing.T) {
	t.Parallel()
	ann, deliver := startFilter(t, nodetest.Config(t), node.Filter{Direction: "out", Login: "received"})
	must.Value[api.Settings](t)(ann.Node.Admin().ChangeSettings(t.Context(), api.SettingsChange{MaxExpiryDays: new(7)}))
	const login = "Received: from pc\r\n\t(Authenticated sender: ann@example.org)\r\n\tby mx\r\n"
	text := multipart("plan", attachment("a.ics", "METHOD:REQUEST\r\nBEGIN:VEVENT\r\n"), attachment("a.bin", strings.Repeat("0", 300_000)))
	_, sent, _ := strings.Cut(deliver(ann.Address, "jo@example.net", login+text), login)
	ann.wantOriginal(sent, text)
}

func TestFilteredMessageIsRestoredWithLaterFields(t *testing.T) {
	t.Parallel()
	ann, deliver := startFilter(t, nodetest.Config(t), node.Filter{Direction: "in"})
	large := attachment("Große Datei.bin", strings.Repeat("0123456789", 30_000))
	for i, text := range []string{
		multipart("plan", large),
		multipart("several", attachment("a.bin", "small"), large, attachment("card.vcf", "stays")),
		strings.Replace(multipart("HTML", large), "text/plain", "text/html", 1),
		headerOf("alone") + large,
	} {
		delivered := "Received: by the mailbox\r\n" + deliver("jo@example.net", ann.Address, text)
		trace, _, _ := strings.Cut(delivered, "From:")
		ann.wantOriginal(delivered, trace+text)
		tag := strings.NewReplacer("Subject:", "X-Spam: yes\r\nSubject: [SPAM]").Replace
		ann.wantOriginal(tag(delivered), tag(trace+text))
		if i == 0 {
			checkOnlyExactMatch(t, ann, delivered)
		}
	}
}

func TestOriginalSurvivesBackupAndMerge(t *testing.T) {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	ann := newBox(t, f.Node, "ann")
	ann.store(true, mail("copied", "c.bin"))
	purged := ann.slim(mail("purged", "p.bin"))
	kept, erased := ann.slim(mail("kept", "a.bin")), ann.slim(mail("erased", "b.bin"))
	f.Backup()
	request := api.DeleteRequest{Account: ann.Address, File: ann.search("b.bin")[0].ID, Force: true}
	must.Value[api.ReceiptResponse](t)(f.Node.Admin().Delete(t.Context(), request))
	ann.Apply(api.DriveStep{Delete: ann.search("p.bin")[0].ID})
	must.OK(t, nodetest.Do(t, ann.Client, api.Action{ID: api.DriveTrash, Purge: true, Force: true}))
	lost := ann.slim(mail("lost", "d.bin"))

	f.EachRestore(func(n *nodetest.Node) {
		ann := boxOf(ann.On(n))
		ann.wantOriginal(kept, mail("kept", "a.bin"))
		ann.wantSlimmed("after the restore", 1)
		nodetest.WantEqual(t, "link", ann.openAs("ann@example.org", kept), contentOf("a.bin"))
		nodetest.WantEqual(t, "erased", ann.original(erased).Skip, imapslim.OriginalIsGone)
		nodetest.WantEqual(t, "purged", ann.original(purged).Skip, imapslim.OriginalIsGone)
		nodetest.WantEqual(t, "lost", ann.original(lost).Skip, imapslim.OriginalIsGone)
		job := &export.Export{Links: n.Links, Target: export.Discard{}, Progress: func(api.BackupProgress) {}}
		exported, err := job.Run(t.Context(), "")
		if err != nil || exported.Messages != 1 || exported.Failed > 0 {
			t.Errorf("export: %+v, %v", exported, err)
		}
	})

	other := newBox(t, f.Node, "other")
	must.OK(t, nodetest.MergeAccounts(t, f.Node, api.MergeRequest{Account: ann.Address, Into: other.Address}))
	other.wantOriginal(kept, mail("kept", "a.bin"))
	other.wantSlimmed("after the merge", 2)
	nodetest.DeleteAccountOf(t, other.Employee)
	nodetest.WantEqual(t, "after deleting the account", other.original(kept).Skip, imapslim.OriginalIsGone)
}
