package usercmd

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
)

var sentCommand = command{
	Name: "sent", Args: "[ADDRESS | FILE]", Short: "list the links that you have sent, or revoke or correct one",
	Long: `
Lists your messages and links, newest first. Each entry shows the time, the
recipients, and the link's ID and state, followed by its files under the names that
the recipients see. The state "open" means that the link works.

With ADDRESS, only links sent to that address are listed. To find those files in
your drive, use "valise search --with ADDRESS".

With --replace, the message gets FILE in place of a wrong attachment, which its
recipients can then no longer open. FILE is a local file or a drive: path. The link
in the delivered message keeps working.

With --update, the message's links serve the current version of their files. With
--newest too, they follow later changes, and with --pinned they no longer do.
--version chooses an earlier version instead. If that is older than the one that was
sent, the link no longer offers the one that was sent.

For a folder, --update includes the restored files that its link lacks. If the link
was closed because the folder moved to other editors, it only confirms that.

Operators can list and revoke the links of any account with "valise links" and
"valise revoke".`,
	Examples: `
valise sent anna@example.net

# Revoke a link, using its ID from the list
valise sent --revoke LINK-ID

# Withdraw one file from that message
valise sent --revoke LINK-ID --file salaries.xlsx

# Give that message the right file instead
valise sent --replace LINK-ID --file salaries.xlsx prices.xlsx

# Give its recipients the version that you have saved since
valise sent --update LINK-ID`,
	Flags: func(c *call) {
		c.JSONFlag()
		c.Flags.BoolVar(&c.opt.details, "details", false, "also show each link's expiry, protection, views and downloads")
		c.Flags.IntVar(&c.opt.limit, "limit", 100, "maximum `NUMBER` of entries (default: 100)")
		c.Flags.StringVar(&c.opt.revokeID, "revoke", "", "revoke the link with this `ID` for all its recipients")
		c.Flags.StringVar(&c.opt.revokeFile, "file", "",
			"the `NAME` or ID of the one file to withdraw, replace or update, in all links of the message")
		c.Flags.StringVar(&c.opt.replaceID, "replace", "", "replace a wrong attachment in the message that has the link with this `ID`")
		c.Flags.StringVar(&c.opt.updateID, "update", "", "give the newest versions to the message that has the link with this `ID`")
		c.Flags.BoolVar(&c.opt.served.Live, "newest", false, "with --update, keep the recipients up to date from now on")
		c.Flags.BoolVar(&c.opt.served.Pinned, "pinned", false, "with --update, keep the current version from now on")
		c.Flags.IntVar(&c.opt.served.Number, "version", 0, "with --update, keep the version with this `NUMBER` from now on")
		c.Flags.BoolVar(&c.opt.asSent, "as-sent", false, "with --file, withdraw only the version that was sent")
	},
	Run: func(ctx context.Context, c *call) error {
		if c.opt.replaceID != "" {
			return c.replaceAttachment(ctx)
		}
		if c.opt.updateID != "" || c.opt.served != (driveapi.LinkVersion{}) {
			return c.updateMessage(ctx)
		}
		revokeWithAddress := c.opt.revokeID != "" && c.Flags.NArg() > 0
		if c.Flags.NArg() > 1 || c.opt.limit < 1 || revokeWithAddress {
			return c.UsageError("expected at most one address and a --limit above 0, or --revoke without an address")
		}
		if c.opt.revokeFile != "" && c.opt.revokeID == "" || c.opt.asSent && c.opt.revokeFile == "" {
			return c.UsageError("--file requires --revoke, --replace or --update, and --as-sent requires --file")
		}
		client, err := cli.DriveClient()
		if err != nil {
			return err
		}
		if c.opt.revokeID != "" {
			return cli.HintIfNotFound(c.revokeLink(ctx, client, "links"),
				`for a colleague's link in a folder that you manage, run "valise folder links --revoke ID FOLDER"`)
		}

		links, err := client.Sent(ctx, strings.TrimSpace(c.Flags.Arg(0)), c.opt.limit)
		if err != nil || c.JSON {
			return c.PrintResult(links, err)
		}
		if len(links) == 0 {
			c.Noticef("No links were found.")
			return nil
		}

		for _, l := range links {
			if c.opt.details {
				c.PrintLink(l)
				continue
			}
			fmt.Fprintf(c.Stdout, "%s  %s  %s  %s\n", l.Created.Local().Format("2006-01-02 15:04"),
				cmp.Or(strings.Join(l.To, ", "), "anyone with the link"), l.Link, output.LinkState(l))
			for _, f := range l.Files {
				switch {
				case f.ReplacedBy != "":
					f.Name += " (replaced)"
				case f.Revoked:
					f.Name += " (withdrawn)"
				case f.Unavailable != "" && l.State == "open":
					f.Name += " (unavailable)"
				case len(f.Blocked) > 0:
					f.Name += " (blocked)"
				case f.Withdrawn:
					f.Name += " (sent version withdrawn)"
				case f.Cause != "":
					f.Name += " (pinned)"
				}
				fmt.Fprintf(c.Stdout, "    %s\n", f.Name)
			}
		}
		return nil
	},
}

