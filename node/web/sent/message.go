package sent

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/links/linkstate"
)

// A message is one line of the list. Its links are only outlines until it is passed to Pages.describe.
type message struct {
	api.SentMessage
	Subject string
	Files   string   // the names of those that were not withdrawn
	To      []string // the recipients of its active links, or of all links if none is active
	Active  bool
	URL     string // opens its details
}

func newMessage(sent api.SentMessage) *message {
	m := &message{SentMessage: sent, Active: slices.ContainsFunc(sent.Links, isActive)}
	var names []string
	for _, l := range m.Links {
		m.Subject = cmp.Or(m.Subject, i18n.Printable(l.Subject))
		if m.Active && !isActive(l) {
			continue
		}
		m.To = append(append(m.To, l.To...), l.QuotedTo...)
		for _, f := range l.Files {
			if !f.Revoked || !m.Active {
				names = append(names, i18n.Printable(f.Name))
			}
		}
	}
	m.To = sortedSet(m.To)
	m.ResharedTo = sortedSet(m.ResharedTo)
	m.Files = strings.Join(sortedSet(names), ", ")
	return m
}

func isActive(l api.LinkStatus) bool {
	return l.State != linkstate.Revoked && l.State != linkstate.Expired
}

// isRevocable is true for an expired link too, because visitors can still ask for its files.
func isRevocable(l api.LinkStatus) bool { return l.State != linkstate.Revoked }

// Revocable reports whether any of the message's links has not been revoked.
func (m *message) Revocable() bool { return slices.ContainsFunc(m.Links, isRevocable) }

func sortedSet(items []string) []string {
	slices.Sort(items)
	return slices.Compact(items)
}

// First returns the oldest link.
func (m *message) First() *api.LinkStatus { return &m.Links[len(m.Links)-1] }

// ID names the message in URLs and forms, which also accept the ID of any other of its links.
func (m *message) ID() string { return m.First().Link }

func (m *message) Title() string { return cmp.Or(m.Subject, m.Files) }

func (m *message) Created() time.Time { return m.First().Created }

// statuses are in order of precedence. A message has the first status that applies to one of its links.
var statuses = []struct {
	label   i18n.Key
	applies func(api.LinkStatus) bool
}{
	{i18n.Key("sent.status.closed"), func(l api.LinkStatus) bool { return l.State == linkstate.Closed }},
	{i18n.Key("drive.links.locked"), func(l api.LinkStatus) bool { return isActive(l) && l.Locked }},
	{i18n.Key("sent.status.blocked"), func(l api.LinkStatus) bool {
		return l.State == linkstate.Open && slices.ContainsFunc(l.Files, func(f api.LinkFile) bool { return len(f.Blocked) > 0 })
	}},
	{i18n.Key("drive.links.file_request"), func(l api.LinkStatus) bool { return l.State == linkstate.Open && l.FileRequest }},
	{i18n.Key("sent.status.wrong_file"), hasUsedWrongFile},
	{i18n.Key("sent.status.downloaded"), hasUse(func(u api.LinkUse) bool { return u.Downloaded > 0 })},
	{i18n.Key("sent.status.viewed"), hasUse(func(u api.LinkUse) bool { return u.Viewed > 0 || u.Opened > 0 })},
	{i18n.Key("sent.status.fetched"), hasUse(func(u api.LinkUse) bool { return u.Fetched > 0 })},
	{i18n.Key("sent.not_opened"), func(l api.LinkStatus) bool { return l.State == linkstate.Open }},
	{i18n.Key("drive.links.used_up"), api.LinkStatus.UsedUp},
	{i18n.Key("sent.status.full"), api.LinkStatus.Full},
	{i18n.Key("sent.status.unavailable"), isActive},
	{i18n.Key("sent.status.expired"), func(l api.LinkStatus) bool { return l.State == linkstate.Expired }},
	{i18n.Key("sent.status.revoked"), func(l api.LinkStatus) bool { return l.State == linkstate.Revoked }},
}

func hasUse(match func(api.LinkUse) bool) func(api.LinkStatus) bool {
	wasUsed := func(f api.LinkFile) bool { return f.ReplacedBy == "" && slices.ContainsFunc(f.Uses, match) }
	return func(l api.LinkStatus) bool {
		return l.State == linkstate.Open && slices.ContainsFunc(l.Files, wasUsed)
	}
}

func hasUsedWrongFile(l api.LinkStatus) bool {
	wasUsed := func(f api.LinkFile) bool { return f.ReplacedBy != "" && len(f.Uses) > 0 }
	return (l.State == linkstate.Open || l.UsedUp()) && slices.ContainsFunc(l.Files, wasUsed)
}

func statusOf(lang i18n.Lang, links ...api.LinkStatus) string {
	// While other recipients can still download, a used-up link counts by its downloads.
	if slices.ContainsFunc(links, func(l api.LinkStatus) bool { return l.State == linkstate.Open }) {
		links = slices.Clone(links)
		for i := range links {
			if links[i].UsedUp() {
				links[i].State = linkstate.Open
			}
		}
	}
	for _, s := range statuses {
		if slices.ContainsFunc(links, s.applies) {
			return lang.T(s.label)
		}
	}
	return ""
}

func (m *message) Status(lang i18n.Lang) string { return statusOf(lang, m.Links...) }

// CodesFailing reports whether some recipients cannot get their verification codes.
func (m *message) CodesFailing() bool {
	return slices.ContainsFunc(m.Links, func(l api.LinkStatus) bool { return l.CodesFailing })
}

// messages returns all of an account's messages, newest first.
func (p *pages) messages(ctx context.Context, account string, fresh bool) (messages []*message, err error) {
	all, err := p.service.SentMessages(ctx, account, fresh)
	for _, sent := range all {
		messages = append(messages, newMessage(sent))
	}
	return messages, err
}

// describe loads the state and usage of the messages' links.
func (p *pages) describe(ctx context.Context, account string, messages []*message) error {
	var links []*api.LinkStatus
	for _, m := range messages {
		for i := range m.Links {
			links = append(links, &m.Links[i])
		}
	}
	return p.service.DescribeLinks(ctx, account, links)
}

// withLinks returns the messages that have one of the links. It returns api.ErrNotFound if a link is in none of them.
func withLinks(messages []*message, ids []string) (found []*message, err error) {
	missing := map[string]bool{}
	for _, id := range ids {
		missing[id] = true
	}
	for _, m := range messages {
		before := len(missing)
		for _, l := range m.Links {
			delete(missing, l.Link)
		}
		if len(missing) < before {
			found = append(found, m)
		}
	}
	if len(missing) > 0 {
		return nil, api.ErrNotFound
	}
	return found, nil
}
