package mailrules

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errfield"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/precondition"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
)

// maxEncodedSize limits all rules together, which are one ledger record.
const maxEncodedSize = 256 << 10

var (
	validName = regexp.MustCompile(`^[\pL\pN]([\pL\pM\pN._ -]{0,62}[\pL\pM\pN])?$`)
	allFields = []string{"from", "to", "recipients", "threshold", "never", "always", "links", "observe", "send_as"}
)

// An editor applies one change to the rules. Its methods return the detail for the audit log.
type editor struct {
	tx authz.Reader
	orgsettings.MailRules
}

func (e *editor) apply(ctx context.Context, c api.MailRulesChange) (string, error) {
	actions := []bool{c.Observe != nil, c.Add != nil, c.Edit != nil, c.Remove != ""}
	switch {
	case len(slices.DeleteFunc(actions, func(set bool) bool { return !set })) != 1:
		return "", errkind.Invalidf("a change must either set the mode, or add, edit or remove one rule")
	case c.Add != nil:
		return e.add(*c.Add, c.Before)
	case c.Edit != nil:
		return e.edit(ctx, *c.Edit, c.Fields, c.Before)
	case c.Remove != "":
		rule, _, err := e.take(c.Remove)
		return "removed " + rule.Name, err
	}
	e.Observe = *c.Observe
	return fmt.Sprintf("observe by default: %t", e.Observe), nil
}

func (e *editor) add(r api.MailRule, before string) (string, error) {
	if !validName.MatchString(r.Name) {
		return "", errhint.Add(errfield.Add(errkind.Invalidf("%.80q is not a valid name for a rule", r.Name), "name"),
			"use up to 64 letters and digits, with spaces, dots, hyphens or underscores between them")
	}
	if _, err := e.find(r.Name); err == nil {
		return "", errhint.Add(errfield.Add(fmt.Errorf("mail rule %q: %w", r.Name, authz.ErrExists), "name"),
			`choose another name; "valise mail rules edit" changes the existing rule`)
	}
	rule := orgsettings.MailRule{Name: r.Name}
	if err := e.setFields(&rule, r, allFields); err != nil {
		return "", err
	}

	position := len(e.Rules)
	if i := slices.IndexFunc(e.Rules, matchesAll); i >= 0 && !matchesAll(rule) { // that rule would hide the new one
		position = i
	}
	return "added " + e.auditText(rule, before), e.insert(rule, position, before)
}

func (e *editor) edit(ctx context.Context, r api.MailRule, fields []string, before string) (string, error) {
	rule, position, err := e.take(r.Name)
	if err != nil {
		return "", err
	}
	stored := toAPI(e.tx, rule)
	if err := e.setFields(&rule, r, fields); err != nil {
		return "", err
	}
	if err := precondition.Check(ctx, stored, toAPI(e.tx, rule)); err != nil {
		return "", err
	}
	return "edited " + e.auditText(rule, before), e.insert(rule, position, before)
}

func (e *editor) find(name string) (int, error) {
	i := slices.IndexFunc(e.Rules, func(r orgsettings.MailRule) bool { return strings.EqualFold(r.Name, name) })
	if i < 0 {
		return 0, errhint.Add(errkind.Errorf(errkind.NotFound, "the cluster has no mail rule named %.80q", name),
			`"valise mail rules" lists the rules; those in valise.toml are changed in that file`)
	}
	return i, nil
}

// take removes a rule from the list.
func (e *editor) take(name string) (rule orgsettings.MailRule, position int, err error) {
	position, err = e.find(name)
	if err != nil {
		return rule, 0, err
	}
	rule = e.Rules[position]
	e.Rules = slices.Delete(e.Rules, position, position+1)
	return rule, position, nil
}

// insert puts a rule before the named one or, without a name, at position.
func (e *editor) insert(rule orgsettings.MailRule, position int, before string) (err error) {
	if before != "" && !strings.EqualFold(before, rule.Name) {
		position, err = e.find(before)
		if err != nil {
			return err
		}
	}
	e.Rules = slices.Insert(e.Rules, position, rule)
	return nil
}

// setFields copies the named fields of source to rule, and validates the result.
func (e *editor) setFields(rule *orgsettings.MailRule, source api.MailRule, fields []string) (err error) {
	for _, field := range fields {
		switch field {
		case "from":
			rule.From, err = parseSenders(e.tx, source.From, rule.From)
		case "to":
			rule.To = source.To
		case "recipients":
			rule.Recipients = source.Recipients
		case "threshold":
			rule.Threshold = source.Threshold
		case "never":
			rule.Never = source.Never
		case "always":
			rule.Always = source.Always
		case "links":
			rule.Links = source.Links
		case "observe":
			rule.Observe = source.Observe
		case "send_as":
			rule.SendAs, err = parseSendAs(source.SendAs)
		default:
			err = errkind.Invalidf("a mail rule has no field %.80q", field)
		}
		if err != nil {
			return errfield.Add(err, field)
		}
	}
	return validate(*rule)
}

func validate(r orgsettings.MailRule) error {
	switch to := mailgw.Audience(r.To); {
	case to != "" && to != mailgw.Internal && to != mailgw.External:
		return errhint.Add(errkind.Invalidf(`to: %.80q is neither "internal" nor "external"`, r.To),
			`to match addresses or domains, use "recipients"`)
	case r.Links != "" && r.Links != linksShared && r.Links != linksEach:
		return errkind.Invalidf(`links: %.80q is neither "shared" nor "each"`, r.Links)
	case r.Threshold != nil && *r.Threshold < 0:
		return errkind.Invalidf("the threshold must not be negative")
	case !selectsAttachments(r) && r.Observe == nil && len(r.SendAs) == 0:
		return errhint.Add(errkind.Invalidf("mail rule %q changes nothing", r.Name),
			"set its threshold, never, always, links, observe or send-as")
	}
	if err := checkSendAs(r); err != nil {
		return err
	}
	if err := checkPatterns("recipients", r.Recipients, mailgw.CheckRecipient); err != nil {
		return err
	}
	if err := checkPatterns("never", r.Never, mailgw.CheckFile); err != nil {
		return err
	}
	return checkPatterns("always", r.Always, mailgw.CheckFile)
}

func checkPatterns(field string, patterns []string, check func(string) error) error {
	for _, pattern := range patterns {
		if err := check(pattern); err != nil {
			return errfield.Add(errkind.Invalidf("%s: %.80q is %w", field, pattern, err), field)
		}
	}
	return nil
}

// auditText describes a rule without people's addresses, because the detail of an event cannot be erased.
func (e *editor) auditText(stored orgsettings.MailRule, before string) string {
	r := toAPI(e.tx, stored)
	r.From = withoutLocalParts(r.From)
	r.Recipients = withoutLocalParts(r.Recipients)
	r.SendAs = withoutLocalParts(r.SendAs)
	for i, entry := range stored.From {
		if entry.Account != "" {
			r.From[i] = "account " + string(entry.Account)
		}
	}
	if before != "" {
		r.Name += " before " + before
	}
	return fmt.Sprintf("%s: %s (%s)", r.Name, r.Settings(), r.Conditions())
}

func withoutLocalParts(patterns []string) (masked []string) {
	for _, pattern := range patterns {
		if at := strings.LastIndexByte(pattern, '@'); at >= 0 && pattern[:at] != "*" {
			pattern = "…" + pattern[at:]
		}
		masked = append(masked, pattern)
	}
	return masked
}
