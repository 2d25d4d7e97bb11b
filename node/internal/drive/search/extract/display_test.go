package extract

import (
	"compress/zlib"
	"io"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
)

func TestNumberFormats(t *testing.T) {
	for _, c := range []struct {
		code  string
		value float64
		want  string
	}{
		{"General", 0.30000000000000004, "0.3"},
		{"0.00", 1.005, "1.01"},
		{`#,##0.00\ [$€-407];[Red]\(#,##0.00\)`, -1234.5, "(1234.50)"},
		{`#,##0.0#\ [$EUR]`, 1234.5, "1234.5 EUR"},
		{`"RE-"000\-00`, 815, "RE-008-15"},
		{"0.0%", 0.19, "19.0%"},
		{"#,##0,", 12600, "13"},
		{"0.00E+00", 12345, "1.23E+04"},
		{`DD\.MM\.YYYY hh:mm`, 46086.5625, "05.03.2026 13:30"},
		{"[$-409]dddd, mmmm d h:mm AM/PM;@", 46086.5625, "Thursday, March 5 1:30 PM"},
		{"[h]:mm:ss", 1.5, "36:00:00"},
	} {
		if got := parseNumberFormat(c.code).show(c.value, 0); got != c.want {
			t.Errorf("%v as %s: got %q, want %q", c.value, c.code, got, c.want)
		}
	}
}

func FuzzNumberFormat(f *testing.F) {
	f.Add(`#,##0.00_);[Red]\(0"x"%`, -1.5)
	f.Add("[h]:mm d", 1.5)
	f.Fuzz(func(t *testing.T, code string, value float64) {
		if text := parseNumberFormat(code).show(value, 0); len(text) > 1000+10*len(code) {
			t.Errorf("%v as %q has %d bytes", value, code, len(text))
		}
	})
}

func TestWorkbookIsReadAsItIsShown(t *testing.T) {
	text, _ := readBytes(t, "a.xlsx", zipOf(t,
		"xl/worksheets/sheet1.xml", `<c s="1"><v>44624</v></c><c><v>19.989999999999998</v></c><oddFooter>&amp;L&amp;"Arial"&amp;9Draft</oddFooter>`,
		"xl/threadedComments/threadedComment1.xml", "<text>Why</text>",
		"xl/workbook.xml", `<workbookPr date1904="1"/>`,
		"xl/styles.xml", `<styleSheet><cellStyleXfs><xf numFmtId="9"/></cellStyleXfs><cellXfs><xf/><xf numFmtId="14"/></cellXfs></styleSheet>`))
	if want := "2026-03-05 05.03.2026 3/5/2026 19.99 Draft Why"; text != want {
		t.Errorf("got %q, want %q", text, want)
	}
}

func commentsOf(t *testing.T, pdf string) string {
	var out textBuilder
	must.OK(t, readPDFComments(&out, io.NewSectionReader(strings.NewReader(pdf), 0, int64(len(pdf)))))
	return strings.TrimSpace(string(out.text))
}

func TestPDFComments(t *testing.T) {
	var packed strings.Builder
	w := zlib.NewWriter(&packed)
	must.Value[int](t)(io.WriteString(w, "/Contents<FEFF 5408 540C>"))
	must.OK(t, w.Close())
	pdf := strings.Repeat(" ", pdfWindow-30) + `/Contents 4 0 R /Contents (Ask (M\374ller)\rtoday) /Contents <3082000000000000> ` +
		"<</Type/ObjStm>>\nstream\r\n" + packed.String()
	if got := commentsOf(t, pdf); got != "Ask (Müller) today 合同" {
		t.Errorf("got %q", got)
	}
}
