// Package langdetect detects which language of the message catalogue a text is in. A wrong language is worse than none, so
// every rule errs towards no result.
package langdetect

import (
	"iter"
	"slices"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"
	"golang.org/x/text/language"

	"github.com/valise-mail/valise/internal/i18n"
)

// The languages that are detected by their script.
const (
	SimplifiedChinese  = "zh-CN"
	TraditionalChinese = "zh-TW"
	Japanese           = "ja"
	Korean             = "ko"
)

// A Result describes one text.
type Result struct {
	Language string // empty if uncertain
	// SharedHan is set if the language is Simplified Chinese only by default: all characters exist in Traditional too.
	SharedHan bool
	Opening   string // the language of the first common word, which alone decides nothing
}

// IsPrimary reports whether a language needs less evidence than the others, which must also open the text. The set is
// fixed, so that translating more pages does not change the language of anyone's mail.
func IsPrimary(tag string) bool {
	return slices.Contains([]i18n.Lang{i18n.English, i18n.German, i18n.Chinese}, i18n.Lang(tag))
}

// A profile is what the catalogue says about a language's texts.
type profile struct {
	tag     string
	latin   bool
	primary bool   // see IsPrimary
	letters string // the lower-case letters of its alphabet beyond ASCII; empty if any may occur
}

type profileSet struct {
	all         []profile
	ownerOf     map[string]int // for each common word, its index in all
	commonHanzi string         // characters that occur in most Traditional Chinese texts, and rarely in Japanese
}

var profiles = sync.OnceValue(func() profileSet {
	set := profileSet{ownerOf: map[string]int{}}
	for i, lang := range i18n.Languages() {
		script, _ := language.Make(string(lang)).Script()
		words, letters := i18n.DetectionHints(lang)
		set.all = append(set.all, profile{
			tag:     string(lang),
			latin:   script.String() == "Latn",
			primary: IsPrimary(string(lang)),
			letters: letters,
		})
		if lang == TraditionalChinese {
			set.commonHanzi = strings.Join(words, "")
			continue
		}
		for _, word := range words {
			set.ownerOf[word] = i
		}
	}
	return set
})

// scriptCounts holds the number of letters in each script.
type scriptCounts struct {
	latin, han, kana, hangul, other int
	firstNonLatin                   int // a byte offset; the text's length if there is none
}

func countScripts(text string) scriptCounts {
	counts := scriptCounts{firstNonLatin: len(text)}
	for offset, r := range text {
		switch {
		case r < utf8.RuneSelf && !unicode.IsLetter(r):
			continue
		case r < utf8.RuneSelf || unicode.Is(unicode.Latin, r):
			counts.latin++
			continue
		case unicode.Is(unicode.Han, r):
			counts.han++
		case unicode.In(r, unicode.Hiragana, unicode.Katakana):
			counts.kana++
		case unicode.Is(unicode.Hangul, r):
			counts.hangul++
		case unicode.IsLetter(r):
			counts.other++
		default:
			continue
		}
		counts.firstNonLatin = min(counts.firstNonLatin, offset)
	}
	return counts
}

// OfMessage is like Of, but the first paragraphs decide if they can, because a footer need not be marked as one.
func OfMessage(text string) Result {
	const minOpening, maxOpening = 60, 1000 // bytes; a greeting alone does not decide
	end := 0
	hasNewSentence := false
	for line := range strings.Lines(text) {
		end += len(line)
		if end > maxOpening {
			break
		}
		hasNewSentence = hasNewSentence || strings.ContainsAny(line, ".!?。！？")
		if !hasNewSentence || end < minOpening || strings.TrimSpace(line) != "" {
			continue
		}
		hasNewSentence = false
		if found := Of(text[:end]); found.Language != "" && !found.SharedHan {
			return found
		}
	}
	return Of(text)
}

// Of examines text, which must not include quotations.
func Of(text string) Result {
	n := countScripts(text)
	nonLatin := n.han + n.kana + n.hangul + n.other
	if nonLatin <= n.latin/10 {
		return detectByWords(text, true /* latin */)
	}

	// An East Asian character says as much as four Latin letters.
	var found Result
	switch {
	case n.han == nonLatin && n.han >= 2 && 4*n.han > n.latin:
		found = detectChinese(text, n.han)
	case n.kana >= 2 && 4*n.kana >= n.han && n.hangul == 0 && 4*(n.kana+n.han) > n.latin:
		found.Language = Japanese
	case n.hangul >= 2 && 2*n.hangul > nonLatin && 4*n.hangul > n.latin:
		found.Language = Korean
	case n.other > n.latin:
		found = detectByWords(text, false /* latin */)
	}
	// If the text opens in another language, the rest is probably a signature.
	opening := detectByWords(text[:n.firstNonLatin], true /* latin */).Opening
	if opening != "" && found.Language != SimplifiedChinese {
		return Result{Opening: opening}
	}
	return found
}

