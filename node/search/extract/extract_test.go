package extract

import (
	"archive/zip"
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"golang.org/x/text/encoding/htmlindex"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/samples"
)

func readBytes(t *testing.T, name string, data []byte) (string, Outcome) {
	t.Helper()
	return readInPass(t, Conversion, name, data)
}

func readInPass(t *testing.T, pass Pass, name string, data []byte) (string, Outcome) {
	t.Helper()
	text, outcome, err := Read(t.Context(), FormatOf(name), bytes.NewReader(data), int64(len(data)), Options{Pass: pass, Converters: Installed()})
	must.OK(t, err)
	return text, outcome
}

func zipOf(t testing.TB, namesAndContents ...string) []byte {
	var data bytes.Buffer
	archive := zip.NewWriter(&data)
	for i := 0; i < len(namesAndContents); i += 2 {
		part, err := archive.Create(namesAndContents[i])
		must.OK(t, err)
		_, err = io.WriteString(part, namesAndContents[i+1])
		must.OK(t, err)
	}
	must.OK(t, archive.Close())
	return data.Bytes()
}

func TestCharacterSetIsDetected(t *testing.T) {
	for text, charsets := range map[string]string{
		"Größe;Müller;12 € für die Übergabe":  "utf-8 windows-1252",
		"Devis pour l’été à Besançon":         "windows-1252",
		"Müller":                              "windows-1252",
		"Proszę zapłacić należność za usługę": "windows-1250",
		"Договор аренды подписан в пятницу":   "windows-1251",
		"合同": "gbk",
		"本合同自双方签字之日起生效，一式两份。":        "utf-8 gbk",
		"本合約自雙方簽字之日起生效，一式兩份。":        "big5",
		"請求書をお送りしますので、ご確認ください。":      "shift_jis euc-jp iso-2022-jp",
		"계약서는 양측이 서명한 날부터 효력이 발생합니다": "euc-kr",
		"\ufeff合同": "utf-8 utf-16le utf-16be",
	} {
		for name := range strings.FieldsSeq(charsets) {
			charset, err := htmlindex.Get(name)
			must.OK(t, err)
			data, err := charset.NewEncoder().Bytes([]byte(text + "\r\n"))
			must.OK(t, err)
			if got, _ := readBytes(t, "a.TXT", data); got != strings.TrimPrefix(text, "\ufeff") {
				t.Errorf("%s: read %q, want %q", name, got, text)
			}
		}
	}
}

func TestTextAndOutcome(t *testing.T) {
	word := `<w:p><w:r><w:t>Miet</w:t></w:r><w:delText>x</w:delText><w:r><w:t>vertrag</w:t></w:r></w:p><w:p><w:t>two</w:t></w:p>`
	for _, c := range []struct {
		name    string
		data    []byte
		text    string
		outcome Outcome
	}{
		{"runs.docx", zipOf(t, "word/document.xml", word, "word/footnotes.xml", "<p><t>note</t></p>"), "Mietvertrag two note", Complete},
		{"cells.xlsx", zipOf(t, "xl/worksheets/sheet1.xml", `<c t="s"><v>7</v></c><c><f>A1</f><v>815</v></c>`), "815", Complete},
		{"a.html", []byte("<style>p{}</style><td>o<b>ne</b><td>&lt;two&gt;<script>x</script>"), "one <two>", Complete},
		{"formula.html", []byte("H<sub>2</sub>O on the 1<sup>st</sup>"), "H2O on the 1st", Complete},
		{"backslashes.docx", zipOf(t, `word\document.xml`, "<t>one</t>"), "one", Complete},
		{"master.pptx", zipOf(t, "ppt/slides/slide1.xml", "<sp><ph/><t>one</t></sp>",
			"ppt/slideMasters/slideMaster1.xml", "<sp><ph/><t>Click</t></sp><sp><p><t>Confidential</t></p></sp>"), "one Confidential", Complete},
		{"export.xls", []byte("<table><td>one<td>two"), "one two", Complete},
		{"controls.txt", []byte("a\x1b[2J\u202eb"), "a [2Jb", Complete},
		{"cut.docx", zipOf(t, "word/document.xml", "<t>start</t><"), "start", PartlyDamaged},
		{"empty.pdf", nil, "", Complete},
		{"scan.html", []byte("<img>"), "", NoText},
		{"binary.txt", make([]byte, 100), "", Damaged},
		{"UTF-16 without a byte order mark.txt", []byte("G\x00r\x00\xf6\x00\xdf\x00e\x00"), "", Damaged},
		{"declared.html", []byte("<meta charset=iso-8859-7>\xe1\xe2"), "αβ", Complete},
		{"stale declaration.html", []byte("<meta charset=iso-8859-1>Müller"), "Müller", Complete},
		{"damaged.pdf", []byte("no PDF"), "", Damaged},
		{"damaged.docx", zipOf(t, "word/document.xml", word)[:60], "", Damaged},
		{"locked.docx", samples.Compound("EncryptedPackage", ""), "", Encrypted},
		{"locked.odt", zipOf(t, "META-INF/manifest.xml", "<manifest:encryption-data/>"), "", Encrypted},
		{"bomb.docx", zipOf(t, "word/document.xml", strings.Repeat(" ", 2*maxXMLToken)), "", TooLarge},
		{"parts.odt", zipOf(t, strings.Fields(strings.Repeat("content.xml <a/> ", maxParts+1))...), "", TooLarge},
		{"cut.txt", []byte("ü" + strings.Repeat(" ", maxSource-3) + "ü"), "ü", Partial},
		{"long.txt", bytes.Repeat([]byte("a"), maxSource+1), strings.Repeat("a", MaxText-utf8.UTFMax), Partial},
	} {
		if text, outcome := readBytes(t, c.name, c.data); text != c.text || outcome != c.outcome {
			t.Errorf("%s: %.50q, outcome %d; want %.50q, %d", c.name, text, outcome, c.text, c.outcome)
		}
	}
}

type failingDisk struct{}

func (failingDisk) ReadAt([]byte, int64) (int, error) { return 0, os.ErrDeadlineExceeded }

func TestStorageFailureIsNotDamage(t *testing.T) {
	for format := Text; format <= TIFF; format++ {
		if _, outcome, err := Read(t.Context(), format, failingDisk{}, 100, Options{}); outcome != NotRead || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("format %d: outcome %d, %v", format, outcome, err)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte("<meta charset=gbk><text:p>\xba\xcf\xcd\xac</text:p>"))
	f.Add(zipOf(f, "content.xml", "<text:p>one<text:s/>two</text:p>"))
	f.Add([]byte(docxNumbering + docxText))
	f.Add([]byte(`<text:list-style name="a"><text:list-level-style-number level="1" num-format="i" display-levels="1"/>` +
		`<text:list style-name="a"><text:list-item start-value="3"><text:p>one</text:p><si><t>a</t></si><c t="s"><v>0</v></c>`))
	f.Fuzz(func(t *testing.T, data []byte) {
		for name, data := range map[string][]byte{"a.txt": data, "a.html": data, "a.docx": data, "a.odt": zipOf(t, "content.xml", string(data))} {
			if text, _ := readInPass(t, Direct, name, data); !utf8.ValidString(text) || strings.ContainsAny(text, "\x00\n\x1b") {
				t.Errorf("%s: %q", name, text)
			}
		}
	})
}
