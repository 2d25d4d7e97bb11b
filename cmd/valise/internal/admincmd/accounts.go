package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/internal/format/units"
	"github.com/valise-mail/valise/node/api"
)

const dateTimeLayout = "2006-01-02 15:04 MST"

// accountArg returns the command's only argument, an account's address or ID.
func (c *call) accountArg() (string, error) {
	if c.Flags.NArg() != 1 {
		return "", c.UsageError("expected one account address or ID")
	}
	return c.Flags.Arg(0), nil
}

var accountListCommand = command{
	Name: "account list", Short: "list accounts",
	Long: `
Lists all accounts with their primary address, state, roles, login methods, storage
usage and name.`,
	Examples: `
valise account list`,
	Flags: (*call).DirAndJSONFlags,
	Run: func(ctx context.Context, c *call) error {
		resp, err := c.Client().Accounts(ctx, api.AccountsRequest{})
		if err != nil {
			return err
		}
		if c.JSON {
			return c.PrintJSON(resp)
		}

		t := tabwriter.NewWriter(c.Stdout, 0, 0, 2, ' ', 0)
		fmt.Fprintln(t, "ADDRESS\tSTATE\tROLE\tPASSWORD\tPASSKEYS\tLOGINS\tAPP PASSWORDS\tSTORED\tNAME")
		for _, account := range resp.Accounts {
			primaryAddress := account.Account
			if len(account.Addresses) > 0 {
				primaryAddress = account.Addresses[0]
			}
			role := account.AdminRoles
			name := strings.TrimSpace(account.Name + " " + formerAddresses(account))
			fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%d\t%d\t%d\t%s\t%s\n", primaryAddress, accountState(account), role,
				yesNo(account.Password), account.Passkeys, account.LogIns, account.AppPasswords,
				units.FormatBinary(account.Stored), name)
		}
		return t.Flush()
	},
}

// accountState returns the state of an account for display.
func accountState(account api.AccountStatus) string {
	state := account.Status
	switch {
	case account.Offboarded:
		state = "offboarded"
	case account.Deactivated:
		state = "deactivated"
	}
	if account.LinksKept {
		state += " (links kept)"
	}
	return state
}

