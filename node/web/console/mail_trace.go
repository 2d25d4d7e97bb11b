package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/valise-mail/valise/node/accounts/roles"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/mail/mailtrace"
)

// traceDays is the period that a trace covers unless the whole audit log is requested.
const traceDays = 7

// A traceView holds only the parts of a trace that an administrator may see.
type traceView struct {
	ID        string
	Days      int
	AllTime   bool
	Steps     []traceStep
	Pager     pager
	Decisions []decisionView // those among Steps, except deferrals that a later decision replaces
	Pending   []pendingCopy
	Missing   []string

	Search mailtrace.Search
	Found  []foundMessage // newest first
	IsCut  bool
}

type foundMessage struct {
	At       time.Time
	ID, To   string // empty for a message without links
	Decision decisionView
}

type traceStep struct {
	At                  time.Time
	Node, Title, People string
	Cause               string // of a deferral
	Times               int64
}

func showTrace(r *request) error {
	v := traceView{ID: mailtrace.ParseID(r.query("id")), Days: traceDays, AllTime: r.query("all") != ""}
	if v.ID != "" {
		if err := v.load(r); err != nil {
			return err
		}
	}
	v.Search = mailtrace.Search{From: r.query("from"), To: r.query("to"), Day: r.query("day")}
	if v.Search != (mailtrace.Search{}) {
		if err := v.search(r); isBadInput(err) {
			r.report(err)
		} else if err != nil {
			return err
		}
	}
	return r.render("mail_trace.html", r.T("console.mail.title"), v)
}

func (v *traceView) search(r *request) error {
	found, err := v.Search.Run(r.Context(), r.ops, r.zone())
	if err != nil {
		return err
	}
	v.Missing, v.IsCut = found.Missing, len(found.Decisions) == api.MaxFoundDecisions
	for _, d := range slices.Backward(found.Decisions) {
		v.Found = append(v.Found, foundMessage{d.At, d.MessageID, abridge(d.To), loggedDecision(r.lang, &d)})
	}
	recipient, _ := authz.ParseTypedAddress(v.Search.To) // it may be empty
	return r.config.AuditSearch(r.Context(), r.caller, roles.Search{Action: adminlog.MailTraced, Owner: v.Search.From, Recipient: recipient})
}

func (v *traceView) load(r *request) error {
	var earliest time.Time
	if !v.AllTime {
		earliest = time.Now().AddDate(0, 0, -traceDays)
	}
	trace, err := mailtrace.Collect(r.Context(), r.ops, v.ID, earliest)
	if err != nil {
		return err
	}
	if err := auditTrace(r, v.ID, trace); err != nil {
		return err
	}
	v.Missing = trace.Missing
	v.Pending = pendingCopies(r, trace.Pending, "")

	// An auditor may be investigating the administrator.
	steps := slices.DeleteFunc(trace.Steps, func(s mailtrace.Step) bool { return s.Action == "mail.read" })
	steps, v.Pager = paginate(r, steps)
	for _, s := range steps {
		var people []string
		for _, person := range s.Persons {
			people = append(people, cmp.Or(person.Address, "?"))
		}
		step := traceStep{
			At: s.At, Node: cmp.Or(s.NodeName, s.Node), Title: eventTitle(r.lang, s.Action, s.Outcome), People: abridge(people), Times: s.Times,
		}
		if s.Decision != nil {
			decision := loggedDecision(r.lang, s.Decision)
			step.Title = r.T("console.mail.trace.decided")
			if s.Decision.Unconfirmed {
				step.Title = r.T("audit.event.mail.unknown")
			}
			if decision.Deferred {
				step.Title = r.T("console.mail.decision.deferred")
				step.Cause = decision.Reason
			}
			v.Decisions = slices.DeleteFunc(v.Decisions, func(earlier decisionView) bool { return earlier.Deferred })
			v.Decisions = append(v.Decisions, decision)
		}
		v.Steps = append(v.Steps, step)
	}
	return nil
}

func loggedDecision(lang i18n.Lang, d *api.MailDecision) decisionView {
	if d.Deferred {
		return decisionView{Lang: lang, Deferred: true, Reason: causeText(lang, mailreport.Cause(d.Reason))}
	}
	v := decisionView{
		Lang: lang, Linked: d.Linked, Observed: d.Observed, Reason: reasonWithRule(lang, d.Reason, d.Rule, d.RuleLinksAll),
		Rule: d.Rule, ModeRule: d.ModeRule, MoreParts: d.MoreParts,
	}
	for _, part := range d.Parts {
		reason := reasonWithRule(lang, part.Reason, d.Rule, d.RuleLinksAll)
		v.Attachments = append(v.Attachments, decisionPart{part.MediaType, reason, part.Size, part.Linked})
	}
	return v
}
