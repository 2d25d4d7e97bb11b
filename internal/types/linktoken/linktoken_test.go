package linktoken

import (
	"testing"

	"github.com/valise-mail/valise/internal/base/errhint"
)

func TestTokenIsFoundInAPastedLink(t *testing.T) {
	links := []string{
		"https://files.example.org/m/t0ken",
		"https://files.example.org/m/t0ken?lang=de#top",
		"（https://files.example.org/m/t0ken）をご覧ください。",
		"https://files.example.org/m/t0ken%E3%80%82",
		" <https://files.example.org/m/t0ken>\n",
		"https://files.example.org/a/cid/t0ken/a%2Fb.pdf",
	}
	for _, link := range links {
		if got, err := Of(link); err != nil || got != "t0ken" {
			t.Errorf(`Of(%q) = %q, %v; want "t0ken"`, link, string(got), err)
		}
	}

	for _, link := range []string{"", "https://example.org/", "https://example.org/a/cid", "https://example.org/x/t0ken"} {
		if _, err := Of(link); errhint.Of(err) == "" {
			t.Errorf("Of(%q) = %v, want an error with a hint", link, err)
		}
	}
}
