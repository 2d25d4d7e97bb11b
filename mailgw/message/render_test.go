//go:build external

package message

import (
	"bytes"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// sampleTexts holds a short text for each charset in common use.
var sampleTexts = map[string]string{
	"us-ascii":     "Hello Bob,",
	"utf-8":        "您好 Grüße Привет",
	"iso-8859-1":   "Viele Grüße",
	"iso-8859-15":  "12 €, Grüße",
	"windows-1252": "„Grüße“ – 12 €",
	"windows-1250": "Příliš žluťoučký",
	"iso-8859-2":   "Příliš žluťoučký",
	"windows-1251": "Привет",
	"koi8-r":       "Привет",
	"koi8-u":       "Привіт",
	"windows-1255": "שלום",
	"windows-1256": "مرحبا",
	"windows-1257": "Sveiki",
	"iso-8859-9":   "Teşekkürler",
	"windows-1253": "Γειά σου",
	"windows-1254": "Teşekkürler",
	"gb2312":       "请查收附件",
	"gbk":          "请查收附件",
	"gb18030":      "请查收附件𠀀",
	"big5":         "請查收附件",
	"shift_jis":    "表示の資料",
	"iso-2022-jp":  "資料を添付します",
	"euc-jp":       "資料を添付します",
	"euc-kr":       "첨부 파일",
}

// renderedLink is long enough to be wrapped by the transfer encodings.
var renderedLink = "https://files.example.org/m/" + strings.Repeat("hEOhATdjoFg--NoRealToken_", 8)

// A renderCase describes a message with a text and one attachment.
type renderCase struct {
	charset, contentType, encoding string // of the text
	lang                           string // of the sentences around the link
	fileName                       string
}

// renderCases returns every combination of charset, text format, transfer encoding and language.
func renderCases() []renderCase {
	fileNames := []string{
		"报告 Bericht.pdf", "Übersicht – neu.pdf", "見積①㈱.pdf", "Смета.pdf", "镕 ｶﾀｶﾅ €.pdf", "한글.pdf", "a.txt",
	}
	typeFormats := []string{
		"text/plain; charset=%s",
		"text/plain; charset=%s; format=flowed",
		"text/plain; charset=%s; format=flowed; delsp=yes",
		"text/html; charset=%s",
	}

	var cases []renderCase
	for charset := range sampleTexts {
		encodings := []string{"8bit", "quoted-printable", "base64"}
		if charset == "us-ascii" || charset == "iso-2022-jp" {
			encodings = slices.Insert(encodings, 0, "7bit")
		}
		for _, format := range typeFormats {
			for _, encoding := range encodings {
				for _, lang := range Languages() {
					cases = append(cases, renderCase{
						charset:     charset,
						contentType: fmt.Sprintf(format, charset),
						encoding:    encoding,
						lang:        lang,
						fileName:    fileNames[len(cases)%len(fileNames)],
					})
				}
			}
		}
	}
	return cases
}

// rewritten returns the message with its attachment replaced by renderedLink.
func (c renderCase) rewritten(t *testing.T) []byte {
	t.Helper()
	text := textPart(t, c.contentType, c.encoding, sampleTexts[c.charset]+" \r\n")
	in := mixed(text, attached("Content-Type: application/pdf; name=a.pdf"))
	r := rewrite(t, stringReader(in), Options{}, c.lang)

	block := Block{
		Lang:    c.lang,
		Landing: renderedLink,
		Files:   []File{{Name: c.fileName, Size: 12345, URL: renderedLink}},
	}
	var out bytes.Buffer
	if err := r.msg.WriteRewritten(&out, nil, block); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// For each charset, transfer encoding and text format, Python must show the sender's text, an unbroken link and a
// recognisable file name.
func TestPythonRendersRewrittenText(t *testing.T) {
	t.Parallel()
	cases := renderCases()
	var messages [][]byte
	for _, c := range cases {
		messages = append(messages, c.rewritten(t))
	}

	link := "<" + renderedLink + ">"
	for i, texts := range runPython[[]string](t, "testdata/render.py", messages) {
		c := cases[i]
		text := strings.Join(texts, "\r\n")
		if want := sampleTexts[c.charset]; !strings.HasPrefix(text, want) {
			t.Errorf("%+v: got text %.100q, want it to start with %q", c, text, want)
		}

		hasLink := strings.Contains(text, link)
		name := "\n" + c.fileName                           // in HTML, it has its own table cell
		if strings.HasPrefix(c.contentType, "text/plain") { // the link needs a line of its own
			hasLink = slices.Contains(strings.Split(text, "\r\n"), link)
			name = c.fileName + " ("
		}
		if !hasLink {
			t.Errorf("%+v: the link is missing or broken:\n%s", c, text)
		}

		// The name may be percent-encoded, except in ASCII text, which is converted to UTF-8 instead.
		if shown, err := url.PathUnescape(text); err != nil || !strings.Contains(shown, name) {
			t.Errorf("%+v: the file name is missing (%v)\n%s", c, err, text)
		}
		if c.charset == "us-ascii" && !strings.Contains(text, name) {
			t.Errorf("%+v: the file name is not readable\n%s", c, text)
		}
	}
}

// EUC-JP and ISO-2022-JP are skipped. They have the same characters as Shift_JIS, and Python's decoders lack some of
// them.
func TestPythonDecodesEveryEncodableCharacter(t *testing.T) {
	t.Parallel()
	var names, wantTexts []string
	var messages [][]byte
	for charset := range sampleTexts {
		if charset == "euc-jp" || charset == "iso-2022-jp" {
			continue
		}
		c, _ := charsetOf(charset)
		var text strings.Builder
		body := fmt.Appendf(nil, "Content-Type: text/plain; charset=%s\r\nContent-Transfer-Encoding: 8bit\r\n\r\n", charset)
		for r := rune(0x80); r < 0x10000; r++ {
			if b, ok := c.encode(string(r)); ok && utf8.ValidRune(r) {
				text.WriteRune(r)
				body = append(body, b...)
			}
		}
		names = append(names, charset)
		wantTexts = append(wantTexts, text.String())
		messages = append(messages, body)
	}

	for i, texts := range runPython[[]string](t, "testdata/render.py", messages) {
		got, want := []rune(texts[0]), []rune(wantTexts[i])
		if len(got) != len(want) {
			t.Errorf("%s: %d characters are read as %d", names[i], len(want), len(got))
			continue
		}
		for j := range want {
			if got[j] != want[j] {
				t.Errorf("%s: %c (%U) is read as %U", names[i], want[j], want[j], got[j])
			}
		}
	}
}
