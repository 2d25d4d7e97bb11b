package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/directory/accountcsv"
)

type accountImportCall struct {
	call
	dryRun   bool
	encoding string
}

var accountImportCommand = cli.Spec[*accountImportCall]{
	Name: "account import", Args: "FILE", Short: "create accounts from a CSV file",
	Long: `
Creates an account for each row of a CSV file. The header row names the columns:
email (required), name or "first name" and "last name", role, quota and groups.
All rows are checked first. If any is invalid, nothing is imported.

The user lists that Google Workspace, Microsoft 365 and Entra export work unchanged.
Guests and suspended, blocked or deleted users are skipped with a warning.

An existing account is only added to its row's groups, so an import can be repeated.
New accounts have no credentials. Their users need "valise account invite", unless
you have run "valise provider add --link-by-email".`,
	Examples: `
valise account import --dry-run staff.csv
valise account import --encoding windows-1252 staff.csv`,
	RemovesAccess: true,
	Flags: func(c *accountImportCall) {
		c.DirAndJSONFlags()
		c.Flags.BoolVar(&c.dryRun, "dry-run", false, "check the file and list the new accounts, without changing anything")
		c.Flags.StringVar(&c.encoding, "encoding", "", "the file's `ENCODING`, if it is neither UTF-8 nor UTF-16")
	},
	Run: func(ctx context.Context, c *accountImportCall) error {
		if c.Flags.NArg() != 1 {
			return c.UsageError("expected one CSV file")
		}
		list, err := readAccountList(c.Flags.Arg(0), c.encoding)
		if err != nil {
			return err
		}
		for _, warning := range list.Warnings {
			fmt.Fprintln(c.Stderr, "valise: warning:", warning)
		}

		result, err := c.importAccounts(ctx, api.ImportRequest{Accounts: list.Accounts, DryRun: true})
		if err != nil {
			return err
		}
		result.Errors = append(result.Errors, list.Errors...)
		if len(result.Errors) > 0 {
			return c.reportImportErrors(result.Errors)
		}
		if !c.dryRun {
			result, err = c.importAccounts(ctx, api.ImportRequest{Accounts: list.Accounts})
			if err != nil {
				return errhint.Add(err, "some accounts may have been created; run the command again to import the rest")
			}
		}
		return c.printImport(result)
	},
}

func readAccountList(name, encoding string) (accountcsv.List, error) {
	f, err := os.Open(name)
	if err != nil {
		return accountcsv.List{}, err
	}
	defer f.Close()

	list, err := accountcsv.Read(f, encoding)
	if err != nil {
		return list, fmt.Errorf("%s: %w", name, err)
	}
	if err := list.CheckNotEmpty(); err != nil {
		return list, fmt.Errorf("%s: %w", name, err)
	}
	return list, nil
}

// importAccounts sends a request of any size in batches. Only a dry run continues after an invalid line.
func (c *call) importAccounts(ctx context.Context, r api.ImportRequest) (total api.ImportResult, err error) {
	client := c.Client()
	for batch := range slices.Chunk(r.Accounts, api.MaxImportBatch) {
		result, err := client.ImportAccounts(ctx, api.ImportRequest{Accounts: batch, DryRun: r.DryRun})
		if err != nil {
			return total, fmt.Errorf("lines %d to %d: %w", batch[0].Line, batch[len(batch)-1].Line, err)
		}
		if !r.DryRun && len(result.Errors) > 0 {
			return total, fmt.Errorf("line %d: %s", result.Errors[0].Line, result.Errors[0].Message)
		}
		total.New = append(total.New, result.New...)
		total.Existing = append(total.Existing, result.Existing...)
		total.Errors = append(total.Errors, result.Errors...)
	}
	return total, nil
}

func (c *call) reportImportErrors(invalid []api.ImportError) error {
	slices.SortFunc(invalid, func(a, b api.ImportError) int { return a.Line - b.Line })
	failure := fmt.Errorf("%s has %s; nothing was imported", c.Flags.Arg(0), output.Plural(len(invalid), "invalid line"))
	if c.JSON {
		return cmp.Or(c.PrintJSON(api.ImportResult{Errors: invalid}), failure)
	}
	for _, e := range invalid {
		fmt.Fprintf(c.Stderr, "line %d: %s\n", e.Line, e.Message)
	}
	return failure
}

func (c *accountImportCall) printImport(result api.ImportResult) error {
	if c.JSON {
		return c.PrintJSON(result)
	}
	verb := "Created"
	if c.dryRun {
		verb = "Would create"
		for _, a := range result.New {
			fmt.Fprintf(c.Stdout, "%s %q, role: %s, quota: %s, groups: %s\n", a.Address, a.Name,
				cmp.Or(a.Role, "none"), cmp.Or(a.Quota, "default"), cmp.Or(strings.Join(a.Groups, ", "), "none"))
		}
	}
	fmt.Fprintf(c.Stdout, "%s %s; %d already existed.\n", verb, output.Plural(len(result.New), "account"), len(result.Existing))
	return nil
}
