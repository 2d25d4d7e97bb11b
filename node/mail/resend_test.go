package mail_test

import (
	"crypto/rand"
	"net"
	"net/http"
	"path"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/emersion/go-smtp"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/smtptest"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/node/links"
)

// sendThroughFilter starts a node behind an MTA. A provisioned user without a mail server sends Bob a link through it.
func sendThroughFilter(t *testing.T) (*attachTest, nodetest.SCIMClient) {
	const listen = "127.0.0.1:10025" // replaced by filter
	server, addr := startPickyServer(t, smtptest.Access{TrustedRelay: true})
	filter := must.Value[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	c := nodetest.Config(t)
	c.Mail.Filters = []node.Filter{{Listen: listen, Protocol: "smtp", Direction: "out", Login: "received", NextHop: addr}}
	c.TestHooks.Listen = func(network, addr string) (net.Listener, error) {
		if addr == listen {
			return filter, nil
		}
		return net.Listen(network, addr)
	}
	n := nodetest.InitAndStart(t, c)
	scim := nodetest.NewSCIMClient(t, n)
	a := &attachTest{Employee: scim.AddUser("ann"), server: server}
	a.tab = nodetest.AcceptInvitation(t, n, a.Address)

	client := must.Value[*smtp.Client](t)(smtp.Dial(filter.Addr().String()))
	defer client.Close()
	must.OK(t, client.SendMail(a.Address, []string{toBob}, strings.NewReader(
		"Received: from pc\r\n\t(Authenticated sender: "+a.Address+")\r\n\tby mx.example.org\r\n"+
			"From: "+a.Address+"\r\nMessage-ID: <first@example.org>\r\nSubject: [link] Plans\r\n"+mailWithPlan)))
	a.wantMail("!" + planContent)
	return a, scim
}

func TestSendAgainFromANodeWithoutTheRelay(t *testing.T) {
	t.Parallel()
	a, _ := sendThroughFilter(t)
	paris := nodetest.JoinNode(t, a.Node, nil)
	tab := nodetest.NewTab(t, paris).Open("/login").Submit("/login", "address", a.Address, "password", nodetest.InvitedPassword)
	nodetest.Eventually(t, "the other node's settings", func() bool {
		return strings.Contains(tab.Open("/account").Page, "Use your mail client as usual")
	})
	page := openResendPage(t, tab, "Plans")
	a.server.set(toBob, nil)
	resend(page, toBob).WantText("no such user")
	a.server.set("", nil)
	resend(page, toBob).WantText("has accepted")
	a.wantMail(mailWithPlan, "!X-Valise:")

	// A load balancer spreads a double click over both nodes.
	form := nodetest.FieldsOf(page.Open(page.Location.Path).Page, "to", toBob)
	var clicks sync.WaitGroup
	for _, tab := range []*nodetest.Tab{tab, a.tab} {
		clicks.Go(func() { tab.Do(http.MethodPost, page.Location.Path, form).WantText("has accepted") })
	}
	clicks.Wait()
	a.wantMail(mailWithPlan)
}

func TestSendAgainAfterARename(t *testing.T) {
	t.Parallel()
	a, scim := sendThroughFilter(t)
	scim.Rename(200, a.Employee, "taylor@example.org")
	page := openResendPage(t, a.tab, "Plans").WantText("?from=ann%40example.org")
	resend(page, toBob).WantText("has accepted")
	a.wantMail("<taylor@example.org>", "!ann@")
	resend(page.Open("?from=ann@example.org"), toBob).WantText("has accepted")
	a.wantMail("<ann@example.org>", "!taylor@")
	resend(page.Open("?from=boss@example.org"), toBob).WantText("has accepted")
	a.wantMail("<taylor@example.org>", "!boss@")

	rulesOf(t, a.Node).add(api.MailRule{Name: "old address", From: []string{a.Address}, Always: []string{"*"}})
	page.Open(page.Location.Path).WantText("requires links")
}

func TestSendAgainInObserveMode(t *testing.T) {
	t.Parallel()
	a, _ := sendThroughFilter(t)
	must.OK(t, rulesOf(t, a.Node).change(api.MailRulesChange{Observe: new(true)}))
	resend(openResendPage(t, a.tab, "Plans"), toBob).WantText("has accepted")
	a.wantMail(mailWithPlan, "!X-Valise:")
}

func TestSendAgainSendsNothingOfADamagedFile(t *testing.T) {
	t.Parallel()
	var content strings.Builder
	for content.Len() < 4<<20 {
		content.WriteString(rand.Text() + "\r\n")
	}
	for name, send := range map[string]func(*attachTest){
		"stored original": func(a *attachTest) {
			a.submitBody("Plans", strings.Replace(mailWithPlan, planContent, content.String(), 1), toBob)
		},
		"file in the drive": func(a *attachTest) {
			must.OK(a.T, a.compose("Plans", a.Save("", "plan.txt", content.String()).ID, api.Terms{}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := nodetest.Config(t)
			a := newAttachTest(t, c)
			send(a)
			damagePacks(t, c.TestHooks.FS, path.Join(c.Dir, "store", "packs"))
			resend(openResendPage(t, a.tab, "Plans"), toBob).WantText("a file could not be read")
			a.wantMail("!In-Reply-To") // only the first message
		})
	}
}

// damagePacks overwrites a few bytes well after the start of the stored file.
func damagePacks(t *testing.T, fs vfs.FS, dir string) {
	const offset = 2 << 20
	for _, name := range must.Value[[]string](t)(fs.List(dir)) {
		pack := must.Value[vfs.File](t)(fs.OpenReadWrite(path.Join(dir, name), vfs.WriteCategoryUnspecified))
		if must.Value[vfs.FileInfo](t)(pack.Stat()).Size() > offset {
			must.Value[int](t)(pack.WriteAt(make([]byte, 512), offset))
		}
		must.OK(t, pack.Close())
	}
}

func TestReplaceReportsAFileThatWasSentAgain(t *testing.T) {
	t.Parallel()
	a := newAttachTest(t, nodetest.Config(t))
	a.submit("[link] Plans", toBob, toJoe)
	a.wantMail("!" + planContent)
	page := openResendPage(t, a.tab, "Plans")
	a.server.set(toJoe, nil)
	resend(page, toBob, toJoe).WantText("no such user")

	link := path.Base(path.Dir(page.Location.Path))
	right := api.Replacement{With: a.Save("", "right.pdf", "the second plan").ID}
	result, err := links.UserService{Core: a.Node.Links}.ReplaceAttachment(t.Context(), a.Caller(), link, right)
	must.OK(t, err)
	if len(result.Uses) != 1 || result.Uses[0].Visitor != toBob || result.Uses[0].AttachedAt.IsZero() {
		t.Errorf("uses = %+v, want only the attachment for %s", result.Uses, toBob)
	}
	a.tab.Open("/links?find=Plans").OpenMessage().WantText("received as an attachment")
}
