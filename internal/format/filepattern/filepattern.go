// Package filepattern matches attachments against the patterns of the "never" and "always" settings.
package filepattern

import (
	"path"
	"slices"
	"strings"
)

// MatchAny reports whether a file matches one of the patterns, ignoring case. A pattern with a slash applies to the
// media type, and any other to the name. A malformed pattern matches nothing.
func MatchAny(patterns []string, name, mediaType string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		text := name
		if strings.Contains(pattern, "/") {
			text = mediaType
		}
		ok, err := path.Match(strings.ToLower(pattern), strings.ToLower(text))
		return ok && err == nil
	})
}
