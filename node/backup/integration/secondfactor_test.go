package integration

import (
	"testing"
	"time"

	"github.com/valise-mail/valise/node/internal/nodetest"
)

func TestRestoreAcceptsNoLoginThatASecondFactorHasRefused(t *testing.T) {
	t.Parallel()
	f := nodetest.NewRestoreFixture(t)
	tabs, phones := map[string]*nodetest.Tab{}, map[string]nodetest.Phone{}
	setUp := func(name string) nodetest.Phone { return tabs[name].Open("/account/second-factor").SetUpApp() }
	enterPassword := func(n *nodetest.Node, name string) *nodetest.Tab {
		return nodetest.NewTab(t, n).LogIn(name+"@example.org", nodetest.InvitedPassword)
	}
	for _, name := range []string{"kept", "removed", "replaced", "added"} {
		tabs[name] = nodetest.AcceptInvitation(t, f.Node, nodetest.NewEmployee(t, f.Node, name).Address)
		if name != "added" {
			phones[name] = setUp(name)
		}
	}
	f.Backup()
	enterPassword(f.Node, "kept").EnterCode(phones["kept"].RecoveryCodes[0])
	tabs["removed"].Open("/account").Submit("/account/second-factor/end").WantText("is off")
	replacement := setUp("replaced")
	phones["added"] = setUp("added")

	f.EachRestore(func(n *nodetest.Node) {
		for name, phone := range phones {
			asked := enterPassword(n, name)
			nodetest.WantEqual(t, name+": the password alone", asked.IsLoggedIn(), false)
			nodetest.WantEqual(t, name+": a code", asked.EnterCode(asked.Code(phone, 30*time.Second)).IsLoggedIn(), name != "replaced")
			nodetest.WantEqual(t, name+": a recovery code", enterPassword(n, name).EnterCode(phone.RecoveryCodes[1]).IsLoggedIn(), name != "replaced")
		}
		nodetest.WantEqual(t, "a used recovery code", enterPassword(n, "kept").EnterCode(phones["kept"].RecoveryCodes[0]).IsLoggedIn(), false)
		enterPassword(n, "replaced").EnterCode(replacement.RecoveryCodes[0]).WantText("Ask an administrator")
		nodetest.AcceptInvitation(t, n, "replaced@example.org")
	})
}
