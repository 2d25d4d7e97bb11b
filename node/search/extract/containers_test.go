package extract

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/valise-mail/valise/internal/testutil/samples"
)

func mailWith(name string, attachment []byte) []byte {
	return []byte("Subject: =?iso-8859-2?q?=A3=F3d=BC?=\nContent-Type: multipart/mixed; boundary=b\n\n--b\n" +
		"Content-Type: text/plain; charset=koi8-r\n\n\xc4\xc1\n--b\nContent-Type: application/octet-stream; name=" + name +
		"\nContent-Transfer-Encoding: base64\n\n" + base64.StdEncoding.EncodeToString(attachment) + "\n--b--\n")
}

func outlookMessage() []byte {
	return samples.Compound("__substg1.0_0037001F", samples.Wide("Order"), "__attach_version1.0_#00000000/", "", "__substg1.0_3701000D/", "",
		"__substg1.0_1000001E", "M\xfcller", "__attach_version1.0_#00000000/", "",
		"__substg1.0_3707001F", samples.Wide("a.txt"), "__substg1.0_37010102", "one"+strings.Repeat(" ", 4093))
}

func TestContainedFiles(t *testing.T) {
	letter := zipOf(t, "a.docx", string(zipOf(t, "word/document.xml", "<t>one</t>")))
	deep := zipOf(t, "a.txt", "one")
	for range maxDepth {
		deep = zipOf(t, "z.zip", string(deep))
	}
	locked := zipOf(t, "a.txt", "one")
	locked[bytes.Index(locked, []byte("PK\x01\x02"))+8] |= 1
	for _, c := range []struct {
		name    string
		data    []byte
		text    string
		outcome Outcome
	}{
		{"a.eml", mailWith("z.zip", letter), "Łódź да z.zip a.docx one", Complete},
		{"saved.eml", []byte("\ufeffFrom a@example.org Mon\r\nSubject: one\r\n\r\ntwo"), "one two", Complete},
		{"pdf.eml", mailWith("a.pdf", []byte("%PDF-")), "Łódź да a.pdf", AwaitsConverter},
		{"header.eml", mailWith(strings.Repeat("a", 1<<20), nil), "Łódź да", Partial},
		{"locked.eml", []byte("Content-Type: application/pkcs7-mime\n\n"), "", Encrypted},
		{"a.msg", outlookMessage(), "Order Müller a.txt one", Complete},
		{"finder.zip", zipOf(t, "__MACOSX/._a.docx", "x", "a.jpg", "x", "b/.DS_Store", "\x00"), "a.jpg", Complete},
		{"damaged.zip", zipOf(t, "a.docx", "x", "b.txt", "two"), "a.docx b.txt two", PartlyDamaged},
		{"unsupported.zip", zipOf(t, "a.7z", "x"), "a.7z", PartlyUnsupported},
		{"large.zip", zipOf(t, "a.txt", strings.Repeat("a", maxHeld+1), "b.txt", "two"), "a.txt b.txt two", Partial},
		{"deep.zip", deep, "z.zip z.zip z.zip z.zip a.txt", Partial},
		{"windows.zip", zipOf(t, "Gr\x94\xe1e M\x81ller.jpg", "", "\xba\xcf\xcd\xac.jpg", ""), "Größe Müller.jpg 合同.jpg", Complete},
		{"signed.msg", samples.Compound("__attach_version1.0_#00000002/", "", "__substg1.0_370E001F", samples.Wide("multipart/signed"),
			"__substg1.0_37010102", fmt.Sprintf("%-4096s", "Subject: one\n\ntwo")), "one two", Complete},
		{"locked.doc", samples.Compound("WordDocument", "\xec\xa5\xc1\x00\x00\x00\x00\x00\x00\x00\x00\x01"), "", Encrypted},
		{"locked.ppt", samples.Compound("PowerPoint Document", "", "Current User", "123456789012\xdf\xc4\xd1\xf3"), "", Encrypted},
		{"locked.zip", locked, "", Encrypted},
		{"renamed.docx", samples.Compound("WordDocument", ""), "", AwaitsConverter},
	} {
		if text, outcome := readInPass(t, Direct, c.name, c.data); text != c.text || outcome != c.outcome {
			t.Errorf("%s: %.50q, outcome %d; want %q, %d", c.name, text, outcome, c.text, c.outcome)
		}
	}
}

func FuzzContainers(f *testing.F) {
	f.Add(mailWith("a.zip", zipOf(f, "a.txt", "one")))
	f.Add(outlookMessage())
	f.Add(zipOf(f, "word/_rels/document.xml.rels", chunkRelation("a"), "word/a", webArchive, "Gr\x94\xe1e", "x"))
	f.Add([]byte("II*\x00\x08\x00\x00\x00/Contents (a\\101) /Contents <61> /ObjStm stream\nx\x9c"))
	f.Add([]byte("1 0 obj<</Filter/Standard/R 6/U<00>/UE(a)>>endobj/ID[(a)]\n<page w=\"1\">\n<line a>\n<word x=\"1\">a-</word>\n1 0 image 600 600"))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, name := range []string{"a.msg", "a.zip", "a.tif"} {
			if text, _ := readInPass(t, Direct, name, data); !utf8.ValidString(text) {
				t.Errorf("%s: %q", name, text)
			}
		}
		decodeZIPName(string(data))
		_, _ = commentsOf(string(data))
		_ = new(pdfWords).read(bytes.NewReader(data))
		imagesByPage(string(data))
	})
}
