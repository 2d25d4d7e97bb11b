package textindex

import (
	"slices"
	"unicode/utf8"

	"github.com/valise-mail/valise/internal/format/textinput"
	"github.com/valise-mail/valise/internal/format/textmatch"
	"github.com/valise-mail/valise/internal/types/apitypes"
)

// The context of a passage. The match comes early, so that it is visible on a phone.
const (
	bytesBefore = 40
	bytesAfter  = 200
)

// Passage returns the text around a match, and the ranges of the terms within it. It is empty if no term matches.
func (l *Lookup) Passage(id ID) (passage string, marks []apitypes.TextRange) {
	l.index.mu.RLock()
	defer l.index.mu.RUnlock()
	p := l.index.places[id]
	h, _ := l.hitAt(p)
	if h.terms == 0 {
		return "", nil
	}
	first, end := p.textBlocksOf(p.document)
	from := max(first, lastAtMost(p.TextStarts, h.position-min(h.position, bytesBefore)))
	to := min(end, lastAtMost(p.TextStarts, h.position+bytesAfter)+1)
	_ = l.index.read(p.segment, func(f segmentFile) error { // the hit is still correct without a passage
		text, err := f.text(from, to)
		if err == nil {
			passage = excerpt(text, int(h.position-p.TextStarts[from]))
		}
		return err
	})
	return passage, l.marksIn(passage)
}

// excerpt returns the whole words around word number n.
func excerpt(text string, n int) string {
	var starts []int
	end := 0
	for word := range textmatch.Words(text) {
		if len(starts) > n && word.End > starts[n]+bytesAfter {
			break
		}
		starts, end = append(starts, word.Start), word.End
	}
	if n >= len(starts) { // a newer Unicode version may split the text differently
		return ""
	}
	if len(text) <= starts[n]+bytesAfter {
		end = len(text)
	}
	start, before, after := 0, "", ""
	if starts[n] > bytesBefore {
		first, _ := slices.BinarySearch(starts, starts[n]-bytesBefore)
		start, before = starts[first], "…"
	}
	if end < len(text) {
		after = "…"
	}
	return before + textinput.Truncate(text[start:end], bytesBefore+bytesAfter) + after
}

func (l *Lookup) marksIn(passage string) (marks []apitypes.TextRange) {
	var words []textmatch.Word
	var hashes []uint64
	for word := range textmatch.Words(passage) {
		words, hashes = append(words, word), append(hashes, hashOf(word.Folded))
	}
	for i := 0; i < len(words); i++ {
		length := 0
		for _, term := range l.words {
			if slices.Equal(term, hashes[i:min(len(hashes), i+len(term))]) {
				length = max(length, len(term))
			}
		}
		if length > 0 {
			start := utf8.RuneCountInString(passage[:words[i].Start])
			i += length - 1
			marks = append(marks, apitypes.TextRange{Start: start, End: utf8.RuneCountInString(passage[:words[i].End])})
		}
	}
	return marks
}
