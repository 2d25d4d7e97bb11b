package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/internal/format/units"
	"github.com/valise-mail/valise/node/api"
)

type domainSlimmingCall struct {
	call
	request api.DomainSlimmingRequest
	yes     bool
}

var domainSlimmingCommand = cli.Spec[*domainSlimmingCall]{
	Name: "domain slimming", Args: "DOMAIN", Short: "set a domain's server, master login and schedule for slimming",
	Long: `
Shows or changes the settings that "valise mailbox slim" uses for the mailboxes of a
domain. Settings that you do not name are kept. Unlike "valise domain add --imap",
this command does not turn on copies of sent messages.

A master login is an IMAP user who may open every mailbox: a Dovecot master user or
a Cyrus administrator. Its password is read from the terminal or standard input,
tested, and stored encrypted. It is sent only to the server that is named here.

With --every, this node slims each mailbox at that interval, beginning within ten
minutes. It skips mailboxes that were unslimmed. "valise check" reports failures,
and addresses from an administrator that wait for a run by you.

Backups do not contain these settings, so enter them again after a restore.`,
	Examples: `
valise domain slimming --imap imap.example.org:993 --master valise example.org
valise domain slimming --every 7d --older-than 1y example.org
valise domain slimming --every 0 example.org`,
	Flags: func(c *domainSlimmingCall) {
		r := &c.request
		c.DirAndJSONFlags()
		imapFlags(&c.call, &r.IMAP, &r.IMAPTLS)
		c.Flags.StringVar(&r.Master, "master", "", "the user `NAME` of the master login")
		c.Flags.BoolFunc("local-users", "the server's user names are the part before the @",
			cli.Optional(&r.LocalUsers, strconv.ParseBool))
		c.Flags.Func("every", "slim each mailbox once per `DURATION`, at least 1h; 0 turns the schedule off",
			cli.Optional(&r.Every, units.ParseSpan))
		c.Flags.Func("older-than", "the schedule slims messages that arrived more than `DURATION` ago (initially 90d)",
			cli.Optional(&r.OlderThan, parseAge))
		c.Flags.BoolVar(&r.Remove, "remove", false, "delete all these settings, including the master password")
		c.Flags.BoolVar(&c.yes, "yes", false, "turn the schedule on without confirmation")
	},
	Run: func(ctx context.Context, c *domainSlimmingCall) error {
		switch r := c.request; {
		case c.Flags.NArg() != 1:
			return c.UsageError("expected one domain")
		case r.Remove && r != api.DomainSlimmingRequest{Remove: true}:
			return c.UsageError("--remove cannot be combined with settings")
		case r.Every != nil && *r.Every > 0 && *r.Every < time.Hour:
			return c.UsageError("--every must be at least 1h")
		case r.IMAPTLS != "" && r.IMAP == "":
			return c.UsageError("--imap-tls requires --imap")
		}
		c.request.Domain = c.Flags.Arg(0)
		if err := c.prompt(ctx); err != nil {
			return err
		}
		settings, err := c.Client().DomainSlimming(ctx, c.request)
		if err != nil || c.JSON {
			return c.PrintResult(settings, err)
		}
		userNames := "the full address"
		if settings.LocalUsers {
			userNames = "the part before the @"
		}
		_, err = fmt.Fprintf(c.Stdout, "IMAP server:  %s\nTLS:          %s\nMaster login: %s\nUser names:   %s\nSchedule:     %s\nMailboxes:    %d\n",
			orDash(settings.IMAP), orDash(settings.IMAPTLS), orDash(settings.Master), userNames, scheduleText(settings), len(settings.Mailboxes))
		return err
	},
}

// prompt reads the master password, and asks before it turns a schedule on.
func (c *domainSlimmingCall) prompt(ctx context.Context) error {
	r := &c.request
	current, err := c.Client().DomainSlimming(ctx, api.DomainSlimmingRequest{Domain: r.Domain})
	if err != nil {
		return err
	}
	if r.Master != "" {
		r.Password, err = c.ReadSecret(ctx, "", "Password of "+r.Master+": ")
		if err != nil {
			return fmt.Errorf("read the master password: %w", err)
		}
	}
	if r.Every == nil || *r.Every == 0 {
		return nil
	}
	if current.Unprotected {
		fmt.Fprintln(c.Stderr, "Without a second replica or a scheduled backup on another file system with exported keys, "+
			"each run frees only the space of the attachments that an earlier run has stored, and that a backup has.")
	}
	if current.Master == "" && r.Master == "" {
		fmt.Fprintln(c.Stderr, "Warning: without --master, the schedule can slim only mailboxes whose IMAP login is stored.")
	}
	if c.yes {
		return nil
	}
	return c.requireConsent(ctx, fmt.Sprintf("Attachments older than %s in %s will be moved to Valise. Turn the schedule on?",
		formatInterval(*cmp.Or(r.OlderThan, &current.OlderThan)), output.Plural(len(current.Mailboxes), "mailbox", "mailboxes")))
}

func scheduleText(settings api.DomainSlimming) string {
	switch {
	case settings.Every == 0:
		return "off"
	case settings.Suspended != "":
		return "suspended, because " + settings.Suspended + "; set --every again to resume it"
	}
	return fmt.Sprintf("every %s, for messages older than %s", formatInterval(settings.Every), formatInterval(settings.OlderThan))
}

func formatInterval(d time.Duration) string {
	const day = 24 * time.Hour
	if d%day == 0 {
		return output.Plural(int(d/day), "day")
	}
	return formatDuration(d)
}
