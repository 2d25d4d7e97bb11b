package textmatch

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"
)

// minPrefix is the number of characters from which the beginning of a word is enough.
const minPrefix = 3

// A Pattern matches consecutive words of a document.
type Pattern struct {
	First, Last int // the terms of the query that a match satisfies

	steps    []step
	isPrefix bool // the last step may end within a word
}

// A step is one word, or one number whose groups are words.
type step struct {
	forms  [][]byte
	breaks uint64 // bit n is set if a new word may start at byte n
}

// A Span is a range of word positions that matches a Pattern.
type Span struct {
	Start, End uint32
	IsPartial  bool // the last word is longer than the one that was typed
}

// Patterns returns one Pattern for each term that has words, in order, and then those for numbers that were typed with
// spaces.
func (q Query) Patterns() (patterns []Pattern) {
	for i, term := range q {
		if len(term.Words) > 0 {
			patterns = append(patterns, q.patternOf(i, i))
		}
	}
	for _, terms := range q.spacedNumbers() {
		patterns = append(patterns, q.patternOf(terms[0], terms[1]))
	}
	return patterns
}

func (q Query) patternOf(first, last int) Pattern {
	var typed []string
	for _, term := range q[first : last+1] {
		typed = append(typed, term.typed)
	}
	steps := stepsOf(strings.Join(typed, " "))
	isLong := len(steps) > 0 && utf8.RuneCount(steps[len(steps)-1].forms[0]) >= minPrefix
	return Pattern{First: first, Last: last, steps: steps, isPrefix: isLong && !q[last].IsExact}
}

// Find returns the matches, ordered by their end.
func (p Pattern) Find(d Dictionary) (spans []Span) {
	for i, s := range p.steps {
		var next []Span
		for _, form := range s.forms {
			next = merge(next, s.extend(d, spans, form, p.isPrefix && i == len(p.steps)-1))
		}
		if spans = next; len(spans) == 0 {
			break
		}
	}
	return spans
}

// extend continues spans with one form of the step. Without spans, it starts anywhere.
func (s step) extend(d Dictionary, spans []Span, form []byte, isPrefix bool) []Span {
	reached := make([][]Span, len(form)+1) // by the number of bytes that they have matched
	reached[0] = spans
	for from := range form {
		for to := from + 1; to <= len(form) && (from == 0 || len(reached[from]) > 0); to++ {
			if isLast := to == len(form); isLast || s.breaks&(1<<to) != 0 {
				reached[to] = merge(reached[to], extendByWord(d, reached[from], form[from:to], isLast && isPrefix))
			}
		}
	}
	return reached[len(form)]
}

func extendByWord(d Dictionary, spans []Span, word []byte, isPrefix bool) (extended []Span) {
	end := append(slices.Clip(word), joinedMark+1)
	if isPrefix {
		end[len(word)] = 0xff
	}
	d(word, end, func(key []byte, positions []uint32) {
		width, rest := uint32(1), spans
		if key[len(key)-1] == joinedMark {
			key, width = key[:len(key)-1], 2
		}
		for _, position := range positions {
			span := Span{position, position + width, len(key) > len(word)}
			if len(spans) > 0 {
				i, found := slices.BinarySearchFunc(rest, position, func(s Span, at uint32) int { return cmp.Compare(s.End, at) })
				if rest = rest[i:]; !found {
					continue
				}
				span.Start = rest[0].Start
			}
			extended = append(extended, span)
		}
	})
	return extended
}

// merge orders spans by their end, and keeps the best one for each.
func merge(a, b []Span) []Span {
	if len(b) == 0 {
		return a
	}
	order := func(s Span) uint32 {
		if s.IsPartial {
			return 2*s.End + 1
		}
		return 2 * s.End
	}
	b = append(b, a...)
	slices.SortFunc(b, func(x, y Span) int { return cmp.Compare(order(x), order(y)) })
	return slices.CompactFunc(b, func(x, y Span) bool { return x.End == y.End })
}
