package message

import (
	"cmp"
	"html"
	"slices"
	"strings"

	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"
	"golang.org/x/text/language"

	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/i18n/langdetect"
)

// maxSample is how many bytes of a text are used for language detection.
const maxSample = 4 << 10

// Languages returns the languages that a Block can be written in.
func Languages() []string {
	var tags []string
	for _, lang := range i18n.Languages() {
		tags = append(tags, string(lang))
	}
	slices.Sort(tags)
	return tags
}

// Language returns the language of the message, or "" if it is uncertain or not one of Languages. It considers the text
// first, then Content-Language, and then a charset specific to Simplified Chinese. The text is scanned only if parts were
// extracted.
func (m *Message) Language() string {
	var opening string
	// A signature is often marked in only one of the alternatives.
	anyIsOwn := slices.ContainsFunc(m.texts, func(n *node) bool { return n.text.sampleIsOwn })
	for _, n := range m.texts {
		if anyIsOwn && !n.text.sampleIsOwn {
			continue
		}
		found := n.text.detection
		if found.SharedHan {
			return m.languageOfSharedHan(n.text.charset)
		}
		if found.Language != "" {
			return found.Language
		}
		opening = cmp.Or(opening, found.Opening)
	}

	// Many mail clients declare the language of their user interface. The text's first words may contradict that.
	declared := m.declaredLanguage()
	if declared != "" && (opening == "" || opening == declared || langdetect.IsPrimary(declared)) {
		return declared
	}

	for _, n := range m.texts {
		if n.text.charset.enc == simplifiedchinese.GBK || n.text.charset.enc == simplifiedchinese.GB18030 {
			return langdetect.SimplifiedChinese
		}
	}
	return ""
}

// languageOfSharedHan decides for a text whose characters are the same in both kinds of Chinese, and may be Japanese.
func (m *Message) languageOfSharedHan(c charset) string {
	declared := m.declaredLanguage()
	switch {
	case c.enc == traditionalchinese.Big5:
		return langdetect.TraditionalChinese
	case c.enc == japanese.ISO2022JP || c.enc == japanese.ShiftJIS || c.enc == japanese.EUCJP:
		return langdetect.Japanese
	case declared == langdetect.TraditionalChinese || declared == langdetect.Japanese:
		return declared
	}
	return langdetect.SimplifiedChinese
}

// declaredLanguage returns the first supported language in Content-Language, or "".
func (m *Message) declaredLanguage() string {
	const maxTags = 20
	for _, f := range m.header.All("Content-Language") {
		for _, text := range strings.SplitN(f.Value(), ",", maxTags) {
			tag, _ := language.Parse(strings.TrimSpace(text)) // after an error, it has the subtags that were valid
			if lang, ok := i18n.Match(tag); ok {
				return string(lang)
			}
		}
	}
	return ""
}

// addSample collects text for language detection, up to the end of the sender's own text.
func (t *textScan) addSample(text ...byte) {
	if t.own.end == nil && !t.hasQuotation && len(t.sample) < maxSample {
		t.sample = append(t.sample, text...)
	}
}

// detectLanguage sets t.detection at the end of the text.
func (t *textScan) detectLanguage() {
	text := t.charset.decode(t.sample)
	if t.node.media == "text/html" {
		text = html.UnescapeString(text)
	}
	t.sample = nil
	t.sampleIsOwn = t.own.end != nil && strings.TrimSpace(text) != ""
	t.detection = langdetect.OfMessage(text)
}
