package admincmd

import (
	"context"
	"fmt"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/node/api"
)

type loginPolicyCall struct {
	call
	loginPolicy api.LoginPolicy
}

var loginPolicyCommand = cli.Spec[*loginPolicyCall]{
	Name: "account login-policy", Short: "require a second factor, single sign-on or a passkey",
	Long: `
Shows the login policy, after applying any changes. Browser sessions that began with
another method stop working at once. Device tokens and app passwords are not affected.

With --require second-factor, users who have neither an authenticator app nor a passkey
set up an app at their next login. Logins through a provider are exempt.

If a user is locked out, run "valise account invite". Where a passkey or a provider is
required, the invitation logs the user in for an hour, in which they can add one. If the
provider is down, lift the policy with --require none.`,
	Examples: `
valise account login-policy --require second-factor --for everyone
valise account login-policy --require provider --for everyone
valise account login-policy --require passkey --for administrators`,
	RemovesAccess: true,
	Flags: func(c *loginPolicyCall) {
		c.DirAndJSONFlags()
		c.Flags.StringVar(&c.loginPolicy.Require, "require", "", "the required `METHOD`: none, second-factor, provider, passkey or either")
		c.Flags.StringVar(&c.loginPolicy.For, "for", "", "the `USERS` that the policy applies to: everyone or administrators")
	},
	Run: func(ctx context.Context, c *loginPolicyCall) error {
		policy, err := c.Client().LoginPolicy(ctx, c.loginPolicy)
		if err != nil || c.JSON {
			return c.PrintResult(policy, err)
		}
		if policy.Require == "either" {
			policy.Require = "either a provider or a passkey"
		}
		fmt.Fprintf(c.Stdout, "Required method: %s\nApplies to:      %s\n", policy.Require, policy.For)
		return nil
	},
}
