//go:build external

package browser

import (
	"bytes"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
	"github.com/valise-mail/valise/testnet/internal/apptest"
	"github.com/valise-mail/valise/testnet/internal/clustertest"
)

// A user adds a second address with an emailed code, enters its password once an administrator has configured the
// domain's server, and sends from it. An address of another account is rejected, but only after its code is entered.
func TestAddMailbox(t *testing.T) {
	t.Parallel()
	driver := apptest.StartChromeDriver(t)
	cluster, ctx := clustertest.Start(t, testnet.Config{
		Sites:  []string{"berlin"},
		Plain:  true,
		Adjust: func(_ int, c *node.Config) { c.Mail.System = "valise@example.org" },
	})
	admin := cluster.Node(0).Admin()
	clustertest.AddUser(t, ctx, cluster, "valise@example.org")
	clustertest.AddUser(t, ctx, cluster, "other@example.org")
	user := clustertest.AddUser(t, ctx, cluster, "user@example.org")
	invited, err := admin.InviteAccount(ctx, api.InviteAccountRequest{Account: user.Address})
	must.OK(t, err)
	page := appServer(t, ctx, cluster, 0) + "/account"

	// Accept the invitation, which logs the user in.
	phone := driver.Phone(t, "en")
	phone.Open(strings.Replace(invited.Link, "127.0.0.1", "localhost", 1))
	phone.Screenshot("invitation-keep")
	phone.Type("#password", "four words of mine\n")
	phone.WaitForText("Your password has been set")
	phone.OpenAccount()

	// Add the second address, first with a wrong code and then with the emailed one.
	phone.Type("#mailbox", "user@school.example\n")
	phone.WaitForText("A code has been sent to user@school.example")
	phone.Type("#code", "000000\n")
	phone.WaitForText("The code is incorrect")
	phone.Screenshot("mailbox-code")
	phone.Type("#code",
		clustertest.MailedCodeAbout(t, ctx, cluster, 0, clustertest.ShortCode, "to the account of user@example.org")+"\n")
	phone.WaitForText("The address has been added to your mailboxes")
	phone.WaitForText("An administrator must set up a mail server")
	phone.Screenshot("mailbox-without-server")

	// The administrator configures the mail server of that domain.
	school, err := testnet.NewMailSink()
	must.OK(t, err)
	t.Cleanup(func() { school.Close() })
	school.RequireLogin("u123", "of the school")
	_, err = admin.AddDomain(ctx, api.DomainRequest{Domain: "school.example", NextHop: school.Addr(), TLS: "none"})
	must.OK(t, err)
	phone.Open(page)
	phone.WaitForText("Sends through " + school.Addr())
	phone.Screenshot("mailbox-without-password")

	// The user's credentials are checked against that server.
	phone.Run(`document.querySelector("details[open] input[name=user]").value = ""`)
	phone.Type("details[open] input[name=user]", "u123")
	phone.Type("details[open] input[type=password]", "wrong\n")
	phone.WaitForText("rejected the username and password")
	phone.Run(`document.querySelector("details[open] input[name=user]").value = ""`)
	phone.Type("details[open] input[name=user]", "u123")
	phone.Type("details[open] input[type=password]", "of the school\n")
	phone.WaitForText("The mail server accepted your credentials")
	phone.Screenshot("mailbox-with-server")
	checkAccessibleOnPhone(t, phone)

	// Mail from the new address goes through the school's server.
	from := user
	from.Address = "user@school.example"
	message := clustertest.Message("plan.bin", clustertest.RandomBytes(400_000))
	message = bytes.Replace(message, []byte("sender@example.org"), []byte(from.Address), 1)
	must.OK(t, cluster.Send(ctx, 0, from, clustertest.Recipients, message))
	if m, err := school.Next(ctx, 0); err != nil || m.From != from.Address {
		t.Errorf("the school's server got sender %q and error %v, want %q", m.From, err, from.Address)
	}

	must.OK(t, school.Close()) // Verify would report its goroutines as leaked

	// The address of another account cannot be added, even with the correct code.
	phone.Type("#mailbox", "other@example.org\n")
	phone.WaitForText("A code has been sent to other@example.org")
	phone.Type("#code",
		clustertest.MailedCodeAbout(t, ctx, cluster, 1, clustertest.ShortCode, "to the account of user@example.org")+"\n")
	phone.WaitForText("belongs to another account")

	// Remove the second address again.
	phone.Confirm(`form[action="/account/mailboxes/remove"]`)
	phone.WaitForText("removed from your mailboxes")
	if text := phone.Text(); strings.Contains(text, "user@school.example") {
		t.Errorf("the removed mailbox is still listed:\n%s", text)
	}
	clustertest.Verify(t, ctx, cluster)
}
