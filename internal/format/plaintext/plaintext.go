// Package plaintext converts text whose character set is not declared to UTF-8.
package plaintext

import (
	"bytes"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/gogs/chardet"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// charsets lists the detector's results that are supported, each with the character set that decodes it. The Windows
// code pages stand for the ISO ones, which the detector reports unless it sees a byte that only Windows has. The
// detector returns equally likely results in random order, so the earlier row wins.
var charsets = [][2]string{
	{"UTF-8", "utf-8"}, {"UTF-16LE", "utf-16le"}, {"UTF-16BE", "utf-16be"},
	{"ISO-8859-1", "windows-1252"}, {"windows-1252", "windows-1252"},
	{"ISO-8859-2", "windows-1250"}, {"windows-1250", "windows-1250"},
	{"ISO-8859-9", "windows-1254"}, {"windows-1254", "windows-1254"},
	{"windows-1251", "windows-1251"},
	{"ISO-8859-7", "windows-1253"}, {"windows-1253", "windows-1253"},
	{"ISO-8859-8-I", "windows-1255"}, {"windows-1255", "windows-1255"},
	{"GB18030", "gb18030"}, {"Big5", "big5"}, {"EUC-KR", "euc-kr"},
	{"Shift_JIS", "shift_jis"}, {"EUC-JP", "euc-jp"}, {"ISO-2022-JP", "iso-2022-jp"},
}

const (
	sampleSize = 8 << 10 // bytes; the detector reads no more for most character sets
	sampleLead = 256     // bytes of a line before its first character that needs decoding

	iso2022Escape = "\x1b$" // ISO-2022-JP has only seven bits, so it is also valid UTF-8
)

// Decode returns data as UTF-8 without a byte order mark, and the name of its character set. Data that is UTF-8 already
// is not copied.
//
// A byte order mark is reliable, and UTF-16 needs one. Any other character set is recognised statistically, which can
// give a wrong result for a few words. Bytes that are not recognised become U+FFFD.
func Decode(data []byte) (text []byte, charset string) {
	charset = "utf-8"
	if utf8.Valid(data) && !bytes.Contains(data, []byte(iso2022Escape)) {
		return bytes.TrimPrefix(data, []byte("\ufeff")), charset
	}

	results, _ := chardet.NewTextDetector().DetectAll(sampleOf(data)) // it fails if there are none

	confidence := 0
	for _, row := range charsets {
		for _, result := range results {
			if result.Charset == row[0] && result.Confidence > confidence {
				charset, confidence = row[1], result.Confidence
			}
		}
	}
	text, _ = DecodeAs(data, charset) // the name is valid
	return text, charset
}

// sampleOf returns the first lines that need decoding. The others are the same in every character set, and are often in
// another language.
func sampleOf(data []byte) (sample []byte) {
	for line := range bytes.Lines(data) {
		first := slices.IndexFunc(line, func(b byte) bool { return b >= utf8.RuneSelf || b == iso2022Escape[0] })
		if first < 0 {
			continue
		}
		line = line[max(0, first-sampleLead):]
		sample = append(sample, line[:min(len(line), sampleSize-len(sample))]...)
		if len(sample) == sampleSize {
			break
		}
	}
	return sample
}

// DecodeAs is like Decode for a declared character set, which a byte order mark overrides. It fails if the name is not
// one that HTML allows.
func DecodeAs(data []byte, charset string) ([]byte, error) {
	encoding, err := htmlindex.Get(charset)
	if err != nil {
		return nil, fmt.Errorf("unknown encoding %q; expected a name such as windows-1252 or gbk", charset)
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(encoding.NewDecoder()), data)
	return text, err
}

// TrimCut takes the start of a longer file, and removes a UTF-8 character that the cut has split. Otherwise, the text
// would not be valid UTF-8.
func TrimCut(start []byte) []byte {
	for i := len(start) - 1; i >= max(0, len(start)-utf8.UTFMax); i-- {
		if !utf8.FullRune(start[i:]) {
			return start[:i]
		}
	}
	return start
}
