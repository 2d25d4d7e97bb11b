package mailreport

import (
	"github.com/valise-mail/valise/internal/i18n"
)

// NameRule returns r's sentence with the name of the rule that applied, if that rule determined r.
func (r Reason) NameRule(lang i18n.Lang, sentence, rule string, ruleLinksAll bool) string {
	switch {
	case rule == "":
	case r == Disabled:
		return lang.T("console.mail.reason.rule_disables", "rule", rule)
	case ruleLinksAll && (r == LinksRequested || r == LinksRequired):
		return lang.T("console.mail.reason.rule_links_all", "rule", rule)
	case r == Large, r == Small, r == AlwaysList, r == NeverList:
		return lang.T("console.mail.reason.rule_applies", "rule", rule, "reason", sentence)
	}
	return sentence
}

// Explain is NameRule in English.
func (r Reason) Explain(rule string, ruleLinksAll bool) string {
	return r.NameRule(i18n.English, r.Sentence(), rule, ruleLinksAll)
}
