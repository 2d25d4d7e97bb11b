// Package textmatch defines what a search or a filter matches. Every term must occur, quotes make one term of several
// words, and case, accents and character width do not matter.
package textmatch

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

// A Term is a word or a quoted phrase.
type Term struct {
	Text  string   // folded; it matches anywhere in a short text, such as a name
	Words []string // folded; they match consecutive whole words of a document
}

// A Query is a list of terms. An empty one matches everything.
type Query []Term

// Phones and input methods type these in place of straight quotes.
var straightQuotes = strings.NewReplacer("“", `"`, "”", `"`, "„", `"`, "«", `"`, "»", `"`, "＂", `"`, "「", `"`, "」", `"`)

// Parse splits a search string. An unclosed quote extends to the end. An asterisk counts as a space, so that
// "*.pdf" finds the names that a wildcard would.
func Parse(text string) (q Query) {
	for i, part := range strings.Split(straightQuotes.Replace(text), `"`) {
		terms := []string{part}
		if i%2 == 0 {
			terms = strings.Fields(strings.ReplaceAll(part, "*", " "))
		}
		for _, typed := range terms {
			term := Term{Text: Fold(typed)}
			for word := range Words(typed) {
				term.Words = append(term.Words, string(word.Folded))
			}
			if term.Text != "" {
				q = append(q, term)
			}
		}
	}
	return q
}

// Matches reports whether each term is in one of the fields.
func (q Query) Matches(fields ...string) bool {
	return len(q) == 0 || q.MatchesFolded(FoldAll(fields...))
}

// MatchesFolded is like Matches, for a result of Fold or FoldAll.
func (q Query) MatchesFolded(folded string) bool {
	return !slices.ContainsFunc(q, func(t Term) bool { return !strings.Contains(folded, t.Text) })
}

// FoldAll folds and joins fields, so that no phrase spans two of them.
func FoldAll(fields ...string) string {
	folded := make([]string, len(fields))
	for i, field := range fields {
		folded[i] = Fold(field)
	}
	return strings.Join(folded, "\n")
}

// Fold removes the differences in case, accents, character width and spacing.
func Fold(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf }) {
		text = norm.NFC.String(strings.Map(plainRune, cases.Fold().String(norm.NFKD.String(text))))
		text = strings.ReplaceAll(strings.ReplaceAll(text, "œ", "oe"), "æ", "ae")
	}
	return strings.Join(strings.Fields(strings.ToLower(text)), " ")
}

// Unicode does not decompose these.
var plainForms = map[rune]rune{'ø': 'o', 'ł': 'l', 'đ': 'd', 'ı': 'i', '’': '\'', '‐': '-', '–': '-'}

func plainRune(r rune) rune {
	if (r >= '\u0300' && r <= '\u036f') || unicode.In(r, unicode.Cf, unicode.Variation_Selector) {
		return -1
	}
	if plain, ok := plainForms[r]; ok {
		return plain
	}
	return r
}