// updateMessage implements --update.
func (c *call) updateMessage(ctx context.Context) error {
	if c.opt.updateID == "" || c.opt.revokeID != "" || c.Flags.NArg() > 0 {
		return c.UsageError("expected --update with the ID of a link, and no address")
	}
	client, err := cli.DriveClient()
	if err != nil {
		return err
	}
	var link api.LinkDetails
	if err := client.Call(ctx, driveapi.Request{Method: http.MethodGet, Path: "links/" + url.PathEscape(c.opt.updateID)}, nil, &link); err != nil {
		return err
	}
	files := slices.DeleteFunc(link.Files, func(f api.LinkFile) bool {
		return f.Revoked || c.opt.revokeFile != "" && c.opt.revokeFile != f.Name && c.opt.revokeFile != f.File
	})
	if len(files) == 0 {
		return errhint.Add(errkind.Errorf(errkind.NotFound, "the message has no such file"), `"valise sent" lists its files`)
	}
	if c.opt.served.Number != 0 && len(files) > 1 {
		return c.UsageError("the message has several files, so --version requires --file")
	}
	var updated []api.PutDone
	for _, f := range files {
		if f.Folder && c.opt.served.Pinned && len(files) > 1 { // it always shows its current files
			continue
		}
		done, err := client.UpdateMessage(ctx, f.File, link.Link, "", c.opt.served)
		if err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
		if updated = append(updated, done); !c.JSON {
			content := "The current content"
			if c.opt.served.Number != 0 {
				content = fmt.Sprint("Version ", done.Version)
			}
			fmt.Fprintf(c.Stdout, "%s of %s now reaches %s.\n", content, f.Name, cmp.Or(strings.Join(link.To, ", "), "the recipients"))
		}
	}
	if c.JSON {
		return c.PrintJSON(updated)
	}
	return nil
}

// revokeLink revokes the link given by --revoke. collection is the API path that lists the link.
func (c *call) revokeLink(ctx context.Context, client *driveapi.Client, collection string) error {
	query := url.Values{}
	if c.opt.revokeFile != "" {
		query.Set("file", c.opt.revokeFile)
	}
	if c.opt.asSent {
		query.Set("as_sent", "1")
	}
	var revoked api.RevokeResponse
	err := client.Call(ctx, driveapi.Request{
		Method: http.MethodDelete,
		Path:   collection + "/" + url.PathEscape(c.opt.revokeID),
		Query:  query,
	}, nil, &revoked)
	if err != nil || c.JSON {
		return c.PrintResult(revoked, err)
	}
	if c.opt.revokeFile != "" {
		output.Withdrawn(c.Stdout, c.opt.asSent, revoked)
	} else {
		fmt.Fprintf(c.Stdout, "Revoked the link to %s.\n", strings.Join(revoked.Files, ", "))
	}
	if unreachable := revoked.Unconfirmed; len(unreachable) > 0 {
		fmt.Fprintf(c.Stdout, "It may keep working on these nodes until they catch up: %s.\n",
			strings.Join(unreachable, ", "))
	}
	return nil
}
