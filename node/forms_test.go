package node_test

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

// If two users share a computer, a form that one of them left open must not act for the other.
func TestFormsAreForOneAccount(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewTab(t, n).LogInAsAdmin("ann@example.org")
	var openPages []*nodetest.Tab
	paths := []string{
		"/account", "/chats", "/people", "/people/" + string(nodetest.AddSender(t, n)), "/drive",
		ann.Open("/links").OpenMessage().Location.RequestURI(),
	}
	for _, path := range paths {
		openPages = append(openPages, ann.Open(path).WantText(`method="post"`))
	}

	// Bob logs in with the same browser, and submits every form on Ann's pages.
	ann.LogInAsAdmin("bob@example.org")
	for _, page := range openPages {
		for _, form := range nodetest.PostedForm.FindAllStringSubmatch(page.Page, -1) {
			if form[1] != "/logout" {
				page.Do(http.MethodPost, form[1], nodetest.FieldsOf(form[0])).WantText("A different user is now logged in")
			}
		}
	}
}

// Resubmitting a form that creates a secret creates no second one. A newly loaded form does.
func TestReloadingMakesNoSecondSecret(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewTab(t, n).LogInAsAdmin("ann@example.org")
	otherUserPath := "/people/" + string(nodetest.AddSender(t, n))
	pagesByAction := map[string]*nodetest.Tab{
		"/account/app-passwords":      ann,
		"/account/devices":            ann,
		"/people":                     ann.Open("/people"),
		otherUserPath + "/invitation": ann.Open(otherUserPath),
	}
	for action, page := range pagesByAction {
		page.Submit(action, "address", "new@example.org").WantText("Copy this now")
		resubmitted := page.Submit(action, "address", "new@example.org")
		resubmitted.WantText("cannot be shown again. The value you copied still works")
	}
	ann.Open("/account").Submit("/account/devices").WantText("Copy this now")
}

// Every page offers a way to continue, and logging in again returns to the previous page.
func TestNavigationHasNoDeadEnds(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewTab(t, nodetest.New(t)).LogInAsAdmin("ann@example.org")
	ann.Open("/nowhere").WantText(`<a class="button" href="/">`)
	// Opening a URL that accepts only POST leads to the nearest page.
	for from, to := range map[string]string{"/account/passkeys/end": "/account", "/links/pass": "/links", "/logout": "/drive"} {
		if got := ann.Open(from); got.Location.Path != to || got.Status != http.StatusOK {
			t.Errorf("%s leads to %s, %d", from, got.Location, got.Status)
		}
	}

	links := ann.Open("/links?all=1").OpenMessage()
	ann.Submit("/logout")
	loginPage := links.Submit("/links").WantText("session has expired, so nothing was changed")
	destination := loginPage.Submit("/login", "address", "ann@example.org ", "password", "correct horse battery staple").Location
	if destination.RequestURI() != links.Location.RequestURI() {
		t.Errorf("the login leads to %s", destination)
	}
}

// Each irreversible action appears only inside a confirmation element.
func TestIrreversibleActionsNeedConfirmation(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := nodetest.NewTab(t, n).LogInAsAdmin("ann@example.org")
	// Create a device token and an app password, so that the account page offers to revoke them.
	ann.Submit("/account/devices")
	ann.Open("/account").Submit("/account/app-passwords")

	confirmation := regexp.MustCompile(`(?s)<details class="sure">.*?<p class="small">.*?</details>`)
	// For each page, these fragments of HTML identify its irreversible actions.
	tests := map[string][]string{
		ann.Open("/links").OpenMessage().Location.RequestURI(): {`method="post" action="/links"`},
		"/account": {"app-passwords/end", "Revoke token"},
		"/people/" + string(nodetest.AddSender(t, n)): {`value="disabled"`},
	}
	for path, actions := range tests {
		page := ann.Open(path)
		for _, action := range actions {
			page.WantText(action)
			if strings.Contains(confirmation.ReplaceAllString(page.Page, ""), action) {
				t.Errorf("%s: %s needs no confirmation", path, action)
			}
		}
	}
}

func TestLinksPageShowsUsedDownloads(t *testing.T) {
	t.Parallel()
	nodetest.NewTab(t, nodetest.New(t)).LogInAsAdmin("ann@example.org").Open("/links").OpenMessage().WantText("0 of 1 used")
}

func TestMailSettingsBehindProxyShowsLocalSMTPAddress(t *testing.T) {
	t.Parallel()
	nodetest.NewTab(t, nodetest.New(t)).Open("/mail-settings").WantText("Your incoming mail settings do not change")

	c := nodetest.Config(t)
	c.Public.App = "https://valise.example.org"
	c.Public.Files = "https://files.example.org"
	if err := node.Init(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	nodetest.NewTab(t, nodetest.Start(t, c)).Open("/mail-settings").WantText("<dd>127.0.0.1</dd>").WantText(
		"only accepts mail from the machine it runs on")
}

func TestNoInvitationWithoutAnAddress(t *testing.T) {
	t.Parallel()
	n, id := nodetest.New(t), authz.AccountID(authz.NewID())
	err := n.Cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
		return authz.PutAccount(tx, authz.Account{ID: id, Status: authz.Active, Created: n.Now()})
	})
	if err != nil {
		t.Fatal(err)
	}

	path := "/people/" + string(id)
	page := nodetest.NewTab(t, n).LogInAsAdmin("ann@example.org").Open(path)
	page.Submit(path + "/invitation").WantText("This account has no email address")
}

func TestAuditLogSearchByFileName(t *testing.T) {
	t.Parallel()
	ann := nodetest.NewTab(t, nodetest.New(t)).LogInAsAdmin("ann@example.org")
	nodetest.Eventually(t, "the file to be in the audit log", func() bool {
		return strings.Contains(ann.Open("/audit?file=PLAN").Page, ">plan.txt</bdi>")
	})
	ann.Open("/audit?file=budget").WantText("No events found")
}

// RFC 9110, section 15.5.2, requires a challenge in every 401 response.
func TestEvery401HasWWWAuthenticate(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	for _, path := range []string{"/api/v1/files", "/userinfo", "/dav/", "/links", "/account", "/drive"} {
		r := must.Value[*http.Request](t)(http.NewRequestWithContext(t.Context(), http.MethodGet,
			"http://"+n.Addrs.App+path, nil))
		resp := must.Value[*http.Response](t)(http.DefaultClient.Do(r))
		resp.Body.Close()
		if resp.StatusCode != http.StatusUnauthorized || resp.Header.Get("WWW-Authenticate") == "" {
			t.Errorf("%s: %d, %v", path, resp.StatusCode, resp.Header)
		}
	}
}

// On the invitation page, the checkbox for keeping the existing app password is ticked.
func TestFirstInvitationKeepsAppPasswordByDefault(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	invited := must.Value[api.AccountInvited](t)(n.Admin().InviteAccount(t.Context(),
		api.InviteAccountRequest{Account: string(nodetest.AddSender(t, n))}))
	nodetest.NewTab(t, n).Open(invited.Link).WantText(`" checked>`)
}
