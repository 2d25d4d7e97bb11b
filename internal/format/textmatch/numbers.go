package textmatch

import (
	"regexp"
	"slices"
	"strings"
)

// This file makes the grouping of numbers irrelevant. A long number, such as a phone number or an IBAN, can be grouped
// anywhere, and a short one by thousands. The decimal mark counts, so that 19.99 does not find 1999.

const (
	minGroupedDigits = 4
	minLongNumber    = 7
	maxNumber        = 40 // an IBAN has up to 34 characters
)

var ibanStart = regexp.MustCompile(`^[a-z]{2}\d\d$`)

func isDigit(r rune) bool { return r >= '0' && r <= '9' }

func hasDigit(folded string) bool { return strings.ContainsFunc(folded, isDigit) }

func digitsOf(folded string) string {
	return strings.Map(func(r rune) rune {
		if isDigit(r) {
			return r
		}
		return -1
	}, folded)
}

// continuesNumber reports whether a folded word can follow the groups of a number. An IBAN can have groups of letters.
func continuesNumber(groups []string, word string) bool {
	return hasDigit(word) || len(word) <= 4 && slices.ContainsFunc(groups, ibanStart.MatchString)
}

// stepsOf splits a term into words and numbers.
func stepsOf(typed string) (steps []step) {
	var groups []string // of the current number
	var start, end int  // of that number in typed
	finishNumber := func() {
		steps = append(steps, numberSteps(groups)...)
		groups = nil
	}
	for word := range Words(typed) {
		forms := formsOf(typed[word.Start:word.End])
		folded, gap := string(forms[0]), typed[end:word.Start]
		isDecimalMark := gap == "." || gap == "," || gap == "٫"
		isFraction := isDecimalMark && len(folded) <= 2 && strings.Count(typed[start:], gap) == 1
		if len(groups) > 0 && (isFraction || len(forms) > 1 || !continuesNumber(groups, folded)) {
			finishNumber()
		}
		if len(groups) == 0 {
			start = word.Start
		}
		end = word.End
		if len(groups) > 0 || hasDigit(folded) && len(forms) == 1 {
			groups = append(groups, folded)
		} else {
			steps = append(steps, step{forms: forms})
		}
	}
	finishNumber()
	return steps
}

func numberSteps(groups []string) (steps []step) {
	whole := strings.Join(groups, "")
	isShort := len(whole) < minLongNumber
	if !isShort && len(whole) <= maxNumber {
		return []step{{forms: [][]byte{[]byte(whole)}, breaks: 1<<len(whole) - 1}}
	}
	if isShort && len(groups) > 1 && len(groups[len(groups)-1]) == 3 {
		return []step{shortNumberStep(groups...)}
	}
	for _, group := range groups {
		steps = append(steps, shortNumberStep(group))
	}
	return steps
}

// shortNumberStep accepts the groups as they are, no groups, 123,456 and India's 1,23,456.
func shortNumberStep(groups ...string) step {
	var s step
	var whole []byte
	for _, group := range groups {
		s.breaks |= 1 << len(whole)
		whole = append(whole, group...)
	}
	s.breaks |= 1<<max(0, len(whole)-3) | 1<<max(0, len(whole)-5)
	s.forms = [][]byte{whole}
	return s
}

// spacedNumbers returns the first and last term of each number that may have been typed with spaces. A sequence of
// groups may also have another number or a short word at either end.
func (q Query) spacedNumbers() (ranges [][2]int) {
	for first := 0; first < len(q); {
		groups := []string{q[first].Text}
		for _, term := range q[first+1:] {
			if !hasDigit(groups[0]) || !continuesNumber(groups, term.Text) {
				break
			}
			groups = append(groups, term.Text)
		}
		add := func(from, to int) {
			if to-from > 1 && len(strings.Join(groups[from:to], "")) <= maxNumber {
				ranges = append(ranges, [2]int{first + from, first + to - 1})
			}
		}
		add(0, len(groups))
		for cut := 1; cut < len(groups); cut++ {
			add(0, cut)
			add(cut, len(groups))
		}
		first += len(groups)
	}
	return ranges
}