// formerAddresses formats the addresses of an account that were reassigned to another account.
func formerAddresses(account api.AccountStatus) string {
	if len(account.Former) == 0 {
		return ""
	}
	return "(was " + strings.Join(account.Former, ", ") + ")"
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

var accountShowCommand = command{
	Name: "account show", Args: "ADDRESS", Short: "show the details of an account",
	Long: `
Shows an account's ID, addresses, state, roles, outgoing mail servers, login
methods and storage usage. You can name the account by any of its addresses or by
its ID, here and in the other commands that work on an existing account.`,
	Examples: `
valise account show ann@example.org`,
	Flags: (*call).DirAndJSONFlags,
	Run: func(ctx context.Context, c *call) error {
		account, err := c.accountArg()
		if err != nil {
			return err
		}
		resp, err := c.Client().Accounts(ctx, api.AccountsRequest{Account: account})
		if err != nil {
			return err
		}
		return c.printAccount(resp.Accounts[0])
	},
}

// printAccount prints the details of an account.
func (c *call) printAccount(account api.AccountStatus) error {
	if c.JSON {
		return c.PrintJSON(account)
	}

	fmt.Fprintf(c.Stdout, "Account:    %s, %s, created %s\n",
		account.Account, accountState(account), account.Created.Local().Format(dateTimeLayout))
	if account.Name != "" {
		fmt.Fprintf(c.Stdout, "Name:       %s\n", account.Name)
	}
	fmt.Fprintf(c.Stdout, "Addresses:  %s\nRole:       %s\n",
		strings.TrimSpace(strings.Join(account.Addresses, ", ")+" "+formerAddresses(account)), account.AdminRoles)
	if account.Language != "" {
		fmt.Fprintf(c.Stdout, "Language:   %s\n", account.Language)
	}
	for _, m := range account.Mailboxes {
		fmt.Fprintf(c.Advice(), "Mail from:  %s\n", describeMailbox(m))
	}
	fmt.Fprintf(c.Stdout, "Login:      password: %s; %s, %s, %s; second factor: %s\n",
		yesNo(account.Password), output.Plural(account.Passkeys, "passkey"),
		output.Plural(account.LogIns, "login"), output.Plural(account.AppPasswords, "app password"), yesNo(account.SecondFactor))
	fmt.Fprintf(c.Stdout, "Storage:    %s\n", formatUsage(account.Space))
	return nil
}

func formatUsage(space api.Space) string {
	if space.Quota == 0 {
		return units.FormatBinary(space.Stored) + " (no quota)"
	}
	return units.FormatBinary(space.Stored) + " of " + units.FormatBinary(space.Quota)
}

var accountQuotaCommand = command{
	Name: "account quota", Args: "[ADDRESS] [SIZE]", Short: "show or set storage quotas",
	Long: `
Sets the storage quota of an account. Without ADDRESS, it sets the default quota,
which applies to all accounts that have none of their own. Without SIZE, it shows
the quota. SIZE is a size such as 20GiB, "none" for unlimited, or "default" to
return an account to the default quota.

All versions of files count towards the quota, as does the data that is kept for
restoring original messages. Identical content counts once. Permanently deleting
files frees their space. An account that is over its quota can still receive and
share files, but cannot store new ones. Its mail keeps its attachments if the mail
fallback applies; otherwise, its mail clients get the reply 452 4.2.2.

Each shared folder has a quota of its own, which is initially the same as its
creator's. Use "valise cluster folders" to list and change those.`,
	Examples: `
# Set the default quota
valise account quota 20GiB

# Give one account more
valise account quota ann@example.org 100GiB`,
	Flags: (*call).DirAndJSONFlags,
	Run: func(ctx context.Context, c *call) error {
		account, size := c.Flags.Arg(0), c.Flags.Arg(1)
		// A single argument without "@" is the size of the default quota.
		if c.Flags.NArg() == 1 && !strings.Contains(account, "@") {
			account, size = "", account
		}

		if c.Flags.NArg() > 2 {
			return c.UsageError("expected at most an address and a size")
		}
		if account == "" {
			return c.runDefaultQuota(ctx, size)
		}
		return c.runAccountQuota(ctx, account, size)
	},
}

// runDefaultQuota sets the default quota, unless size is empty, and prints it.
func (c *call) runDefaultQuota(ctx context.Context, size string) error {
	resp, err := c.Client().Quota(ctx, api.QuotaRequest{Quota: size})
	if err != nil {
		return err
	}
	if c.JSON {
		return c.PrintJSON(resp)
	}

	if resp.Quota == 0 {
		fmt.Fprintln(c.Stdout,
			"The default quota is unlimited. It applies to accounts that have no quota of their own.")
		return nil
	}
	fmt.Fprintf(c.Stdout, "The default quota is %s. It applies to accounts that have no quota of their own.\n",
		units.FormatBinary(resp.Quota))
	return nil
}

// runAccountQuota sets an account's quota, unless size is empty, and prints its storage usage.
func (c *call) runAccountQuota(ctx context.Context, account, size string) error {
	status, err := c.Client().ChangeAccount(ctx, api.ChangeAccountRequest{Account: account, Quota: size})
	if err != nil {
		return err
	}
	if c.JSON {
		return c.PrintJSON(status.Space)
	}
	fmt.Fprintf(c.Stdout, "%s uses %s.\n", account, formatUsage(status.Space))
	return nil
}

// describeMailbox describes where a mailbox's outgoing mail goes. NextHop is the mail server configured for the
// mailbox. Own is the domain's server, which is used when a mail client logs in with the mailbox's own password.
func describeMailbox(m api.MailboxStatus) string {
	if m.NextHop == "" && m.Own != "" {
		return fmt.Sprintf("%s is submitted to %s, with its own password", m.Address, m.Own)
	}
	if m.NextHop == "" && m.Connector != "" {
		return fmt.Sprintf("%s is routed through the %s connector", m.Address, m.Connector)
	}
	if m.NextHop == "" {
		return m.Address + ` has no mail server yet; set one with "valise mailbox add"`
	}

	userSuffix := ""
	if m.User != "" {
		userSuffix = ", as " + m.User
	}
	sentFolder := ""
	if m.IMAP != "" {
		sentFolder = "; sent messages are saved in " + cmp.Or(m.Sent, "the Sent folder") + " at " + m.IMAP
	}
	return fmt.Sprintf("%s is submitted to %s, TLS: %s%s%s", m.Address, m.NextHop, m.TLS, userSuffix, sentFolder)
}

var accountDisableCommand = command{
	Name: "account disable", Args: "ADDRESS", Short: "disable an account and its links",
	Long: `
Disables an account. The user can no longer log in, their mail clients are
rejected, and their links stop working. "valise account enable" reverses this, and
the links then work again.

Browser sessions, access tokens, app passwords and any pending invitation are
revoked permanently, because they may be on a lost device. The password and
passkeys are kept. If those may be compromised, revoke the passkeys now with
"valise account logins --revoke", and reset the password with
"valise account invite" as soon as you enable the account again.

The account stays in its groups and shared folders. For a user who has left, use
"valise account offboard".`,
	Examples: `
valise account disable ann@example.org`,
	Flags: (*call).DirAndJSONFlags,
	Run: func(ctx context.Context, c *call) error {
		return c.setStatus(ctx, "disabled", `
Its links do not work until it is enabled. Its sessions, tokens and app passwords are permanently revoked.`)
	},
}

var accountEnableCommand = command{
	Name: "account enable", Args: "ADDRESS", Short: "enable a disabled account",
	Long: `
Enables a disabled account, and makes its links work again. The user must log in
again, and apps need new tokens and app passwords, because the old ones were
revoked when the account was disabled. The user can create them on the "My account"
page, or you can run "valise account password".

Enabling an offboarded account restores only its login. Its files stay with the
colleague, and its roles, memberships and revoked links are not restored.`,
	Examples: `
valise account enable ann@example.org`,
	Flags: (*call).DirAndJSONFlags,
	Run: func(ctx context.Context, c *call) error {
		return c.setStatus(ctx, "active", `
Its links work again, unless they were revoked. Earlier logins no longer work;
run "valise account password" to create an app password for a mail client.`)
	},
}

// setStatus changes an account's state, and prints the account followed by explanation.
func (c *call) setStatus(ctx context.Context, status, explanation string) error {
	account, err := c.accountArg()
	if err != nil {
		return err
	}
	s, err := c.Client().ChangeAccount(ctx, api.ChangeAccountRequest{Account: account, Status: status})
	if err != nil {
		return err
	}
	if status == "disabled" {
		c.WarnUnconfirmed(s.Unconfirmed)
	}

	if err := c.printAccount(s); err != nil || c.JSON {
		return err
	}
	_, err = fmt.Fprintln(c.Stdout, explanation)
	return err
}

var accountLanguageCommand = command{
	Name: "account language", Args: "ADDRESS LANGUAGE",
	Short: "set the language of the link text in a user's emails",
	Long: `
Sets the language of the text that Valise adds to a user's messages in place of
attachments. LANGUAGE is a tag such as "en", "fr" or "zh-TW", or "message". The
default, "message", uses the language that each message is written in, or the
language in valise.toml if that cannot be detected reliably.

Notices to the user are also written in LANGUAGE, unless the user has chosen a
language under "My account".`,
	Examples: `
valise account language ann@example.org de`,
	Flags: (*call).DirAndJSONFlags,
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() != 2 {
			return c.UsageError("expected an address and a language")
		}
		request := api.ChangeAccountRequest{Account: c.Flags.Arg(0), Language: c.Flags.Arg(1)}
		s, err := c.Client().ChangeAccount(ctx, request)
		if err != nil {
			return err
		}
		return c.printAccount(s)
	},
}

