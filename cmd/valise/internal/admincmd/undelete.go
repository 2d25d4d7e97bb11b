package admincmd

import (
	"context"
	"fmt"
	"time"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/node/api"
)

type undeleteCall struct {
	call
	since, until string
	dryRun       bool
}

var undeleteCommand = cli.Spec[*undeleteCall]{
	Name: "account undelete", Args: "ADDRESS", Short: "restore what a user has deleted in a period",
	Long: `
Restores the files and folders that a user has moved to any trash in a period, to
where they were. Their own links are closed until the owner, or the colleague who has
received their files, reopens them. A link to a folder around them keeps working, and
gets only those that it has offered before. An item stays in the trash if its folder
does, or has members who could not open it. The people concerned get an email.`,
	Examples: `
valise account undelete --since 2h ann@example.org
valise account undelete --dry-run --since 2027-01-04 --until 1h ann@example.org`,
	Flags: func(c *undeleteCall) {
		c.Flags.StringVar(&c.since, "since", "", "the start of the period: a `TIME` such as 2027-01-04, or a duration before now (required)")
		c.Flags.StringVar(&c.until, "until", "", "the end of the period, as a `TIME` (default: now)")
		c.Flags.BoolVar(&c.dryRun, "dry-run", false, "only count the items")
		c.DirAndJSONFlags()
	},
	Run: func(ctx context.Context, c *undeleteCall) (err error) {
		if c.Flags.NArg() != 1 || c.since == "" {
			return c.UsageError("expected --since and one address")
		}
		r := api.UndeleteRequest{Account: c.Flags.Arg(0), DryRun: c.dryRun}
		r.Since, err = cli.ParseTime("--since", c.since, time.Now())
		if err == nil {
			r.Until, err = cli.ParseTime("--until", c.until, time.Now())
		}
		if err != nil {
			return c.UsageError("%v", err)
		}
		result, err := c.Client().Undelete(ctx, r)
		if err != nil || c.JSON {
			return c.PrintResult(result, err)
		}
		items := errhint.Plural(result.Restored, "item", "items")
		if c.dryRun {
			fmt.Fprintf(c.Stdout, "Would restore %s.\n", items)
		} else {
			fmt.Fprintf(c.Stdout, "Restored %s, and closed %s.\n", items, errhint.Plural(result.ClosedLinks, "link", "links"))
		}
		if result.Left > 0 {
			fmt.Fprintf(c.Stdout, "Left in the trash, because their folders are there too, or have other members now: %d\n", result.Left)
		}
		return nil
	},
}
