package message

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/i18n"
)

// The language of a message is detected from its text, its Content-Language or its charset, in that order. Inconclusive
// evidence must yield no language.
func TestLanguageDetection(t *testing.T) {
	t.Parallel()
	const german = "Hallo Bob,\r\n\r\nanbei der Bericht. Schau ihn dir bitte an.\r\n\r\nViele Grüße\r\nAnn\r\n"
	tests := []struct{ name, header, contentType, encoding, text, want string }{
		{
			name:        "English",
			contentType: "text/plain; charset=us-ascii",
			encoding:    "7bit",
			text:        "Dear Bob,\r\nplease see the attached report.\r\n",
			want:        "en",
		},
		{name: "German", contentType: "text/plain; charset=utf-8", encoding: "8bit", text: german, want: "de"},
		{
			name:        "German in windows-1252",
			contentType: "text/plain; charset=windows-1252",
			encoding:    "quoted-printable",
			text:        german,
			want:        "de",
		},
		{
			name:        "German in HTML",
			contentType: "text/html; charset=utf-8",
			encoding:    "base64",
			text:        "<style>the and you this</style><p>Hallo,<p>anbei&nbsp;der Bericht.<p>Viele Gr&uuml;&szlig;e",
			want:        "de",
		},
		{
			name:        "Chinese",
			contentType: "text/plain; charset=utf-8",
			encoding:    "base64",
			text:        "请查收附件。\r\n",
			want:        "zh-CN",
		},
		{
			name:        "Chinese with names",
			contentType: "text/plain; charset=gb18030",
			encoding:    "8bit",
			text:        "您好，Valise 的报告在附件里，谢谢！\r\n",
			want:        "zh-CN",
		},
		{
			name:        "Chinese with a rare name",
			contentType: "text/plain; charset=utf-8",
			encoding:    "base64",
			text:        "李喆，您好！上次会议的纪要和预算表都放在附件里了，请在星期五以前看完并回复。\r\n",
			want:        "zh-CN",
		},
		{
			name:        "text before header",
			header:      "Content-Language: en-US\r\n",
			contentType: "text/plain; charset=utf-8",
			encoding:    "8bit",
			text:        german,
			want:        "de",
		},
		{
			name:        "quoted text is ignored",
			contentType: "text/plain; charset=utf-8",
			encoding:    "8bit",
			text:        german + "\r\n> The report, please. Thanks for this and regards, your Bob.\r\n",
			want:        "de",
		},

		{name: "too short", contentType: "text/plain", encoding: "7bit", text: "See the report.\r\n", want: ""},
		{
			name:        "header",
			header:      "Content-Language: de-AT\r\n",
			contentType: "text/plain",
			encoding:    "7bit",
			text:        "Ok!\r\n",
			want:        "de",
		},
		{
			name:        "first known in the header",
			header:      "Content-Language: sv, zh-Hans-CN\r\n",
			contentType: "text/plain",
			encoding:    "7bit",
			text:        "Ok!\r\n",
			want:        "zh-CN",
		},
		{
			name:        "other Chinese",
			header:      "Content-Language: zh-TW\r\n",
			contentType: "text/plain",
			encoding:    "7bit",
			text:        "Ok!\r\n",
			want:        "zh-TW",
		},
		{
			name:        "header that the text contradicts",
			header:      "Content-Language: fr-FR\r\n",
			contentType: "text/plain",
			encoding:    "7bit",
			text:        "See the report.\r\n",
		},
		{name: "characters of both scripts", contentType: "text/plain; charset=big5", encoding: "8bit", text: "附件\r\n", want: "zh-TW"},
		{name: "charset", contentType: "text/plain; charset=gb2312", encoding: "7bit", text: "\r\n", want: "zh-CN"},
		{
			name:        "charset of another language",
			contentType: "text/plain; charset=iso-2022-jp",
			encoding:    "7bit",
			text:        "Report\r\n",
			want:        "",
		},

		{
			name:        "Japanese",
			contentType: "text/plain; charset=utf-8",
			encoding:    "8bit",
			text:        "資料を添付します。\r\n",
			want:        "ja",
		},
		{
			name:        "Japanese without kana",
			contentType: "text/plain; charset=utf-8",
			encoding:    "8bit",
			text:        "資料添付\r\n",
			want:        "",
		},
		{
			name:        "traditional Chinese",
			contentType: "text/plain; charset=utf-8",
			encoding:    "8bit",
			text:        "請查收附件，謝謝。\r\n",
			want:        "zh-TW",
		},
		{
			name:        "Russian",
			contentType: "text/plain; charset=utf-8",
			encoding:    "8bit",
			text:        "Отчёт во вложении. The report and the data, please.\r\n",
			want:        "",
		},
		{
			name:        "Dutch",
			contentType: "text/plain",
			encoding:    "7bit",
			text:        "Beste Bob, in de bijlage vind je het rapport. Ik hoor graag of we dit zo kunnen sturen. Groeten, Ann\r\n",
			want:        "nl",
		},
		{
			name:        "Danish",
			contentType: "text/plain; charset=utf-8",
			encoding:    "8bit",
			text:        "Hej Bob, her er den rapport, som du skal have. Er det mit navn, der mangler? Hilsen Ann\r\n",
			want:        "",
		},
		{
			name:        "French",
			contentType: "text/plain; charset=utf-8",
			encoding:    "8bit",
			text:        "Bonjour, vous trouverez ci-joint le rapport. Merci de me dire si cela vous convient. Cordialement\r\n",
			want:        "fr",
		},
		{
			name:        "two languages",
			contentType: "text/plain",
			encoding:    "7bit",
			text:        "Bitte beachten, das ist wichtig. Please note that this is from the board.\r\n",
			want:        "",
		},
	}
	for _, c := range tests {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			in := c.header + mixed(textPart(t, c.contentType, c.encoding, c.text),
				attached("Content-Type: application/pdf; name=a.pdf"))
			if r := rewrite(t, stringReader(in), Options{}, "en"); r.msg.Language() != c.want {
				t.Errorf("language %q, want %q", r.msg.Language(), c.want)
			}
		})
	}
}

