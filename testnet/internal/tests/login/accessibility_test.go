//go:build external

package login

import (
	"bytes"
	"context"
	"fmt"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/apptest"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// The pages for provider logins and for sharing to chats must pass axe-core and must not overflow horizontally, in
// English and Chinese, on a phone and a desktop, and in light and dark mode. Set VALISE_PICTURES to save screenshots.
func TestLoginPagesAreAccessible(t *testing.T) {
	t.Parallel()
	driver := apptest.StartChromeDriver(t)
	axe, err := os.ReadFile(proctest.InstalledPath(t, "VALISE_AXE"))
	must.OK(t, err)
	cluster, ctx := clustertest.Start(t, testnet.Config{
		Sites:  []string{"berlin"},
		Plain:  true,
		Adjust: func(_ int, c *node.Config) { c.Mail.System = "valise@example.org" },
	})
	// Dex is a real OpenID Connect provider, which the node knows as "staff".
	provider := startDex(t, ctx, cluster, "ann@example.org")
	admin := cluster.Node(0).Admin()
	site := origin(cluster, 0)
	must.OK(t, admin.AddChat(ctx, api.ChatRequest{
		Name: "all-hands",
		Kind: "slack",
		URL:  "https://hooks.slack.com/services/T/B/x",
	}))
	authorizePath := "/authorize?" + url.Values{
		"response_type":         {"code"},
		"redirect_uri":          {"http://127.0.0.1:5555/"},
		"code_challenge":        {strings.Repeat("x", 43)},
		"code_challenge_method": {"S256"},
		"device":                {"Ann's laptop"},
	}.Encode()

	variants := []struct {
		lang, size string
		dark       bool
	}{
		{lang: "en", size: "phone"},
		{lang: "en", size: "desktop", dark: true},
		{lang: "zh-CN", size: "phone", dark: true},
		{lang: "zh-CN", size: "desktop"},
	}
	for i, variant := range variants {
		isFirstLogin := i == 0
		window := driver.Phone(t, variant.lang)
		if variant.size == "desktop" {
			window = driver.Window(t, variant.lang, map[string]any{})
		}
		if variant.dark {
			window.UseDarkMode()
		}

		// checkPage opens path, unless it is empty, and checks the page.
		checkPage := func(page, path string) {
			t.Helper()
			if path != "" {
				window.Open(site + path)
			}
			name := fmt.Sprintf("provider-%s-%s-%s", page, variant.size, variant.lang)
			window.Screenshot(name)
			if wide := window.Run(`return document.documentElement.scrollWidth > innerWidth`); wide != false {
				t.Errorf("%s is wider than its window", name)
			}
			for _, problem := range window.AccessibilityProblems(axe) {
				t.Errorf("%s: %s", name, problem)
			}
		}

		checkPage("login", "/login")
		provider.logIn(window, site+"/login?next=/account", "ann@example.org")
		// The first login leads to a different page.
		window.Element(`form[action="/logout"], form[action="/account/mailboxes"]`)
		checkPage("welcome", "/welcome")

		if isFirstLogin {
			addSampleData(t, ctx, cluster)
		}

		checkPage("account", "/account")
		if !isFirstLogin { // Dex does not report the authentication time, so reauthentication needs a code
			mails := len(cluster.Mail.Messages())
			checkPage("again", "/login?again=1&unasked=staff&next=/account")
			window.Click(`form[action="/login/code"] button`)
			window.Element("#code")
			checkPage("code", "")
			window.Type("#code",
				clustertest.MailedCodeAbout(t, ctx, cluster, mails, clustertest.ShortCode, "example.org")+"\n")
			window.Element(`form[action="/logout"]`)
		}

		// The page that links a provider's identity to the account.
		window.Open(site + "/login/with/staff?link=1")
		provider.enterCredentials(window, "ann@example.org")
		window.Element(`form[action="/account/identities"]`)
		checkPage("link", "")

		// The pages that authorise an app or a device.
		checkPage("program", authorizePath)
		checkPage("device", "/device")
		checkPage("done", "/authorize/done")

		// The chat settings, also with the error for an unsupported webhook URL.
		checkPage("chats", "/chats")
		window.Type("#name", "allotments")
		window.Type("#url", "https://example.org/hook\n")
		window.Element(`[role="alert"]`)
		checkPage("chat-elsewhere", "")
		window.Open(site + "/links")
		checkPage("sent", "")
		window.Click(".opens")
		window.Click(`details:has([name="chat"]) summary`)
		checkPage("links", "")
	}
	clustertest.Verify(t, ctx, cluster)
}

// addSampleData gives Ann, who must have the only account so far, a mailbox, a file and a chat. It also adds the
// account that sends verification codes.
func addSampleData(t *testing.T, ctx context.Context, cluster *testnet.Cluster) {
	admin := cluster.Node(0).Admin()
	accounts, err := admin.Accounts(ctx, api.AccountsRequest{})
	must.OK(t, err)
	clustertest.AddUser(t, ctx, cluster, "valise@example.org")
	must.OK(t, admin.AddMailbox(ctx, clustertest.Mailbox(accounts.Accounts[0].Account, "ann@example.org", cluster.Mail.Addr())))
	_, err = admin.Put(ctx, api.PutRequest{Account: "ann@example.org", Name: "site plan.pdf"},
		bytes.NewReader(clustertest.RandomBytes(1000)))
	must.OK(t, err)
	must.OK(t, admin.AddChat(ctx, api.ChatRequest{
		Account: "ann@example.org",
		Name:    "gardeners",
		Kind:    "discord",
		URL:     "https://discord.com/api/webhooks/1/x",
	}))
}
