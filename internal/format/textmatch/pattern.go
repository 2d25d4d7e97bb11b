package textmatch

import (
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
	p.Each(d, func(run []Span) { spans = merge(spans, run) })
	return spans
}

// Each passes the matches to fn without sorting them, which would take most of the time for a common beginning. Each run
// is ordered by its ends, and is valid only during the call. Several runs may have a span with the same end.
func (p Pattern) Each(d Dictionary, fn func(run []Span)) {
	f := finder{dictionary: d}
	var spans []Span
	for i, s := range p.steps {
		isLast := i == len(p.steps)-1
		var next []Span
		collect := func(run []Span) { next = merge(next, run) }
		if isLast {
			collect = fn
		}
		for _, form := range s.forms {
			f.extend(spans, form, s.breaks, isLast && p.isPrefix, collect)
		}
		if spans = next; len(spans) == 0 {
			return
		}
	}
}

// A finder reuses the memory of its runs.
type finder struct {
	dictionary Dictionary
	run        []Span
}

// extend continues spans with one form of a step. Without spans, it starts anywhere.
func (f *finder) extend(spans []Span, form []byte, breaks uint64, isPrefix bool, fn func([]Span)) {
	reached := make([][]Span, len(form)) // by the number of bytes that they have matched
	for from := range form {
		if from > 0 {
			if spans = reached[from]; len(spans) == 0 {
				continue
			}
		}
		for to := from + 1; to < len(form); to++ {
			if breaks&(1<<to) != 0 {
				f.extendByWord(spans, form[from:to], false, func(run []Span) { reached[to] = merge(reached[to], run) })
			}
		}
		f.extendByWord(spans, form[from:], isPrefix, fn)
	}
}

func (f *finder) extendByWord(spans []Span, word []byte, isPrefix bool, fn func([]Span)) {
	end := append(slices.Clip(word), joinedMark+1)
	if isPrefix {
		end[len(word)] = 0xff
	}
	f.dictionary(word, end, func(key []byte, positions []uint32) {
		width, rest := uint32(1), spans
		if key[len(key)-1] == joinedMark {
			key, width = key[:len(key)-1], 2
		}
		run := slices.Grow(f.run[:0], len(positions))
		for _, position := range positions {
			span := Span{position, position + width, len(key) > len(word)}
			if len(spans) > 0 {
				if rest = skipTo(rest, position); len(rest) == 0 || rest[0].End != position {
					continue
				}
				span.Start = rest[0].Start
			}
			run = append(run, span)
		}
		f.run = run
		fn(run)
	})
}

// skipTo removes the spans that end before a position. It is fast both for a few and for many.
func skipTo(spans []Span, position uint32) []Span {
	for step := 1; step > 0; {
		if step <= len(spans) && spans[step-1].End < position {
			spans, step = spans[step:], 2*step
		} else {
			step /= 2
		}
	}
	return spans
}

// merge joins a list and a run that are ordered by their ends, and keeps the best span for each end.
func merge(list, run []Span) []Span {
	if len(run) == 0 {
		return list
	}
	if len(list) == 0 || list[len(list)-1].End < run[0].End {
		return append(list, run...)
	}
	merged := make([]Span, 0, len(list)+len(run))
	for len(list) > 0 && len(run) > 0 {
		switch a, b := list[0], run[0]; {
		case a.End < b.End:
			merged, list = append(merged, a), list[1:]
		case b.End < a.End:
			merged, run = append(merged, b), run[1:]
		case a.IsPartial:
			list = list[1:]
		default:
			run = run[1:]
		}
	}
	return append(append(merged, list...), run...)
}
