package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/format/units"
	"github.com/valise-mail/valise/node/api"
)

type slimCall struct {
	call
	node                          *api.Admin
	request                       api.SlimRequest
	passwordFile                  string
	yes, copyOnly, status, cancel bool
}

var mailboxSlimCommand = cli.Spec[*slimCall]{
	Name: "mailbox slim", Args: "ADDRESS|DOMAIN", Short: "replace the attachments of old messages with links",
	Long: `
Frees space in a mailbox, or in all mailboxes of a domain. Over IMAP, it moves the
attachments of old messages to the owner's drive, and replaces them with links that
only the owner can open. It shows what it would free, and asks first.
"valise mailbox unslim" puts the attachments back.

An attachment is removed only once Valise has two copies of it: a second replica,
or a backup on another file system whose keys were exported. A single node without
scheduled backups only stores the attachments at first. Back up, and repeat the
command to remove them.

Mail clients download the messages again and cannot search their attachments, and
DKIM signatures no longer verify.
Drafts, signed or encrypted messages, invoices and accounts under a legal hold are
left alone.

The server and login are those of "valise mailbox add --imap" or "valise domain
slimming". If no password is stored, the command asks for one, and does not store it.

The node does the work. Ctrl-C stops it safely, and repeating the command continues
it. The exit code is 1 if a mailbox was not completed.`,
	Examples: `
valise mailbox slim --dry-run ann@example.org
valise mailbox slim --older-than 1y --folder INBOX --folder Sent ann@example.org
valise mailbox slim --yes example.org`,
	Flags: func(c *slimCall) {
		c.commonFlags(api.ModeSlim)
		c.request.OlderThan = api.DefaultSlimAge
		c.Flags.Func("older-than", "only messages that arrived more than `DURATION` ago, or 0 for all (default: 90d)",
			func(text string) (err error) {
				c.request.OlderThan, err = parseAge(text)
				return err
			})
		c.Flags.BoolVar(&c.copyOnly, "copy-only", false,
			"add the attachments to the drive, and change no message; the only mode for Gmail and Exchange")
	},
	Run: runSlim,
}

var mailboxUnslimCommand = cli.Spec[*slimCall]{
	Name: "mailbox unslim", Args: "ADDRESS|DOMAIN", Short: "put the attachments back into a mailbox's messages",
	Long: `
Restores the messages that "valise mailbox slim" changed, byte for byte, in their
current folders and with their current flags. It covers every folder that the user
can write to. It also restores the owner's messages that the incoming filter or the
Sent copy changed, and mail from colleagues whose files the owner may still download.
The address may since have been removed from its account, or given to a successor.
It shows how much space that needs, and asks first. The files stay in the drive.

Schedules and domain runs then skip the mailbox, until it is slimmed by its address.

The command lists the messages that it could not restore. The exit code is then 1.`,
	Examples: `
valise mailbox unslim ann@example.org`,
	Flags: func(c *slimCall) { c.commonFlags(api.ModeUnslim) },
	Run:   runSlim,
}

// parseAge rejects short ages, because "6m" is six minutes, and would select almost all mail.
func parseAge(text string) (time.Duration, error) {
	age, err := units.ParseSpan(text)
	if err == nil && age > 0 && age < 24*time.Hour {
		return 0, fmt.Errorf("%s is less than a day; use days, such as 180d, or 0 for all messages", formatDuration(age))
	}
	return age, err
}

func (c *slimCall) commonFlags(mode api.SlimMode) {
	c.request.Mode = mode
	c.DirAndJSONFlags()
	c.Flags.BoolVar(&c.request.DryRun, "dry-run", false, "only show what would change")
	c.Flags.BoolVar(&c.yes, "yes", false, "start without a preview or confirmation")
	c.Flags.Func("folder", "only this IMAP `FOLDER`, without its subfolders; can be repeated", func(name string) error {
		c.request.Folders = append(c.request.Folders, name)
		return nil
	})
	imapFlags(&c.call, &c.request.IMAP, &c.request.IMAPTLS)
	c.Flags.StringVar(&c.request.User, "user", "", "the user `NAME` on the IMAP server (default: the stored one, or the address)")
	c.Flags.StringVar(&c.passwordFile, "password-file", "",
		"read the IMAP password from `FILE`, or - to enter it, instead of using a stored one")
	c.Flags.BoolVar(&c.status, "status", false, "only show the current or latest run, wherever it was started")
	c.Flags.BoolVar(&c.cancel, "cancel", false, "only stop the current run, wherever it was started")
}

func imapFlags(c *call, addr, tls *string) {
	c.Flags.StringVar(addr, "imap", "", "the `HOST:PORT` of the IMAP server (default: the stored one)")
	c.Flags.StringVar(tls, "imap-tls", "", "with --imap, the TLS `MODE`: implicit (default), starttls or none")
}

