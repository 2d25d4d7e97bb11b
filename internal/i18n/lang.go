package i18n

import (
	"maps"
	"slices"
	"strings"
	"sync"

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
func Languages() []Lang { return slices.Clone(allLanguages()) }

var allLanguages = sync.OnceValue(func() []Lang {
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(locales())), func(l Lang) bool { return l == English })
	return append([]Lang{English}, others...)
})

// AppLanguages returns those of Languages that have every message that ordinary users see, which is every message but
// the console's. Only they are offered in the web app, the desktop app and the add-on.
func AppLanguages() []Lang { return slices.Clone(appLanguages()) }

var appLanguages = sync.OnceValue(func() []Lang {
	return slices.DeleteFunc(Languages(), func(l Lang) bool {
		return l.file().summary().forUsers < English.file().summary().forUsers
	})
})

// consoleLanguages returns those of AppLanguages that also have every message of the console.
var consoleLanguages = sync.OnceValue(func() []Lang {
	return slices.DeleteFunc(AppLanguages(), func(l Lang) bool {
		return l.file().summary().forConsole < English.file().summary().forConsole
	})
})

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

// Match returns the supported language with exactly this tag, or else the first with the same base language and script.
// A tag such as zh-HK implies its script.
func Match(tag language.Tag) (lang Lang, ok bool) {
	if exact := Lang(tag.String()); exact.Supported() {
		return exact, true
	}
	wantBase, confidence := tag.Base()
	wantScript, _ := tag.Script()
	for _, l := range allLanguages() {
		base, _ := l.file().tag.Base()
		if script, _ := l.file().tag.Script(); confidence == language.Exact && base == wantBase && script == wantScript {
			return l, true
		}
	}
	return "", false
}

// matchAmong is like Match for some of the languages. It also accepts another script.
func matchAmong(offered []Lang, tag language.Tag) (lang Lang, ok bool) {
	if lang, ok := Match(tag); ok && slices.Contains(offered, lang) {
		return lang, true
	}
	want, _ := tag.Base()
	for _, l := range offered {
		if base, _ := l.file().tag.Base(); base == want {
			return l, true
		}
	}
	return "", false
}

// ForApp returns the closest of AppLanguages.
func ForApp(l Lang) Lang { return closest(appLanguages(), l) }

// ForConsole returns the closest language that has every message.
func ForConsole(l Lang) Lang { return closest(consoleLanguages(), l) }

func closest(offered []Lang, l Lang) Lang {
	if lang, ok := matchAmong(offered, l.file().tag); ok {
		return lang
	}
	return English
}

// maxAcceptLanguage is the longest header to parse, in bytes. Browsers send fewer than 100.
const maxAcceptLanguage = 512

// ChooseForRecipient returns the best of Languages for an Accept-Language header, or fallback if there is none.
func ChooseForRecipient(accept string, fallback Lang) Lang { return choose(accept, Match, fallback) }

// ChooseForApp is like ChooseForRecipient, but always returns one of AppLanguages.
func ChooseForApp(accept string, fallback Lang) Lang {
	return chooseAmong(appLanguages(), accept, fallback)
}

// ChooseForConsole is like ChooseForApp, but only returns a language that has every message, so that no page of the
// console mixes two languages.
func ChooseForConsole(accept string, fallback Lang) Lang {
	return chooseAmong(consoleLanguages(), accept, fallback)
}

func chooseAmong(offered []Lang, accept string, fallback Lang) Lang {
	if fallback.Supported() {
		fallback = closest(offered, fallback)
	}
	return choose(accept, func(tag language.Tag) (Lang, bool) { return matchAmong(offered, tag) }, fallback)
}

func choose(accept string, match func(language.Tag) (Lang, bool), fallback Lang) Lang {
	if accept == "" || len(accept) > maxAcceptLanguage {
		return fallback
	}
	tags, _, err := language.ParseAcceptLanguage(accept) // sorted by weight
	if err != nil {
		return fallback
	}
	for _, tag := range tags {
		if lang, ok := match(tag); ok {
			return lang
		}
	}
	return fallback
}
