package usercmd

import (
	"context"
	"fmt"
	"os"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/client/credentials"
)

var loginCommand = command{
	Name: "login", Args: "[URL]", Short: "log in to a Valise server from this device",
	Long: `
Opens a browser at URL, the address where you normally log in to Valise, and asks
you to authorise this device. Log in as usual, with a password, a passkey or your
organisation's single sign-on provider. You never type a password into this
command. If this machine has no browser, --no-browser prints a code that you can
enter on another device.

The access token is stored in the system keyring or, if there is none, in a file
that only you can read. To revoke it, run "valise logout" or use the "My account"
page. Logging in again replaces the previous login.`,
	Examples: `
valise login https://drive.example.org

# Log in to the same server again
valise login

# On a machine without a browser
valise login --no-browser https://drive.example.org`,
	Flags: func(c *call) {
		c.Flags.BoolVar(&c.opt.noBrowser, "no-browser", false, "print a code to enter in a browser on another device")
		c.Flags.StringVar(&c.opt.name, "device", "",
			"the `NAME` under which your account lists this device (default: its host name)")
	},
	Run: func(ctx context.Context, c *call) error {
		server := c.Flags.Arg(0)
		if server == "" {
			saved, _ := credentials.Load()
			server = saved.Site
		}
		if server == "" || c.Flags.NArg() > 1 {
			return c.UsageError("expected the URL of your server, such as https://drive.example.org")
		}
		site, err := credentials.Discover(ctx, server)
		if err != nil {
			return err
		}

		if c.opt.name == "" {
			c.opt.name, _ = os.Hostname() // without a name, the authorisation page shows "?"
		}
		authorize := site.LoginInBrowser
		if c.opt.noBrowser {
			authorize = site.LoginWithCode
		}
		token, err := authorize(ctx, c.opt.name, c.Stderr)
		if err != nil {
			return fmt.Errorf("log in at %s: %w", site.Issuer, err)
		}
		user, location, err := site.SaveLogin(ctx, token)
		if err != nil {
			return err
		}
		fmt.Fprintf(c.Stdout, "Logged in as %s at %s.\nThe token is stored in %s.\n", user, site.Issuer, location)
		return nil
	},
}

var logoutCommand = command{
	Name: "logout", Short: "log out and revoke this device's token",
	Long: `
Revokes this device's access token on the server and deletes the local copy.

If the server is unreachable, the command fails and keeps the token, so that a
valid token is not left behind unnoticed. Use --force to delete the local copy
anyway, and then revoke the token on the "My account" page.`,
	Examples: `
valise logout`,
	RemovesAccess: true,
	Flags: func(c *call) {
		c.Flags.BoolVar(&c.opt.force, "force", false,
			"delete the local token even if it cannot be revoked on the server")
	},
	Run: func(ctx context.Context, c *call) error {
		login, err := credentials.Load()
		if err != nil {
			return err
		}
		if err := login.Revoke(ctx); err != nil && !c.opt.force {
			return &errhint.Error{
				Err:  err,
				Hint: `try again later, or use --force and revoke the token on the "My account" page`,
			}
		}

		if err := credentials.Delete(); err != nil {
			return err
		}
		fmt.Fprintf(c.Stdout, "Logged out of %s.\n", login.Site)
		return nil
	},
}

var whoamiCommand = command{
	Name: "whoami", Short: "show the account and server that you are logged in to",
	Long: `
Asks the server which account this device is logged in to, and prints the account
and the server's address. The command fails if the login is no longer valid.`,
	Examples: `
valise whoami`,
	Flags: func(c *call) { c.JSONFlag() },
	Run: func(ctx context.Context, c *call) error {
		login, err := credentials.Load()
		if err != nil {
			return err
		}
		site, err := credentials.Discover(ctx, login.Site)
		if err != nil {
			return err
		}
		user, err := site.WhoAmI(ctx, login.Secret)
		if err != nil {
			return err
		}
		if c.JSON {
			return c.PrintJSON(struct {
				credentials.User
				Site string `json:"site"`
			}{user, site.Issuer})
		}
		fmt.Fprintf(c.Stdout, "%s at %s\n", user, site.Issuer)
		return nil
	},
}
