package textmatch

import (
	"slices"
	"strings"
	"testing"
)

func TestMatches(t *testing.T) {
	fields := []string{"Devis  e\u0301té ＲＥ-2026-0815.pdf", "Müller, Straße, Łódź, oﬃce, Œuvre, ｶﾞｽ合同"}
	for query, want := range map[string]bool{
		"": true, "ETE devis": true, "0815 muller": true, "re-2026": true, "strasse lodz office oeuvre": true, "ガス\u3000合同": true,
		`"devis été"`: true, "„devis ete": true, `"été devis"`: false, "“pdf müller”": false, "devis hiver": false, "カス": false,
		"dev*.pdf": true, `"dev*"`: false, "Straße: Devis, été?": true, `"devis,"`: false, ";": false,
	} {
		if got := Parse(query).Matches(fields...); got != want {
			t.Errorf("%q: got %v", query, got)
		}
	}
}

func TestGroupingDoesNotMatterInNames(t *testing.T) {
	const name = "Invoice 1.234,56 DE89 3704 0044 0532 0130 00, 9876.50 on 2026-03-05.pdf"
	for query, want := range map[string]bool{
		"1234,56": true, "1,234.56": true, "DE89370400440532013000": true, "9.876,50": true, "20260305": true,
		"123456": false, "60": false, "2603": false, "DE89370400440532013001": false,
	} {
		if got := Parse(query).Matches(name); got != want {
			t.Errorf("%q: got %v", query, got)
		}
	}
}

func TestWords(t *testing.T) {
	got := Parse("\"RE-２０２６/0815: l’E\u0301té Miet\u00advertrag PDF⽂件，ｶﾞｽ Valise™\"")[0].Words
	if want := strings.Fields("re 2026 0815 l ete mietvertrag pdf 文 件 ガ ス valise"); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The index relies on this to start reading in the middle of a text.
func FuzzWordsDoNotDependOnEarlierText(f *testing.F) {
	f.Add("a\u0301b 合\xff同x")
	f.Fuzz(func(t *testing.T, text string) {
		for word := range Words(text) {
			if start, end := nextWord(text[word.Start:], 0); start != 0 || end != word.End-word.Start {
				t.Fatalf("%q: word at %d-%d became %d-%d", text, word.Start, word.End, start, end)
			}
		}
	})
}