var accountRoleCommand = command{
	Name: "account role", Args: "ADDRESS ROLE",
	Short: "make a user an administrator or auditor",
	Long: `
Sets the role of an account. ROLE is one of:

  administrator           manages accounts
  auditor                 reads the audit log, and the originals of messages
                          that were sent with links
  administrator,auditor   has both roles
  none                    is an ordinary user

A role gives no direct access to other users' files, apart from those messages. It
applies to logged-in sessions, such as in a browser, but not to app passwords.`,
	Examples: `
valise account role ann@example.org administrator`,
	RemovesAccess: true,
	Flags:         (*call).DirAndJSONFlags,
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() != 2 {
			return c.UsageError("expected an address and a role")
		}
		request := api.ChangeAccountRequest{Account: c.Flags.Arg(0), AdminRoles: c.Flags.Arg(1)}
		s, err := c.Client().ChangeAccount(ctx, request)
		if err != nil {
			return err
		}
		return c.printAccount(s)
	},
}

var accountInviteCommand = command{
	Name: "account invite", Args: "ADDRESS", Short: "create an invitation or password reset link",
	Long: `
Prints a link that lets the user set the password for logging in with a browser.
Use it for a new user, or to reset a forgotten password. The link works once, and
expires after one day or when you create another one. It is a secret, so send it
through a private channel.

Setting the password logs the account out of all browsers. The user is shown the
account's other credentials, such as app passwords and the second factor, and these
are revoked unless the user chooses to keep them.`,
	Examples: `
valise account invite ann@example.org`,
	RemovesAccess: true,
	Flags:         (*call).DirAndJSONFlags,
	Run: func(ctx context.Context, c *call) error {
		account, err := c.accountArg()
		if err != nil {
			return err
		}
		resp, err := c.Client().InviteAccount(ctx, api.InviteAccountRequest{Account: account})
		if err != nil {
			return err
		}
		if c.JSON {
			return c.PrintJSON(resp)
		}
		fmt.Fprintln(c.Stdout, resp.Link)
		fmt.Fprintf(c.Stderr, "The link works once, and expires at %s. Keep it secret.\n",
			resp.Expires.Local().Format(dateTimeLayout))
		return nil
	},
}

