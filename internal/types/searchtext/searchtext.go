// Package searchtext describes search results for the command line and for pages without scripts.
package searchtext

import (
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/apitypes"
)

// Message returns a message's correspondents, subject and date.
func Message(lang i18n.Lang, m *apitypes.FoundMessage) string {
	parts := []string{"", "", m.Subject, lang.Day(m.Date)}
	if m.From != "" {
		parts[0] = lang.T("drive.search.from", "name", m.From)
	}
	if len(m.To) > 0 {
		parts[1] = lang.T("drive.search.to", "names", strings.Join(m.To, ", "))
	}
	return i18n.Printable(strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), " · "))
}

// Coverage says what a search has omitted, or returns "".
func Coverage(lang i18n.Lang, c *apitypes.SearchCoverage) string {
	var sentences []string
	if !c.Contents {
		sentences = append(sentences, lang.T("drive.search.no_contents"))
	}
	if c.Pending > 0 {
		sentences = append(sentences, lang.T("drive.search.pending", "count", c.Pending))
	}
	if c.Unreadable > 0 {
		sentences = append(sentences, lang.T("drive.search.unreadable", "count", c.Unreadable))
	}
	return strings.Join(sentences, " ")
}
