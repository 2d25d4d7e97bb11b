package admincmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/node/api"
)

type accountOffboardCall struct {
	call
	offboard api.OffboardRequest
	dryRun   bool
	yes      bool
}

var accountOffboardCommand = cli.Spec[*accountOffboardCall]{
	Name: "account offboard", Args: "ADDRESS", Short: "disable a departing user and transfer their files",
	Long: `
Offboards a user who is leaving the organisation. The command prints its plan and,
with --yes:

  - disables the account, revokes its logins, tokens and app passwords, and
    removes its roles;
  - moves its files, with all versions, attachments and the trash, into a new
    shared folder "Files of ADDRESS" that the colleague manages;
  - makes the colleague a manager of the shared folders that the user managed;
  - removes the user from all groups and shared folders.

With "--links keep", links to the user's own files and folders keep serving them as
the user left them, without the colleague's later changes. Links to files in other
shared folders keep the version that they show. Links to those folders pass to the
colleague if the colleague may create them; the plan names any that stop instead.
With "--links revoke", all the user's links are revoked permanently.

A legal hold stays on the account and also covers the new folder. If the command is
interrupted, the cluster resumes it within a minute. You can also run it again.

Offboard the user before you reassign the address with
"valise account add --successor" or delete the account. Deleting the account
revokes the links that were kept, but leaves the files with the colleague.`,
	Examples: `
valise account offboard --to bob@example.org --links keep --yes ann@example.org`,
	Flags: func(c *accountOffboardCall) {
		c.DirAndJSONFlags()
		c.Flags.StringVar(&c.offboard.To, "to", "", "the `ADDRESS` of the colleague who receives the files")
		c.Flags.StringVar(&c.offboard.Links, "links", "",
			"what to do with the links that the user has sent: `keep|revoke`")
		c.Flags.BoolVar(&c.dryRun, "dry-run", false, "only print the plan")
		c.Flags.BoolVar(&c.yes, "yes", false, "confirm the offboarding; the files cannot be moved back")
	},
	Run: runOffboard,
}

// runOffboard prints the plan for an offboarding, and carries it out if the operator confirmed it.
func runOffboard(ctx context.Context, c *accountOffboardCall) error {
	account, err := c.accountArg()
	if err != nil {
		return err
	}
	r := c.offboard
	switch {
	case r.To == "":
		return c.UsageError("--to is required: the colleague who receives the files")
	case r.Links != api.KeepLinks && r.Links != api.RevokeLinks:
		return c.UsageError("--links keep or --links revoke is required")
	}

	r.Account = account
	r.DryRun = true
	plan, err := c.Client().Offboard(ctx, r)
	if err != nil {
		return err
	}
	if !c.JSON {
		printOffboardingPlan(c.Stdout, r, plan)
	}
	for _, warning := range plan.Warnings {
		fmt.Fprintln(c.Stderr, "Warning:", warning)
	}

	switch {
	case c.dryRun && c.JSON:
		return c.PrintJSON(plan)
	case c.dryRun:
		fmt.Fprintln(c.Stdout, "\nDry run: nothing was changed.")
		return nil
	case !c.yes:
		return c.UsageError("nothing was changed: confirm with --yes")
	}

	// Use IDs from here on, in case an address is reassigned between two requests.
	request := api.OffboardRequest{Account: plan.Account, To: plan.To, Links: r.Links}
	return c.applyOffboarding(ctx, account, request)
}

// applyOffboarding repeats the request until all files have been moved, and prints the result. account is the
// departing user's account as the operator named it.
func (c *call) applyOffboarding(ctx context.Context, account string, request api.OffboardRequest) error {
	var state api.Offboarding
	for !state.Done {
		var err error
		state, err = c.Client().Offboard(ctx, request)
		if err != nil {
			fmt.Fprintln(c.Stderr, "The offboarding may be incomplete. It is safe to run the same command again.")
			return err
		}
		if !state.Done && !c.JSON {
			fmt.Fprintf(c.Stdout, "%s left.\n", output.Plural(state.Files, "file"))
		}
	}

	c.WarnUnconfirmed(state.Unconfirmed)
	if c.JSON {
		return c.PrintJSON(state)
	}
	fmt.Fprintf(c.Stdout, "\n%s has been offboarded.\n", account)
	if state.Folder != "" {
		fmt.Fprintf(c.Stdout, "The files are in the shared folder %q (%s).\n", state.FolderName, state.Folder)
	}
	return nil
}

// printOffboardingPlan prints what will happen to the account's files, memberships and links.
func printOffboardingPlan(w io.Writer, r api.OffboardRequest, plan api.Offboarding) {
	line := func(label, format string, args ...any) {
		fmt.Fprintf(w, "  %-12s %s\n", label+":", fmt.Sprintf(format, args...))
	}

	fmt.Fprintf(w, "Plan for offboarding account %s:\n", plan.Account)
	if len(plan.Addresses) > 0 {
		line("addresses", "%s (not transferred)", strings.Join(plan.Addresses, ", "))
	}
	line("login", "disabled")
	if plan.Files == 0 {
		line("files", "none to move")
	} else {
		line("files", "%s: moved to %q, managed by %s", output.Plural(plan.Files, "file"), plan.FolderName, r.To)
	}
	for _, folder := range plan.Managed {
		line("folder", "%s: %s becomes a manager", folder.Name, r.To)
	}
	for _, folder := range plan.Other {
		line("folder", "%s: membership removed", folder.Name)
	}
	if plan.SharedFiles > 0 {
		line("files", "%s shared by colleagues: membership removed", output.Plural(plan.SharedFiles, "file"))
	}
	for _, group := range plan.Groups {
		line("group", "%s: membership removed", group)
	}

	outcome := "revoked"
	if r.Links == api.KeepLinks {
		outcome = "kept"
	}
	line("links", "%s: %s", output.Plural(plan.Links-plan.LinksLost, "link"), outcome)
	if plan.LinksLost > 0 {
		line("links", "%s to shared folders: stopped", output.Plural(plan.LinksLost, "link"))
	}
	if plan.Held {
		line("legal hold", "stays, and also covers the new folder")
	}
}
