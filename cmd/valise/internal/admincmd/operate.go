package admincmd

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/mailoauth"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/cmd/valise/internal/progress"
	"github.com/valise-mail/valise/internal/format/shelltext"
	"github.com/valise-mail/valise/node/api"
)

// This file has the commands for routine operation: inviting nodes, adding accounts and mailboxes, and uploading and
// listing files.

type inviteCall struct {
	call
	witness    bool
	blocksOnly bool
	site       string
	replaces   string
	force      bool
}

var inviteCommand = cli.Spec[*inviteCall]{
	Name: "cluster invite", Short: "create a join ticket for a new node",
	Long: `
Prints a ticket that lets one new node join the cluster at the given site. The
ticket works once, and expires after one hour. Keep it secret, because anyone who
has it can join. On the new machine, pass it to "valise setup --ticket" in a file,
or to "valise join" in a file or on standard input.

With --replace, a permanently failed node is removed when the new one joins. If the
failed node held the only replica of any data, you must also give --force, and that
data is lost.

With --witness, the new node votes but stores no files. It is typically a small
machine at a third location (see "valise help node witness").

With --blocks-only, the new node stores only encrypted blocks, and has no ledger,
keys or users. Use it for a machine that you trust to provide storage, but not with
the organisation's data. The full nodes manage it, and "valise status" on any of
them shows its state.`,
	Examples: `
valise cluster invite --site paris > ticket.txt

# Replace a failed node
valise cluster invite --replace berlin-2 > ticket.txt`,
	Flags: func(c *inviteCall) {
		c.DirFlag()
		c.Flags.BoolVar(&c.witness, "witness", false, "the new node votes but holds no replicas")
		c.Flags.BoolVar(&c.blocksOnly, "blocks-only", false, "the new node stores only encrypted blocks")
		c.Flags.StringVar(&c.site, "site", "",
			"the `SITE` (physical location) of the new node (default with --replace: the old node's site)")
		c.Flags.StringVar(&c.replaces, "replace", "", "the name or ID of a permanently failed `NODE` to replace")
		c.Flags.BoolVar(&c.force, "force", false,
			"with --replace, proceed even if the old node holds the only replica of some data")
	},
	Run: func(ctx context.Context, c *inviteCall) error {
		if c.site == "" && c.replaces == "" {
			return c.UsageError("--site is required")
		}

		resp, err := c.Client().Invite(ctx, api.InviteRequest{
			Site:       c.site,
			Replace:    c.replaces,
			Force:      c.force,
			Witness:    c.witness,
			BlocksOnly: c.blocksOnly,
		})
		if err != nil {
			return err
		}

		fmt.Fprintln(c.Stdout, resp.Ticket)
		fmt.Fprintf(c.Stderr, "The ticket lets one node join, and expires at %s. Keep it secret.\n",
			resp.Expires.Local().Format("2006-01-02 15:04 MST"))
		if resp.Witness {
			fmt.Fprintf(c.Stderr,
				"The node will be a witness: it votes and has a copy of the ledger, but stores no files.\n")
		}
		if resp.Replaces != nil {
			fmt.Fprintf(c.Stderr, "When the new node joins, %s is removed from the cluster.\n", resp.Replaces.Name)
			output.Removal(c.Stderr, *resp.Replaces)
			output.KnownSecrets(c.Stderr, *resp.Replaces)
		}
		return nil
	},
}

type revokeTicketCall struct {
	call
	ticket string
}

var revokeTicketCommand = cli.Spec[*revokeTicketCall]{
	Name: "cluster revoke-ticket", Short: "revoke an unused join ticket",
	Long: `
Revokes a join ticket that has not been used yet. The ticket is read from a file
or from standard input.`,
	Examples: `
valise cluster revoke-ticket --ticket ticket.txt`,
	RemovesAccess: true,
	Flags: func(c *revokeTicketCall) {
		c.DirFlag()
		c.Flags.StringVar(&c.ticket, "ticket", "",
			"read the join ticket from this `FILE` (default: the terminal or standard input)")
	},
	Run: func(ctx context.Context, c *revokeTicketCall) error {
		ticket, err := c.ReadSecret(ctx, c.ticket, "Ticket: ")
		if err != nil {
			return fmt.Errorf("read ticket: %w", err)
		}
		if err := c.Client().CancelTicket(ctx, api.CancelRequest{Ticket: ticket}); err != nil {
			return err
		}
		fmt.Fprintln(c.Stdout, "Revoked the ticket.")
		return nil
	},
}

