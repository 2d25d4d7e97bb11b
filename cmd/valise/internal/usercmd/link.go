package usercmd

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/node/api"
)

var linkCommand = command{
	Name: "link", Args: "FILE", Short: "create a link to one of your files, or post it to a chat",
	Long: `
Creates a link to a file or folder in your drive and prints it. FILE is a path in
a synced folder or mount, a drive path such as drive:plan.pdf, a file ID, or an
existing link to the file.

A link without --to is live if only you can edit its file: it serves the newest
version. With --to, that holds only under Attachments. Any other link to a file is
pinned to the current version, unless you add --newest. A link to a folder serves its
current files, including those that other members add later. It omits shared folders
inside it that have only their own members, the files that outsiders have uploaded
there, and restored files that it has not offered before.

With --to, the link opens only for those people, who verify their address with an
emailed code. Without it, or with --verify-email=false, anyone who has the link can
use it.

With --share-to, the link is posted to a chat channel or room that you or your
organisation have set up. Each call creates a separate link, so revoking one does
not affect the others. "valise sent" lists and revokes your links.

This command uses the account that you logged in to with "valise login". Operators
can create a link for any account with "valise share".`,
	Examples: `
valise link --expires 30d drive:Projects/plan.pdf

# Post a link to the chat named "team"
valise link --share-to team --note "Final draft" drive:Projects/plan.pdf`,
	Flags: func(c *call) {
		c.Flags.StringVar(&c.opt.shareTo, "share-to", "", "post the link to the chat with this `NAME`")
		c.Flags.StringVar(&c.opt.note, "note", "", "`TEXT` to post with the link")
		c.AllowZeroExpiry = true
		c.TermsFlags(&c.opt.terms)
	},
	Run: func(ctx context.Context, c *call) error {
		if c.Flags.NArg() != 1 {
			return c.UsageError("expected one file")
		}
		if c.opt.note != "" && c.opt.shareTo == "" {
			fmt.Fprintln(c.Stderr, "valise: warning: --note is ignored without --share-to")
		}

		file, err := resolveFileArg(ctx, c.Flags.Arg(0))
		if err != nil {
			return err
		}

		request := struct {
			api.Terms
			ShareTo string `json:"share_to,omitempty"`
			Note    string `json:"note,omitempty"`
		}{Terms: c.opt.terms, ShareTo: c.opt.shareTo, Note: c.opt.note}
		var resp api.ShareResponse
		err = callAPI(ctx, http.MethodPost, "files/"+url.PathEscape(file)+"/links", request, &resp)
		if file == c.Flags.Arg(0) && c.opt.shareTo == "" {
			err = cli.HintIfNotFound(err, drivePathHint)
		}
		if err != nil {
			return err
		}

		for _, l := range resp.Links {
			fmt.Fprintln(c.Stdout, strings.TrimSpace(l.Link+"  "+l.To))
		}
		c.warn(resp.Warnings)
		if len(resp.Links) > 0 && resp.Links[0].Internal {
			fmt.Fprintln(c.Stderr, "Only colleagues can open this link, because its folder forbids links for outsiders.")
		}
		if c.opt.shareTo != "" {
			fmt.Fprintf(c.Stderr, "Posted to %s.\n", c.opt.shareTo)
		}
		return nil
	},
}

const drivePathHint = `to name a file in your drive, start the path with "drive:"`

// resolveFileArg converts a drive path or a local path to a file ID. It returns an ID or a link unchanged.
func resolveFileArg(ctx context.Context, arg string) (string, error) {
	if strings.HasPrefix(arg, driveapi.PathPrefix) {
		client, err := cli.DriveClient()
		if err != nil {
			return "", err
		}
		entry, err := client.Find(ctx, arg)
		return entry.ID, err
	}

	_, statErr := os.Lstat(arg)
	existsLocally := statErr == nil
	mayBeID := !strings.ContainsAny(arg, "./")
	if mayBeID && !existsLocally {
		return arg, nil
	}

	if foldersync.FindRoot(arg) != "" { // inside a synced folder
		if !existsLocally {
			return "", fmt.Errorf("%s does not exist in this synced folder", arg)
		}
		return foldersync.Locate(ctx, arg)
	}

	isLink := strings.Contains(arg, "://")
	if mayBeID || isLink {
		return arg, nil
	}
	return "", errhint.Add(fmt.Errorf("%s is not in a synced folder or a mounted drive", arg), drivePathHint)
}

// callAPI sends a request to the HTTP API as the logged-in user.
func callAPI(ctx context.Context, method, path string, body, response any) error {
	client, err := cli.DriveClient()
	if err != nil {
		return err
	}
	return client.Call(ctx, driveapi.Request{Method: method, Path: path}, body, response)
}
