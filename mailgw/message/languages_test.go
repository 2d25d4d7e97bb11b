package message

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/i18n"
)

// sampleMail has a short message in each recipient language, and the character sets in which such mail is still sent.
var sampleMail = map[string]struct{ text, charsets string }{
	"fr":    {"Bonjour Anne,\r\nvoici le devis signé.\r\nCordialement", "iso-8859-1 iso-8859-15 windows-1252"},
	"es":    {"Hola Ana,\r\nte envío el presupuesto.\r\nSaludos", "iso-8859-1 windows-1252"},
	"it":    {"Buongiorno Anna,\r\nin allegato c'è il preventivo.\r\nSaluti", "iso-8859-1 windows-1252"},
	"pt":    {"Olá Ana,\r\nsegue o orçamento das obras.\r\nObrigado, Rui", "iso-8859-1 windows-1252"},
	"nl":    {"Hoi Anne,\r\nhierbij de offerte.\r\nMet vriendelijke groet", "us-ascii iso-8859-1"},
	"pl":    {"Dzień dobry,\r\nprzesyłam ofertę.\r\nPozdrawiam", "iso-8859-2 windows-1250"},
	"ru":    {"Добрый день!\r\nДоговор во вложении.\r\nС уважением", "koi8-r windows-1251 iso-8859-5"},
	"tr":    {"Merhaba Ayşe,\r\nteklif ekte.\r\nİyi çalışmalar", "iso-8859-9 windows-1254"},
	"ja":    {"お世話になっております。\r\n見積書を添付します。", "iso-2022-jp shift_jis euc-jp"},
	"ko":    {"안녕하세요.\r\n견적서를 첨부합니다.", "euc-kr ks_c_5601-1987"},
	"zh-TW": {"您好，\r\n報價單請見附件，謝謝。", "big5"},
}

func TestEachLanguageIsDetectedWrittenAndRestoredInItsCharsets(t *testing.T) {
	t.Parallel()
	for lang, sample := range sampleMail {
		for label := range strings.FieldsSeq("utf-8 " + sample.charsets) {
			t.Run(lang+"/"+label, func(t *testing.T) {
				file := attached("Content-Type: application/pdf; name=a.pdf")
				html := mixed(textPart(t, "text/html; charset="+label, "base64", "<p>"+sample.text+"</p>"), file)
				if got := rewrite(t, stringReader(html), Options{}, lang).msg.Language(); got != lang {
					t.Errorf("the HTML was detected as %q", got)
				}

				in := mixed(textPart(t, "text/plain; charset="+label, "8bit", sample.text+"\r\n"), file)
				r := rewrite(t, stringReader(in), Options{Record: true}, lang)
				if got := r.msg.Language(); got != lang {
					t.Errorf("the text was detected as %q", got)
				}
				c, _ := charsetOf(label)
				if intro := i18n.Lang(lang).T("mail.links.intro", "count", 1); !strings.Contains(c.decode(r.rewritten), intro) {
					t.Errorf("the message lacks %q:\n%s", intro, r.rewritten)
				}
				if _, original, err := restore(t, r); err != nil || !bytes.Equal(original, []byte(in)) {
					t.Errorf("the original was not restored (error %v)", err)
				}
				wantEveryFormEncodable(t, i18n.Lang(lang), c)
			})
		}
	}
}

func wantEveryFormEncodable(t *testing.T, lang i18n.Lang, c charset) {
	t.Helper()
	for _, prefix := range []string{"mail.links.", "format.byte_unit", "format.size_units"} {
		for key, message := range lang.Messages(prefix) {
			for _, text := range message {
				if _, ok := c.encode(text); !ok {
					t.Errorf("%s cannot be encoded: %q", key, text)
				}
			}
		}
	}
}

func TestExpiryHasALocalDate(t *testing.T) {
	t.Parallel()
	block := Block{Until: time.Date(2027, 1, 16, 3, 30, 0, 0, time.UTC)}
	for lang, date := range map[i18n.Lang]string{"en": "2027-01-16", "de": "2027-01-16", "fr": "16/01/2027", "ru": "16.01.2027"} {
		if line := block.expiryLine(lang); !strings.Contains(line, date+" 03:30 UTC") {
			t.Errorf("%s: got %q, want the date %s", lang, line, date)
		}
	}
}
