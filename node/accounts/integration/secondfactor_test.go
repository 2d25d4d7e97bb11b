package integration

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

const (
	setUpPage = "/account/second-factor"
	period    = 30 * time.Second
)

// A factorFixture has Ann, who is logged in with a password.
type factorFixture struct {
	*nodetest.Node
	t       *testing.T
	advance func(time.Duration) time.Time
	ann     nodetest.Employee
	tab     *nodetest.Tab
}

func newFactorFixture(t *testing.T) factorFixture {
	t.Parallel()
	n, advance := nodetest.NewWithClock(t)
	ann := nodetest.NewEmployee(t, n, "ann")
	return factorFixture{n, t, advance, ann, nodetest.AcceptInvitation(t, n, ann.Address)}
}

func (f factorFixture) enterPassword() *nodetest.Tab {
	return nodetest.NewTab(f.t, f.Node).LogIn(f.ann.Address, nodetest.InvitedPassword)
}

func (f factorFixture) wantSession(what string, tab *nodetest.Tab, want bool) {
	f.t.Helper()
	nodetest.WantEqual(f.t, "a session "+what, tab.IsLoggedIn(), want)
}

func (f factorFixture) require(method, users string) {
	must.Value[api.LoginPolicy](f.t)(f.Admin().LoginPolicy(f.t.Context(), api.LoginPolicy{Require: method, For: users}))
}

func (f factorFixture) update(fn func(tx *replication.Tx) error) {
	must.OK(f.t, f.Cluster.Ledger.Update(f.t.Context(), fn))
}

// resetLink returns the path that "Forgot password" would email.
func (f factorFixture) resetLink() string {
	secret := authz.NewSecret()
	f.update(func(tx *replication.Tx) error {
		i := authz.Invitation{Account: f.ann.ID, Hash: secret.Hash(), Created: f.Now(), Expires: f.Now().Add(time.Hour)}
		_, err := authz.PutPasswordReset(tx, i)
		return err
	})
	return "/invitation/" + string(f.ann.ID) + "/" + secret.Reveal()
}

func (f factorFixture) invitation() string {
	invited := must.Value[api.AccountInvited](f.t)(f.Admin().InviteAccount(f.t.Context(), api.InviteAccountRequest{Account: f.ann.Address}))
	return must.Value[*url.URL](f.t)(url.Parse(invited.Link)).Path
}

func (f factorFixture) redeem(path string, values ...string) *nodetest.Tab {
	return nodetest.NewTab(f.t, f.Node).Do(http.MethodPost, path, nodetest.FieldsOf("", append(values, "password", nodetest.InvitedPassword)...))
}

