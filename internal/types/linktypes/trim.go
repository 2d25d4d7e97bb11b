package linktypes

// This file removes text that was included by mistake when a link was copied or detected. East Asian text has no spaces, so
// that can be the rest of a sentence.

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/valise-mail/valise/authz"
)

const trailingPunctuation = ".,;:!?)]}>'\"*"

// TrimToken returns the token at the start of the unescaped last element of a link.
func TrimToken(text string) authz.Token {
	if end := strings.IndexFunc(text, func(r rune) bool { return r >= utf8.RuneSelf }); end >= 0 {
		text = text[:end]
	}
	return authz.Token(strings.TrimRight(text, "/"+trailingPunctuation))
}

var textAfterExtension = regexp.MustCompile(`^(.*\.\d?[[:alpha:]][[:alnum:]]*)[)\]>,.]*[^[:ascii:]][^/.]*$`)

// TrimName returns the next shorter guess at the file name in a link that opens nothing, or name if there is none. It
// removes little at a time, because a name can itself end in punctuation.
func TrimName(name string) string {
	if !utf8.ValidString(name) {
		return name
	}
	if trimmed := strings.TrimRight(name, trailingPunctuation); trimmed != name {
		return trimmed
	}
	if match := textAfterExtension.FindStringSubmatch(name); match != nil {
		return match[1]
	}
	end := strings.LastIndexFunc(name, func(r rune) bool {
		return r >= utf8.RuneSelf && !unicode.In(r, unicode.Letter, unicode.Number, unicode.Mark)
	})
	if end > strings.LastIndexByte(name, '/') {
		return name[:end]
	}
	return name
}
