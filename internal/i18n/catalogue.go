package i18n

import (
	"embed"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/text/feature/plural"
	"golang.org/x/text/language"
)

// A Key identifies a message in the catalogue, such as "account.password.change".
type Key string

// isForConsole reports whether only operators see the message. Ordinary users may see any other.
func (k Key) isForConsole() bool {
	area, _, _ := strings.Cut(string(k), ".")
	switch area {
	case "audit", "console", "health", "partners", "role", "settings", "user", "users":
		return true
	}
	return false
}

// A Message is an entry of the catalogue. It maps plural forms to texts. A message without plural forms has only
// "other", and is a plain string in JSON.
type Message map[string]string

// UnmarshalJSON accepts a plain string, or an object of plural forms.
func (m *Message) UnmarshalJSON(data []byte) error {
	var text string
	if json.Unmarshal(data, &text) == nil {
		*m = Message{"other": text}
		return nil
	}
	return json.Unmarshal(data, (*map[string]string)(m))
}

// MarshalJSON writes a plain string if the message has only one form, and an object otherwise.
func (m Message) MarshalJSON() ([]byte, error) {
	if len(m) == 1 {
		return json.Marshal(m["other"])
	}
	return json.Marshal(map[string]string(m))
}

var pluralForms = map[plural.Form]string{
	plural.Zero:  "zero",
	plural.One:   "one",
	plural.Two:   "two",
	plural.Few:   "few",
	plural.Many:  "many",
	plural.Other: "other",
}

// text selects the plural form for count, which is nil if the caller passed none.
func (m Message) text(tag language.Tag, count any) string {
	if len(m) == 1 {
		return m["other"]
	}
	n, err := strconv.Atoi(fmt.Sprint(count)) // accepts every integer type
	if err != nil || n < 0 {
		return m["other"]
	}
	if text, ok := m["="+strconv.Itoa(n)]; ok {
		return text
	}
	// The zeros describe the digits of a fraction, which an integer does not have.
	form := plural.Cardinal.MatchPlural(tag, n, 0, 0, 0, 0)
	if text, ok := m[pluralForms[form]]; ok {
		return text
	}
	return m["other"]
}

//go:embed locales/*.json
var localeFiles embed.FS

type locale struct {
	tag      language.Tag
	messages map[Key]Message
}

// A localeFile is a language's file. Its messages are only kept in memory once the language is used.
type localeFile struct {
	tag     language.Tag
	load    func() locale
	summary func() summary
}

// A summary holds the facts that are needed about every language.
type summary struct {
	forUsers, forConsole int // numbers of messages
	commonWords, letters string
}

// locales lists the embedded files. The result is never modified.
var locales = sync.OnceValue(func() map[Lang]localeFile {
	all := map[Lang]localeFile{}
	files, _ := localeFiles.ReadDir("locales") // the folder is embedded
	for _, file := range files {
		name := strings.TrimSuffix(file.Name(), ".json")
		tag := language.MustParse(name)
		all[Lang(name)] = localeFile{
			tag:     tag,
			load:    sync.OnceValue(func() locale { return locale{tag, parseLocale(file.Name())} }),
			summary: sync.OnceValue(func() summary { return summarise(parseLocale(file.Name())) }),
		}
	}
	return all
})

func parseLocale(fileName string) (messages map[Key]Message) {
	data, _ := localeFiles.ReadFile("locales/" + fileName)
	if err := json.Unmarshal(data, &messages); err != nil {
		panic(fmt.Sprintf("parse locales/%s: %v", fileName, err))
	}
	return messages
}

func summarise(messages map[Key]Message) summary {
	s := summary{
		commonWords: messages[Key("mail.detection.common_words")]["other"],
		letters:     messages[Key("mail.detection.letters")]["other"],
	}
	for key := range messages {
		if key.isForConsole() {
			s.forConsole++
		} else {
			s.forUsers++
		}
	}
	return s
}

// DetectionHints returns a language's common words and its letters beyond ASCII. Either may be empty.
func DetectionHints(l Lang) (commonWords []string, letters string) {
	hints := l.file().summary()
	return strings.Fields(hints.commonWords), hints.letters
}

// file returns the file of l, or the English one if l is not supported.
func (l Lang) file() localeFile {
	if file, ok := locales()[l]; ok {
		return file
	}
	return locales()[English]
}

func (l Lang) locale() locale { return l.file().load() }

// T returns the message with the given key as plain text. The arguments are pairs of a placeholder name and a value.
// The value named "count" selects the plural form. A message that l lacks is taken from English. An unknown key, or a
// placeholder without a value, is shown as it is.
func (l Lang) T(key Key, args ...any) string {
	var b strings.Builder
	for _, part := range l.Parts(key, args...) {
		fmt.Fprint(&b, part.Value)
	}
	return b.String()
}

// A Part is a piece of a message: either literal text or the value of a placeholder.
type Part struct {
	Name  string // of the placeholder; empty for literal text
	Value any
}

var placeholder = regexp.MustCompile(`\{\w+\}`)

// Parts is like T, but returns the message in pieces, so that a template can put markup around the values while it
// escapes both the text and the values.
func (l Lang) Parts(key Key, args ...any) []Part {
	loc := l.locale()
	message, ok := loc.messages[key]
	if !ok {
		loc = English.locale()
		message, ok = loc.messages[key]
	}
	if !ok {
		return []Part{{Value: string(key)}}
	}
	count, _ := argument(args, "count")
	text := message.text(loc.tag, count)

	var parts []Part
	done := 0
	for _, match := range placeholder.FindAllStringIndex(text, -1) {
		start, end := match[0], match[1]
		name := text[start+1 : end-1]
		if value, ok := argument(args, name); ok {
			parts = append(parts, Part{Value: text[done:start]}, Part{Name: name, Value: value})
			done = end
		}
	}
	return append(parts, Part{Value: text[done:]})
}

func argument(args []any, name string) (value any, ok bool) {
	for i := 0; i+1 < len(args); i += 2 {
		if args[i] == name {
			return args[i+1], true
		}
	}
	return nil, false
}

// Messages returns a copy of l's own messages whose keys start with one of the prefixes, for scripts that format them
// with format.ts.
func (l Lang) Messages(prefixes ...string) map[Key]Message {
	found := map[Key]Message{}
	for key, message := range l.locale().messages {
		for _, prefix := range prefixes {
			if strings.HasPrefix(string(key), prefix) {
				found[key] = maps.Clone(message)
			}
		}
	}
	return found
}