type accountPasswordCall struct {
	call
	name string
}

var accountPasswordCommand = cli.Spec[*accountPasswordCall]{
	Name: "account password", Args: "ADDRESS", Short: "create an app password for an account",
	Long: `
Creates an additional app password for a mail client, and prints it. The password
is shown only once, and cannot be retrieved later. The account's other app
passwords keep working.

To reset the password for logging in with a browser, use "valise account invite".`,
	Examples: `
valise account password --name "Thunderbird on laptop" ann@example.org`,
	Flags: func(c *accountPasswordCall) {
		c.DirFlag()
		c.Flags.StringVar(&c.name, "name", "", "a `LABEL` for the app or device that uses the password")
		c.JSONFlag()
	},
	Run: func(ctx context.Context, c *accountPasswordCall) error {
		if c.Flags.NArg() != 1 {
			return c.UsageError("expected one address")
		}
		request := api.PasswordRequest{Account: c.Flags.Arg(0), Label: c.name}
		resp, err := c.Client().AddPassword(ctx, request)
		if err != nil {
			return err
		}
		if c.JSON {
			return c.PrintJSON(resp)
		}
		fmt.Fprintf(c.Stdout, "User name:     %s\nApp password:  %s\n", resp.Address, resp.AppPassword)
		return nil
	},
}

type accountAddCall struct {
	call
	successor bool
	name      string
}

var accountAddCommand = cli.Spec[*accountAddCall]{
	Name: "account add", Args: "ADDRESS", Short: "create an account",
	Long: `
Creates an account with ADDRESS as its first email address, and prints an app
password for the user's mail client. The password is shown only once, and cannot be
retrieved later. To let the user log in with a browser, run "valise account invite".

If a new user takes over the address of someone who has left, --successor moves the
address from the old account, which must be offboarded or disabled. The new account
inherits nothing else. If it was the old account's last address, that account loses
its credentials, groups and shared folders, and keeps its own files. To transfer
those to a colleague and keep their links working, run "valise account offboard".`,
	Examples: `
valise account add --name "Ann Lee" ann@example.org`,
	Flags: func(c *accountAddCall) {
		c.DirFlag()
		c.Flags.BoolVar(&c.successor, "successor", false,
			"take the address from the offboarded or disabled account that has it")
		c.Flags.StringVar(&c.name, "name", "", "the display `NAME` of the person or service")
		c.JSONFlag()
	},
	Run: func(ctx context.Context, c *accountAddCall) error {
		if c.Flags.NArg() != 1 {
			return c.UsageError("expected one address")
		}

		var slimmed string
		if c.successor {
			slimmed = c.slimmedWarning(ctx, c.Flags.Arg(0))
		}
		resp, err := c.Client().AddAccount(ctx, api.AccountRequest{
			Address:   c.Flags.Arg(0),
			Name:      c.name,
			Successor: c.successor,
		})
		if err != nil {
			return err
		}
		fmt.Fprint(c.Stderr, slimmed)

		if c.JSON {
			return c.PrintJSON(resp)
		}
		fmt.Fprintf(c.Stdout, "Account:       %s\nUser name:     %s\nApp password:  %s\n\n", resp.Account, resp.Address,
			resp.AppPassword)
		fmt.Fprintln(c.Stdout, "The app password is shown only once.")

		// Suggest the next steps.
		s, err := c.Client().Accounts(ctx, api.AccountsRequest{Account: resp.Account})
		hasConnector := func(m api.MailboxStatus) bool { return m.Connector != "" }
		if err != nil || len(s.Accounts) != 1 || s.Accounts[0].NoServer && !slices.ContainsFunc(s.Accounts[0].Mailboxes, hasConnector) {
			fmt.Fprintf(c.Stdout,
				"To send mail, set the mailbox's outgoing mail server:\n"+
					"  valise mailbox add --dir %s --next-hop smtp.example.org:587 --user %s %s\n",
				shelltext.Argument(c.Dir), shelltext.Argument(resp.Address), shelltext.Argument(resp.Address))
		}
		fmt.Fprintf(c.Stdout,
			"To let the user log in with a browser, create an invitation:\n  valise account invite --dir %s %s\n",
			shelltext.Argument(c.Dir), shelltext.Argument(resp.Address))
		return nil
	},
}

