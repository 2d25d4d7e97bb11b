package integration

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/web/filesserver"
	"github.com/valise-mail/valise/replication"
)

const (
	withdrawnNote  = "A file was withdrawn"
	originalButton = "Download original message"
	guest          = "guest@example.net"
)

// mailOffer sends offer.txt and salaries.txt. Calls with the same message ID are deliveries of one message.
func mailOffer(e nodetest.Employee, messageID string, terms links.Terms) links.Shared {
	s := e.PrepareMail("offer.txt", "offer")
	s.Files = append(s.Files, nodetest.PrepareShare(e.T, e.Node, e.ID, "salaries.txt", "salaries").Files...)
	s.SentMessage.MessageID = messageID
	s.Terms = terms
	if terms.To == nil {
		s.Terms.To = []authz.Address{guest}
	}
	shared := must.Value[links.Shared](e.T)(e.Node.Links.Share(e.T.Context(), s))
	nodetest.Eventually(e.T, "the attachments to appear", func() bool {
		return e.CanOpen(string(shared.IDs[0])) && e.CanOpen(string(shared.IDs[1]))
	})
	return shared
}

func withdraw(e nodetest.Employee, link links.Shared, query string) error {
	values := must.Value[url.Values](e.T)(url.ParseQuery(query))
	request := driveapi.Request{Method: http.MethodDelete, Path: "links/" + link.Grant.String(), Query: values}
	return e.Call(e.T.Context(), request, nil, &api.RevokeResponse{})
}

func correct(e nodetest.Employee, file authz.FileID) {
	_, _, err := e.Node.Folders.Replace(e.T.Context(), e.Node.Operator(), e.ID, file, "", strings.NewReader("corrected"))
	must.OK(e.T, err)
}

// openApp logs in with a new password. That revokes the employee's token, so it also replaces their client.
func openApp(e *nodetest.Employee) *nodetest.Tab {
	tab := nodetest.AcceptInvitation(e.T, e.Node, e.Address)
	e.Client = nodetest.DriveOf(e.T, e.Node, e.ID)
	return tab
}

// newVerifyingSender adds a user whose mailbox can send verification codes.
func newVerifyingSender(t *testing.T, n *nodetest.Node) nodetest.Employee {
	ann := nodetest.NewEmployee(t, n, "ann")
	err := n.Admin().AddMailbox(t.Context(), nodetest.MailboxAt(ann.Address, nodetest.NewFakeMailServer(t).Addr))
	must.OK(t, err)
	return ann
}

func wantNoText(t *testing.T, tab *nodetest.Tab, texts ...string) {
	t.Helper()
	for _, text := range texts {
		nodetest.WantEqual(t, "the page contains "+text, strings.Contains(tab.Page, text), false)
	}
}

func wantWithdrawn(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, linktypes.ErrWithdrawn) {
		t.Errorf("%s: got %v, want %v", what, err, linktypes.ErrWithdrawn)
	}
}

func TestTakenBackFileIsNotInTheOriginal(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	library, tab := n.Library, nodetest.NewTab(t, n)
	for name, takeBack := range map[string]func(nodetest.Employee, links.Shared){
		"trash": func(e nodetest.Employee, m links.Shared) { e.Apply(api.DriveStep{Delete: string(m.IDs[1])}) },
		"file":  func(e nodetest.Employee, m links.Shared) { must.OK(t, withdraw(e, m, "file=salaries.txt")) },
		"version": func(e nodetest.Employee, m links.Shared) {
			correct(e, m.IDs[1])
			must.OK(t, withdraw(e, m, "file=salaries.txt&as_sent=1"))
		},
	} {
		sender := nodetest.NewEmployee(t, n, name)
		m := mailOffer(sender, "1", links.Terms{})
		original := linktypes.Request{Token: m.Token, Version: linktypes.Message}
		original.Verification = must.Value[string](t)(library.IssueVerification(original, guest))
		must.OK(t, library.Still(t.Context(), original))
		tab.Open(m.Files[0]).WantText(originalButton)

		takeBack(sender, m)
		_, err := library.Open(t.Context(), original)
		wantWithdrawn(t, name+": a new download", err)
		wantWithdrawn(t, name+": a running download", library.Still(t.Context(), original))
		wantNoText(t, tab.Open(m.Files[0]).WantText("offer.txt"), originalButton)
		wantNoText(t, tab.Open(m.Landing).WantText("offer.txt"), originalButton)
		tab.Open(m.Files[1] + "?v=sent").WantText(withdrawnNote)
	}
}

