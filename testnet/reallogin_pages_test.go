//go:build reallogin

package testnet

import (
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
)

// What people see first when they log in by a provider, and where they pass files on to chats: in both languages, on a telephone and a desktop, by
// day and by night. axe-core finds nothing that shuts somebody out, and no page is wider than its window. VALISE_PICTURES keeps what it looks like.
func TestLogin_PagesAreForEverybody(t *testing.T) {
	t.Parallel()
	driver := openBrowsers(t)
	axe, err := os.ReadFile(fromScript(t, "VALISE_AXE"))
	check0(t, err)
	v, ctx := village(t, Config{Sites: []string{"berlin"}, Plain: true, Adjust: func(_ int, c *node.Config) { c.Mail.System = "valise@example.org" }})
	d := startDex(t, ctx, v, "ann@example.org")
	admin, site := v.Houses[0].Node().Admin(), origin(v, 0)
	check0(t, admin.AddChat(ctx, api.ChatRequest{Name: "all-hands", Kind: "slack", URL: "https://hooks.slack.com/services/T/B/x"}))
	program := "/authorize?" + url.Values{
		"response_type": {"code"}, "redirect_uri": {"http://127.0.0.1:5555/"}, "code_challenge": {strings.Repeat("x", 43)}, "code_challenge_method": {"S256"}, "device": {"Ann's laptop"},
	}.Encode()

	for i, lang := range []string{"en", "zh-CN"} {
		for j, size := range []string{"telephone", "desktop"} {
			window := driver.telephone(t, lang)
			if size == "desktop" {
				window = driver.window(t, lang, map[string]any{})
			}
			if i != j {
				window.dark()
			}
			look := func(page, path string) {
				t.Helper()
				if path != "" {
					window.open(site + path)
				}
				name := fmt.Sprintf("provider-%s-%s-%s", page, size, lang)
				window.picture(name)
				if wide := window.run(`return document.documentElement.scrollWidth > innerWidth`); wide != false {
					t.Errorf("%s is wider than its window", name)
				}
				for _, found := range window.axe(axe) {
					t.Errorf("%s: %s", name, found)
				}
			}
			look("login", "/login")
			d.enter(window, site+"/login?next=/account", "ann@example.org")
			window.element(`form[action="/logout"], form[action="/account/mailboxes"]`) // the first time it is another page
			look("welcome", "/welcome")
			if i+j == 0 { // the other windows see what is there then
				all, err := admin.Accounts(ctx, api.AccountsRequest{})
				check0(t, err) // hers alone
				person(t, ctx, v, "valise@example.org")
				check0(t, admin.AddMailbox(ctx, api.MailboxRequest{Account: all.Accounts[0].Account, Address: "ann@example.org", NextHop: v.Mail.Addr(), TLS: "none"}))
				_, err = admin.Put(ctx, api.PutRequest{Account: "ann@example.org", Name: "site plan.pdf"}, bytes.NewReader(randomBytes(1000)))
				check0(t, err)
				check0(t, admin.AddChat(ctx, api.ChatRequest{Account: "ann@example.org", Name: "gardeners", Kind: "discord", URL: "https://discord.com/api/webhooks/1/x"}))
			}
			look("account", "/account")
			if i+j > 0 { // Dex does not say when it last asked her for anything
				mails := len(v.Mail.Messages())
				look("again", "/login?again=1&unasked=staff&next=/account")
				window.press(`form[action="/login/code"] button`)
				window.element("#code")
				look("code", "")
				window.write("#code", mailedAbout(t, ctx, v, mails, shortCode, "example.org")+"\n")
				window.element(`form[action="/logout"]`)
			}
			window.open(site + "/login/with/staff?link=1")
			d.typed(window, "ann@example.org")
			window.element(`form[action="/account/identities"]`)
			look("link", "")
			look("program", program)
			look("device", "/device")
			look("done", "/authorize/done")
			look("chats", "/chats")
			window.write("#name", "allotments")
			window.write("#url", "https://example.org/hook\n")
			window.element(`[role="alert"]`)
			look("chat-elsewhere", "")
			window.open(site + "/links")
			window.press("summary")
			look("links", "")
		}
	}
	verify(t, ctx, v)
}

// dark has the window be so, as people's devices are by night.
func (b *chromium) dark() {
	b.t.Helper()
	features := []map[string]string{{"name": "prefers-color-scheme", "value": "dark"}}
	b.ask(http.MethodPost, "/goog/cdp/execute", map[string]any{"cmd": "Emulation.setEmulatedMedia", "params": map[string]any{"features": features}}, nil)
}

// axe looks for what keeps people with disabilities from using the page.
func (b *chromium) axe(source []byte) (found []string) {
	b.t.Helper()
	b.ask(http.MethodPost, "/execute/async", map[string]any{"args": []any{}, "script": `const done = arguments[0]
` + string(source) + `
axe.run({iframes: false}).then(
	r => done(r.violations.map(v => v.help + ": " + v.nodes.map(n => n.html + " " + n.failureSummary).join("\n"))),
	e => done([String(e)]))`}, &found)
	return found
}