// detectChinese examines a text with a number of Han characters, and no kana or Hangul.
func detectChinese(text string, han int) Result {
	var simplified, onlySimplified, onlyTraditional int
	for _, r := range text {
		if r < firstHanzi || r > lastHanzi {
			continue
		}
		inGB, inBig5 := gb2312Hanzi()[r-firstHanzi], big5Hanzi()[r-firstHanzi]
		switch {
		case inGB && inBig5:
			simplified++
		case inGB:
			simplified++
			onlySimplified++
		case inBig5:
			onlyTraditional++
		}
	}

	// Both rules tolerate rare characters in names.
	isTraditional := onlyTraditional > 10*onlySimplified && strings.ContainsAny(text, profiles().commonHanzi)
	switch {
	case 20*(han-simplified) <= han && (onlySimplified > 0 || !isTraditional):
		return Result{Language: SimplifiedChinese, SharedHan: onlySimplified == 0}
	case isTraditional:
		return Result{Language: TraditionalChinese}
	}
	return Result{}
}

// The block of CJK Unified Ideographs.
const firstHanzi, lastHanzi = 0x4e00, 0x9fff

var (
	gb2312Hanzi = repertoireOf(simplifiedchinese.HZGB2312, func([]byte) bool { return true })
	big5Hanzi   = repertoireOf(traditionalchinese.Big5, func(code []byte) bool { return code[0] >= 0xa4 && code[0] <= 0xf9 }) // without the Hong Kong extension
)

// repertoireOf returns a table of the ideographs that an encoding has, indexed from firstHanzi.
func repertoireOf(enc encoding.Encoding, accepts func(code []byte) bool) func() []bool {
	return sync.OnceValue(func() []bool {
		table := make([]bool, lastHanzi-firstHanzi+1)
		encoder := enc.NewEncoder()
		for i := range table {
			code, err := encoder.Bytes([]byte(string(rune(firstHanzi + i))))
			table[i] = err == nil && accepts(code)
		}
		return table
	})
}

const (
	minCommonWords = 2
	// The winner needs this many times the common words of any other language. The second figure applies to a language in
	// which the text also opens, and tolerates the German "das" in Portuguese.
	minLead, minOpenerLead = 4, 3
	// clearOpening is the number of common words with which a text must open to outweigh the rest of it.
	clearOpening = 3
)

// detectByWords identifies a language of the Latin script, or of another alphabet, by common words that are unique to it.
//
// Signatures and disclaimers are often in a second language, so the opening of a text has precedence. Otherwise, the web
// app's languages are only compared with each other, so that adding a language cannot make them harder to detect.
func detectByWords(text string, latin bool) Result {
	set := profiles()
	text = strings.ToLower(text)
	counts := make([]int, len(set.all))
	first, openingWords := -1, 0
	var seen []string
	for word := range set.wordsOf(text) {
		owner, isCommon := set.ownerOf[word]
		if !isCommon || set.all[owner].latin != latin || slices.Contains(seen, word) {
			continue
		}
		if first < 0 {
			first = owner
		}
		if owner == first && openingWords == len(seen) {
			openingWords++
		}
		seen = append(seen, word)
		counts[owner]++
	}
	if first < 0 {
		return Result{}
	}

	opener := set.all[first]
	found := Result{Opening: opener.tag}
	isClear := !opener.primary && openingWords >= clearOpening
	switch primary := winnerOf(counts, true /* onlyPrimary */); {
	case !isClear && primary >= 0:
		found.Language = set.all[primary].tag
	case !opener.primary && (isClear || winnerOf(counts, false /* onlyPrimary */) == first) && opener.fits(text):
		found.Language = opener.tag
	}
	return found
}

// wordsOf splits a text into words. Hyphens separate them too, except in a common word such as "ci-joint".
func (set profileSet) wordsOf(text string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for compound := range strings.FieldsFuncSeq(text, func(r rune) bool { return !unicode.IsLetter(r) && r != '-' }) {
			isWhole := !strings.Contains(compound, "-")
			if !isWhole {
				_, isWhole = set.ownerOf[compound]
			}
			if isWhole {
				if !yield(compound) {
					return
				}
				continue
			}
			for word := range strings.SplitSeq(compound, "-") {
				if !yield(word) {
					return
				}
			}
		}
	}
}

// winnerOf returns the index of the language that leads clearly in counts, or -1.
func winnerOf(counts []int, onlyPrimary bool) int {
	best, most, second := -1, 0, 0
	lead := minOpenerLead
	if onlyPrimary {
		lead = minLead
	}
	for i, count := range counts {
		switch {
		case onlyPrimary && !profiles().all[i].primary:
		case count > most:
			best, most, second = i, count, most
		case count > second:
			second = count
		}
	}
	if most < minCommonWords || most < lead*second {
		return -1
	}
	return best
}

// fits reports whether a text in lower case has almost no letters of other alphabets. That rules out related languages,
// such as Ukrainian for Russian. A long text may have a few in names.
func (p profile) fits(text string) bool {
	const bytesPerForeignLetter = 200
	foreign := 0
	for _, r := range text {
		if r >= utf8.RuneSelf && unicode.IsLetter(r) && p.letters != "" && !strings.ContainsRune(p.letters, r) {
			foreign++
		}
	}
	return foreign <= len(text)/bytesPerForeignLetter
}
