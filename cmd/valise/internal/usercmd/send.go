package usercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/progress"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/format/shelltext"
	"github.com/valise-mail/valise/node/api"
)

var sendCommand = command{
	Name: "send", Args: "[FILE...]", Short: "send files by email as links",
	Long: `
Sends an email from one of your mailboxes with a link to each FILE. A path that
starts with "drive:" is in your drive. Any other path is a local file, which is
first uploaded to your Attachments folder. Folders can only be sent from the drive.

The body of the message comes from --text or from standard input. The message is
delivered in the same way as one from your mail client. If the server does not
store your mailbox's password, the command prompts for it.`,
	Examples: `
valise send --to anna@example.net --subject Plans drive:Projects/plan.pdf

# Send a local file with a link that expires and requires email verification
valise send --to anna@example.net --subject Contract --text "Please sign." \
    --expires 7d --verify-email contract.pdf`,
	Flags: func(c *call) {
		c.TermsFlags(&c.opt.terms)
		c.Flags.StringVar(&c.opt.message.From, "from", "",
			"the sender `ADDRESS`, if you have several mailboxes (default: the first)")
		c.Flags.StringVar(&c.opt.message.Subject, "subject", "", "the `SUBJECT` of the message")
		c.Flags.StringVar(&c.opt.message.Text, "text", "",
			"the `TEXT` of the message (default: read from standard input)")
		c.Flags.Func("cc", "Cc `ADDRESSES`, separated by commas", cli.ListFlag(&c.opt.message.Cc))
		c.Flags.Func("bcc", "Bcc `ADDRESSES`, separated by commas", cli.ListFlag(&c.opt.message.Bcc))
		c.JSONFlag()
	},
	Run: func(ctx context.Context, c *call) error {
		// The terms are the options for the links. They include --to, which here names the message's recipients
		// instead.
		msg := c.opt.message
		msg.To = c.opt.terms.To
		msg.Terms = c.opt.terms
		msg.Terms.To = nil
		if len(msg.To)+len(msg.Cc)+len(msg.Bcc) == 0 {
			return c.UsageError("at least one recipient is required; use --to")
		}

		client, err := cli.DriveClient()
		if err != nil {
			return err
		}
		msg.Password, err = c.mailboxPassword(ctx, client, msg.From)
		if err != nil {
			return err
		}

		if msg.Text == "" {
			msg.Text, err = c.readMessageText()
			if err != nil {
				return err
			}
		}

		msg.Files, msg.Names, err = c.filesToSend(ctx, client)
		if err != nil {
			return err
		}
		var sent api.SendResult
		if err := client.Call(ctx, driveapi.Request{Method: http.MethodPost, Path: "letters"}, msg, &sent); err != nil {
			return err
		}

		if c.JSON {
			err = c.PrintJSON(sent)
		}
		for _, r := range sent.Refused {
			fmt.Fprintf(c.Stderr, "Not delivered to %s: %s\n", r.Address, r.Why)
			err = errors.New("the message was sent only to the other recipients")
		}
		return err
	},
}

const maxTextSize = 900 << 10 // bytes

// readMessageText reads the body of a message from standard input.
func (c *call) readMessageText() (string, error) {
	if c.StdinIsTerminal() {
		fmt.Fprintln(c.Stderr, "Type the message, and finish with Ctrl-D on an empty line:")
	}
	text, err := io.ReadAll(io.LimitReader(c.Stdin, maxTextSize+1))
	if len(text) > maxTextSize {
		return "", fmt.Errorf("the message text exceeds %d KiB; send it as a file instead", maxTextSize>>10)
	}
	return string(text), err
}

// mailboxPassword prompts for the sender's mailbox password if the server needs one and does not store it.
func (c *call) mailboxPassword(ctx context.Context, client *driveapi.Client, from string) (string, error) {
	var resp api.Senders
	if err := client.Call(ctx, driveapi.Request{Method: http.MethodGet, Path: "letters/senders"}, nil, &resp); err != nil {
		return "", err
	}
	for _, s := range resp.Senders {
		if from != "" && !strings.EqualFold(from, s.Address) {
			continue
		}
		// Password reports whether the user has to supply the password.
		if !s.Password {
			return "", nil
		}
		if !c.StdinIsTerminal() {
			return "", &errhint.Error{
				Err: fmt.Errorf("the password for %s is required, but standard input is not a terminal", s.Address),
				Hint: "run the command in a terminal, " +
					`or ask an operator to store the password with "valise mailbox add"`,
			}
		}
		return c.ReadSecret(ctx, "", "Password for "+s.Address+": ")
	}
	return "", nil // unknown sender; the server will report the error
}

// filesToSend returns the IDs of the files named on the command line. It uploads local files first. names has
// the names of those that were stored under another one.
func (c *call) filesToSend(ctx context.Context, client *driveapi.Client) (ids []string, names map[string]string, err error) {
	var drivePaths, localPaths []string
	for _, arg := range c.Flags.Args() {
		if strings.HasPrefix(arg, driveapi.PathPrefix) {
			drivePaths = append(drivePaths, arg)
			continue
		}

		info, err := os.Stat(arg)
		if err != nil {
			return nil, nil, err
		}
		if info.IsDir() {
			return nil, nil, &errhint.Error{
				Err:  fmt.Errorf("%s is a folder", arg),
				Hint: fmt.Sprintf(`upload it with "valise cp -r %s drive:", and then send it from the drive`, shelltext.Argument(arg)),
			}
		}
		localPaths = append(localPaths, arg)
	}

	found, err := client.Match(ctx, drivePaths...)
	if err != nil {
		return nil, nil, err
	}
	var folderLinks []api.AccessAction
	for _, e := range found {
		ids = append(ids, e.ID)
		if e.Folder {
			folderLinks = append(folderLinks, api.AccessAction{ID: e.ID, Link: true})
		}
	}
	c.warn(c.sideEffects(ctx, client, folderLinks...))
	if len(localPaths) == 0 {
		return ids, nil, nil
	}

	uploaded, err := c.uploadAttachments(ctx, client, localPaths)
	if err != nil {
		return nil, nil, err
	}
	names = map[string]string{}
	for i, e := range uploaded {
		ids = append(ids, e.ID)
		if name := filepath.Base(localPaths[i]); name != e.Name {
			names[e.ID] = name
		}
	}
	return ids, names, nil
}

// uploadAttachments uploads local files to the Attachments folder, and returns their entries in the same order.
func (c *call) uploadAttachments(
	ctx context.Context, client *driveapi.Client, localPaths []string,
) ([]api.DriveEntry, error) {
	bar := progress.New(c.Stderr.Writer, 0)
	copier := &driveapi.Copier{
		Client: withStallTimeout(client, localPaths),
		// Never replace an earlier attachment that has the same name.
		KeepBoth: true,
		Progress: bar,
		AddTotal: func(bytes int64) { bar.Total += bytes },
		OnError: func(name string, err error) {
			bar.End()
			fmt.Fprintf(c.Stderr, "%s: %v\n", name, err)
		},
	}
	err := copier.Upload(ctx, localPaths, driveapi.PathPrefix+"Attachments")
	stored, failed := copier.Wait()
	bar.End()
	if err == nil && failed > 0 {
		err = errors.New("some files could not be uploaded, so nothing was sent")
	}
	return stored, err
}
