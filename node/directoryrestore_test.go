package node

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/replication"
)

func TestRestoreKeepsDirectoryRestrictions(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	admin, ctx := f.n.admin(), t.Context()
	c := newSCIMClient(t, f.n)
	ann, bob, carol := c.addUser("ann"), c.addUser("bob"), c.addUser("carol")
	link := ann.newLink(ann.save("", "a.txt", "text").ID, api.Terms{})
	sales, board := c.addGroup("Sales", ann, carol), c.addGroup("Board", carol)
	provider := api.ProviderRequest{
		Name: "staff", Label: "Staff", Kind: "oidc", Issuer: "https://sso.example.org", ClientID: "valise", ClientSecret: "s",
		LinkByEmail: true, SyncGroups: map[string]string{"a": "A", "b": "B"},
	}
	must[api.ProviderStatus](t)(admin.AddProvider(ctx, provider))
	c.setActive(bob, false)
	f.backup()

	must[api.SCIMStatus](t)(admin.ConfigureSCIM(ctx, api.SCIMRequest{KeepLinks: new(true)}))
	c.setActive(ann, false)
	bob.changeAccount(api.ChangeAccountRequest{Status: "disabled"})
	c.patch(204, sales, fmt.Sprintf(`{"op":"remove","path":"members","value":[{"value":%q}]}`, carol.id))
	c.do(204, "DELETE "+board, "")
	later := c.addGroup("later", carol)
	policy := must[api.LoginPolicy](t)(admin.LoginPolicy(ctx, api.LoginPolicy{Require: "passkey"}))
	provider.LinkByEmail = false
	delete(provider.SyncGroups, "b")
	must[api.ProviderStatus](t)(admin.AddProvider(ctx, provider))

	f.eachRestore(func(n *Node) {
		scimClient{t: t, n: n, token: c.token}.do(401, "GET /Users", "")
		c := newSCIMClient(t, n)
		wantEqual(t, "Ann is active", c.do(200, "GET "+ann.scimPath(), "").Active, false)
		wantEqual(t, "kept link", fetchLink(t, linkOn(n, link)), "text")
		wantEqual(t, "Ann can be reactivated", c.setActive(ann, true), true)
		wantEqual(t, "Bob can be reactivated", c.setActive(bob, true), false)
		wantGroups(t, n, "later[carol] Sales[ann]")
		c.do(200, "GET "+later, "")
		wantEqual(t, "policy", must[api.LoginPolicy](t)(n.admin().LoginPolicy(ctx, api.LoginPolicy{})), policy)
		p := must[api.ProvidersResponse](t)(n.admin().Providers(ctx)).Providers[0]
		wantEqual(t, "provider options", fmt.Sprint(p.LinkByEmail, p.SyncGroups), "false map[a:A]")
	})
}

func addLinkingProvider(t *testing.T, n *Node, name string) {
	t.Helper()
	must[api.ProviderStatus](t)(n.admin().AddProvider(t.Context(), api.ProviderRequest{
		Name: name, Label: name, Kind: "oidc", Issuer: "https://sso.example.org", ClientID: "valise", ClientSecret: "s",
		LinkByEmail: true,
	}))
}

// isAdmitted reports whether a user of the provider "staff" can log in with a verified address.
func isAdmitted(t *testing.T, n *Node, subject string, address authz.Address) bool {
	identity := verifiedIdentity(subject, address)
	id := authz.AccountID(authz.NewID())
	err := n.cluster.Ledger.Update(t.Context(), func(tx *replication.Tx) error {
		_, _, err := authz.Admit(tx, "staff", identity, id, n.cfg.now(), nil)
		return err
	})
	return err == nil
}

