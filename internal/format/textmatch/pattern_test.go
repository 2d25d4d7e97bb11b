package textmatch

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func finds(query, text string) bool {
	q := Parse(query)
	dictionary, _ := DictionaryOf(text)
	found := make([]bool, len(q))
	for i, term := range q {
		found[i] = len(term.Words) == 0
	}
	for _, p := range q.Patterns() {
		for i := p.First; i <= p.Last && len(p.Find(dictionary)) > 0; i++ {
			found[i] = true
		}
	}
	return !slices.Contains(found, false)
}

func TestPatterns(t *testing.T) {
	for _, c := range []struct{ text, found, missed string }{
		{"Two invoices", `inv|invoi*|"two invoices"|two & invoice`, `in|"invoice"|voices`},
		{"Müller, Schroeder, poet", `muller|mueller|Muel|Schröder|"mueller schröder"`, `"pot"`},
		{"أحمد مُحَمَّد الفاتـــورة שָׁלוֹם", "احمد|محمد|الفاتورة|שלום", "حمد"},
		{"DE89 3704 0044 0532 0130 00", `DE89370400440532013000|"DE89370400440532013000"|DE893704004`, "DE89370400440532013001"},
		{"GB29NWBK60161331926819", "GB29 NWBK 6016 1331 9268 19", "GB29 NWBK 1331"},
		{"call 020 7946 0958", `02079460958|call 0207 946 0958|020-79-46-09-58`, "0207 946 0959"},
		{"MT84MALT011000012345MTLCAST001S paid", "MT84 MALT 0110 0001 2345 MTLC AST0 01S|MT84 MALT 0110 0001 2345 MTLC AST0 01S paid", "MT84 MALT 0110 MTLC"},
		{"In 2026, call 02079460958", "2026 020 7946 0958|020 7946 0958 2026", "2025 020 7946 0958"},
		{"Tel. 0301234567, total 123456", "030.1234567|1,23,456", "1234.56"},
		{"١٢٣٤٫٥٦ ۷۸۹", "1,234.56|١٬٢٣٤٫٥٦|789", "123456"},
		{"your pay- ment, re\u2010entry", `payment|"your payment"|reentry`, "yourpay"},
		{"1.234,56 and 9876.50", "1234,56|1 234,56|1,234.56|9,876.50|9'876.50", "123456|987650"},
		{"1999 and 20.26", "1.999", "19.99|2026"},
		{"your pay" + LineBreak + "ment to Meyer-Landau", `"your payment to"|pay- ment|landau|"to Meyer-Landau"`, `"payment ment"`},
	} {
		for want, queries := range map[bool]string{true: c.found, false: c.missed} {
			for query := range strings.SplitSeq(queries, "|") {
				if finds(query, c.text) != want {
					t.Errorf("%s in %q: got %t", query, c.text, !want)
				}
			}
		}
	}
}

func checkCopy(t *testing.T, before, copied, after string) {
	text := before + " " + copied + " " + after
	for _, query := range []string{copied, `"` + copied + `"`} {
		if len(Parse(query).Patterns()) > 0 && !finds(query, text) {
			t.Fatalf("%q does not find %q", query, text)
		}
	}
}

func TestCopiedTextFindsItsDocument(t *testing.T) {
	parts := strings.Split(`Smith|&|-|,|.|€|%|§|"|*|(|1|19|234|0815|DE89|NWBK|Müller|ß|合同|ｶﾞ|مُحَمَّد|ـ|e|u`+"\u0308| | | | |\n", "|")
	random := rand.New(rand.NewPCG(89, 0))
	text := func() (s string) {
		for range random.IntN(20) {
			s += parts[random.IntN(len(parts))]
		}
		return s
	}
	for range 3000 {
		checkCopy(t, text(), text(), text())
	}
}

func FuzzCopiedTextFindsItsDocument(f *testing.F) {
	f.Add("1.234,56 € für Meyer-Landau")
	f.Fuzz(func(t *testing.T, copied string) { checkCopy(t, "12", copied[:min(len(copied), 500)], "345") })
}
