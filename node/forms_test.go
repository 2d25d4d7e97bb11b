package node

import (
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/replication"
)

// A tab is a browser tab without JavaScript that shows one of a node's pages.
type tab struct {
	t        *testing.T
	node     *Node
	client   *http.Client
	location *url.URL
	status   int
	page     string
}

func newTab(t *testing.T, n *Node) *tab {
	return &tab{
		t:        t,
		node:     n,
		client:   &http.Client{Jar: must[*cookiejar.Jar](t)(cookiejar.New(nil))},
		location: &url.URL{Scheme: "http", Host: n.servers.app},
	}
}

// do sends a request, follows redirects and returns the resulting page as a new tab with the same cookies.
func (b *tab) do(method, target string, form url.Values) *tab {
	b.t.Helper()
	targetURL := must[*url.URL](b.t)(b.location.Parse(target))
	r, err := http.NewRequestWithContext(b.t.Context(), method, targetURL.String(), strings.NewReader(form.Encode()))
	requireNoError(b.t, err)
	r.Header = http.Header{
		"Accept":       {"text/html"},
		"Content-Type": {"application/x-www-form-urlencoded"},
		"Referer":      {b.location.String()},
	}
	resp := must[*http.Response](b.t)(b.client.Do(r))
	defer resp.Body.Close()
	next := *b
	next.location = resp.Request.URL
	next.status = resp.StatusCode
	body := must[[]byte](b.t)(io.ReadAll(resp.Body))
	next.page = html.UnescapeString(string(body))
	return &next
}

func (b *tab) open(target string) *tab { return b.do(http.MethodGet, target, nil) }

var (
	// postedForm matches a form. In a match, element 0 is the whole form and element 1 is its action.
	postedForm = regexp.MustCompile(`(?s)<form [^>]*method="post" action="([^"]*)".*?</form>`)
	// hiddenField captures a field's name and value.
	hiddenField = regexp.MustCompile(`type="hidden" name="([^"]*)" value="([^"]*)"`)
)

// fieldsOf returns a form's hidden fields, together with values, which are pairs of a name and an input.
func fieldsOf(form string, values ...string) url.Values {
	fields := url.Values{}
	for _, field := range hiddenField.FindAllStringSubmatch(form, -1) {
		fields.Add(field[1], field[2])
	}
	for pair := range slices.Chunk(values, 2) {
		fields.Set(pair[0], pair[1])
	}
	return fields
}

// submit submits the page's first form with the given action. values are pairs of a field name and its input.
func (b *tab) submit(action string, values ...string) *tab {
	b.t.Helper()
	for _, form := range postedForm.FindAllStringSubmatch(b.page, -1) {
		if form[1] == action {
			return b.do(http.MethodPost, action, fieldsOf(form[0], values...))
		}
	}
	b.t.Fatalf("no form to %s:\n%s", action, b.page)
	return nil
}

func (b *tab) wantText(want string) *tab {
	b.t.Helper()
	if !strings.Contains(b.page, want) {
		b.t.Errorf("%s (status %d) does not contain %q:\n%s", b.location, b.status, want, b.page)
	}
	return b
}

// logInAsAdmin creates an account with every role (Office), logs in to it, and returns the account page. The account
// has one link, to plan.txt, which allows one download.
func (b *tab) logInAsAdmin(address string) *tab {
	b.t.Helper()
	admin, ctx := b.node.Admin(), b.t.Context()
	must[api.AccountAdded](b.t)(admin.AddAccount(ctx, api.AccountRequest{Address: address}))
	must[api.AccountStatus](b.t)(admin.ChangeAccount(ctx,
		api.ChangeAccountRequest{Account: address, Office: "administrator,auditor"}))
	must[api.PutDone](b.t)(admin.Put(ctx,
		api.PutRequest{Account: address, Name: "plan.txt", Terms: api.Terms{Downloads: 1}}, strings.NewReader("plan")))
	invited := must[api.AccountInvited](b.t)(admin.InviteAccount(ctx, api.InviteAccountRequest{Account: address}))
	invitationPath := must[*url.URL](b.t)(url.Parse(invited.Link)).Path
	page := b.do(http.MethodPost, invitationPath, url.Values{"password": {"correct horse battery staple"}})
	return page.wantText("you are logged in")
}

// If two users share a computer, a form that one of them left open must not act for the other.
func TestFormsAreForOneAccount(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	ann := newTab(t, n).logInAsAdmin("ann@example.org")
	var openPages []*tab
	paths := []string{
		"/account", "/links", "/chats", "/people", "/people/" + string(addSender(t, n)), "/drive",
	}
	for _, path := range paths {
		openPages = append(openPages, ann.open(path).wantText(`method="post"`))
	}

	// Bob logs in with the same browser, and submits every form on Ann's pages.
	ann.logInAsAdmin("bob@example.org")
	for _, page := range openPages {
		for _, form := range postedForm.FindAllStringSubmatch(page.page, -1) {
			if form[1] != "/logout" {
				page.do(http.MethodPost, form[1], fieldsOf(form[0])).wantText("A different user is now logged in")
			}
		}
	}
}

