package node

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
)

const invitedPassword = "correct horse battery staple"

func acceptInvitation(t *testing.T, n *Node, address string) *tab {
	t.Helper()
	invited := must[api.AccountInvited](t)(n.admin().InviteAccount(t.Context(), api.InviteAccountRequest{Account: address}))
	path := must[*url.URL](t)(url.Parse(invited.Link)).Path
	browser := newTab(t, n).do(http.MethodPost, path, url.Values{"password": {invitedPassword}})
	wantEqual(t, "login with an invitation", browser.isLoggedIn(), true)
	return browser
}

func passwordLogin(t *testing.T, n *Node, address string) *tab {
	return newTab(t, n).do(http.MethodPost, "/login", url.Values{"address": {address}, "password": {invitedPassword}})
}

func (b *tab) isLoggedIn() bool {
	page := b.open("/account")
	return page.status == http.StatusOK && page.location.Path == "/account"
}

// configure replaces the provider's rules and options with those in r.
func (provider *testProvider) configure(r api.ProviderRequest) {
	must[api.ProviderStatus](provider.t)(provider.node.admin().AddProvider(provider.t.Context(), api.ProviderRequest{
		Name: "staff", Label: "Staff", Kind: "oidc", Issuer: provider.URL, ClientID: "valise", ClientSecret: "secret",
		Admits: r.Admits, LinkByEmail: r.LinkByEmail, SyncGroups: r.SyncGroups,
	}))
}

func (provider *testProvider) logInByEmail(user, address string, verified bool) *tab {
	provider.mu.Lock()
	provider.claims = map[string]any{"sub": user, "email": address, "email_verified": verified}
	provider.mu.Unlock()
	return newTab(provider.t, provider.node).open("/login/with/staff?next=/account")
}

func TestFirstProviderLoginLinksAPreparedAccount(t *testing.T) {
	t.Parallel()
	provider := newTestProvider(t)
	n := provider.node
	for _, address := range []string{"ann@example.org", "bob@example.org"} {
		must[api.AccountAdded](t)(n.admin().AddAccount(t.Context(), api.AccountRequest{Address: address}))
	}
	acceptInvitation(t, n, "bob@example.org")
	c := newSCIMClient(t, n)
	newHire := c.do(201, "POST /Users", strings.Replace(scimUser("carol", "c"), "true", "false", 1)).ID
	try := func(user, address string, verified bool) bool {
		return provider.logInByEmail(user, address, verified).isLoggedIn()
	}

	wantEqual(t, "by default", try("ann", "ann@example.org", true), false)
	provider.configure(api.ProviderRequest{LinkByEmail: true})
	wantEqual(t, "unverified address", try("ann", "ann@example.org", false), false)
	wantEqual(t, "tagged address", try("ann", "ann+x@example.org", true), false)
	wantEqual(t, "account that has logged in", try("bob", "bob@example.org", true), false)
	wantEqual(t, "inactive account", try("carol", "carol@example.org", true), false)
	wantEqual(t, "prepared account", try("ann", "Ann@example.org", true), true)
	wantEqual(t, "second person with the address", try("other", "ann@example.org", true), false)
	c.setActive(employee{id: authz.AccountID(newHire)}, true)
	wantEqual(t, "activated account", try("carol", "carol@example.org", true), true)
}

func TestSendersCanLinkTheirAccounts(t *testing.T) {
	t.Parallel()
	f, ctx := newRestoreFixture(t), t.Context()
	addLinkingProvider(t, f.n, "staff")
	requireNoError(t, f.n.mailboxes.CreateHostedAccount(ctx, "ann@example.org"))
	wantEqual(t, "account from the mail host", isAdmitted(t, f.n, "ann", "ann@example.org"), true)

	must[api.AccountAdded](t)(f.n.admin().AddAccount(ctx, api.AccountRequest{Address: "bob@example.org"}))
	for _, address := range []string{"team@example.org", "bob@example.org"} {
		f.advance(time.Hour)
		mailbox := api.MailboxRequest{Account: "bob@example.org", Address: address, NextHop: "127.0.0.1:1", TLS: "none"}
		requireNoError(t, f.n.admin().AddMailbox(ctx, mailbox))
	}
	wantEqual(t, "second mailbox", isAdmitted(t, f.n, "colleague", "team@example.org"), false)
	wantEqual(t, "first mailbox after its server was set", isAdmitted(t, f.n, "bob", "bob@example.org"), true)
}

func TestProviderGroupsAreSynchronisedAtLogin(t *testing.T) {
	t.Parallel()
	provider := newTestProvider(t)
	n := provider.node
	provider.configure(api.ProviderRequest{LinkByEmail: true, SyncGroups: map[string]string{"g1": "Sales", "g2": "Sales", "it": "IT"}})
	must[api.ImportResult](t)(n.admin().ImportAccounts(t.Context(), api.ImportRequest{Accounts: []api.ImportAccount{
		{Address: "ann@example.org", Groups: []string{"Local"}}, {Address: "bob@example.org", Groups: []string{"Board"}},
	}}))
	provider.logInByEmail("ann", "ann@example.org", true)
	ann := employee{t: t, id: provider.account("ann").ID}.on(n)

	provider.logIn("ann", "groups", []string{"g1", "Board"})
	provider.logIn("ann", "_claim_names", map[string]string{"groups": "src1"})
	wantGroups(t, n, "Board[bob] Local[ann] Sales[ann]")
	folder := newEmployee(t, n, "owner").shareWithGroup("Offers", "Sales")
	wantEqual(t, "access as a member", ann.canOpen(folder), true)

	provider.logIn("ann", "groups", []string{"it"})
	wantGroups(t, n, "Board[bob] IT[ann] Local[ann] Sales[]")
	wantEqual(t, "access after leaving", ann.canOpen(folder), false)
	provider.logIn("ann", "", nil)
	wantGroups(t, n, "Board[bob] Local[ann] Sales[]")
}

func TestLoginPolicyAppliesToNewAndExistingSessions(t *testing.T) {
	t.Parallel()
	provider := newTestProvider(t)
	n := provider.node
	setPolicy := func(method, users string) {
		must[api.LoginPolicy](t)(n.admin().LoginPolicy(t.Context(), api.LoginPolicy{Require: method, For: users}))
	}
	ann := newEmployee(t, n, "ann")
	acceptInvitation(t, n, ann.address)
	ann = ann.on(n)

	setPolicy("provider", "administrators")
	browser := passwordLogin(t, n, ann.address)
	wantEqual(t, "password session of a user", browser.isLoggedIn(), true)
	ann.changeAccount(api.ChangeAccountRequest{Office: "administrator"})
	wantEqual(t, "password session after a promotion", browser.isLoggedIn(), false)
	wantEqual(t, "device token", ann.canOpen(""), true)
	passwordLogin(t, n, ann.address).wantText("log in with single sign-on.")
	wantEqual(t, "provider login", isAdministrator(provider.logIn("root", "groups", []string{"it"})), true)

	setPolicy("passkey", "everyone")
	provider.logIn("root", "groups", []string{"it"}).wantText("log in with a passkey.")
	wantEqual(t, "recovery with an invitation", isAdministrator(acceptInvitation(t, n, ann.address)), true)
	setPolicy("none", "")
	wantEqual(t, "password without a policy", passwordLogin(t, n, ann.address).isLoggedIn(), true)
}
