package textmatch

import (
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
func (t *Term) FitIn(folded string) Fit { return max(fit(folded, t.Text), fit(folded, t.spelledOut)) }

func fit(text, term string) (best Fit) {
	for at := 0; term != "" && best < WholeWord; at++ {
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
