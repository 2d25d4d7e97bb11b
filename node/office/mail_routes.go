package office

import (
	"errors"
	"strings"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/web"
)

const (
	mailPath      = "/admin/mail"
	mailRulesPath = mailPath + "/rules"
	outboxPath    = mailPath + "/outbox"
)

// maxRuleForm fits the largest rule in percent-encoding.
const maxRuleForm = 1 << 20

func (p *Pages) mailRoutes() []route {
	domains := page(mailPath, showDomains)
	newDomain := formPage(mailPath+"/new", showDomain)
	domain := formPage(mailPath+"/domains/{name}", showDomain)
	test := formPage(mailPath+"/test", showTestMessage)
	rules := page(mailRulesPath, showMailRules)
	newRule := formPage(mailPath+"/new-rule", showMailRule)
	rule := formPage(mailRulesPath+"/{name}", showMailRule)
	pilot := formPage(mailPath+"/pilot", showPilot)
	exempt := formPage(mailPath+"/exempt", showExemption)
	explain := formPage(mailPath+"/explain", showExplain)
	outbox := page(outboxPath, showOutbox)
	routes := []route{
		domains, newDomain, domain, test, rules, newRule, rule, pilot, exempt, explain, outbox,
		page(mailPath+"/trace", showTrace),
		newDomain.action(mailPath+"/new", saveDomain),
		domain.action(mailPath+"/domains/{name}", saveDomain),
		domains.action(mailPath+"/test-domain", testDomain),
		domains.action(mailPath+"/remove-domain", removeDomain),
		test.action(mailPath+"/test", sendTestMessage),
		rules.action(mailPath+"/mode", setMailMode),
		rules.action(mailPath+"/move-rule", moveMailRule),
		rules.action(mailPath+"/remove-rule", removeMailRule),
		newRule.action(mailPath+"/new-rule", saveMailRule).withUpload(maxRuleForm),
		rule.action(mailRulesPath+"/{name}", saveMailRule).withUpload(maxRuleForm),
		pilot.action(mailPath+"/pilot", startPilot),
		exempt.action(mailPath+"/exempt", addExemption),
		explain.action(mailPath+"/explain", explainMessage).withStream(),
		outbox.action(outboxPath+"/retry", retryOutbox),
		outbox.action(outboxPath+"/drop", dropFromOutbox),
	}
	for i, rt := range routes {
		rt.serve = withoutCommandHints(rt.serve)
		routes[i] = rt.explainedBy(mailErrorText)
	}
	return routes
}

var mailErrors = map[error]i18n.Key{
	apitypes.ErrNoMailServer:      "console.mail.error.no_response",
	apitypes.ErrServerTLSMode:     "console.mail.error.tls_mode",
	apitypes.ErrServerCertificate: "console.mail.error.certificate",
	apitypes.ErrStoredPasswords:   "console.mail.error.stored_passwords",
	apitypes.ErrSenderHasNoServer: "console.mail.error.no_server",
	apitypes.ErrMailboxPassword:   "console.mail.error.password",
}

func mailErrorText(lang web.Lang, err error) string {
	for known, key := range mailErrors {
		if errors.Is(err, known) {
			return lang.T(key)
		}
	}
	return ""
}

// withoutCommandHints removes a handler's hints about commands and their flags. The fields have their own hints.
func withoutCommandHints(serve func(*request) error) func(*request) error {
	return func(r *request) error {
		err := serve(r)
		if hint := errhint.Of(err); strings.Contains(hint, " --") || strings.Contains(hint, `"valise `) {
			return errhint.Add(err, "")
		}
		return err
	}
}
