package i18n

import (
	"maps"
	"slices"
	"strings"

	"golang.org/x/text/language"

	"github.com/valise-mail/valise/internal/base/errkind"
)

// A Lang is a language of the catalogue, as a BCP 47 tag. Its methods treat an unsupported language as English.
type Lang string

// Languages that the code refers to by name. [Languages] lists all of them.
const (
	English Lang = "en"
	Chinese Lang = "zh-CN"
	German  Lang = "de"
)

// Languages returns the supported languages: English first, then the others in the order of their tags.
func Languages() []Lang {
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(locales())), func(l Lang) bool { return l == English })
	return append([]Lang{English}, others...)
}

// Supported reports whether the catalogue has the language l.
func (l Lang) Supported() bool {
	_, ok := locales()[l]
	return ok
}

// ParseLang parses a configured language. "" means English.
func ParseLang(s string) (Lang, error) {
	if s == "" {
		return English, nil
	}
	if Lang(s).Supported() {
		return Lang(s), nil
	}

	var tags []string
	for _, l := range Languages() {
		tags = append(tags, string(l))
	}
	last := len(tags) - 1
	return "", errkind.Invalidf("language %q: expected %s or %s", s, strings.Join(tags[:last], ", "), tags[last])
}

// Match returns the supported language with exactly this tag, or else the first with the same base language.
func Match(tag language.Tag) (lang Lang, ok bool) {
	if exact := Lang(tag.String()); exact.Supported() {
		return exact, true
	}
	want, _ := tag.Base()
	for _, l := range Languages() {
		if base, _ := l.locale().tag.Base(); base == want {
			return l, true
		}
	}
	return "", false
}
