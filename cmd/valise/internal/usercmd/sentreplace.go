package usercmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/node/api"
)

// replaceAttachment implements "valise sent --replace".
func (c *call) replaceAttachment(ctx context.Context) error {
	if c.Flags.NArg() != 1 || c.opt.revokeID != "" || c.opt.asSent {
		return c.UsageError("--replace requires the right file, and cannot be combined with --revoke or --as-sent")
	}
	client, err := cli.DriveClient()
	if err != nil {
		return err
	}
	link := "links/" + url.PathEscape(c.opt.replaceID)
	// A mistyped ID must not cost an upload.
	if err := client.Call(ctx, driveapi.Request{Method: http.MethodGet, Path: link}, nil, &api.LinkDetails{}); err != nil {
		return cli.HintIfNotFound(err, `"valise sent" lists your links with their IDs`)
	}
	ids, names, err := c.filesToSend(ctx, client)
	if err != nil {
		return fmt.Errorf("the recipients can still open the wrong file: %w", err)
	}
	if len(ids) != 1 {
		return c.UsageError("the pattern must match exactly one file")
	}

	request := api.Replacement{File: c.opt.revokeFile, With: ids[0], Name: names[ids[0]]}
	var result api.ReplacementResult
	err = client.Call(ctx, driveapi.Request{Method: http.MethodPost, Path: link + "/replace"}, request, &result)
	if err != nil || c.JSON {
		return c.PrintResult(result, err)
	}
	printReplacement(c.Stdout, result)
	return nil
}

func printReplacement(w io.Writer, r api.ReplacementResult) {
	fmt.Fprintf(w, "Replaced %s with %s. The link in the message now opens the new file.\n", r.OldName, r.Name)
	if len(r.Uses) == 0 {
		fmt.Fprintln(w, "No view or download of the wrong file was recorded.")
	}
	for _, use := range r.Uses {
		who := cmp.Or(use.Visitor, "someone with the link")
		switch {
		case !use.AttachedAt.IsZero():
			fmt.Fprintf(w, "The wrong file was sent to %s as an attachment.\n", who)
		case use.Downloaded > 0:
			fmt.Fprintf(w, "The wrong file was downloaded by %s.\n", who)
		case use.Fetched > 0:
			fmt.Fprintf(w, "The wrong file was downloaded by %s, or by a link scanner.\n", who)
		case use.Opened > 0:
			fmt.Fprintf(w, "A download of the wrong file was started by %s.\n", who)
		default:
			fmt.Fprintf(w, "The wrong file was viewed by %s.\n", who)
		}
	}
	for _, link := range r.Reshared {
		outcome := "now serves only its other files"
		if link.Ended {
			outcome = "was revoked"
		}
		fmt.Fprintf(w, "The link that was passed on to %s %s.\n", strings.Join(link.To, ", "), outcome)
	}
	fmt.Fprintf(w, "The delivered message still shows the name %s.\n", r.OldName)
	if len(r.Unconfirmed) > 0 {
		fmt.Fprintf(w, "These nodes may serve the wrong file until they catch up, and may not have reported its downloads: %s.\n",
			strings.Join(r.Unconfirmed, ", "))
	}
}
