// Package i18n is the message catalogue for pages, mail and the Thunderbird add-on. It also formats sizes and times.
//
// # The catalogue
//
// The folder locales has one JSON file for each language, named after its BCP 47 tag. A file maps keys to messages:
//
//	"account.password.change": "Change password",
//	"health.site": "Site {site}",
//	"recipient.files.title": {"one": "One file for you", "other": "{count} files for you"}
//
// A key names the page or mail and the purpose of the message, not its wording. To reword a message, edit these files
// only. Keys are sorted.
//
// Keys that start with "audit.", "console.", "health.", "partners.", "role.", "settings.", "user." or "users." are for the
// operators' console only. Every other key is for ordinary users, and must be in all of [AppLanguages].
//
// Messages are plain text, never HTML. A name in braces is a placeholder. If the code passes the value "count", a
// language may replace the text with an object of plural forms. The forms are named after the plural categories of
// Unicode CLDR (zero, one, two, few, many and other), and "other" is required. A form such as "=1" matches exactly that
// number and takes precedence.
//
// # Using a message
//
//	lang.T("health.site", "site", name)                                 Go
//	{{$l.T "health.site" "site" .Name}}                                 a template
//	{{template "isolated" $l.Parts "verify.intro" "email" .Address}}    a template, with each value in <bdi>
//	t('drive.share.title', { name })                                    TypeScript
//
// The drive's script receives the keys that start with "drive.", and the add-on those that start with "addon.". Both
// also receive "format.". They format them with format.ts, and the TypeScript compiler rejects any other key.
//
// The tests of this package check that every key in the source code exists and gets the values it needs, that every key
// is used, and that all languages use the same placeholders. They find keys in calls like those above and in
// web.Refusal.WithText. Anywhere else, write a key as Key("...") or in a map, slice or struct literal whose type
// mentions Key. Do not build keys from parts.
//
// # Adding a language
//
//  1. Create locales/TAG.json, and translate the messages that recipients see. Any other language's file shows which
//     those are. A missing message falls back to English.
//  2. Adapt the entries under "format.", which define how numbers and dates are written. The entries under "mail.links."
//     must fit into the language's legacy character sets.
//  3. Set "mail.detection.common_words" to lowercase words that occur in most mail in this language and rarely in any
//     other, supported or not. Package langdetect detects the language of a message by them.
//     "mail.detection.letters" lists the language's letters beyond ASCII; a text with others is not taken for it.
//  4. Run "go test ./internal/i18n/... ./mailgw/message".
//
// Mail, the pages of links and the configuration then offer the language. The apps and the add-on offer it once it has
// every message for ordinary users, and the console once it has all messages.
package i18n