// Resubmitting a form that creates a secret creates no second one. A newly loaded form does.
func TestReloadingMakesNoSecondSecret(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	ann := newTab(t, n).logInAsAdmin("ann@example.org")
	otherUserPath := "/people/" + string(addSender(t, n))
	pagesByAction := map[string]*tab{
		"/account/app-passwords":      ann,
		"/account/devices":            ann,
		"/people":                     ann.open("/people"),
		otherUserPath + "/invitation": ann.open(otherUserPath),
	}
	for action, page := range pagesByAction {
		page.submit(action, "address", "new@example.org").wantText("Copy this now")
		resubmitted := page.submit(action, "address", "new@example.org")
		resubmitted.wantText("cannot be shown again. The value you copied still works")
	}
	ann.open("/account").submit("/account/devices").wantText("Copy this now")
}

// Every page offers a way to continue, and logging in again returns to the previous page.
func TestNavigationHasNoDeadEnds(t *testing.T) {
	t.Parallel()
	ann := newTab(t, newTestNode(t)).logInAsAdmin("ann@example.org")
	ann.open("/nowhere").wantText(`<a class="button" href="/">`)
	// Opening a URL that accepts only POST leads to the nearest page.
	for from, to := range map[string]string{"/account/passkeys/end": "/account", "/links/pass": "/links", "/logout": "/drive"} {
		if got := ann.open(from); got.location.Path != to || got.status != http.StatusOK {
			t.Errorf("%s leads to %s, %d", from, got.location, got.status)
		}
	}

	links := ann.open("/links?all=1")
	ann.submit("/logout")
	loginPage := links.submit("/links").wantText("session has expired, so nothing was changed")
	destination := loginPage.submit("/login", "address", "ann@example.org ", "password", "correct horse battery staple").location
	if destination.RequestURI() != "/links?all=1" {
		t.Errorf("the login leads to %s", destination)
	}
}

// Each irreversible action appears only inside a confirmation element.
func TestIrreversibleActionsNeedConfirmation(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	ann := newTab(t, n).logInAsAdmin("ann@example.org")
	// Create a device token and an app password, so that the account page offers to revoke them.
	ann.submit("/account/devices")
	ann.open("/account").submit("/account/app-passwords")

	confirmation := regexp.MustCompile(`(?s)<details class="sure">.*?<p class="small">.*?</details>`)
	// For each page, these fragments of HTML identify its irreversible actions.
	tests := map[string][]string{
		"/links":                             {`method="post" action="/links"`},
		"/account":                           {"app-passwords/end", "Revoke token"},
		"/people/" + string(addSender(t, n)): {`value="disabled"`},
	}
	for path, actions := range tests {
		page := ann.open(path)
		for _, action := range actions {
			page.wantText(action)
			if strings.Contains(confirmation.ReplaceAllString(page.page, ""), action) {
				t.Errorf("%s: %s needs no confirmation", path, action)
			}
		}
	}
}

func TestLinksPageShowsUsedDownloads(t *testing.T) {
	t.Parallel()
	newTab(t, newTestNode(t)).logInAsAdmin("ann@example.org").open("/links").wantText("0 of 1 used")
}

func TestMailSettingsBehindProxyShowsLocalSMTPAddress(t *testing.T) {
	t.Parallel()
	newTab(t, newTestNode(t)).open("/mail-settings").wantText("Your incoming mail settings do not change")

	c := testConfig(t)
	c.Public.App = "https://valise.example.org"
	c.Public.Files = "https://files.example.org"
	if err := Init(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	newTab(t, startNode(t, c)).open("/mail-settings").wantText("<dd>127.0.0.1</dd>").wantText(
		"only accepts mail from the machine it runs on")
}

func TestNoInvitationWithoutAnAddress(t *testing.T) {
	t.Parallel()
	n, id := newTestNode(t), authz.AccountID(authz.NewID())
	err := n.cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
		return authz.PutAccount(tx, authz.Account{ID: id, Status: authz.Active, Created: n.cfg.now()})
	})
	if err != nil {
		t.Fatal(err)
	}

	path := "/people/" + string(id)
	page := newTab(t, n).logInAsAdmin("ann@example.org").open(path)
	page.submit(path + "/invitation").wantText("This account has no email address")
}

func TestAuditLogSearchByFileName(t *testing.T) {
	t.Parallel()
	ann := newTab(t, newTestNode(t)).logInAsAdmin("ann@example.org")
	eventually(t, "the file to be in the audit log", func() bool {
		return strings.Contains(ann.open("/audit?file=PLAN").page, ">plan.txt</bdi>")
	})
	ann.open("/audit?file=budget").wantText("No events found")
}

// RFC 9110, section 15.5.2, requires a challenge in every 401 response.
func TestEvery401HasWWWAuthenticate(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	for _, path := range []string{"/api/v1/files", "/userinfo", "/dav/", "/links", "/account", "/drive"} {
		r := must[*http.Request](t)(http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.servers.app+path, nil))
		resp := must[*http.Response](t)(http.DefaultClient.Do(r))
		resp.Body.Close()
		if resp.StatusCode != http.StatusUnauthorized || resp.Header.Get("WWW-Authenticate") == "" {
			t.Errorf("%s: %d, %v", path, resp.StatusCode, resp.Header)
		}
	}
}

// On the invitation page, the checkbox for keeping the existing app password is ticked.
func TestFirstInvitationKeepsAppPasswordByDefault(t *testing.T) {
	t.Parallel()
	n := newTestNode(t)
	invited := must[api.AccountInvited](t)(n.Admin().InviteAccount(t.Context(),
		api.InviteAccountRequest{Account: string(addSender(t, n))}))
	newTab(t, n).open(invited.Link).wantText(`" checked>`)
}
