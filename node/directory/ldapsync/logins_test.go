//go:build external

package ldapsync_test

import (
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/daemon"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

func (s site) logInAs(typed string) *nodetest.Tab {
	return nodetest.NewTab(s.t, s.Node).Open("/login").WantText("user name").Submit("/login", "address", typed, "password", password)
}

// awaitServerTests returns the node's own results.
func (s site) awaitServerTests() (tests []api.LDAPServerTest) {
	nodetest.Eventually(s.t, "the node has tested the servers", func() bool {
		tests = must.Value[api.LDAPStatus](s.t)(s.LDAP.Status(s.t.Context())).Tests
		return tests != nil
	})
	return tests
}

func testWindowsLogins(t *testing.T, dc *server) {
	dc.apply(replace("cn=user30,BASE", "mail", "ann.li@example.com") + replace("cn=user30,BASE", "userPrincipalName", "li@corp.example") +
		replace("cn=user31,BASE", "userWorkstations", "PC17"))
	s, _ := newSite(t)
	s.send(dc.request)
	for _, typed := range []string{"User30 ", `EXAMPLE\user30`, "user30@example.org", "LI@corp.example"} {
		s.logInAs(typed).Open("/account").WantText("ann.li@example.com")
	}
	for _, typed := range []string{"nobody", `EXAMPLE\`, "*"} {
		s.logInAs(typed).WantText("Incorrect")
	}
	s.logIn("user31", "wrong").WantText("Incorrect")
	for range 5 { // these are not failures
		s.logIn("user31", password).WantText("does not allow")
	}

	s.wantSecondFactorAfter("user34")

	// The domain keeps counting after a reset, so Valise has only one more attempt to give.
	const fresh = "Fresh-horse-8"
	for _, name := range []string{"user32", "user33"} {
		for range 3 {
			s.logIn(name, "forgotten")
		}
		s.logIn(name, password).WantText("Too many attempts")
		dc.run("", "samba-tool", "user", "setpassword", name, "--newpassword="+fresh, "--configfile=etc/smb.conf")
	}
	nodetest.WantEqual(t, "the login after a reset", s.logIn("user32", fresh).IsLoggedIn(), true)
	for range 5 {
		_, _ = s.LDAP.CheckPassword(t.Context(), authz.AccountID(s.account("user33").Account), "still wrong", false)
	}
	dc.run("", "ldapsearch", "-x", "-H", dc.request.URLs[0], "-D", "user33@example.org", "-w", fresh, "-s", "base")
}

// wantSecondFactorAfter lets a user of the directory set up an app at their login, as a policy demands.
func (s site) wantSecondFactorAfter(name string) {
	require := func(method string) {
		must.Value[api.LoginPolicy](s.t)(s.Admin().LoginPolicy(s.t.Context(), api.LoginPolicy{Require: method}))
	}
	require("second-factor")
	phone := s.logInAs(name).SetUpApp()
	require("none")
	s.logIn(name, "wrong").WantText("Incorrect")
	asked := s.logIn(name, password)
	nodetest.WantEqual(s.t, "a login with the password alone", asked.IsLoggedIn(), false)
	nodetest.WantEqual(s.t, "a login with a code", asked.EnterCode(asked.Code(phone, 30*time.Second)).IsLoggedIn(), true)
	nodetest.AcceptInvitation(s.t, s.Node, name+"@example.org")
	s.wantLogin(name, true)
}

func TestOpenLDAPPasswordPolicy(t *testing.T) {
	t.Parallel()
	with := func(name, attribute string) string {
		return strings.TrimSuffix(person(name), "\n") + attribute + "\n\n"
	}
	ldap := startOpenLDAP(t, with("ann", "pwdReset: TRUE")+with("bob", "pwdChangedTime: 20200101000000Z")+person("cyd")+
		"dn: cn=Customer,BASE\nobjectClass: inetOrgPerson\nsn: Customer\nmail: customer@example.net\n")
	s, _ := newSite(t)
	nodetest.WantEqual(t, "users, without the contact", s.send(ldap.request).Users, 3)
	for _, name := range []string{"ann", "bob"} {
		s.logIn(name, "wrong").WantText("Incorrect")
		s.logIn(name, password).WantText("must change")
	}

	for range 3 {
		s.logIn("cyd", "forgotten")
	}
	s.logIn("cyd", password).WantText("Too many attempts")
	ldap.apply(replace("cn=cyd,BASE", "userPassword", password) + replace("cn=cyd,BASE", "pwdReset"))
	nodetest.WantEqual(t, "the login after a reset", s.logInAs("cyd").IsLoggedIn(), true)
	s.wantSecondFactorAfter("cyd")

	ldap.apply(replace("cn=cyd,BASE", "objectClass", "inetOrgPerson") + replace("cn=cyd,BASE", "uid"))
	s.wantSync("update cyd") // an existing user does not become a contact
	ldap.apply(replace("cn=cyd,BASE", "pwdAccountLockedTime", "00000101000000Z"))
	s.wantSync("deactivate cyd")
}

func TestLeaverLosesAccessWhileTheGroupIsMissing(t *testing.T) {
	t.Parallel()
	staff := group("groupOfNames", "Staff", "cn=ann,BASE", "cn=bob,BASE")
	ldap := startOpenLDAP(t, person("ann")+person("bob")+person("guest")+staff)
	s, _ := newSite(t)
	ldap.request.Group = new("Staff")
	s.send(ldap.request)
	ldap.apply(remove("cn=Staff,BASE") + staff + replace("cn=bob,BASE", "shadowExpire", "1"))
	_, err := s.try(api.LDAPRequest{})
	nodetest.WantEqual(t, "the run fails", err != nil, true)
	nodetest.Eventually(t, "the leaver is disabled", func() bool { return s.account("bob").Status == "disabled" })
	s.wantLogin("ann", true)
	s.wantLogin("guest", false)
}

func TestEachServerIsTestedWithoutLockingTheServiceAccount(t *testing.T) {
	t.Parallel()
	first, outdated := startOpenLDAP(t, person("ann")), startOpenLDAP(t, person("ann"))
	outdated.apply(replace("cn=valise,BASE", "userPassword", "another"))
	request := first.request
	request.URLs = []string{request.URLs[0], "ldap://" + daemon.FreeAddr(t), outdated.request.URLs[0]}
	request.CA = new(*request.CA + *outdated.request.CA)
	s, advance := newSite(t)
	if got := s.send(request).Tests; len(got) != 3 || got[0].Problem != "" || got[1].Problem == "" {
		t.Errorf("connecting reports %+v", got)
	}
	if got := s.awaitServerTests(); got[0].Problem != "" || got[1].Problem == "" || !strings.Contains(got[2].Problem, "rejected") {
		t.Errorf("got %+v", got)
	}

	for range 6 { // as further nodes would
		advance(2 * time.Minute)
		must.OK(t, s.service().TestJob().Run(t.Context()))
	}
	entry := outdated.run("", "ldapsearch", "-xLLL", "-Z", "-H", request.URLs[2], "-D", outdated.admin, "-w", password, "-b", request.BindDN, "+")
	nodetest.WantEqual(t, "failed logins", strings.Count(entry, "pwdFailureTime:"), 1)
	s.wantLogin("ann", true)
}

func TestPreviewTestsEveryServer(t *testing.T) {
	t.Parallel()
	first, outdated := startOpenLDAP(t, person("ann")), startOpenLDAP(t, person("ann"))
	outdated.apply(replace("cn=valise,BASE", "userPassword", "another"))
	request := first.request
	request.URLs = []string{request.URLs[0], "ldap://" + daemon.FreeAddr(t), outdated.request.URLs[0]}
	request.CA = new(*request.CA + *outdated.request.CA)
	request.DryRun = true
	s, _ := newSite(t)
	got := s.send(request).Tests
	if len(got) != 3 || got[0].Problem != "" || got[1].Problem == "" || !strings.Contains(got[2].Problem, "rejected") {
		t.Errorf("got %+v", got)
	}
}