type accountDeleteCall struct {
	call
	yes bool
}

var accountDeleteCommand = cli.Spec[*accountDeleteCall]{
	Name: "account delete", Args: "ADDRESS", Short: "permanently delete an account with its files and links",
	Long: `
Shows what the account contains and, with --yes, deletes it. Its logins and links
stop working immediately. Its files are then permanently deleted with all their
versions, as with "valise delete", and its addresses become available again. Links
that were already sent never work again, even if the address is reused.

If the command is interrupted, the cluster finishes the deletion automatically. You
can also run the command again. To transfer the files to a colleague, run
"valise account offboard" first.`,
	Examples: `
# Show what would be deleted, then delete it
valise account delete ann@example.org
valise account delete --yes ann@example.org`,
	RemovesAccess: true,
	Flags: func(c *accountDeleteCall) {
		c.DirAndJSONFlags()
		c.Flags.BoolVar(&c.yes, "yes", false, "confirm the permanent deletion")
	},
	Run: func(ctx context.Context, c *accountDeleteCall) error {
		account, err := c.accountArg()
		if err != nil {
			return err
		}

		// With Plan, the request only reports what would be deleted.
		request := api.DeleteAccountRequest{Account: account, Plan: true}
		deletion, err := c.Client().DeleteAccount(ctx, request)
		if err != nil {
			return err
		}
		if !c.JSON {
			printDeletion(c.Advice(), deletion)
		}
		if !c.yes {
			if c.JSON {
				return c.PrintJSON(deletion)
			}
			return c.UsageError("deleting an account cannot be undone; confirm with --yes")
		}

		deletion, err = c.finishDeletion(ctx, deletion)
		if err != nil {
			return err
		}

		if c.JSON {
			return c.PrintJSON(deletion)
		}
		fmt.Fprintf(c.Stdout,
			"\nDeleted the account. Each node removes its data from disk at the next garbage collection.\n")
		return nil
	},
}

// finishDeletion carries out a planned account deletion. It repeats the request until the deletion is
// complete, and prints the number of remaining files whenever it changes.
func (c *call) finishDeletion(ctx context.Context, deletion api.AccountDeletion) (api.AccountDeletion, error) {
	previousFiles := -1
	for !deletion.Done {
		var err error
		deletion, err = c.Client().DeleteAccount(ctx, api.DeleteAccountRequest{Account: deletion.Account})
		if err != nil {
			return deletion, err
		}
		if !deletion.Done && deletion.Files != previousFiles && !c.JSON {
			fmt.Fprintf(c.Stdout, "%s left.\n", output.Plural(deletion.Files, "file"))
		}
		previousFiles = deletion.Files
	}
	return deletion, nil
}