func TestTakenBackLinkOffersNothing(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	library, tab := n.Library, nodetest.NewTab(t, n)
	ann := newVerifyingSender(t, n)
	m := mailOffer(ann, "1", links.Terms{LinkSettings: authz.LinkSettings{MaxUploadBytes: 1000, MaxDownloads: 1}})
	verified := mailOffer(ann, "2", links.Terms{Verification: true})
	protected := ann.NewLink(string(m.IDs[0]), api.Terms{Password: "open sesame"})
	reply := strings.Replace(m.Landing, "/m/", "/u/", 1)
	mayContinue := func(tx *replication.Tx) (bool, error) { return linkstate.MayContinueUpload(tx, m.Grant), nil }

	// One served file is enough, even without downloads.
	ann.Apply(api.DriveStep{Delete: string(m.IDs[1])})
	pressDownload(t, m.Files[0], "")
	nodetest.FillRequest(t, reply, 10)

	ann.Apply(api.DriveStep{Delete: string(m.IDs[0])})
	for _, link := range []string{m.Landing, m.Landing + "?dl=1", m.Files[0], reply, protected, verified.Landing} {
		page := tab.Open(link).WantText(withdrawnNote)
		nodetest.WantEqual(t, "status", page.Status, http.StatusForbidden)
		wantNoText(t, page, "<form", "offer.txt", ann.Address)
	}
	tab.Do(http.MethodPost, protected, url.Values{"do": {"unlock"}, "password": {"wrong"}}).WantText(withdrawnNote)
	_, err := library.AskCode(t.Context(), linktypes.Request{Token: verified.Token}, guest, i18n.English)
	wantWithdrawn(t, "requesting a code", err)
	nodetest.WantEqual(t, "a running reply continues", nodetest.ReadLedger(t, n, mayContinue), false)

	ann.Apply(api.DriveStep{Undelete: string(m.IDs[0])})
	nodetest.FillRequest(t, reply, 10)
}

func TestWithdrawalCoversOneMessage(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann, tab := nodetest.NewEmployee(t, n, "ann"), nodetest.NewTab(t, n)
	first, second, other := mailOffer(ann, "1", links.Terms{}), mailOffer(ann, "1", links.Terms{}), mailOffer(ann, "2", links.Terms{})
	for _, query := range []string{"file=", "file=x", "as_sent=1", "file=offer.txt&as_sent=1", "file=offer.txt&recipient=" + guest} {
		nodetest.WantEqual(t, query+" fails", withdraw(ann, first, query) != nil, true)
	}
	nodetest.WantEqual(t, "a colleague fails", withdraw(nodetest.NewEmployee(t, n, "bob"), first, "file=offer.txt") != nil, true)
	wantNoText(t, tab.Open(first.Landing), withdrawnNote)

	sent := openApp(&ann).Open("/links").OpenMessage().WantText("Anyone with the link")
	sent.Submit("/links/withdraw", "from", "").WantText("Link not found")
	sent.Submit("/links/withdraw", "as_sent", "1").WantText("Nothing was withdrawn")
	sent.Submit("/links/withdraw", "from", first.Grant.String(), "file", string(first.IDs[1])).WantText("Withdrawn from all links")
	for _, m := range []links.Shared{first, second} {
		nodetest.WantServed(t, m.Files[0], "offer")
		nodetest.WantServed(t, m.Files[1], nodetest.LinkForbidden)
		wantNoText(t, tab.Open(m.Landing).WantText(withdrawnNote), "salaries")
	}
	nodetest.WantServed(t, other.Files[1], "salaries")

	must.OK(t, withdraw(ann, first, "file=offer.txt"))
	tab.Open(second.Landing).WantText(withdrawnNote)
	nodetest.WantEqual(t, "state without files", ann.Link(second.Grant.String()).State, "revoked")

	ann.DeleteAndPurge(string(other.IDs[1]))
	tab.Open(other.Landing).WantText(withdrawnNote).WantText("offer.txt")
}

