package sitecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/valise-mail/valise/cmd/valise/internal/output"
	"github.com/valise-mail/valise/internal/format/units"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/mail/mailtrace"
)

// decisionAction marks an event that comes from a decision log instead of the audit log. Its About field holds the
// description, which is not exported to a collector.
const decisionAction = "mail.decided"

// eventsOf returns all steps of a trace as events.
func eventsOf(trace mailtrace.Trace) (events []api.AuditEvent) {
	for _, step := range trace.Steps {
		if d := step.Decision; d != nil {
			step.Action = decisionAction
			step.Outcome = d.Reason
			step.About = describeDecision(*d)
		}
		events = append(events, step.AuditEvent)
	}
	return events
}

// describeDecision returns a summary, followed by a line for each attachment.
func describeDecision(d api.MailDecision) string {
	if d.Deferred {
		return "deferred the message with a temporary error (" + d.Reason + "): " + mailreport.Cause(d.Reason).Sentence()
	}
	summary := "left the message unchanged " + describeReason(d, d.Reason)
	if d.Linked > 0 {
		summary = "linked " + output.Plural(d.Linked, "attachment")
	}
	linked, attached := "was linked", "stayed attached"
	if d.Observed {
		summary = "changed nothing in observe mode; otherwise it would have " + summary
		linked, attached = "would be linked", "would stay attached"
	}

	lines := []string{summary}
	if d.Observed && d.ModeRule == "" {
		lines = append(lines, "The sender is outside the pilot: no rule exempts this message from observe mode. "+
			"For incoming mail, the recipient counts.")
	}
	if d.Rule != "" {
		lines = append(lines, "Rule: "+d.Rule)
	}
	if d.ModeRule != "" {
		lines = append(lines, "Mode set by rule: "+d.ModeRule)
	}
	for i, part := range d.Parts {
		action := attached
		if part.Linked {
			action = linked
		}
		lines = append(lines, fmt.Sprintf("Attachment %d (%s, %s) %s %s", i+1,
			cmp.Or(part.MediaType, "invalid type"), units.FormatBinary(part.Size), action, describeReason(d, part.Reason)))
	}
	if d.MoreParts > 0 {
		lines = append(lines, "Not recorded: "+output.Plural(d.MoreParts, "more attachment")+".")
	}
	if d.Unconfirmed {
		lines = append(lines, "The mail server did not confirm or reject the message.")
	}
	return strings.Join(lines, "\n    ")
}

func describeReason(d api.MailDecision, reason string) string {
	return "(" + reason + "): " + mailreport.Reason(reason).Explain(d.Rule, d.RuleLinksAll)
}

// findMessages prints the decisions about the messages that the flags select.
func (c *call) findMessages(ctx context.Context) error {
	if c.Flags.NArg() > 0 || c.opt.collector != "" {
		return c.UsageError("--from, --to and --day cannot be combined with a Message-ID or --otlp")
	}
	found, err := c.opt.trace.Run(ctx, c.Client(), time.Local)
	for _, m := range found.Missing {
		fmt.Fprintln(c.Stderr, "Missing:", m)
	}
	if len(found.Decisions) == 0 {
		return cmp.Or(err, errors.New("no message matches; each node keeps 30 days, without rejected messages and those from before a restore"))
	}
	for _, d := range found.Decisions {
		c.printLine("%s  at %s: %s", d.At.Local().Format(time.DateTime), d.Node, describeDecision(d))
		if d.MessageID != "" {
			c.printLine("    Message-ID: <%s>", d.MessageID)
		}
		if len(d.To) > 0 {
			c.printLine("    To: %s", strings.Join(d.To, ", "))
		}
	}
	if len(found.Decisions) == api.MaxFoundDecisions {
		fmt.Fprintln(c.Stderr, "Only the newest messages are shown. Narrow the search to see others.")
	}
	return nil
}
