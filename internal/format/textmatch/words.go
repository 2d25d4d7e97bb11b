package textmatch

import (
	"cmp"
	"iter"
	"unicode"
	"unicode/utf8"
)

// A Word is a run of letters and digits, or one character of a script that does not separate words by spaces.
type Word struct {
	Folded     []byte // valid only until the next word
	Start, End int    // byte offsets in the text
}

// Words yields the words of a text.
func Words(text string) iter.Seq[Word] {
	return func(yield func(Word) bool) {
		var folded []byte
		for start, end := nextWord(text, 0); start < end; start, end = nextWord(text, end) {
			folded = foldWord(folded, text[start:end])
			if !yield(Word{folded, start, end}) {
				return
			}
		}
	}
}

type runeClass int

const (
	separator  runeClass = iota
	letter               // or a digit
	standalone           // a word by itself
	modifier             // belongs to the preceding character
)

// Korean has spaces, but attaches particles to its words.
var unspacedScripts = []*unicode.RangeTable{
	unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Hangul, unicode.Thai, unicode.Lao, unicode.Khmer,
}

func isCommonHan(r rune) bool { return r >= 0x4e00 && r <= 0x9fff }

func classOf(r rune) runeClass {
	if r >= utf8.RuneSelf {
		const zeroWidthSpace = '\u200b'
		isJamoEnding := r >= 0x1160 && r <= 0x11ff
		switch {
		case isCommonHan(r), r == 'ー', r == 'ｰ':
			return standalone
		case unicode.IsMark(r), r == tatweel, r >= 0xfe70 && r <= 0xfe7f, r == 'ﾞ', r == 'ﾟ', isJamoEnding, unicode.Is(unicode.Cf, r) && r != zeroWidthSpace:
			return modifier
		case unicode.In(r, unspacedScripts...):
			return standalone
		}
	}
	if unicode.IsLetter(r) || unicode.IsDigit(r) {
		return letter
	}
	return separator
}

// nextWord returns an empty range if there is no word after the offset.
func nextWord(text string, offset int) (start, end int) {
	start, first := len(text), separator
	for i, r := range text[offset:] {
		class := classOf(r)
		switch {
		case class == modifier:
		case first == separator && class != separator:
			start, first = offset+i, class
		case first == standalone, class != first:
			return start, offset + i
		}
	}
	return start, len(text)
}

// foldWord is like Fold, but reuses a buffer, and is faster for common words.
func foldWord(buffer []byte, word string) []byte {
	buffer = append(buffer[:0], word...)
	for i, r := range word {
		switch {
		case r >= 'A' && r <= 'Z':
			buffer[i] += 'a' - 'A'
		case r >= utf8.RuneSelf && !isCommonHan(r):
			return append(buffer[:0], cmp.Or(Fold(word), word)...) // a few letters consist of marks
		}
	}
	return buffer
}