// An intro is the custom line above the download link. It must be one line that mail clients show as ordinary text.
func TestCheckIntro(t *testing.T) {
	t.Parallel()
	tests := map[string]bool{
		"{count} files ({size}) from Example Ltd.:": true,
		"文件由示例公司保存：":                                true,
		`A "B" & <C>`:                               true,
		strings.Repeat("ü", maxIntro):               true,
		"":                                          false,
		" x":                                        false,
		"x ":                                        false,
		"a\nb":                                      false,
		"a\r\nBcc: x":                               false,
		"a\x00":                                     false,
		"a\u202eb":                                  false,
		"\xff":                                      false,
		"a\u2028b":                                  false,
		"> x":                                       false,
		"--b":                                       false,
		"-- ":                                       false,
		".":                                         false,
		"From here":                                 false,
		"{name}":                                    false,
		"{count":                                    true,
		"See https://x.example/":                    false,
		"www.example.org":                           false,
		"x -----BEGIN PGP MESSAGE-----":             false,
		strings.Repeat("x", maxIntro+1):             false,
	}
	for text, wantValid := range tests {
		if err := CheckIntro(text); (err == nil) != wantValid {
			t.Errorf("%q: %v, want valid %v", text, err, wantValid)
		}
	}
}

// A custom intro that is invalid or cannot be encoded falls back to English, and then to the default.
func TestCustomIntro(t *testing.T) {
	t.Parallel()
	file := attached("Content-Type: application/pdf; name=a.pdf") // of 300 bytes
	defaultIntro := i18n.English.T("mail.links.intro", "count", 1)
	tests := []struct {
		lang, charset string
		intro         map[string]string
		want          string
	}{
		{
			lang:    "en",
			charset: "us-ascii",
			intro:   map[string]string{"en": "{count} file ({size}) from us:"},
			want:    "1 file (300 bytes) from us:",
		},
		{
			lang:    "de",
			charset: "utf-8",
			intro:   map[string]string{"de": "{count} Datei über uns:"},
			want:    "1 Datei über uns:",
		},
		{
			lang:    "de",
			charset: "shift_jis",
			intro:   map[string]string{"de": "{count} Datei über uns:", "en": "Sent by us:"},
			want:    "Sent by us:",
		},
		{
			lang:    "de",
			charset: "shift_jis",
			intro:   map[string]string{"de": "{count} Datei über uns:", "en": "From the Müllers:"},
			want:    defaultIntro,
		},
		{lang: "en", charset: "utf-8", intro: map[string]string{"de": "Von uns:"}, want: defaultIntro},
		{lang: "en", charset: "utf-8", intro: map[string]string{"en": "x\r\n--b--\r\n"}, want: defaultIntro},
	}
	for _, c := range tests {
		in := mixed("Content-Type: text/plain; charset="+c.charset+
			"\r\nContent-Transfer-Encoding: 8bit\r\n\r\nHello.\r\n", file)
		r := rewrite(t, stringReader(in), Options{}, "en")
		b := testBlock(r.msg, r.extracted, c.lang)
		b.Intro = c.intro

		var out strings.Builder
		if err := r.msg.WriteRewritten(&out, nil, b); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(out.String(), "\r\n"+c.want+"\r\n<https://") {
			t.Errorf("%s in %s, %v: want %q in\n%s", c.lang, c.charset, c.intro, c.want, out.String())
		}
	}
}