func TestPasswordAloneStartsNoSessionOnceTheSecondFactorIsOn(t *testing.T) {
	f := newFactorFixture(t)
	token := nodetest.NewDeviceToken(t, f.Node, f.ann.ID)
	intruder, pending := f.enterPassword(), f.invitation()
	intrudersForm := intruder.Open(setUpPage)

	form := f.tab.Open(setUpPage)
	again := form.EnterCode("000000").WantText("incorrect")
	nodetest.WantEqual(t, "the key after a wrong code", again.ScanKey().Key, form.ScanKey().Key)
	f.wantSession("before a correct code", f.enterPassword(), true)
	phone := again.SetUpApp()
	again.EnterCode(f.tab.Code(phone, 0)).WantText("On since") // a reload

	f.wantSession("of the owner", f.tab, true)
	f.wantSession("from before", intruder, false)
	f.wantSession("from an earlier form", intrudersForm.EnterCode(intruder.Code(intrudersForm.ScanKey(), 0)), false)
	f.wantSession("from an earlier invitation", f.redeem(pending), false)
	nodetest.WantEqual(t, "an upload with a token", nodetest.PutOverHTTP(t, f.Node, token, "text"), http.StatusOK)

	asked := f.enterPassword()
	f.wantSession("with the password alone", asked, false)
	f.wantSession("with the code that turned it on", asked.EnterCode(phone.FirstCode).WantText("already been used"), false)
	f.advance(10 * period)
	f.wantSession("with an old code", asked.EnterCode(asked.Code(phone, -3*period)), false)
	code := asked.Code(phone, 0)
	typed := " " + code[:3] + " " + strings.Map(func(r rune) rune { return r - '0' + '０' }, code[3:])
	f.wantSession("with a code as people type it", asked.EnterCode(typed), true)

	f.wantSession("with a recovery code", f.enterPassword().EnterCode(strings.ToUpper(phone.RecoveryCodes[0])).WantText("lost your phone"), true)
	f.wantSession("with that code again", f.enterPassword().EnterCode(phone.RecoveryCodes[0]), false)
	fresh := f.tab.Open("/account").WantText("Unused recovery codes: 9").Submit("/account/recovery-codes").RecoveryCodes()
	f.wantSession("with a replaced code", f.enterPassword().EnterCode(phone.RecoveryCodes[1]), false)

	asked = f.enterPassword()
	f.tab.Open("/account").Submit("/account/password", "old", nodetest.InvitedPassword, "new", "four words of mine")
	f.wantSession("after the password has changed", asked.EnterCode(fresh[0]), false)

	f.advance(2 * time.Hour)
	tab := f.tab.Open("/account").Submit("/account/second-factor/end").WantText("log in again").
		Submit("/login", "address", f.ann.Address, "password", "four words of mine").EnterCode(fresh[0])
	tab.Submit("/account/second-factor/end").WantText("is off")
	f.wantSession("once it is off", nodetest.NewTab(t, f.Node).LogIn(f.ann.Address, "four words of mine"), true)
}

func TestCodesWorkOnceAndAreLimitedInTheWholeCluster(t *testing.T) {
	t.Parallel()
	berlin, paris, _ := nodetest.StartPair(t, nil)
	ann := nodetest.NewEmployee(t, berlin, "ann")
	owner := nodetest.AcceptInvitation(t, berlin, ann.Address)
	phone := owner.Open(setUpPage).SetUpApp()

	// Passwords are slow to check, so they come first. Codes and waits would expire meanwhile.
	var waiting []*nodetest.Tab
	for i := range 3 * 12 {
		waiting = append(waiting, nodetest.NewTab(t, []*nodetest.Node{berlin, paris}[i%2]).LogIn(ann.Address, nodetest.InvitedPassword))
	}
	// submit enters a code in twelve browsers at once, and counts the pages that have a text.
	submit := func(code, text string) int32 {
		tabs := waiting[:12]
		waiting = waiting[12:]
		var count atomic.Int32
		var browsers sync.WaitGroup
		for _, tab := range tabs {
			browsers.Go(func() {
				if page := tab.EnterCode(code); strings.Contains(page.Page+page.Open("/account").Page, text) {
					count.Add(1)
				}
			})
		}
		browsers.Wait()
		return count.Load()
	}
	nodetest.WantEqual(t, "logins with one code", submit(owner.Code(phone, period), "Active sessions"), 1)
	nodetest.WantEqual(t, "logins with one recovery code", submit(phone.RecoveryCodes[0], "Active sessions"), 1)
	nodetest.WantEqual(t, "guesses after five failures", submit("000000", "The code is incorrect"), 0)
}

func TestGuessingCodesDoesNotLockTheOwnerOut(t *testing.T) {
	f := newFactorFixture(t)
	phone := f.tab.Open(setUpPage).SetUpApp()
	guesses := 0
	for range 24 * 6 { // every ten minutes, for a day
		for thief := f.enterPassword(); thief.EnterCode("000000").Status == http.StatusForbidden; {
			guesses++
		}
		f.advance(10 * time.Minute)
	}
	if guesses < 10 || guesses > 20 {
		t.Errorf("%d guesses were checked", guesses)
	}
	f.enterPassword().EnterCode(f.tab.Code(phone, 0)).WantText("Too many attempts")
	f.wantSession("with a recovery code", f.enterPassword().EnterCode(phone.RecoveryCodes[0]), true)
	known := f.tab.Open("/account").Submit("/logout").LogIn(f.ann.Address, nodetest.InvitedPassword)
	f.wantSession("in a known browser", known.EnterCode(known.Code(phone, 0)), true)

	nodetest.Eventually(t, "an audit event for each guess", func() bool {
		events := 0
		must.Value[api.AuditListed](t)(f.Admin().AuditList(t.Context(), api.AuditRequest{}, func(e api.AuditEvent) error {
			if e.Action == "login.code_rejected" && e.Address == f.ann.Address {
				events++
			}
			return nil
		}))
		return events == guesses
	})
}