type mailboxAddCall struct {
	call
	oauth   mailoauth.Request
	account string
	nextHop string
	tls     string
	user    string
	imap    string
	imapTLS string
	sent    string
}

var mailboxAddCommand = cli.Spec[*mailboxAddCall]{
	Name: "mailbox add", Args: "ADDRESS", Short: "add a mailbox or change its outgoing mail server",
	Long: `
Adds a mailbox to an account, or replaces the server settings of an existing
mailbox. Without --next-hop, the mailbox uses the server of its domain (see
"valise domain add"). With --user, the password for that server is read from the
terminal or standard input, and is stored encrypted in the ledger. The command
tests the connection, and prints a warning if that fails. "valise mailbox list"
shows the current settings.

For a server that does not accept passwords, --oauth asks the mailbox's owner to
grant access in a browser, and stores the refresh token encrypted. Valise must be
registered with the provider (see --client-id). For Google and Microsoft, you can
omit --next-hop. For Microsoft 365, use --flow code and --tenant, because many
tenants block the device flow. The browser can be on another machine.

With --imap, a copy of each sent message, with the links that were sent, is saved
in the mailbox's Sent folder, using the same user name and password. Turn off the
mail client's own option to save sent messages. Do not use --imap with Google or
Microsoft 365, which save sent messages themselves.

A mail server is needed only to send the account's messages and its recipients'
verification codes (see "valise share --to"). An account can store and
share files without one.`,
	Examples: `
valise mailbox add --next-hop smtp.example.org:587 --user ann ann@example.org

# Send through Microsoft 365
valise mailbox add --oauth microsoft --flow code --tenant example.org \
    --client-id "$CLIENT_ID" ann@example.org

# Add a Gmail mailbox to an existing account
valise mailbox add --account ann@example.org --oauth google \
    --client-id "$CLIENT_ID" --client-secret-file secret.txt ann.lee@gmail.com`,
	Flags: func(c *mailboxAddCall) {
		c.DirFlag()
		c.Flags.StringVar(&c.account, "account", "",
			"the `ACCOUNT` that gets the mailbox: one of its addresses, or its ID (default: ADDRESS)")
		c.Flags.StringVar(&c.nextHop, "next-hop", "",
			"the `HOST:PORT` of the mailbox's SMTP submission server (default: the domain's server)")
		c.Flags.StringVar(&c.tls, "tls", "starttls",
			"the TLS `MODE`: starttls (default), implicit, or none for a server on this machine")
		c.Flags.StringVar(&c.user, "user", "",
			"the user `NAME` on that server; without it, no password is requested")
		c.Flags.StringVar(&c.imap, "imap", "",
			"the `HOST:PORT` of the IMAP server that gets copies of sent messages (default: save no copies)")
		c.Flags.StringVar(&c.imapTLS, "imap-tls", "implicit",
			"the TLS `MODE` for the IMAP server: implicit (default), starttls or none")
		c.Flags.StringVar(&c.sent, "sent", "",
			"the IMAP `FOLDER` for the copies (default: the one that the server marks as Sent)")
		oauthFlags(c)
	},
	Run: func(ctx context.Context, c *mailboxAddCall) error {
		if c.Flags.NArg() != 1 {
			return c.UsageError("expected one address")
		}

		r := api.MailboxRequest{
			Account: c.account,
			Address: c.Flags.Arg(0),
			NextHop: c.nextHop,
			TLS:     c.tls,
			User:    c.user,
			IMAP:    c.imap,
			IMAPTLS: c.imapTLS,
			Sent:    c.sent,
		}
		if r.Account == "" {
			r.Account = r.Address
		}

		if err := c.fillMailboxCredentials(ctx, &r); err != nil {
			return err
		}
		if err := c.Client().AddMailbox(ctx, r); err != nil {
			return err
		}
		fmt.Fprintf(c.Stdout, "Mail from %s is submitted to %s.\n",
			r.Address, cmp.Or(r.NextHop, "the domain's mail server"))

		// The mailbox is kept if the test fails, because the server may be down only briefly.
		if _, err := c.Client().TestMailbox(ctx, api.MailboxName{Address: r.Address}); err != nil {
			hint := cli.HintOf(err)
			if hint == "" {
				hint = `run "valise mailbox test" to test it again`
			}
			fmt.Fprintf(c.Stderr,
				"valise: warning: the settings were saved, but the connection test failed: %v\nvalise: hint: %s\n",
				err, hint)
		}
		return nil
	},
}

