package extract

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/text/encoding/htmlindex"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/samples"
)

const (
	webArchive = "MIME-Version: 1.0\r\nContent-Type: multipart/related; boundary=b\r\n\r\n--b\r\nContent-Type: text/html\r\n" +
		"Content-Transfer-Encoding: quoted-printable\r\n\r\n<p>Ger=C3=BC=\r\nst</p>\r\n--b\r\nContent-Type: text/css\r\n\r\np{}\r\n--b--\r\n"
	spreadsheetXML = `<?xml version="1.0"?><Workbook xmlns="urn:schemas-microsoft-com:office:spreadsheet" ` +
		`xmlns:ss="urn:schemas-microsoft-com:office:spreadsheet"><Styles><Style ss:ID="s"><NumberFormat ss:Format="#,##0.00"/></Style>` +
		`</Styles><Worksheet ss:Name="One"><Table><Row><Cell><Data ss:Type="String"><![CDATA[scaffolding]]></Data></Cell>` +
		`<Cell ss:StyleID="s"><Data ss:Type="Number">1234.5</Data></Cell></Row></Table></Worksheet></Workbook>`
)

// A reading is a file, and what the first pass makes of it.
type reading struct {
	name, data, text string
	outcome          Outcome
}

func checkReadings(t *testing.T, readings []reading) {
	t.Helper()
	for _, c := range readings {
		if text, outcome := readInPass(t, Direct, c.name, []byte(c.data)); text != c.text || outcome != c.outcome {
			t.Errorf("%s: %.100q, outcome %d; want %q, %d", c.name, text, outcome, c.text, c.outcome)
		}
	}
}

func docxWith(t testing.TB, text string, parts ...string) string {
	return string(zipOf(t, append(parts, "[Content_Types].xml", "", "word/document.xml", "<w:p><w:t>"+text+"</w:t></w:p>")...))
}

func chunkRelation(target string) string {
	return `<Relationship Type="http://schemas.openxmlformats.org/officeDocument/2006/relationships/aFChunk" Target="` + target + `"/>`
}

func TestContentSelectsTheReader(t *testing.T) {
	image := strings.Repeat(strings.Repeat("A", 76)+"\n", maxXMLToken/64)
	for _, c := range []reading{
		{"Word", docxWith(t, "one"), "one", Complete},
		{"archive", string(zipOf(t, "a.txt", "one")), "a.txt one", Complete},
		{"Outlook", string(outlookMessage()), "Order Müller a.txt one", Complete},
		{"page", "<html><p>one", "one", Complete},
		{"web archive", webArchive, "Gerüst", Complete},
		{"Word 2003", `<?xml version="1.0"?><w:wordDocument xmlns:w="w"><w:binData>` + image + `</w:binData><w:t>o</w:t><w:t>ne</w:t>`, "one", Complete},
		{"flat", `<office:document a="b"><number:text>%</number:text><text:p>one</text:p>`, "one", Complete},
		{"Excel 2003", spreadsheetXML, "scaffolding 1234.5", AwaitsConverter},
		{"RTF", `{\rtf1 one}`, "", AwaitsConverter},
		{"PDF", "%PDF-1.4", "", AwaitsConverter},
		{"TIFF", "II*\x00\x08\x00\x00\x00", "", Scanned},
	} {
		for extension := range strings.FieldsSeq("doc docx xls pdf msg eml html tif") {
			checkReadings(t, []reading{{c.name + "." + extension, c.data, c.text, c.outcome}})
		}
	}
	checkReadings(t, []reading{
		{"Word.txt", docxWith(t, "one"), "one", Complete},
		{"Word.zip", docxWith(t, "one"), "one", Complete},
		{"archive.zip", string(zipOf(t, "content.xml", "one")), "content.xml one", Complete},
		{"notes.txt", "To: do\nDate: today\n\none", "To: do Date: today one", Complete},
		{"message.txt", webArchive, "Gerüst " + strings.Join(strings.Fields(webArchive), " "), Complete},
		{"UTF-16.doc", samples.Wide("\ufeff" + webArchive), "Gerüst", Complete},
		{"no header.eml", "one\n\ntwo", "one two", Complete},
	})
}

func TestAttachmentIsReadOrCountedAsUnread(t *testing.T) {
	mail := func(fields, content string) string {
		return "Content-Type: multipart/mixed; boundary=b\n\n--b\n\none\n--b\nContent-Transfer-Encoding: base64\n" + fields + "\n\n" +
			base64.StdEncoding.EncodeToString([]byte(content)) + "\n--b--\n"
	}
	const file, named = "Content-Type: application/octet-stream", "Content-Disposition: attachment; filename"
	docx := docxWith(t, "two")
	checkReadings(t, []reading{
		{"RFC 2231.eml", mail(named+"*=iso-8859-1''Ger%FCst.docx", docx), "one Gerüst.docx two", Complete},
		{"unquoted.eml", mail(named+"=Order 17.docx", docx), "one Order 17.docx two", Complete},
		{"unnamed.eml", mail(file, docx), "one two", Complete},
		{"misnamed.eml", mail(file+"; name=a.dat", docx), "one a.dat two", Complete},
		{"mislabelled.eml", mail("Content-Type: text/plain; charset=koi8-r", docx), "one two", Complete},
		{"text.eml", mail(file, "two"), "one two", Complete},
		{"UTF-7.eml", mail("Content-Type: text/plain; charset=utf-7", "Ger+APw-st"), "one Gerüst", Complete},
		{"photo.eml", mail(file, "\xff\xd8\xff\xe0"), "one", Complete},
		{"signed.eml", mail("Content-Type: application/pkcs7-signature", "0\x00"), "one", Complete},
		{"unknown.eml", mail(file, "\x00\x01"), "one", PartlyUnsupported},
		{"drawing.eml", mail(file+"; name=a.dxf", "0\nSECTION"), "one a.dxf", PartlyUnsupported},
		{"uuencoded.eml", "Content-Transfer-Encoding: x-uuencode\n\nbegin 644 a.txt", "", UnsupportedParts},
		{"cut.eml", strings.TrimSuffix(mail(file, "two"), "--b--\n"), "one two", PartlyDamaged},
		{"unknown.zip", string(zipOf(t, "a.dwg", "AC\x00", "letter", docx, "b.txt", "one")), "b.txt one a.dwg letter two", PartlyUnsupported},
		{"book.epub", string(zipOf(t, "META-INF/container.xml", "", "a.css", "p{}", "a.html", "one")), "META-INF/container.xml a.html one", Complete},
	})
}

