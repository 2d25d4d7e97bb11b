// Package textmatch defines what a search or a filter matches. Every term must occur, quotes make one term of several
// words, and case, accents and character width do not matter.
package textmatch

import (
	"cmp"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

// A Term is a word or a quoted phrase.
type Term struct {
	Text    string   // folded; it matches anywhere in a short text, such as a name
	Words   []string // folded
	IsExact bool     // it was quoted

	typed, spelledOut string

	// Both are set if there are enough digits to be grouped.
	digits string
	number Pattern
}

// appendTerm ignores a term that consists only of marks or spaces.
func (q Query) appendTerm(typed string, isExact bool) Query {
	term := Term{Text: Fold(typed), IsExact: isExact, typed: typed, spelledOut: spellOut(typed)}
	if term.Text == "" {
		return q
	}
	for word := range Words(typed) {
		term.Words = append(term.Words, string(word.Folded))
	}
	if digits := digitsOf(term.Text); len(digits) >= minGroupedDigits {
		term.digits = digits
		term.number = Query{term}.patternOf(0, 0)
	}
	return append(q, term)
}

// A Query is a list of terms. An empty one matches everything.
type Query []Term

// Phones and input methods type these in place of straight quotes.
var straightQuotes = strings.NewReplacer("“", `"`, "”", `"`, "„", `"`, "«", `"`, "»", `"`, "＂", `"`, "「", `"`, "」", `"`)

// Parse splits a search string. An unclosed quote extends to the end. An asterisk counts as a space, so that
// "*.pdf" finds the names that a wildcard would. Punctuation after a word is dropped, as in "Dupont, Claire".
func Parse(text string) (q Query) {
	for i, part := range strings.Split(straightQuotes.Replace(text), `"`) {
		terms := []string{part}
		if i%2 == 0 {
			terms = strings.Fields(strings.ReplaceAll(part, "*", " "))
		}
		for _, typed := range terms {
			isQuoted := i%2 == 1
			if !isQuoted {
				typed = cmp.Or(strings.TrimRight(typed, ".,:;!?"), typed)
			}
			q = q.appendTerm(typed, isQuoted)
		}
	}
	return q
}

// ParseLiteral is like Parse, but gives quotes and asterisks no meaning.
func ParseLiteral(text string) (q Query) {
	for typed := range strings.FieldsSeq(text) {
		q = q.appendTerm(typed, false)
	}
	return q
}

// Matches reports whether each term is in one of the fields.
func (q Query) Matches(fields ...string) bool {
	return len(q) == 0 || q.MatchesFolded(FoldAll(fields...))
}

// MatchesFolded is like Matches, for a result of Fold or FoldAll.
func (q Query) MatchesFolded(folded string) bool {
	for i := range q {
		if q[i].FitIn(folded) == NoFit {
			return false
		}
	}
	return true
}

// FoldAll folds and joins fields, so that no phrase spans two of them. A field with umlauts is added in both spellings.
func FoldAll(fields ...string) string {
	var buffer [8]string // keeps the common case off the heap
	folded := buffer[:0]
	for _, field := range fields {
		folded = append(folded, Fold(field))
		if other := spellOut(field); other != "" {
			folded = append(folded, other)
		}
	}
	return strings.Join(folded, "\n")
}

// Fold removes the differences in case, accents, character width and spacing.
func Fold(text string) string {
	if !isASCII(text) {
		text = norm.NFC.String(strings.Map(plainRune, cases.Fold().String(norm.NFKD.String(text))))
		text = strings.ReplaceAll(strings.ReplaceAll(text, "œ", "oe"), "æ", "ae")
	}
	text = strings.ToLower(text)
	if hasPlainSpacing(text) {
		return text
	}
	return strings.Join(strings.Fields(text), " ")
}

// hasPlainSpacing is true for most names, which Fold then need not copy.
func hasPlainSpacing(text string) bool {
	previous := ' '
	for _, r := range text {
		if unicode.IsSpace(r) && (r != ' ' || previous == ' ') {
			return false
		}
		previous = r
	}
	return previous != ' '
}

func isASCII(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf })
}

var umlauts = strings.NewReplacer("ä", "ae", "ö", "oe", "ü", "ue")

// spellOut is like Fold, but writes ü as ue. It returns "" for a text without umlauts.
func spellOut(text string) string {
	if !strings.ContainsFunc(text, func(r rune) bool { return r >= 'Ä' && r <= '\u0308' && strings.ContainsRune("äöüÄÖÜ\u0308", r) }) {
		return ""
	}
	return Fold(umlauts.Replace(strings.ToLower(norm.NFC.String(text))))
}

const tatweel = '\u0640' // stretches an Arabic word

// Unicode does not decompose these.
var plainForms = map[rune]rune{'ø': 'o', 'ł': 'l', 'đ': 'd', 'ı': 'i', '’': '\'', '‐': '-', '–': '-', 'ٱ': 'ا'}

func plainRune(r rune) rune {
	isVowelMark := r >= 0x591 && r <= 0x6ed && unicode.IsMark(r) // Hebrew or Arabic, including the hamza on a letter
	if (r >= '\u0300' && r <= '\u036f') || isVowelMark || r == tatweel || unicode.In(r, unicode.Cf, unicode.Variation_Selector) {
		return -1
	}
	if r >= '٠' && r <= '٩' || r >= '۰' && r <= '۹' { // Arabic and Persian digits
		return '0' + r&0xf
	}
	if plain, ok := plainForms[r]; ok {
		return plain
	}
	return r
}
