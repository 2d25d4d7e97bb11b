package usercmd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/api/apitext"
)

var accessCommand = command{
	Name: "access", Args: "PATH", PathArgs: 1, Short: "show who has access to a file or folder",
	Long: `
Lists everyone who can read a file or folder or upload to it, and through what:
its owner or members, its links and file requests, the mail that it was sent with,
and links to the folders above it. Links that no longer work are not listed. You
see the recipients of your own links only.

For a folder, it also reports what a link to it omits. The files inside may have
further links and members; "valise ls -r" marks those that outsiders can reach.`,
	Examples: `
valise access Projects/plan.pdf`,
	Flags: (*call).JSONFlag,
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() != 1 {
			return c.UsageError("expected one file or folder")
		}
		client, err := cli.DriveClient()
		if err != nil {
			return err
		}
		access, err := client.Access(ctx, c.Flags.Arg(0))
		if driveapi.Status(err) == http.StatusNotFound {
			if _, err := client.Find(ctx, c.Flags.Arg(0)); err != nil {
				return err
			}
			return errhint.Add(errors.New("this server cannot list who has access"), "ask its operator to upgrade it")
		}
		if err != nil || c.JSON {
			return c.PrintResult(access, err)
		}
		return c.printAccess(access)
	},
}

func (c *call) printAccess(access api.Access) error {
	through := map[string]string{
		api.ThroughOwner:  "owner",
		api.ThroughFolder: "member of the shared folder",
		api.ThroughFile:   "shared directly",
	}
	t := c.Table("WHO", "PERMISSION", "THROUGH")
	for _, m := range access.Members {
		who := apitext.AccessMember(m)
		if m.Pending {
			who += " (no account yet)"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\n", who, m.Permission, through[m.Through])
	}
	for _, l := range access.Links {
		holders, permission := "anyone with the link", "read"
		if l.Verification {
			holders = "verified recipients"
		}
		if l.Internal {
			holders = "colleagues with the link"
		}
		if l.Kind == api.KindRequest {
			permission = "upload"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\n", holders, permission, strings.Join(linkDetails(l), ", "))
	}
	for _, l := range access.Resumable {
		fmt.Fprintf(t, "recent downloaders\tread\t%s, used up, but downloads can resume for 24 hours, ID %s\n",
			apitext.AccessLink(l, len(l.To)), l.Link)
	}
	if err := t.Flush(); err != nil {
		return err
	}

	note := func(text string) { fmt.Fprintf(c.Stdout, "Note: %s.\n", text) }
	if access.More > 0 {
		note(output.Plural(access.More, "older link is", "older links are") + " not listed")
	}
	for _, sentence := range apitext.Omissions(access.Omitted) {
		note(sentence)
	}
	if access.Closed {
		note(`a restore has closed this, so some of these users cannot open it until a manager runs "valise reopen"`)
	}
	if access.Partial {
		note("a colleague shared this file with you, so its links and the members of its folder are not listed")
	}
	if access.Incomplete {
		note(apitext.AccessIncomplete)
	}
	return nil
}

func linkDetails(l api.AccessLink) []string {
	details := []string{apitext.AccessLink(l, len(l.To))}
	add := func(applies bool, text string) {
		if applies {
			details = append(details, text)
		}
	}
	add(l.Pinned, "without later changes")
	add(!l.Pinned && l.Kind != api.KindRequest, "follows changes")
	add(l.OlderVersion > 0, fmt.Sprintf("still serves version %d", l.OlderVersion))
	add(l.Title != "" && l.Title != path.Base(l.Path), fmt.Sprintf("titled %q", l.Title))
	add(l.Password, "password")
	add(l.Downloads > 0, "limited to "+output.Plural(int(l.Downloads), "download"))
	add(!l.Expires.IsZero(), "expires "+l.Expires.Local().Format("2006-01-02 15:04 MST"))
	add(len(l.Partners) > 0, "through "+strings.Join(l.Partners, " and "))
	return append(details, "ID "+l.Link)
}

// describeMark returns the mark of an entry in a list, or "".
func describeMark(o api.Outsiders) string {
	var marks []string
	if o.Read {
		marks = append(marks, "readable by link")
	}
	if o.ColleaguesOnly {
		marks = append(marks, "link for colleagues")
	}
	if o.Upload {
		marks = append(marks, "file request")
	}
	if o.Omitted != "" {
		marks = append(marks, "omitted from folder links")
	}
	return strings.Join(marks, ", ")
}