func printDeletion(w io.Writer, d api.AccountDeletion) {
	fmt.Fprintf(w, "Deleting account %s:\n", d.Account)
	if len(d.Addresses) > 0 {
		fmt.Fprintf(w, "  addresses:  %s: released for reuse\n", strings.Join(d.Addresses, ", "))
	}
	fmt.Fprintf(w, "  files:      %s, with all versions: permanently deleted\n", output.Plural(d.Files, "file"))
	fmt.Fprintf(w, "  links:      those in %s: permanently revoked\n", output.Plural(d.Links, "message"))
	if d.Slimmed > 0 {
		fmt.Fprintf(w, "  mailbox:    attachments of %s: lost, unless you first run \"valise mailbox unslim\"\n",
			d.SlimmedText)
	}
	for _, l := range d.Locks {
		fmt.Fprintf(w, "  locked:     %q, which %s is editing: deleted too\n", l.Path, l.By)
	}
	fmt.Fprintf(w, "  logins:     %s, %s: revoked\n",
		output.Plural(d.LogIns, "login"), output.Plural(d.AppPasswords, "app password"))
}

type credentialsCall struct {
	call
	revokeID string
}

var accountPasswordsCommand = cli.Spec[*credentialsCall]{
	Name: "account passwords", Args: "ADDRESS", Short: "list or revoke an account's app passwords",
	Long: `
Lists the app passwords of an account with their ID, creation time and label. To
create another one, use "valise account password".`,
	Examples: `
valise account passwords ann@example.org
valise account passwords --revoke all ann@example.org`,
	RemovesAccess: true,
	Flags: func(c *credentialsCall) {
		c.DirAndJSONFlags()
		c.Flags.StringVar(&c.revokeID, "revoke", "", "revoke the app password with this `ID`, or \"all\"")
	},
	Run: func(ctx context.Context, c *credentialsCall) error {
		return c.revokeAndListCredentials(ctx, "app-passwords")
	},
}

var accountLoginsCommand = cli.Spec[*credentialsCall]{
	Name: "account logins", Args: "ADDRESS", Short: "list or revoke an account's sessions and passkeys",
	Long: `
Lists the browsers and apps that are logged in to an account, its passkeys, and its
connections to single sign-on providers. After you revoke one, the user must log in
again on that device, with the password or with a new invitation.`,
	Examples: `
valise account logins ann@example.org

# Log the user out everywhere, and revoke everything in the list
valise account logins --revoke all ann@example.org`,
	RemovesAccess: true,
	Flags: func(c *credentialsCall) {
		c.DirAndJSONFlags()
		c.Flags.StringVar(&c.revokeID, "revoke", "", "revoke the list entry with this `ID`, or \"all\"")
	},
	Run: func(ctx context.Context, c *credentialsCall) error {
		return c.revokeAndListCredentials(ctx, "logins")
	},
}

// revokeAndListCredentials lists an account's credentials of one kind, after revoking those that --revoke selects. The
// API calls revoking "ending", hence End, EndAll and Ended.
func (c *credentialsCall) revokeAndListCredentials(ctx context.Context, kind string) error {
	account, err := c.accountArg()
	if err != nil {
		return err
	}

	r := api.CredentialsRequest{Account: account, Kind: kind, EndAll: c.revokeID == "all"}
	if c.revokeID != "" && !r.EndAll {
		r.End = []string{c.revokeID}
	}
	resp, err := c.Client().Credentials(ctx, r)
	if err != nil {
		return err
	}
	if c.JSON {
		return c.PrintJSON(resp)
	}

	if c.revokeID != "" {
		fmt.Fprintf(c.Stdout, "%d revoked.\n", resp.Ended)
	}

	t := tabwriter.NewWriter(c.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "ID\tKIND\tCREATED\tEXPIRES\tLABEL")
	for _, credential := range resp.Credentials {
		expires := "never"
		if credential.Expires != nil {
			expires = credential.Expires.Local().Format(time.DateTime)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\n", credential.ID, credential.Kind,
			credential.Created.Local().Format(time.DateTime), expires, credential.Label)
	}
	return t.Flush()
}