func TestRestoreRemembersFirstLogins(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	addLinkingProvider(t, f.n, "staff")
	for _, name := range []string{"ann", "bob", "carol"} {
		must[api.AccountAdded](t)(f.n.admin().AddAccount(t.Context(), api.AccountRequest{Address: name + "@example.org"}))
	}
	f.backup()
	wantEqual(t, "first login", isAdmitted(t, f.n, "ann", "ann@example.org"), true)
	acceptInvitation(t, f.n, "bob@example.org")

	f.eachRestore(func(n *Node) {
		wantEqual(t, "another person with the address", isAdmitted(t, n, "other", "ann@example.org"), false)
		wantEqual(t, "the same person", isAdmitted(t, n, "ann", "ann@example.org"), true)
		wantEqual(t, "account that had a password", isAdmitted(t, n, "bob", "bob@example.org"), false)
		wantEqual(t, "unused account", isAdmitted(t, n, "carol", "carol@example.org"), true)
	})
}

func TestProvisioningResumesAfterARestore(t *testing.T) {
	t.Parallel()
	f := newRestoreFixture(t)
	c := newSCIMClient(t, f.n)
	ann, bob, carol := c.addUser("ann"), c.addUser("bob"), c.addUser("carol")
	ann.save("", "a.txt", "text")
	f.backup()
	c.do(200, "PUT "+ann.scimPath(), scimUser("ann", "new"))
	c.do(204, "DELETE "+bob.scimPath(), "")
	c.setActive(carol, false)

	f.eachRestore(func(n *Node) {
		c := newSCIMClient(t, n)
		c.do(200, "PUT "+ann.scimPath(), scimUser("ann", "new"))
		c.do(404, "GET "+bob.scimPath(), "")
		c.do(409, "PUT "+carol.scimPath(), scimUser("carol", "another person"))
	})
}

func TestLateJournalTightensPolicies(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ atBackup, atEnd, afterRestore, want string }{
		"new requirement":         {atEnd: "passkey", want: "passkey"},
		"fewer methods":           {atBackup: "either", atEnd: "passkey", want: "passkey"},
		"relaxed":                 {atBackup: "passkey", atEnd: "either", want: "passkey"},
		"changed by the operator": {atEnd: "passkey", afterRestore: "none", want: "none"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, ctx := newRestoreFixture(t), t.Context()
			require := func(n *Node, method string) string {
				return must[api.LoginPolicy](t)(n.admin().LoginPolicy(ctx, api.LoginPolicy{Require: method})).Require
			}
			keepLinks := func(n *Node, keep *bool) bool {
				return must[api.SCIMStatus](t)(n.admin().ConfigureSCIM(ctx, api.SCIMRequest{KeepLinks: keep})).KeepLinks
			}
			addLinkingProvider(t, f.n, "removed")
			require(f.n, test.atBackup)
			keepLinks(f.n, new(true))
			f.backup()
			require(f.n, test.atEnd)
			keepLinks(f.n, new(false))
			must[api.Settings](t)(f.n.admin().ChangeSettings(ctx, api.SettingsChange{PublicLinks: new("nobody")}))
			requireNoError(t, f.n.admin().RemoveProvider(ctx, api.ProviderName{Name: "removed"}))
			revocations, _ := f.journals()

			n := f.restore(nil)
			must[api.ReplayResult](t)(n.Admin().OpenLinks(ctx, api.OpenRequest{Lost: true}, nil))
			require(n, test.afterRestore)
			addLinkingProvider(t, n, "new")
			must[api.ReplayResult](t)(n.Admin().OpenLinks(ctx, api.OpenRequest{}, bytes.NewReader(revocations)))

			wantEqual(t, "login policy", require(n, ""), test.want)
			wantEqual(t, "keep links", keepLinks(n, nil), false)
			wantEqual(t, "public links", must[api.Settings](t)(n.admin().Settings(ctx)).PublicLinks, "nobody")
			providers := must[api.ProvidersResponse](t)(n.admin().Providers(ctx)).Providers
			if len(providers) != 1 || providers[0].Name != "new" {
				t.Errorf("got the providers %v, want only the new one", providers)
			}
		})
	}
}
