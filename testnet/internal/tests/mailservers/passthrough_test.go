//go:build external

package mailservers

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/testnet"
)

// A user without an account logs in with the password that Postfix checks against Dovecot. Postfix's reply to a wrong
// password is relayed to the client.
func TestPassThroughLoginAtPostfix(t *testing.T) {
	t.Parallel()
	dovecot := startDovecot(t)
	mta := startPostfix(t, postfixConfig{Next: lmtp(dovecot.LMTP)})
	cluster, ctx := startValise(t, testnet.Config{Sites: []string{"berlin"}})
	admin := cluster.Node(0).Admin()
	// Adding the domain probes its mail server and returns the server's capabilities.
	found, err := admin.AddDomain(ctx, api.DomainRequest{
		Domain:      "example.org",
		NextHop:     mta.Addr,
		TLS:         "none",
		PassThrough: true,
		Create:      true,
	})
	check(t, err)
	if s := found.Server; !s.EightBit || !strings.Contains(strings.Join(s.Auth, " "), "PLAIN") {
		t.Errorf("got server capabilities %+v, want 8BITMIME and AUTH PLAIN", s)
	}

	const sender = "sender@example.org"
	attached := files{"plan.pdf": random(300 << 10)}
	send := func(password string) error {
		return cluster.Send(ctx, 0, testnet.User{Address: sender, Password: password}, []string{recipient},
			compose(sender, attached))
	}
	if err := send("wrong"); err == nil || !strings.Contains(err.Error(), "Error: authentication failed") {
		t.Errorf("a wrong password: got %v, want Postfix's rejection", err)
	}
	check(t, send(dovecot.Password)) // creates the account
	check(t, send(dovecot.Password))

	var delivered [][]byte
	eventually(t, ctx, "two messages", func() error {
		delivered = dovecot.pop3(t, ctx, recipient)
		if len(delivered) < 2 {
			return fmt.Errorf("only %d messages so far", len(delivered))
		}
		return nil
	})
	if diff := cmp.Diff(attached, downloadLinks(t, ctx, cluster, delivered[1])); diff != "" {
		t.Errorf("downloaded files differ from the attachments: %.2000s", diff)
	}

	accounts, err := admin.Accounts(ctx, api.AccountsRequest{})
	check(t, err)
	if len(accounts.Accounts) != 1 || accounts.Accounts[0].Addresses[0] != sender {
		t.Errorf("got accounts %+v, want only the sender's", accounts.Accounts)
	}
	check(t, cluster.Verify(ctx))
}
