package console

import (
	"cmp"

	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/mailreport"
	"github.com/valise-mail/valise/node/api"
)

// maxExplainedParts limits the table of an uploaded message, which cannot be paged.
const maxExplainedParts = 200

// A decisionView says which attachments of a message become links, and why.
type decisionView struct {
	Lang                   i18n.Lang
	Linked                 int
	Observed, Deferred     bool
	Reason, Rule, ModeRule string
	Attachments            []decisionPart
	MoreParts              int
}

type decisionPart struct {
	Name, Reason string
	Size         int64
	Linked       bool
}

type explainView struct {
	Result   *api.MailExplanation
	To       string
	Decision decisionView
}

func showExplain(r *request) error {
	return r.render("mail_explain.html", r.T("console.mail.title"), explainView{})
}

// explainMessage shows file names, since they come from the administrator's own upload.
func explainMessage(r *request) error {
	if r.stream == nil {
		return invalid("message", r.T("console.mail.error.no_message"))
	}
	envelope := api.MailEnvelope{From: r.field("from"), To: textinput.List(r.field("to"))}
	e, err := r.ops.ExplainMail(r.Context(), envelope, r.stream)
	if err != nil {
		return err
	}

	d := decisionView{
		Lang: r.lang, Linked: len(e.Files), Observed: e.Observed, Reason: reasonWithRule(r.lang, e.Reason, e.Rule, e.RuleLinksAll),
		Rule: e.Rule, ModeRule: e.ModeRule,
	}
	for _, part := range e.Parts {
		switch {
		case part.Reason == mailreport.Text:
		case len(d.Attachments) == maxExplainedParts:
			d.MoreParts++
		default:
			name := i18n.Printable(cmp.Or(part.Name, part.MediaType))
			reason := reasonWithRule(r.lang, part.Reason, e.Rule, e.RuleLinksAll)
			d.Attachments = append(d.Attachments, decisionPart{name, reason, part.Size, part.Linked})
		}
	}
	return r.render("mail_explain.html", r.T("console.mail.title"), explainView{Result: &e, To: abridge(e.To), Decision: d})
}
