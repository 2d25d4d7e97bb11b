package mailgw

import (
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/format/filepattern"
	"github.com/valise-mail/valise/mailgw/message"
)

// A Policy selects, by criteria other than size, which attachments of outgoing mail become links. It is not consulted
// about parts that must always stay in the message, such as signatures.
type Policy struct {
	Never, Always []string // as in Choice, for messages that match no rule
	Internal      []string // domains whose recipients are internal, such as "example.org" or "*.example.org"
	Rules         []Rule   // the first match applies
	// AttachTags and LinkTags are the words that, in square brackets at the start of a subject, ask for attachments or for
	// links. They are case-insensitive.
	AttachTags, LinkTags []string
	// RulesFor, if not nil, returns the rules for one sender's address, which replace Rules. It must not block. After an
	// error, outgoing mail is deferred.
	RulesFor func(sender string) ([]Rule, error)
}

// A Choice determines which attachments of one message become links.
type Choice struct {
	// Threshold is the size in bytes above which an attachment, alone or together with its siblings, is replaced by a
	// link. Zero selects all attachments, and a negative value none.
	Threshold int64
	// Never and Always list patterns for file names ("*.key") and media types ("video/*") that never or always become
	// links, regardless of size. Never takes precedence.
	Never, Always []string
	// Each gives every recipient separate links, if the Outbox can queue mail for the sender.
	Each bool
}

// A Rule applies a Choice to matching messages.
type Rule struct {
	From []string // sender domains; empty matches all
	To   Audience
	// Recipients lists address patterns ("*@fax.example.org") and domains, of which at least one must match a
	// recipient. Empty matches all messages.
	Recipients []string
	Choice

	Name string // identifies the rule in reports
	// Observe, if not nil, turns observe mode on or off. The first matching rule that sets it decides, even if an
	// earlier rule has supplied the Choice. An observed message passes unchanged, and Config.Report gets a forecast.
	Observe *bool
	// ModeOnly leaves the Choice to later rules.
	ModeOnly bool
}

// An Audience classifies a message by its recipients.
type Audience string

// The possible audiences. In a Rule, the empty string matches both.
const (
	Internal Audience = "internal" // all recipients are internal
	External Audience = "external" // at least one recipient is external
)

// forSender returns a copy of p with the rules for one sender.
func (p *Policy) forSender(address string) (resolved Policy, err error) {
	resolved = *p
	if p.RulesFor != nil {
		resolved.Rules, err = p.RulesFor(address)
	}
	return resolved, err
}

// choose returns the first matching rule that has a Choice, or else a nameless one with fallback.
func (p *Policy) choose(fallback Choice, from string, to []string) Rule {
	if r, ok := p.firstMatch(from, to, func(r Rule) bool { return !r.ModeOnly }); ok {
		return r
	}
	return Rule{Choice: fallback}
}

// observes reports whether an outgoing message is observed, and which rule decides that.
func (p *Policy) observes(from string, to []string) (observed bool, rule string) {
	r, ok := p.firstMatch(from, to, func(r Rule) bool { return r.Observe != nil })
	return ok && *r.Observe, r.Name
}

// observesIncoming is like observes for mail to a user. It uses the rules that cover all of that user's outgoing mail.
func (p *Policy) observesIncoming(user string) (observed bool, rule string) {
	r, ok := p.firstMatch(user, nil, func(r Rule) bool { return r.Observe != nil && r.To == "" })
	return ok && *r.Observe, r.Name
}

func (p *Policy) firstMatch(from string, to []string, relevant func(Rule) bool) (Rule, bool) {
	audience := Internal
	if slices.ContainsFunc(to, func(a string) bool { return !inDomains(a, p.Internal) }) {
		audience = External
	}
	for _, r := range p.Rules {
		senderMatches := len(r.From) == 0 || inDomains(from, r.From)
		audienceMatches := r.To == "" || r.To == audience
		if relevant(r) && senderMatches && audienceMatches && r.matchesRecipients(to) {
			return r, true
		}
	}
	return Rule{}, false
}

func (r *Rule) matchesRecipients(to []string) bool {
	if len(r.Recipients) == 0 {
		return true
	}
	for _, address := range to {
		matchesAddress := func(pattern string) bool { return matches(pattern, address) }
		if inDomains(address, r.Recipients) || slices.ContainsFunc(r.Recipients, matchesAddress) {
			return true
		}
	}
	return false
}

// apply sets o according to c, unless extraction is already disabled.
func (c *Choice) apply(o *message.Options) {
	if o.Threshold < 0 {
		return
	}
	o.Threshold = c.Threshold
	if len(c.Never) > 0 || len(c.Always) > 0 {
		o.Wish = c.decide // called for each attachment
	}
}

// decide applies the Never and Always lists to one attachment.
func (c *Choice) decide(attachment message.Attachment) message.Decision {
	switch {
	case onList(c.Never, attachment):
		return message.Leave
	case onList(c.Always, attachment):
		return message.Link
	}
	return message.BySize
}

func onList(list []string, attachment message.Attachment) bool {
	return filepattern.MatchAny(list, attachment.Name, attachment.MediaType)
}

func inDomains(address string, domains []string) bool {
	domain := address[strings.LastIndexByte(address, '@')+1:]
	return slices.ContainsFunc(domains, func(pattern string) bool { return matches(pattern, domain) })
}

// matches is a case-insensitive path.Match. CheckFile and CheckDomain have already rejected malformed patterns.
func matches(pattern, text string) bool {
	ok, err := path.Match(strings.ToLower(pattern), strings.ToLower(text))
	return ok && err == nil
}

// CheckFile returns an error if pattern is invalid for Choice.Never and Choice.Always, or is a likely mistake such as
// ".pdf".
func CheckFile(pattern string) error {
	_, err := path.Match(pattern, "")
	malformed := err != nil || strings.Count(pattern, "/") > 1
	bareExtension := strings.HasPrefix(pattern, ".") || !strings.ContainsAny(pattern, "./*?") // ".pdf" or "pdf"
	if malformed || bareExtension {
		return errors.New(`neither a file name, such as "*.pdf", nor a media type, such as "video/*"`)
	}
	return nil
}

// CheckRecipient returns an error if pattern is invalid for Rule.Recipients.
func CheckRecipient(pattern string) error {
	local, domain, isAddress := strings.Cut(pattern, "@")
	if !isAddress {
		domain = pattern
	}
	badLocalPart := (isAddress && local == "") || strings.ContainsAny(local, `/\[]`)
	if badLocalPart || !isPrintableToken(pattern) || CheckDomain(domain) != nil {
		return errors.New(`neither an address, such as "*@fax.example.org", nor a domain`)
	}
	return nil
}

// CheckDomain returns an error if pattern is not a valid domain pattern.
func CheckDomain(pattern string) error {
	misplacedWildcard := strings.Contains(strings.TrimPrefix(pattern, "*."), "*")
	if misplacedWildcard || !isPrintableToken(pattern) || strings.ContainsAny(pattern, `@/\[]?`) {
		return errors.New(`not a domain such as "example.org" or "*.example.org"`)
	}
	return nil
}
