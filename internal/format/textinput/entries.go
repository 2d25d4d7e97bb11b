package textinput

import (
	"strings"
)

// Entries splits a list at commas, semicolons and line breaks, but not at spaces, which the names of groups and files
// may contain. It omits empty entries.
func Entries(text string) (entries []string) {
	for entry := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == ';' || r == '\n' }) {
		if entry = strings.TrimSpace(entry); entry != "" {
			entries = append(entries, entry)
		}
	}
	return entries
}
