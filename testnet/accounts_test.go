package testnet

import (
	"context"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/valise-mail/valise/node/api"
)

// appServer is a house's app server under the name localhost, which may have passkeys.
func appServer(t *testing.T, ctx context.Context, v *Village, i int) string {
	t.Helper()
	s, err := v.Houses[i].Node().Admin().Status(ctx)
	if err != nil {
		t.Fatal(err)
	}
	_, port, err := net.SplitHostPort(s.Faces.App)
	if err != nil {
		t.Fatal(err)
	}
	return "http://localhost:" + port
}

// People and their accounts, in real browsers: an invitation, a passkey, a log-in with the keyboard alone, and the end of a log-in
// in another browser.
func TestAccountsInABrowser(t *testing.T) {
	t.Parallel()
	driver := openBrowsers(t)
	v, ctx := village(t, Config{Sites: []string{"berlin", "paris"}, Plain: true})
	admin := v.Houses[0].Node().Admin()
	if _, err := admin.AddAccount(ctx, api.AccountRequest{Address: "user@example.org", Name: "Ada Example"}); err != nil {
		t.Fatal(err)
	}
	invited, err := admin.InviteAccount(ctx, api.InviteAccountRequest{Account: "user@example.org"})
	if err != nil {
		t.Fatal(err)
	}
	berlin, paris := appServer(t, ctx, v, 0), appServer(t, ctx, v, 1)

	phone := driver.telephone(t, "en")
	phone.open(strings.Replace(invited.Link, "127.0.0.1", "localhost", 1))
	phone.picture("invitation")
	phone.write("#password", "four words of mine\n")
	phone.reads("Your password is set")
	phone.open(paris + "/account") // another node, which may not have heard of the log-in yet
	phone.reads("user@example.org")
	phone.open(berlin + "/account")

	phone.ask(http.MethodPost, "/webauthn/authenticator", map[string]any{
		"protocol": "ctap2", "transport": "internal", "hasResidentKey": true, "hasUserVerification": true, "isUserVerified": true, "isUserConsenting": true,
	}, nil)
	phone.write("#passkey-label", "this telephone")
	phone.press(`form[data-passkey] button`)
	phone.reads("From now on you can log in with that passkey")
	phone.picture("account")
	const waitLong = `const now = Date.now; Date.now = () => now() + 20 * 60000; document.querySelector("form[data-passkey]").state.value = "too old"`
	phone.write("#passkey-label", "once more")
	phone.run(waitLong + `; document.querySelector("form[data-passkey] button").click()`)
	phone.reads("This device has a passkey for your account already")
	if nameless := phone.run(`return [...document.querySelectorAll("input:not([type=hidden]):not([hidden]), button, a")].filter(e => !(e.labels?.length || e.textContent.trim() || e.ariaLabel)).map(e => e.outerHTML).join("\n")`); nameless != "" {
		t.Errorf("a screen reader has no name for\n%s", nameless)
	}
	if wide := phone.run(`return document.documentElement.scrollWidth > innerWidth`); wide != false {
		t.Error("the page is wider than a telephone")
	}
	if uneven := phone.run(`return [...document.querySelectorAll("form.row")].filter(f => f.querySelector("button").offsetHeight != f.querySelector("input:not([type=hidden]), select").offsetHeight).length`); uneven != 0.0 {
		t.Errorf("%v buttons are not as high as the field beside them", uneven)
	}
	if loud := phone.run(`return document.querySelector("form[action='/logout'] button").offsetWidth * 2 > document.querySelector("h1").parentElement.offsetWidth`); loud != false {
		t.Error("logging out is the most prominent thing on the page")
	}
	phone.logOut()
	phone.reads("Use a passkey")
	phone.picture("login")
	phone.ask(http.MethodPost, "/goog/cdp/execute", map[string]any{
		"cmd": "Emulation.setEmulatedMedia", "params": map[string]any{"features": []any{map[string]string{"name": "forced-colors", "value": "active"}}},
	}, nil)
	if border := phone.run(`return getComputedStyle(document.querySelector("form .button")).borderTopWidth`); border != "1px" {
		t.Errorf("in forced colours a button has a border of %s", border)
	}
	phone.run(waitLong)
	phone.press(`form[data-passkey] button`)
	phone.element("#files")
	phone.press(`a[href="/account"]`)
	phone.reads("this telephone")

	desk := driver.telephone(t, "zh-CN")
	desk.open(berlin + "/account")
	desk.reads("登录")
	desk.write("#address", "user@example.org")
	desk.keys("\ue004wrong\n") // Tab
	desk.reads("地址或密码不正确")
	desk.picture("wrong-password")
	desk.write("#password", "four words of mine\n")
	desk.reads("我的账户")
	desk.picture("account-zh")

	phone.open(berlin + "/account")
	phone.press(`form[action="/account/logins/end"] input[value="others"] + button`)
	phone.reads("That log-in has ended")
	desk.open(berlin + "/account")
	desk.reads("登录")
	if text := desk.text(); strings.Contains(text, "user@example.org") {
		t.Errorf("ended, and still there:\n%s", text)
	}
	verify(t, ctx, v)
}