func TestDocumentsWithinADocument(t *testing.T) {
	chunk := func(target, name, content string) string {
		return docxWith(t, "", "word/_rels/document.xml.rels", chunkRelation(target), name, content)
	}
	checkReadings(t, []reading{
		{"HTML.docx", chunk("/word/afchunk.htm", "word/afchunk.htm", "<p>one"), "one", Complete},
		{"web archive.docx", chunk("afchunk.mht", "word/afchunk.mht", webArchive), "Gerüst", Complete},
		{"Word.docx", chunk("../Chunk.bin", "chunk.bin", docxWith(t, "one")), "one", Complete},
		{"untyped HTML.docx", chunk("a.dat", "word/a.dat", "\ufeff<span>one"), "one", Complete},
		{"missing.docx", chunk("a.htm", "word/b.htm", "one"), "", Damaged},
		{"object.docx", docxWith(t, "one", "word/embeddings/a.docx", docxWith(t, "two")), "one two", Complete},
		{"unknown object.docx", docxWith(t, "one", "word/embeddings/a.bin", string(samples.Compound("a", ""))), "one", PartlyUnsupported},
		{"object.fodt", `<office:document a="b"><text:p>one<draw:object-ole/></text:p>`, "one", PartlyUnsupported},
		{"object.xls", string(samples.Compound("Workbook", string(excelStream()), "MBD01/", "", "a", "")), "one合同 19.99", PartlyUnsupported},
		{"object.msg", string(samples.Compound("__attach_version1.0_#00000000/", "", "__substg1.0_3701000D/", "",
			"Workbook", string(excelStream()))), "one合同 19.99", Complete},
	})
}

func TestOutlookMessageHasEachCorrespondentOnce(t *testing.T) {
	message := samples.Compound("__substg1.0_0C1A001F", samples.Wide("Uta Berg"), "__substg1.0_0C1F001F", samples.Wide("/O=ORG/CN=UTA"),
		"__substg1.0_0065001F", samples.Wide("boss@example.org"), "__substg1.0_0E04001F", samples.Wide("Kim; Pat Lee"),
		"__substg1.0_007D001F", samples.Wide("From: <uta@example.org>\r\nTo: pat@example.net\r\n"),
		"__recip_version1.0_#00000007/", "", "__substg1.0_3001001F", samples.Wide("Pat Lee"), "__substg1.0_39FE001F", samples.Wide("pat@example.net"))
	checkReadings(t, []reading{{"a.msg", string(message), "Uta Berg boss@example.org Kim Pat Lee pat@example.net uta@example.org", Complete}})
}

func TestOutlookMessageIsReadInItsCodePage(t *testing.T) {
	for _, c := range []struct {
		text, charset            string
		codePage, locale, asMail uint32
	}{
		{"προσφορά", "windows-1253", 1253, 0x0408, 28597},
		{"sözleşmesi", "windows-1254", 1254, 0x041f, 28599},
		{"המחיר", "windows-1255", 1255, 0x040d, 38598},
		{"аренды", "windows-1251", 1251, 0x0c1a, 20866},
		{"請求", "shift_jis", 932, 0x0411, 50220},
		{"合約", "big5", 950, 0x0404, 950},
	} {
		encoding, err := htmlindex.Get(c.charset)
		must.OK(t, err)
		encoded := must.Value[string](t)(encoding.NewEncoder().String(c.text))
		for tag, value := range map[uint32]uint32{0x3ffd0003: c.codePage, 0x3ff10003: c.locale, 0x3fde0003: c.asMail} {
			message := samples.Compound("__properties_version1.0", string(make([]byte, 32))+numbers(tag, 6, value, 0),
				"__substg1.0_0037001E", encoded, "__attach_version1.0_#00000000/", "", "__substg1.0_3701000D/", "",
				"__substg1.0_1000001E", encoded)
			checkReadings(t, []reading{{fmt.Sprintf("%x is %d.msg", tag, value), string(message), c.text + " " + c.text, Complete}})
		}
	}
}

func TestNameFromWindowsIsAmongItsReadings(t *testing.T) {
	for name, encoded := range map[string]string{
		"Größe Müller":    "Gr\x94\xe1e M\x81ller",
		"Umowa sprzedaży": "Umowa sprzeda\xbey",
		"sözleşmesi":      "s\x94zle\x9fmesi",
		"Договор аренды":  "\x84\xae\xa3\xae\xa2\xae\xe0 \xa0\xe0\xa5\xad\xa4\xeb",
		"προσφορά":        "\xa7\xa8\xa6\xa9\xad\xa6\xa8\xe1",
		"המחיר":           "\x84\x8e\x87\x89\x98",
	} {
		if text, _ := readInPass(t, Direct, "a.zip", zipOf(t, encoded+".jpg", "")); !strings.Contains(text, name+".jpg") {
			t.Errorf("%s is read as %q", name, text)
		}
	}
}