func (c *slimCall) checkUsage() error {
	switch r := c.request; {
	case c.Flags.NArg() != 1:
		return c.UsageError("expected one address or domain")
	case r.IMAPTLS != "" && r.IMAP == "":
		return c.UsageError("--imap-tls requires --imap")
	case r.Bulk && (r.User != "" || c.passwordFile != ""):
		return c.UsageError("--user and --password-file apply to one mailbox, not to a domain")
	case c.cancel && (c.status || r.DryRun):
		return c.UsageError("--cancel cannot be combined with --status or --dry-run")
	case c.JSON && !c.yes && !r.DryRun && !c.status && !c.cancel:
		return c.UsageError("--json requires --yes, --dry-run, --status or --cancel")
	}
	return nil
}

func runSlim(ctx context.Context, c *slimCall) error {
	c.node = c.Client()
	c.request.Bulk = !strings.Contains(c.Flags.Arg(0), "@")
	if c.copyOnly {
		c.request.Mode = api.ModeCopyOnly
	}
	if err := c.checkUsage(); err != nil {
		return err
	}
	addresses, err := c.prepare(ctx, c.Flags.Arg(0))
	if err != nil {
		return err
	}
	if c.status || c.cancel {
		return c.report(c.forEach(ctx, addresses, c.inspect))
	}

	asks := !c.yes && !c.request.DryRun
	if asks {
		if hasWork, err := c.preview(ctx, addresses); !hasWork {
			return err
		}
		if err := c.requireConsent(ctx, slimWording[c.request.Mode].question); err != nil {
			return err
		}
	}
	results := c.forEach(ctx, addresses, c.perform)
	if c.request.Mode == api.ModeUnslim && !c.request.DryRun {
		c.revisit(ctx, results)
	}
	return c.report(results)
}

func (c *call) requireConsent(ctx context.Context, question string) error {
	confirmed, err := c.Confirm(ctx, question)
	if err == nil && !confirmed {
		return errhint.Add(errors.New("not confirmed; nothing was changed"), "answer y, or pass --yes")
	}
	return err
}

// prepare resolves the argument to mailboxes, and reads a password if one is needed.
func (c *slimCall) prepare(ctx context.Context, target string) (addresses []string, err error) {
	if c.request.Bulk {
		domain, err := c.node.DomainSlimming(ctx, api.DomainSlimmingRequest{Domain: target})
		if c.request.Mode == api.ModeUnslim {
			domain.Mailboxes = append(domain.Mailboxes, domain.Former...)
		}
		return domain.Mailboxes, err
	}
	status, err := c.statusOf(ctx, target)
	if err != nil {
		return nil, err
	}
	if !c.status && !c.cancel && (status.Obstacle == api.SlimNeedsPassword || c.passwordFile != "") {
		login := cmp.Or(c.request.User, status.Address) + " on " + status.Server
		c.request.Password, err = c.ReadSecret(ctx, c.passwordFile, "Password of "+login+" (not stored): ")
		if err == nil && c.request.Password == "" {
			err = errors.New("it is empty")
		}
		if err != nil {
			return nil, fmt.Errorf("read the password of %s: %w", login, err)
		}
	}
	return []string{status.Address}, nil
}

// preview shows a dry run, and reports whether a real one has anything to do.
func (c *slimCall) preview(ctx context.Context, addresses []string) (hasWork bool, err error) {
	dry := *c
	dry.request.DryRun = true
	results := dry.forEach(ctx, addresses, dry.perform)
	hasWork = ctx.Err() == nil && slices.ContainsFunc(results, func(r slimResult) bool {
		needsRun := r.Pending || r.Unapproved || c.request.Mode == api.ModeUnslim
		return r.err == nil && r.Run != nil && (r.Run.Changed+r.Run.Skipped[api.SlimSkipOneCopy] > 0 || needsRun)
	})
	return hasWork, dry.report(results)
}

// slimmedWarning describes the slimmed mail that depends on an address staying with its account, or returns "".
func (c *call) slimmedWarning(ctx context.Context, address string) string {
	status, err := c.Client().SlimStatus(ctx, api.SlimRequest{Address: address, Count: true})
	if err != nil || status.Slimmed == 0 {
		return "" // the address may be free, and the command itself reports any other error
	}
	return fmt.Sprintf("Warning: %s has %s, whose links open only while the address belongs to the same account. "+
		"\"valise mailbox unslim %[1]s\" puts the attachments back, until that account is deleted.\n",
		status.Address, errhint.Plural(status.Slimmed, "slimmed message", "slimmed messages"))
}
