//go:build external

package extract

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
)

func TestDocumentsSavedByLibreOffice(t *testing.T) {
	const sentence = "Devis été für Müller"
	const slides = `<?xml version="1.0"?><office:document xmlns:office="URN:office:1.0" xmlns:draw="URN:drawing:1.0" xmlns:text="URN:text:1.0"
		office:mimetype="application/vnd.oasis.opendocument.presentation"><office:body><office:presentation><draw:page>
		<draw:frame><draw:text-box><text:p>` + sentence + `</text:p></draw:text-box></draw:frame>
		</draw:page></office:presentation></office:body></office:document>`
	dir := t.TempDir()
	save := func(source, content, target string) (string, Outcome) {
		must.OK(t, os.WriteFile(filepath.Join(dir, source), []byte(content), 0o600))
		cmd := exec.CommandContext(t.Context(), "soffice", "-env:UserInstallation=file://"+dir, "--headless", "--convert-to", target, source)
		if source == "a.csv" {
			cmd.Args = append(cmd.Args, "--infilter=CSV:44,34,76")
		}
		cmd.Dir = dir
		must.OK(t, cmd.Run())
		name, _, _ := strings.Cut("a."+target, ":")
		data, err := os.ReadFile(filepath.Join(dir, name))
		must.OK(t, err)
		return readBytes(t, name, data)
	}
	for _, c := range [][3]string{
		{"a.txt", "\ufeff" + sentence, "pdf docx odt doc rtf"},
		{"a.csv", "\ufeff" + sentence, "xlsx ods xls"},
		{"a.fodp", strings.ReplaceAll(slides, "URN", "urn:oasis:names:tc:opendocument:xmlns"), "pptx odp ppt"},
	} {
		for target := range strings.FieldsSeq(c[2]) {
			if !FormatOf("a." + target).CanRead() {
				t.Errorf("%s: the converter is not detected", target)
			}
			if text, outcome := save(c[0], c[1], target); !strings.Contains(text, sentence) || outcome != Complete {
				t.Errorf("%s: %q, outcome %d", target, text, outcome)
			}
		}
	}
	if _, outcome := readBytes(t, "a.pdf", []byte("%PDF-1.7 and no more")); outcome != Damaged {
		t.Errorf("a truncated PDF has outcome %d", outcome)
	}
	word := must.Value[[]byte](t)(os.ReadFile(filepath.Join(dir, "a.doc")))
	word[bytes.Index(word, []byte("\xec\xa5"))+11] |= 1 // fEncrypted
	if _, outcome := readBytes(t, "a.doc", word); outcome != Encrypted {
		t.Errorf("a .doc with a password has outcome %d", outcome)
	}
	const locked = `pdf:writer_pdf_Export:{"EncryptFile":{"type":"boolean","value":"true"},"DocumentOpenPassword":{"type":"string","value":"x"}}`
	if _, outcome := save("a.txt", sentence, locked); outcome != Encrypted {
		t.Errorf("a PDF with a password has outcome %d", outcome)
	}
}
