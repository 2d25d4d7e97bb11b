package localfs

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/format/filename"
)

var windowsRules = NameRules{InvalidChars: windowsInvalidChars, IsWindows: true}

func TestSubstitutes(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"plan.pdf":      "plan.pdf",
		"Re: offer.eml": "Re： offer.eml",
		"Re： offer.eml": "Re： offer.eml",
		`a<b>"c"|d\e*?`: "a＜b＞＂c＂｜d＼e＊？",
		"Smith Ltd.":    "Smith Ltd._",
		"space ":        "space _",
		"CON":           "CON_",
		"aux.tar.gz":    "aux_.tar.gz",
		"com1 .txt":     "com1_ .txt",
		"LPT²":          "LPT²_",
		"console.txt":   "console.txt",
		"COM10":         "COM10",
	} {
		if got := windowsRules.Substitute(name); got != want {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
		if got := (NameRules{}).Substitute(name); got != name {
			t.Errorf("%q without rules: got %q", name, got)
		}
	}
}

func FuzzSubstituteIsValid(f *testing.F) {
	for _, name := range []string{"nul.", "CON ", "a:b", strings.Repeat("?", 250) + ".pdf", strings.Repeat("é", 127) + "."} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if filename.Check(name) != nil {
			t.Skip()
		}
		got := windowsRules.Substitute(name)
		if filename.Check(got) != nil || windowsRules.CheckName(got) != nil {
			t.Errorf("%q became the invalid name %q", name, got)
		}
	})
}
