package integration

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitest"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/slim/archive"
	"github.com/valise-mail/valise/node/slim/imapslim"
)

func TestForecastAgreesWithStore(t *testing.T) {
	t.Parallel()
	ann := newBox(t, nodetest.New(t), "ann")
	nodetest.SetQuota(t, ann.Node, ann.ID, "30KiB")
	ann.archive = archive.New(archive.Config{
		Library: ann.Node.Library, Account: ann.ID, Address: authz.Address(ann.Address), Never: []string{"*.DWG"},
	})
	const slimmable = 2
	texts := []string{
		mail("plan", "a.bin", "stays.dwg"),
		mail("the same file", "a.bin"),
		mail("beyond the quota", "b.bin", "e.bin"),
		multipart("never", attachment("a.dwg", contentOf("a.bin"))),
		multipart("tiny", attachment("t.bin", "t")),
		multipart("enclosed", "Content-Type: message/rfc822\r\n\r\n"+headerOf("inner")+attachment("c.bin", contentOf("c"))),
		multipart("invitation", attachment("a.ics", "METHOD:REQUEST\r\nBEGIN:VEVENT\r\n"), attachment("d.bin", contentOf("d"))),
	}
	forecast := must.Value[[]imapslim.Result](t)(ann.archive.Forecast(t.Context(), fetched(texts...), false))
	nodetest.WantEqual(t, "stored by the forecast", nodetest.UsageOf(t, ann.Node, ann.ID).Stored, 0)
	for i, got := range ann.store(false, texts...) {
		want := forecast[i]
		if got.Skip != want.Skip || got.Files != want.Files || got.Size > want.Size || (got.Skip == "") != (i < slimmable) {
			t.Errorf("message %d: got %+v after the forecast %+v", i, got, want)
		}
	}
}

func TestColleaguesMailIsRestoredWhileItsLinkServesTheFiles(t *testing.T) {
	t.Parallel()
	ann, deliver := startFilter(t, nodetest.Config(t), node.Filter{Direction: "out", Login: "received"})
	bob := newBox(t, ann.Node, "bob")
	const login = "Received: from pc\r\n\t(Authenticated sender: ann@example.org)\r\n\tby mx\r\n"
	for name, end := range map[string]func(link string){
		"trashed": func(string) {
			must.OK(t, ann.Node.Folders.PlaceAll(t.Context()))
			ann.Apply(api.DriveStep{Delete: ann.search("trashed.bin")[0].ID})
		},
		"revoked": func(link string) {
			must.Value[api.RevokeResponse](t)(ann.Node.Admin().Revoke(t.Context(), api.RevokeRequest{Link: link}))
		},
	} {
		text := multipart(name, attachment(name+".bin", strings.Repeat(name, 50_000)), attachment("other.dat", name))
		text = strings.NewReplacer("jo@example.net", ann.Address, ann.Address, bob.Address).Replace(text)
		_, sent, _ := strings.Cut(deliver(ann.Address, bob.Address, login+text), login)
		bob.wantOriginal(sent, text)
		end(linkIn(sent))
		nodetest.WantEqual(t, name, bob.original(sent).Skip, archive.NoAccess)
		ann.wantOriginal(sent, text)

		bobsCopy := fetched(sent)[0]
		bobsCopy.Shared = true
		result := must.Value[imapslim.Result](t)(ann.archive.Original(t.Context(), bobsCopy))
		nodetest.WantEqual(t, name+", in a shared folder", result.Skip, archive.NoAccess)
	}
}

func TestUnnamedAttachmentIsRestoredWithLaterFields(t *testing.T) {
	t.Parallel()
	ann, deliver := startFilter(t, nodetest.Config(t), node.Filter{Direction: "in"})
	_, encoded, _ := strings.Cut(attachment("a", strings.Repeat("fax", 100_000)), "\"a\"\r\n")
	text := multipart("fax", "Content-Type: image/tiff\r\n"+encoded)
	ann.wantOriginal("X-TUID: a\r\n"+ann.slim(text), "X-TUID: a\r\n"+text)
	delivered := deliver("jo@example.net", ann.Address, text)
	trace, _, _ := strings.Cut(delivered, "From:")
	ann.wantOriginal(delivered, trace+text)
}

func TestProtectionLastsWhileALinkMayBeLeft(t *testing.T) {
	t.Parallel()
	ann := newBox(t, nodetest.New(t), "ann")
	slimmed := ann.slim(mail("plan", "a.bin"))
	ann.original(headerOf("Fwd: plan") + "\r\n<" + linkIn(slimmed) + ">\r\n")
	ann.unslim(slimmed)
	ann.wantSlimmed("while a forward has the link", 1)

	next := boxOf(ann.Employee).archive
	must.OK(t, next.Settle(t.Context(), imapslim.Report{Problems: []imapslim.Problem{{Reason: imapslim.Unreadable}}}))
	ann.wantSlimmed("after an incomplete listing", 1)
	must.OK(t, next.Settle(t.Context(), imapslim.Report{Folders: []imapslim.FolderReport{{Skip: imapslim.ReadOnly}}}))
	ann.wantSlimmed("with a read-only folder that has no links", 0)
}

func TestOnlyALaterBackupIsASecondCopy(t *testing.T) {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	ann := newBox(t, f.Node, "ann")
	warnings := func() int { return len(must.Value[[]api.Finding](t)(f.Node.Slimming.Findings())) }
	f.Backup()
	ann.slim(mail("plan", "a.bin"))
	nodetest.WantEqual(t, "warnings with an earlier backup", warnings(), 1)
	f.Backup()
	nodetest.WantEqual(t, "warnings without its keys", warnings(), 1)
	must.Value[api.KeysResponse](t)(apitest.BackupKeys(t.Context(), f.Node.Admin()))
	nodetest.WantEqual(t, "warnings with a later backup", warnings(), 0)
}
