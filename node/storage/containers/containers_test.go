package containers

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/internal/testutil/samples"
)

const (
	limit     = 2 * maxInMemory
	encrypted = "it is encrypted"
	damaged   = "it is damaged"
	tooLarge  = "exceeds the scanner's limit"
	tooMany   = "too many files"
)

func compoundOf(namesAndContents ...string) string {
	return string(samples.Compound(namesAndContents...))
}

func nest(depth int, content string) string {
	for range depth {
		content = samples.ZIP("inner", content)
	}
	return content
}

// inStream fills the sector that samples.Compound gives to each stream, so that an archive ends with it.
func inStream(content string) string { return strings.Repeat("\x00", 4096-len(content)) + content }

type sample struct{ name, content, want string }

func smallSamples() []sample {
	locked := samples.EncryptedZIP("a.txt", "text")
	return []sample{
		{"empty", "", ""},
		{"text", "From the minutes:\nContent-Type: is a header field", ""},
		{"list like cpio", "070701;Miller;120\n", ""},
		{"data like gzip", "\x1f\x8b\x00 and other binary data", ""},
		{"document", samples.ZIP("word/", "", "word/document.xml", "<t>text</t>"), ""},
		{"archive of documents", samples.Gzip(samples.Tar("a.docx", samples.ZIP("a.xml", "text"))), ""},
		{"message", samples.Mail("a.zip", samples.ZIP("a.txt", "text")), ""},
		{"header of a bounce", "Subject: a\nContent-Type: multipart/mixed; boundary=b\n\n", ""},
		{"unknown character set", "Content-Type: text/plain; charset=koi8-r\n\n\xc4\xc1", ""},
		{"PDF", "%PDF-1.7\ntrailer<</Root 1 0 R>>", ""},
		{"Word 97", compoundOf("WordDocument", "\xec\xa5\xc1"), ""},
		{"deepest", nest(MaxDepth, "text"), ""},

		{"ZIP", locked, encrypted},
		{"ZIP in ZIP", samples.ZIP("a.txt", "text", "picture.jpg", locked), encrypted},
		{"ZIP in tar.gz", samples.Gzip(samples.Tar("a", locked)), encrypted},
		{"ZIP in mail", samples.Mail("a.zip", locked), encrypted},
		{"ZIP in saved mail", "\ufeffReceived: by a\r\n\tfor b\r\n" + samples.Mail("a.zip", locked), encrypted},
		{"ZIP in attached mail", samples.Mail("a.eml", samples.Mail("a.zip", locked)), encrypted},
		{"ZIP in Outlook", compoundOf("__attach_version1.0_#00000000/", "", "__substg1.0_37010102", inStream(locked)), encrypted},
		{"self-extracting ZIP", "MZ\x90\x00 a program" + locked, encrypted},
		{"Office", compoundOf("EncryptionInfo", "", "EncryptedPackage", ""), encrypted},
		{"Word 97 with password", compoundOf("WordDocument", "\xec\xa5\xc1\x00\x00\x00\x00\x00\x00\x00\x00\x01"), encrypted},
		{"Excel 97 with password", compoundOf("Workbook", "\x09\x08\x02\x00ab\x2f\x00\x36\x00"), encrypted},
		{"PowerPoint 97 with password", compoundOf("Current User", "123456789012\xdf\xc4\xd1\xf3"), encrypted},
		{"OpenDocument", samples.ZIP("META-INF/manifest.xml", "<manifest:encryption-data/>"), encrypted},
		{"PDF with password", "%PDF-1.7\n5 0 obj<</Filter/Standard/R 3/U(x)>>endobj trailer<</Encrypt 5 0 R>>", encrypted},
		{"PDF with certificate", "%PDF-1.7\ntrailer<</Encrypt<</Filter/Adobe.PubSec>>>>", encrypted},
		{"S/MIME", "Content-Type: application/pkcs7-mime\n\nMIAG", encrypted},
		{"OpenPGP", "\n-----BEGIN PGP MESSAGE-----\n\njA0E", encrypted},

		{"7z", samples.SevenZip, "not known to read 7z"},
		{"RAR in ZIP", samples.ZIP("a.txt", "Rar!\x1a\x07\x01\x00 and more"), "not known to read RAR"},
		{"mailbox", "From a@example.org Mon Jan  4 10:00:00 2027\nFrom: a@example.org\n\ntext", "not known to read mbox"},
		{"cut ZIP", samples.ZIP("a.txt", "text")[:50], damaged},
		{"unknown encoding", "Content-Transfer-Encoding: x-uuencode\n\nbegin 644 a", damaged},
		{"cut gzip", samples.Gzip("some text")[:15], damaged},
		{"too deep", nest(MaxDepth+1, "text"), tooMany},
	}
}

