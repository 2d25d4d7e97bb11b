package textmatch

import (
	"bytes"
	"strings"
	"unicode"
	"unicode/utf8"
)

// A Fit says how well a term matches a short text, such as a name.
type Fit int

// The fits, from worst to best.
const (
	NoFit Fit = iota
	WithinWord
	StartOfWord
	WholeWord
)

// FitIn returns the best fit in a result of Fold or FoldAll.
func (t *Term) FitIn(folded string) Fit {
	best := fit(folded, t.Text)
	if t.spelledOut != "" {
		best = max(best, fit(folded, t.spelledOut))
	}
	if best != NoFit || t.digits == "" || !containsDigits(folded, t.digits) {
		return best
	}
	dictionary, _ := DictionaryOf(folded) // the text may have the same number with another grouping
	for _, span := range t.number.Find(dictionary) {
		if !span.IsPartial {
			return WholeWord
		}
		best = StartOfWord
	}
	return best
}

// containsDigits reports whether a text has a sequence of digits, with anything but other digits in between.
func containsDigits(text, digits string) bool {
	own := make([]byte, 0, 64)
	for _, c := range []byte(text) {
		if isDigit(rune(c)) {
			own = append(own, c)
		}
	}
	return bytes.Contains(own, []byte(digits))
}

func fit(text, term string) (best Fit) {
	for at := 0; best < WholeWord && at < len(text); at++ {
		i := strings.Index(text[at:], term)
		if i < 0 {
			break
		}
		switch at += i; {
		case !isBoundary(text, at):
			best = max(best, WithinWord)
		case !isBoundary(text, at+len(term)):
			best = StartOfWord
		default:
			best = WholeWord
		}
	}
	return best
}

// isBoundary also accepts the change between letters and digits, as in "lease2026".
func isBoundary(text string, at int) bool {
	before, _ := utf8.DecodeLastRuneInString(text[:at])
	after, _ := utf8.DecodeRuneInString(text[at:])
	return classOf(before) != letter || classOf(after) != letter || unicode.IsDigit(before) != unicode.IsDigit(after)
}
