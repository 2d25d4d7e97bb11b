package textinput

import (
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// Code returns the letters and digits of a typed or pasted code. Full-width letters and the digits of any script become
// ASCII. Spaces, punctuation and invisible characters are dropped.
func Code(typed string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case unicode.IsDigit(r):
			return '0' + digitValue(r)
		case unicode.IsLetter(r) && !unicode.Is(unicode.Lm, r): // a Japanese keyboard types the hyphen as a modifier letter
			return r
		}
		return -1
	}, norm.NFKC.String(typed))
}

// digitValue relies on Unicode encoding decimal digits in ascending runs of ten.
func digitValue(digit rune) rune {
	first := digit
	for unicode.IsDigit(first - 1) {
		first--
	}
	return (digit - first) % 10
}