func wantReason(t *testing.T, i Inspector, s sample) {
	t.Helper()
	got := must.Value[string](t)(i.Inspect(t.Context(), strings.NewReader(s.content), int64(len(s.content))))
	if !strings.Contains(got, s.want) || s.want == "" && got != "" {
		t.Errorf("%s: got %q, want %q", s.name, got, s.want)
	}
}

func TestHiddenContentIsFound(t *testing.T) {
	t.Parallel()
	full := strings.Repeat("x", limit)
	large := []sample{
		{"at the limit", samples.ZIP("a", full), ""},
		{"above the limit", full + "x", tooLarge},
		{"unpacked above the limit", samples.ZIP("a", full+"x"), tooLarge},
		{"too much in all", samples.ZIP(slices.Repeat([]string{"a", full}, unpackedFactor+1)...), tooLarge},
		{"too many files", samples.ZIP(slices.Repeat([]string{"a", ""}, maxFiles+1)...), tooMany},
		{"ZIP behind a large file", samples.ZIP("a", full[:maxInMemory]+samples.EncryptedZIP("a", "text")), encrypted},
		{"disk image", strings.Repeat("\x00", 32769) + "CD001", "not known to read ISO"},
	}
	for _, s := range append(smallSamples(), large...) {
		wantReason(t, Inspector{Reads: All(), MaxSize: limit, SpoolDir: t.TempDir()}, s)
	}
}

func TestOnlyContainersThatTheScannerReadsPass(t *testing.T) {
	t.Parallel()
	for _, s := range []sample{
		{"ZIP", samples.ZIP("a.txt", "text"), ""},
		{"nested", nest(2, "text"), "not known to read nested"},
		{"tar", samples.Tar("a.txt", "text"), "not known to read tar"},
		{"gzip in ZIP", samples.ZIP("a.txt", samples.Gzip("text")), "not known to read gzip"},
		{"bzip2", "BZh91AY&SY\x00\x01", "not known to read bzip2"},
		{"mail", samples.Mail("a.txt", "text"), "not known to read mail"},
		{"Outlook", compoundOf("__attach_version1.0_#00000000/", "", "__substg1.0_37010102", "text"), "not known to read Outlook"},
	} {
		wantReason(t, Inspector{Reads: []Kind{ZIP}, MaxSize: limit}, s)
	}
}

// A brokenEnd fails to read its last byte.
type brokenEnd struct{ *strings.Reader }

func (r brokenEnd) ReadAt(p []byte, offset int64) (int, error) {
	if offset+int64(len(p)) >= r.Size() {
		return 0, io.ErrClosedPipe
	}
	return r.Reader.ReadAt(p, offset)
}

func TestFailureOfTheStorageIsNoVerdict(t *testing.T) {
	t.Parallel()
	file := brokenEnd{strings.NewReader(strings.Repeat("x", 2*startSize))}
	reason, err := Inspector{Reads: All(), MaxSize: limit}.Inspect(t.Context(), file, file.Size())
	if !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %q, %v; want the storage's error", reason, err)
	}
}

func FuzzInspect(f *testing.F) {
	for _, s := range smallSamples() {
		f.Add(s.content)
	}
	f.Fuzz(func(t *testing.T, content string) {
		inspector := Inspector{Reads: All(), MaxSize: maxInMemory - 1}
		if _, err := inspector.Inspect(t.Context(), strings.NewReader(content), int64(len(content))); err != nil {
			t.Errorf("a file has caused the error %v", err)
		}
	})
}
