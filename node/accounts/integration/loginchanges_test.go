package integration

import (
	"io"
	"mime/quotedprintable"
	"regexp"
	"strings"
	"testing"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/nodetest"
	"github.com/valise-mail/valise/replication"
)

var changeLine = regexp.MustCompile(`(?m)^    ([A-Z].*\.)\r?$`)

func TestUserIsToldWhenTheirLoginMethodsChange(t *testing.T) {
	f := newFactorFixture(t)
	server := nodetest.NewFakeMailServer(t)
	must.OK(t, f.Admin().AddMailbox(t.Context(), nodetest.MailboxAt(f.ann.Address, server.Addr)))

	// wantEmail checks the next email. An unexpected one thus fails the following step.
	wantEmail := func(want string) {
		t.Helper()
		nodetest.Eventually(t, "the email to be sent", func() bool { return !hasPendingLoginNotice(t, f.Node) })
		server.Mu.Lock()
		defer server.Mu.Unlock()
		if len(server.Mails) != 1 || server.To[0] != f.ann.Address {
			t.Fatalf("got emails to %q, want one to Ann that says %q", server.To, want)
		}
		_, body, _ := strings.Cut(server.Mails[0], "\r\n\r\n")
		server.From, server.To, server.Mails = nil, nil, nil

		text := must.Value[[]byte](t)(io.ReadAll(quotedprintable.NewReader(strings.NewReader(body))))
		var changes []string
		for _, line := range changeLine.FindAllSubmatch(text, -1) {
			changes = append(changes, string(line[1]))
		}
		nodetest.WantEqual(t, "the changes", strings.Join(changes, " "), want)
	}

	f.tab.Open(setUpPage).SetUpApp()
	wantEmail("Two-factor authentication was turned on.")
	phone := f.tab.Open(setUpPage).SetUpApp()
	wantEmail("The authenticator app was replaced.")

	// Normal use causes no email.
	f.wantSession("with a recovery code", f.enterPassword().EnterCode(phone.RecoveryCodes[0]), true)
	f.tab.Open("/account").Submit("/account/app-passwords")
	f.tab.Open("/account").Submit("/account/recovery-codes")
	wantEmail("New recovery codes were created. The old ones no longer work.")
	f.tab.Open("/account").Submit("/account/second-factor/end").WantText("is off")
	wantEmail("Two-factor authentication was turned off.")
	f.tab.Open("/account").Submit("/account/password", "old", nodetest.InvitedPassword, "new", "four words of mine")
	wantEmail("A new password was set.")
	f.tab = f.redeem(f.resetLink())
	wantEmail("A new password was set.")

	// An administrator resets the second factor, also if the user must then set up another before they get a session.
	for _, policy := range []string{"", "second-factor"} {
		f.tab.Open(setUpPage).SetUpApp()
		wantEmail("Two-factor authentication was turned on.")
		f.require(policy, "everyone")
		f.tab = f.redeem(f.invitation())
		wantEmail("A new password was set. Two-factor authentication was turned off.")
	}

	f.update(func(tx *replication.Tx) error {
		return authz.PutPasskey(tx, authz.Passkey{Account: f.ann.ID, ID: []byte("key"), Public: []byte{1}})
	})
	must.Value[api.CredentialsResponse](t)(f.Admin().Credentials(t.Context(),
		api.CredentialsRequest{Account: f.ann.Address, Kind: "logins", EndAll: true}))
	wantEmail("A passkey was removed.")
}

func hasPendingLoginNotice(t *testing.T, n *nodetest.Node) bool {
	return nodetest.ReadLedger(t, n, func(tx *replication.Tx) (bool, error) {
		for range tx.Scan([]byte("nyl"), []byte("nym")) {
			return true, nil
		}
		return false, nil
	})
}