func TestOnlyAnAdministratorsInvitationResetsTheSecondFactor(t *testing.T) {
	f := newFactorFixture(t)
	phone := f.tab.Open(setUpPage).SetUpApp()
	link := f.resetLink()
	f.wantSession("with the mailbox alone", f.redeem(link).WantText(`name="code"`), false)
	f.wantSession("of the owner meanwhile", f.tab, true)
	f.wantSession("with the mailbox and a code", f.redeem(link, "code", phone.RecoveryCodes[0]), true)
	f.wantSession("with the new password alone", f.enterPassword(), false)

	link = f.invitation()
	keep := regexp.MustCompile(`value="(s\w+)"`).FindStringSubmatch(f.tab.Open(link).WantText("Authenticator app").Page)[1]
	f.wantSession("from an invitation that keeps it", f.redeem(link, "keep", keep), true)
	f.wantSession("with the password alone", f.enterPassword(), false)
	f.wantSession("from an invitation", f.redeem(f.invitation()), true)
	f.wantSession("with the password afterwards", f.enterPassword(), true)
}

func TestPolicyEnrolsUsersAtTheirNextLogin(t *testing.T) {
	f := newFactorFixture(t)
	f.require("second-factor", "administrators")
	f.wantSession("of an ordinary user", f.enterPassword(), true)
	f.ann.ChangeAccount(api.ChangeAccountRequest{AdminRoles: "administrator"})
	f.wantSession("of a new administrator", f.tab, false)
	f.wantSession("from a reset by email", f.redeem(f.resetLink()).WantText("requires two-factor"), false)

	thief, owner := f.enterPassword(), f.enterPassword().WantText("requires two-factor")
	f.wantSession("before the app is set up", owner, false)
	owner.SetUpApp()
	f.wantSession("afterwards", owner, true)
	f.wantSession("from an earlier form", thief.EnterCode(thief.Code(thief.ScanKey(), 0)), false)
	owner.Open("/account").WantText("requires two-factor").Do(http.MethodPost, "/account/second-factor/end", nodetest.FieldsOf(owner.Open("/account").Page)).
		WantText("requires two-factor").WantText("On since")

	f.require("", "everyone")
	owner = f.redeem(f.invitation())
	owner.SetUpApp()
	f.update(func(tx *replication.Tx) error {
		return authz.PutPasskey(tx, authz.Passkey{Account: f.ann.ID, ID: []byte("key"), Public: []byte{1}})
	})
	owner.Open("/account").Submit("/account/second-factor/end").WantText("is off")
	f.wantSession("with the password of a user who has a passkey", f.enterPassword().WantText("log in with a passkey"), false)
	for _, login := range []authz.LogIn{{How: "passkey"}, {How: "password", ViaProvider: true}} {
		login.Hash, login.Account, login.Kind = authz.NewSecret().Hash(), f.ann.ID, authz.Browser
		f.update(func(tx *replication.Tx) error { return authz.PutLogIn(tx, login) })
	}

	f.require("passkey", "")
	f.wantSession("from a code, once a passkey is required", owner, false)
}

func TestSecondFactorFollowsAMerge(t *testing.T) {
	f := newFactorFixture(t)
	other := nodetest.NewEmployee(t, f.Node, "ann.li")
	phone := nodetest.AcceptInvitation(t, f.Node, other.Address).Open(setUpPage).SetUpApp()
	must.OK(t, nodetest.MergeAccounts(t, f.Node, api.MergeRequest{Account: other.Address, Into: f.ann.Address}))
	asked := f.enterPassword()
	f.wantSession("with the password alone", asked, false)
	f.wantSession("with a code", asked.EnterCode(asked.Code(phone, period)), true)
}
