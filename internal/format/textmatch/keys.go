package textmatch

import (
	"bytes"
	"iter"
	"strings"
	"unicode"
)

// LineBreak marks the place in a word at which a document has hyphenated it.
const LineBreak = "\u200b"

const (
	maxKey     = 64 // bytes of a word that count
	joinedMark = 1  // ends the key of two words that are read as one
)

// A Key is a form under which a word of a document can be found.
type Key struct {
	Text     []byte // valid only until the next key
	Position uint32 // the number of the word, from 0
}

// Keys yields each word of a text with its keys: the folded word, its spelling without umlauts, and after a hyphen the same
// for both parts together. The positions of each key ascend.
func Keys(text string) iter.Seq2[Word, []Key] {
	return func(yield func(Word, []Key) bool) {
		var keys []Key
		var previous Word
		var position uint32
		for word := range Words(text) {
			typed := text[word.Start:word.End]
			keys = append(keys[:0], Key{truncate(word.Folded), position})
			if other := spellOut(typed); other != "" {
				keys = append(keys, Key{truncate([]byte(other)), position})
			}
			if position > 0 && mayBeBroken(text, previous, word) {
				for _, form := range formsOf(text[previous.Start:previous.End] + typed) {
					keys = append(keys, Key{append(form, joinedMark), position - 1})
				}
			}
			if !yield(word, keys) {
				return
			}
			previous = word
			position++
		}
	}
}

func truncate(word []byte) []byte { return word[:min(len(word), maxKey)] }

// mayBeBroken reports whether two words of a text may be the parts of one. Numbers are joined by the query instead.
func mayBeBroken(text string, first, second Word) bool {
	switch strings.TrimSuffix(text[first.End:second.Start], " ") {
	case "-", "\u2010", "\u2011", LineBreak:
		return !strings.ContainsFunc(text[first.Start:second.End], unicode.IsDigit)
	}
	return false
}

func formsOf(word string) [][]byte {
	forms := [][]byte{truncate(foldWord(nil, word))}
	if other := spellOut(word); other != "" {
		forms = append(forms, truncate([]byte(other)))
	}
	return forms
}

// A Dictionary calls fn for each key from first up to but not including end, with its positions in ascending order.
type Dictionary func(first, end []byte, fn func(key []byte, positions []uint32))

// DictionaryOf returns the Dictionary and the words of a short text.
func DictionaryOf(text string) (Dictionary, []Word) {
	var words []Word
	var all []Key
	for word, keys := range Keys(text) {
		words = append(words, Word{Start: word.Start, End: word.End})
		for _, key := range keys {
			all = append(all, Key{bytes.Clone(key.Text), key.Position})
		}
	}
	return func(first, end []byte, fn func([]byte, []uint32)) {
		for _, key := range all {
			if bytes.Compare(key.Text, first) >= 0 && bytes.Compare(key.Text, end) < 0 {
				fn(key.Text, []uint32{key.Position})
			}
		}
	}, words
}