// A pausedRecorder calls pause before the body of its response is written.
type pausedRecorder struct {
	*httptest.ResponseRecorder
	pause func()
}

func (p pausedRecorder) WriteHeader(int) { p.pause() }

func TestWithdrawalOfVersionStopsRunningArchive(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	m := mailOffer(ann, "1", links.Terms{})
	server := must.Value[*filesserver.Gateway](t)(filesserver.New(filesserver.Config{Library: n.Library, Origin: n.Links.Origin()}))
	w := pausedRecorder{httptest.NewRecorder(), func() {
		correct(ann, m.IDs[0])
		correct(ann, m.IDs[1])
		openApp(&ann).Open("/links").OpenMessage().WantText("only the version that was sent")
		must.OK(t, withdraw(ann, m, "file=salaries.txt&as_sent=1"))
		nodetest.WantServed(t, m.Files[0]+"?v=sent", "offer")
		nodetest.WantServed(t, m.Files[1], "corrected")
	}}
	defer func() { nodetest.WantEqual[any](t, "end of the download", recover(), http.ErrAbortHandler) }()
	server.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, m.Landing+"?dl=1", nil))
}

func TestPagePromisesOnlyUpdatesThatItGets(t *testing.T) {
	t.Parallel()
	const promise = "will open the new version"
	n := nodetest.New(t)
	ann, tab := nodetest.NewEmployee(t, n, "ann"), nodetest.NewTab(t, n)
	link := mailOffer(ann, "1", links.Terms{}).Files[0]
	tab.Open(link).WantText(promise)
	mailOffer(ann, "2", links.Terms{})
	tab.Open(link).WantText(promise)
	mailOffer(ann, "3", links.Terms{To: []authz.Address{"other@example.net"}})
	wantNoText(t, tab.Open(link).WantText("as it was sent"), promise, "It will not change")
}

func TestOnlyOwnerLearnsThatFileIsInTrash(t *testing.T) {
	t.Parallel()
	const inTrash = "in the trash"
	n := nodetest.New(t)
	ann, bob := newVerifyingSender(t, n), nodetest.NewEmployee(t, n, "bob")
	owner, colleague := openApp(&ann), openApp(&bob)
	logIn := func(tab *nodetest.Tab, link string) *nodetest.Tab {
		return tab.Open(regexp.MustCompile(`http[^"]+proof=[^"]+`).FindString(tab.Open(link + "?login=1").Page))
	}
	for _, folder := range []string{"", ann.NewSharedFolder("Team").ID} {
		file := ann.Save(folder, "plan.txt", "plan").ID
		link := ann.NewLink(file, api.Terms{})
		ann.Apply(api.DriveStep{Delete: file})
		wantNoText(t, owner.Open(link).WantText("?login=1"), inTrash)
		wantNoText(t, logIn(colleague, link).WantText(withdrawnNote), inTrash)
		logIn(owner, link).WantText(inTrash)
	}

	m := mailOffer(ann, "1", links.Terms{Verification: true})
	ann.Apply(api.DriveStep{Delete: string(m.IDs[1])})
	logIn(owner, m.Landing).WantText("offer.txt").WantText(inTrash)
	owner.Open(m.Files[1]).WantText(inTrash)
}
