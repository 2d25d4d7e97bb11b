package integration

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links"
)

func uploadWarnings(e nodetest.Employee, id string) string {
	change, err := e.PreviewAccess(e.T.Context(), api.AccessAction{ID: id, Upload: true})
	must.OK(e.T, err)
	return strings.Join(change.Warnings, "\n")
}

func TestUpdateWarnsWhileTheSentVersionIsAvailable(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	s := ann.PrepareMail("offer.txt", "offer")
	s.SentMessage.MessageID = "offer"
	s.Terms = links.Terms{To: []authz.Address{"a@example.net", "b@example.net"}, Each: true}
	sent := must.Value[links.Shared](t)(n.Links.Share(t.Context(), s))
	file := string(sent.IDs[0])
	nodetest.Eventually(t, "the attachment to appear", func() bool { return ann.CanOpen(file) })
	ann.NewLink(file, api.Terms{}) // not a message

	const want = `(for a@example.net, b@example.net); if it was the wrong file, run "valise sent --replace `
	if got := uploadWarnings(ann, file); !strings.Contains(got, want) || strings.Contains(got, "LINK-ID") {
		t.Errorf("got %s, want one message with its ID", got)
	}
	ann.Save(api.DriveAttachments, "offer.txt", "corrected")
	must.Value[api.RevokeResponse](t)(n.Admin().Revoke(t.Context(), api.RevokeRequest{Link: sent.Grant.String(), File: file, AsSent: true}))
	if got := uploadWarnings(ann, file); strings.Contains(got, "stays available") {
		t.Errorf("after the withdrawal: %s", got)
	}
}

func TestLinkForColleaguesIsNotOpenToOutsiders(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, bob := nodetest.NewEmployee(t, n, "ann"), nodetest.NewEmployee(t, n, "bob")
	server := nodetest.NewFakeMailServer(t).Addr
	must.OK(t, n.Admin().AddMailbox(t.Context(), nodetest.MailboxAt(ann.Address, server)))
	must.Value[api.DomainStatus](t)(n.Admin().AddDomain(t.Context(),
		api.DomainRequest{Domain: "example.org", NextHop: server, TLS: "none", PassThrough: true}))
	ann.Outsiders = true

	internal := api.Terms{To: []string{bob.Address}, Verification: true, Newest: true}
	folder := ann.Apply(api.DriveStep{Make: "Team"})
	ann.NewLink(folder.ID, api.Terms{To: internal.To, Verification: true})
	for name, terms := range map[string]api.Terms{
		"internal":   internal,
		"unverified": {To: internal.To, Open: true, Newest: true},
		"mixed":      {To: []string{bob.Address, "guest@example.net"}, Verification: true, Newest: true},
	} {
		file := ann.Save(folder.ID, name, name)
		ann.NewLink(file.ID, internal)
		ann.NewLink(file.ID, terms)
		isOpen := name != "internal"
		mark := must.Value[api.DriveEntry](t)(ann.Find(t.Context(), "Team/"+name)).Outsiders
		nodetest.WantEqual(t, name+": mark", mark, api.Outsiders{Read: isOpen, ColleaguesOnly: !isOpen})
		nodetest.WantEqual(t, name+": warning", strings.Contains(uploadWarnings(ann, file.ID), "outsiders"), isOpen)
	}
}
