package message

// This file renders a Block, the text with the download link that replaces the attachments extracted from a message.

import (
	"errors"
	"fmt"
	"html"
	"net/url"
	"strconv"
	"strings"

	"github.com/valise-mail/valise/internal/format/brand"
	"github.com/valise-mail/valise/internal/i18n"
)

// ErrBadBlock means that a Block does not match the message, which is a bug in the caller.
var ErrBadBlock = errors.New("block does not fit the message")

// check returns a wrapped ErrBadBlock unless b is valid for n extracted parts.
func (b *Block) check(n int) error {
	if len(b.Files) != n {
		return fmt.Errorf("%w: %d files for %d extracted parts", ErrBadBlock, len(b.Files), n)
	}
	isUnsafe := func(r rune) bool { return r <= ' ' || r >= 0x7f || strings.ContainsRune("\"<>\\", r) }
	if u := b.link(); u == "" || strings.ContainsFunc(u, isUnsafe) {
		return fmt.Errorf("%w: invalid link %q", ErrBadBlock, u)
	}
	return nil
}

// link returns the block's only URL: that of the single file, or else the landing page.
func (b *Block) link() string {
	if len(b.Files) == 1 {
		return b.Files[0].URL
	}
	return b.Landing
}

// displayName returns the sanitised file name, or a placeholder if that is empty.
func (f *File) displayName() string {
	if name := cleanName(f.Name); name != "" {
		return name
	}
	return "attachment"
}

// language returns b.Lang, or English if that is not supported.
func (b *Block) language() i18n.Lang {
	if lang := i18n.Lang(b.Lang); lang.Supported() {
		return lang
	}
	return i18n.English
}

// intro returns the line above the link.
func (b *Block) intro(lang i18n.Lang) string {
	if custom := b.Intro[string(lang)]; custom != "" && CheckIntro(custom) == nil && !b.Incoming && !b.Archived {
		return b.expandIntro(custom, lang)
	}
	return b.defaultIntro(lang)
}

func (b *Block) defaultIntro(lang i18n.Lang) string {
	if b.Archived {
		return lang.T("mail.links.intro_archived", "count", len(b.Files))
	}
	if b.Incoming {
		return lang.T("mail.links.intro_incoming", "count", len(b.Files))
	}
	return lang.T("mail.links.intro", "count", len(b.Files))
}

// expiryLine returns the sentence about the link's expiry, or "" if there is none.
func (b *Block) expiryLine(lang i18n.Lang) string {
	if b.Until.IsZero() {
		return ""
	}
	// The time and zone are included, because the date alone is wrong for some readers.
	until := b.Until.UTC()
	date := lang.T("mail.links.date", "year", until.Format("2006"), "month", until.Format("01"), "day", until.Format("02"))
	return lang.T("mail.links.expires", "date", date+until.Format(" 15:04 MST"))
}

// codeNote returns the sentence about email verification, or "" if there is none.
func (b *Block) codeNote(lang i18n.Lang) string {
	if !b.NeedsCode {
		return ""
	}
	return lang.T("mail.share.verification")
}

// plain returns the block as lines of plain text. encodable reports whether the target part can represent a string;
// anything else falls back to ASCII. No line starts with a space, ">", "From " or "--", or ends with a space, so the
// lines are safe in format=flowed text and cannot be mistaken for a boundary.
func (b *Block) plain(encodable func(string) bool) []string {
	lang := b.language()
	intro := b.intro(lang)
	// Use the block's language only if its sentences and size units can all be represented.
	otherTexts := b.expiryLine(lang) + lang.Size(1) + lang.Size(2) + lang.Size(5) + lang.T("format.size_units")
	if !encodable(intro + b.codeNote(lang) + otherTexts) {
		lang = i18n.English
		intro = b.intro(lang)
		if !encodable(intro) {
			intro = b.defaultIntro(lang)
		}
	}

	if b.NeedsCode { // on the same line, because unslimming recognises a block by its number of lines
		intro = lang.T("format.sentences", "first", b.codeNote(lang), "second", intro)
	}
	lines := []string{intro, "<" + b.link() + ">"}
	if expiry := b.expiryLine(lang); expiry != "" {
		lines = append(lines, expiry)
	}
	for _, f := range b.Files {
		name := f.displayName()
		if !encodable(name) {
			name = escapeUnencodable(name, encodable)
		}
		lines = append(lines, "- "+name+" ("+lang.Size(f.Size)+")")
	}
	return lines
}

// escapeUnencodable percent-encodes the characters that cannot be represented, as in the URL, so that the name is not
// lost.
func escapeUnencodable(s string, encodable func(string) bool) string {
	var b strings.Builder
	for _, r := range s {
		if c := string(r); encodable(c) {
			b.WriteString(c)
		} else {
			b.WriteString(url.PathEscape(c))
		}
	}
	return b.String()
}

// HTML returns the block as it is inserted into an HTML part.
func (b *Block) HTML() string { return strings.Join(b.html(), "\r\n") }

// Text returns the block as it is inserted into a UTF-8 text part.
func (b *Block) Text() string {
	return strings.Join(b.plain(func(string) bool { return true }), "\r\n")
}

// html returns the block as lines of HTML: a card with the files, one button and the expiry date. The lines are pure ASCII,
// and therefore valid in every supported charset. The card is a table with inline styles, because mail clients drop style
// sheets. It loads nothing, and inherits the message's text and background colours.
func (b *Block) html() []string {
	lang := b.language()
	lines := []string{
		`<div dir="auto" lang="` + string(lang) + `" style="margin:1em 0">`,
		`<table role="presentation" cellpadding="6" style="max-width:480px;`,
		`padding:8px;border:1px solid #bbb;border-radius:8px;`,
		`border-collapse:separate;font:14px/1.4 Arial,sans-serif">`,
		`<tr><td colspan="2">` + escapeHTML(b.intro(lang)) + `</td></tr>`,
	}
	for _, f := range b.Files {
		lines = append(lines,
			`<tr><td style="word-break:break-word"><b><bdi>`+escapeHTML(f.displayName())+`</bdi></b></td>`,
			`<td align="right" nowrap>`+escapeHTML(lang.Size(f.Size))+`</td></tr>`,
		)
	}

	accent := brand.Brand{Accent: b.Accent}.Light().Accent.String()
	lines = append(lines,
		`<tr><td colspan="2"><a href="`+escapeHTML(b.link())+`"`,
		`style="display:inline-block;background:`+accent+`;color:#fff;`,
		`border:solid `+accent+`;border-width:10px 20px;border-radius:6px;`,
		`font-weight:bold;text-decoration:none">`+escapeHTML(lang.T("mail.links.download"))+`</a></td></tr>`,
	)
	for _, note := range []string{b.codeNote(lang), b.expiryLine(lang)} {
		if note != "" {
			lines = append(lines, `<tr><td colspan="2"><small>`+escapeHTML(note)+`</small></td></tr>`)
		}
	}
	return append(lines, `</table>`, `</div>`)
}

// escapeHTML escapes markup, and writes non-ASCII characters as numeric references.
func escapeHTML(s string) string { return escapeNonASCII(html.EscapeString(s)) }

func escapeNonASCII(s string) string {
	var b strings.Builder
	for _, r := range s {
		if r < 0x80 {
			b.WriteRune(r)
		} else {
			b.WriteString("&#" + strconv.Itoa(int(r)) + ";")
		}
	}
	return b.String()
}
