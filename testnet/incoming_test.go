package testnet

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
)

// Files of mail that came in are for the account that has them, also where an answer quoted their links to strangers. Its owner logs in, in a
// browser that reaches the node without encryption under a name of its own: such browsers say less of where a form was sent from.
func TestIncoming_OpensForItsOwner(t *testing.T) {
	t.Parallel()
	driver := openBrowsers(t)
	next, err := NewCatcher()
	check0(t, err)
	defer next.Close()
	in := filepath.Join(t.TempDir(), "in")
	named := func(host, listen string) string {
		_, port, err := net.SplitHostPort(listen)
		check0(t, err)
		return "http://" + host + ".example.test:" + port
	}
	v, ctx := village(t, Config{Sites: []string{"berlin"}, Plain: true, Adjust: func(_ int, c *node.Config) {
		c.Mail.Filters = []node.Filter{{Listen: "unix:" + in, Protocol: "lmtp", Direction: "in", NextHop: next.Addr()}}
		c.Public.Files, c.Public.App = named("files", c.Listen.Files), named("valise", c.Listen.App)
	}})
	ann := person(t, ctx, v, "ann@example.org")
	admin := v.Houses[0].Node().Admin()
	content := randomBytes(300_000)
	links := Links(throughFilter(t, in, true, next, "bob@example.net", ann.Address, "", content))
	if len(links) != 1 {
		t.Fatalf("links %v", links)
	}

	stranger := newVisitor(v)
	if a, _, err := v.Fetch(ctx, 0, links[0], nil); err != nil || a.StatusCode != http.StatusForbidden {
		t.Errorf("a program with nothing but the link: %v, %v", a.Status, err)
	}
	mails := len(v.Mail.Messages())
	for _, address := range []string{"bob@example.net", "friend@example.net"} {
		stranger.ask(t, ctx, 0, links[0], url.Values{"do": {"ask"}, "address": {address}})
	}
	reader := newVisitor(v)
	reader.ask(t, ctx, 0, links[0], url.Values{"do": {"ask"}, "address": {ann.Address}})
	reader.ask(t, ctx, 0, links[0], url.Values{"do": {"code"}, "code": {mailed(t, ctx, v, mails, shortCode)}})
	if m := v.Mail.Messages()[mails]; len(m.To) != 1 || m.To[0] != ann.Address || !bytes.Contains(m.Data, []byte("that bob@example.net sent")) {
		t.Errorf("a code was mailed to %v:\n%s", m.To, m.Data)
	}
	if page := pageOf(t, ctx, reader, 0, links[0]); !strings.Contains(page, "plan.pdf") || !strings.Contains(page, "This file came with a message to you") || strings.Contains(page, "Sent with Valise by") {
		t.Errorf("the owner reads\n%s", page)
	}

	invited, err := admin.InviteAccount(ctx, api.InviteAccountRequest{Account: ann.Address})
	check0(t, err)
	phone := driver.telephone(t, "en")
	phone.open(invited.Link)
	phone.write("#password", "four words of mine\n")
	phone.reads("Your password is set")
	phone.logOut()
	phone.reads("No password yet")
	phone.open(links[0])
	phone.reads("Who is this for?")
	phone.press(`a[href*="login"]`)
	phone.write("#address", ann.Address)
	phone.write("#password", "four words of mine\n")
	phone.reads("This file came with a message to you")
	phone.picture("incoming")
	phone.download(`button[value="get"]`)
	check0(t, v.Wait(ctx, "the download to be seen", func() (bool, error) {
		a, err := admin.Links(ctx, api.LinksRequest{Account: ann.Address})
		if err != nil || len(a.Links) != 1 {
			return false, fmt.Errorf("%+v, %w", a, err)
		}
		if a.Links[0].Writer != "bob@example.net" {
			return false, fmt.Errorf("it came from %q", a.Links[0].Writer)
		}
		uses := a.Links[0].Files[0].Uses
		return len(uses) == 1 && uses[0].Who == ann.Address && uses[0].Downloaded == 1, nil
	}))
	phone.press(`button[value="forget"]`)
	phone.reads("Who is this for?")

	others, err := admin.Put(ctx, api.PutRequest{Account: ann.Address, Name: "plan.pdf", Terms: api.Terms{To: []string{"bob@example.net"}, Proof: true}}, strings.NewReader("x"))
	check0(t, err)
	phone.open(others.Link)
	phone.press(`a[href*="login"]`) // she is logged in still
	phone.reads("no address of your account opens this link")
	verify(t, ctx, v)
}

// Where the owner can neither log in nor be mailed a code, links in mail that comes in open for whoever has them, and status says so.
func TestIncoming_OfWhoCanProveNothing(t *testing.T) {
	t.Parallel()
	next, err := NewCatcher()
	check0(t, err)
	defer next.Close()
	in := filepath.Join(t.TempDir(), "in")
	v, ctx := village(t, Config{Sites: []string{"berlin"}, Adjust: func(_ int, c *node.Config) {
		c.Mail.Filters = []node.Filter{{Listen: "unix:" + in, Protocol: "lmtp", Direction: "in", NextHop: next.Addr()}}
	}})
	admin := v.Houses[0].Node().Admin()
	_, err = admin.AddAccount(ctx, api.AccountRequest{Address: "ann@example.org"})
	check0(t, err)
	content := randomBytes(300_000)
	links := Links(throughFilter(t, in, true, next, "bob@example.net", "ann@example.org", "", content))
	if len(links) != 1 {
		t.Fatalf("links %v", links)
	}
	if _, got, err := v.Fetch(ctx, 0, links[0], nil); err != nil || !bytes.Equal(got, content) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
	s, err := admin.Status(ctx)
	check0(t, err)
	if !strings.Contains(strings.Join(s.Warnings, "\n"), "links in mail that comes in for ann@example.org open for whoever has them") {
		t.Errorf("warnings %q", s.Warnings)
	}
	verify(t, ctx, v)
}