// fillMailboxCredentials asks the operator for the mail server's credentials, and stores them in r. They are
// OAuth tokens with --oauth, a password with --user, and otherwise none.
func (c *mailboxAddCall) fillMailboxCredentials(ctx context.Context, r *api.MailboxRequest) error {
	switch {
	case c.oauth.Provider != "":
		r.User = cmp.Or(r.User, r.Address)
		r.NextHop = cmp.Or(r.NextHop, providerSubmissionServers[c.oauth.Provider])
		tokens, err := c.oauth.Authorize(ctx, c.oauthPrompter())
		if err != nil {
			return err
		}
		r.Tokens = tokens
	case r.User != "":
		prompt := fmt.Sprintf("Password for %s at %s: ", r.User, cmp.Or(r.NextHop, "the domain's mail server"))
		password, err := c.ReadSecret(ctx, "", prompt)
		if err != nil {
			return fmt.Errorf("read password: %w", err)
		}
		r.Password = password
	}
	return nil
}

type putCall struct {
	call
	account    string
	replace    string
	everywhere bool
	name       string
	terms      api.Terms
	force      bool
}

var putCommand = cli.Spec[*putCall]{
	Name: "put", Args: "PATH", Short: "upload a file to any account and create a link",
	Long: `
Uploads a local file to an account, and prints the file's ID and a link to it. This
is an operator command; users upload their own files with "valise cp".

With --replace, the upload becomes the newest version of an existing file, given by
its ID (see "valise files") or by a link to it. Links that were already sent then
serve the new version, and still offer the old one under "as sent".

If you give a link, the file changes only for the recipients of that message.
Recipients of other messages with the same content keep the old version, unless you
add --everywhere. If you give an ID, the file changes for everyone.`,
	Examples: `
valise put --account ann@example.org --expires 30d report.pdf

# Correct an attachment after it was sent
valise put --account ann@example.org --replace "$LINK" report-fixed.pdf`,
	Flags: func(c *putCall) {
		c.DirFlag()
		c.Flags.StringVar(&c.account, "account", "",
			"the `ACCOUNT` that owns the file: one of its addresses, or its ID")
		c.Flags.StringVar(&c.replace, "replace", "",
			"add a new version to this `FILE`, given by its ID or by a link to it")
		c.Flags.BoolVar(&c.everywhere, "everywhere", false,
			"with --replace and a link, also replace the same content in all other messages")
		c.Flags.BoolVar(&c.force, "force", false, "with --replace, end a lock on the file, and tell its holder")
		c.Flags.StringVar(&c.name, "name", "", "the `NAME` of the stored file (default: the last element of PATH)")
		c.TermsFlags(&c.terms)
		c.JSONFlag()
	},
	Run: func(ctx context.Context, c *putCall) error {
		if c.Flags.NArg() != 1 || c.account == "" {
			return c.UsageError("expected one file and --account")
		}

		f, err := os.Open(c.Flags.Arg(0))
		if err != nil {
			return err
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil {
			return err
		}
		if info.IsDir() {
			return fmt.Errorf("%s is a folder", f.Name())
		}
		name := c.name
		if name == "" {
			name = filepath.Base(f.Name())
		}

		request := api.PutRequest{
			Account:    c.account,
			Name:       name,
			Replace:    c.replace,
			Everywhere: c.everywhere,
			Force:      c.force,
			Terms:      c.terms, // the link's recipients, expiry and other options
		}
		bar := progress.New(c.Stderr.Writer, info.Size())
		request.Size = info.Size()
		resp, err := c.Client().Put(ctx, request, bar.WrapFile(f))
		bar.End()
		if err != nil {
			return err
		}
		return c.printUploadedFile(resp)
	},
}

// printUploadedFile prints the result of "valise put", and where a replaced version is still available.
func (c *putCall) printUploadedFile(resp api.PutDone) error {
	if c.JSON {
		return c.PrintJSON(resp)
	}
	fmt.Fprintf(c.Stdout, "File:     %s\nVersion:  %d\nCID:      %s\n", resp.File, resp.Version, resp.CID)
	printLinks(c.Stdout, resp.Links)
	if resp.Others > 0 {
		outcome := ". Those were not changed; add --everywhere to replace it there too"
		if c.everywhere {
			outcome = ", whose links now also serve the new version"
		}
		fmt.Fprintf(c.Stderr, "The same file was sent in %s%s.\n", output.Plural(resp.Others, "other message"), outcome)
	}
	if resp.AsSent {
		fmt.Fprintln(c.Stderr,
			`The version that was sent is still available, under "as sent" and in the original message. `+
				`To withdraw it, run "valise revoke --as-sent LINK".`)
	}
	return nil
}

type filesCall struct {
	driveCall
	all bool
}

var filesCommand = cli.Spec[*filesCall]{
	Name: "files", Short: "list the files of any account or shared folder",
	Long: `
Lists an account's attachments with their ID, newest version, modification time,
name, and the mailboxes that they were sent from. A file that was sent from several
mailboxes is stored once.

With --all, it lists the account's whole drive by path, including the trash. With
--folder, it lists a shared folder in the same way.

This is an operator command; users list their own files with "valise ls".`,
	Examples: `
valise files --account ann@example.org --all`,
	Flags: func(c *filesCall) {
		c.DirFlag()
		c.folderFlag()
		c.Flags.BoolVar(&c.all, "all", false, "list the account's whole drive, not only its attachments")
		c.Flags.StringVar(&c.account, "account", "", "the `ACCOUNT` to list: one of its addresses, or its ID")
		c.JSONFlag()
	},
	Run: func(ctx context.Context, c *filesCall) error {
		owner, err := c.accountOrFolder()
		if err != nil {
			return err
		}
		if c.all || c.sharedFolder != "" {
			return c.listDriveFiles(ctx, owner)
		}
		return c.listAttachments(ctx)
	},
}

// attachmentsPageSize is the number of table rows that listAttachments requests at a time.
const attachmentsPageSize = 2000

// listAttachments prints the attachments of --account, with the mailboxes that they were sent from.
func (c *filesCall) listAttachments(ctx context.Context) error {
	// From requests the mailboxes that each file was sent from.
	request := api.FilesRequest{Account: c.account, From: true}
	if c.JSON {
		files, err := c.Client().Files(ctx, request)
		if err != nil {
			return err
		}
		return c.PrintJSON(files)
	}

	request.Limit = attachmentsPageSize
	out := bufio.NewWriter(c.Stdout)
	t := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "FILE\tVERSION\tCHANGED\tNAME\tSENT FROM")
	for {
		page, err := c.Client().Files(ctx, request)
		if err != nil {
			return err
		}
		for _, f := range page.Files {
			fmt.Fprintf(t, "%s\t%-7d\t%s\t%s\t%s\n", f.File, f.Version, f.Changed.Local().Format(time.DateTime),
				f.Name, strings.Join(f.From, ", "))
		}

		t.Flush() // a write error is kept by out, and returned by its Flush
		err = out.Flush()
		if err != nil || page.Next == "" {
			fmt.Fprintf(c.Stderr, "The account uses %s.\n", formatUsage(page.Space))
			fmt.Fprintln(c.Stderr, "Only attachments are listed. Add --all for the whole drive.")
			return err
		}
		request.After = page.Next
	}
}
