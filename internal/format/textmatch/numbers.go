package textmatch

import (
	"regexp"
	"strings"
)

// This file makes the grouping of numbers irrelevant. A long number, such as a phone number or an IBAN, can be grouped anywhere,
// and a short one by thousands. The decimal mark counts, so that 19.99 does not find 1999.

const (
	minLongNumber = 7
	maxNumber     = 40 // an IBAN has up to 34 characters
)

var ibanStart = regexp.MustCompile(`^[a-z]{2}\d\d$`)

// continuesNumber reports whether a folded word can be the group after another. Some IBANs have the bank's letters there.
func continuesNumber(previous, word string) bool {
	return hasDigit(word) || len(word) == 4 && ibanStart.MatchString(previous)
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
		isDecimal := (gap == "." || gap == ",") && len(folded) != 3 && strings.Count(typed[start:], gap) == 1
		if len(groups) > 0 && (isDecimal || len(forms) > 1 || !continuesNumber(groups[len(groups)-1], folded)) {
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
	switch isShort := len(whole) < minLongNumber; {
	case !isShort && len(whole) <= maxNumber:
		return []step{{forms: [][]byte{[]byte(whole)}, breaks: 1<<len(whole) - 1}}
	case isShort && len(groups) == 2 && len(groups[1]) == 3:
		groups = []string{whole}
	}
	for _, group := range groups {
		steps = append(steps, step{forms: [][]byte{[]byte(group)}, breaks: 1 << max(0, len(group)-3)})
	}
	return steps
}
