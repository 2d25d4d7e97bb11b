package message

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A result is the outcome of rewrite.
type result struct {
	msg       *Message
	extracted map[int][]byte // content of the parts that were replaced by links, by index
	offered   []Attachment   // parts passed to the callback of Read, including any that were put back
	original  []byte
	rewritten []byte
	lang      string
}

// rewrite reads a message, consuming every offered part, and writes both its original and its rewritten form. The
// Message stays open until the test ends.
func rewrite(t testing.TB, r io.Reader, o Options, lang string) result {
	t.Helper()
	res, err := tryRewrite(t.Context(), r, o, lang)
	if err != nil {
		t.Fatalf("rewrite: %v", err)
	}
	closeAtEnd(t, res.msg)
	return res
}

// closeAtEnd closes m when the test ends and then drops the reference, because the testing package keeps the cleanup
// functions of parallel tests until the process exits.
func closeAtEnd(t testing.TB, m *Message) {
	t.Cleanup(func() {
		m.Close()
		m = nil
	})
}

// tryRewrite is like rewrite, but returns errors. The caller must close the result's Message.
func tryRewrite(ctx context.Context, r io.Reader, o Options, lang string) (result, error) {
	res := result{lang: lang}
	contents := map[int][]byte{}
	m, err := Read(ctx, r, o, func(_ context.Context, p Attachment, content io.Reader) error {
		res.offered = append(res.offered, p)
		b, err := io.ReadAll(content)
		contents[p.Index] = b
		return err
	})
	if err != nil {
		return res, err
	}

	res.msg = m
	res.extracted = map[int][]byte{}
	for _, p := range m.Taken() {
		res.extracted[p.Index] = contents[p.Index]
	}

	var buf bytes.Buffer
	if err := m.WriteOriginal(&buf, nil); err != nil {
		return res, err
	}
	res.original = bytes.Clone(buf.Bytes())
	buf.Reset()
	err = m.WriteRewritten(&buf, nil, testBlock(m, res.extracted, lang))
	res.rewritten = buf.Bytes()
	return res, err
}

// testBlock returns a Block with links of realistic length that contain the hash of each file.
func testBlock(m *Message, taken map[int][]byte, lang string) Block {
	token := strings.Repeat("hEOhATdjoFg--NoRealToken_", 6)
	b := Block{Lang: lang, Landing: "https://files.example.org/m/" + token}
	for _, p := range m.Taken() {
		sum := sha256.Sum256(taken[p.Index])
		name := p.Name
		if name == "" {
			name = "attachment"
		}
		b.Files = append(b.Files, File{
			Name: p.Name, Size: p.Size,
			URL: "https://files.example.org/a/" + hex.EncodeToString(sum[:]) + "/" + token + "/" + url.PathEscape(name),
		})
	}
	return b
}

// normalForm is a reference implementation of Normalise: lines end in CRLF, and a bare CR becomes a space.
func normalForm(in []byte) []byte {
	out := make([]byte, 0, len(in)+2)
	for i := 0; i < len(in); i++ {
		switch {
		case in[i] == '\r' && i+1 < len(in) && in[i+1] == '\n':
			out = append(out, '\r', '\n')
			i++
		case in[i] == '\n':
			out = append(out, '\r', '\n')
		case in[i] == '\r':
			out = append(out, ' ')
		default:
			out = append(out, in[i])
		}
	}
	if len(out) > 0 && out[len(out)-1] != '\n' {
		out = append(out, '\r', '\n')
	}
	return out
}

// readCorpus returns the real messages under dir by name.
func readCorpus(t testing.TB, dir string) map[string][]byte {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*", "*.eml"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no messages in VALISE_MAIL_CORPUS=%s (%v)", dir, err)
	}
	messages := map[string][]byte{}
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		name, _ := filepath.Rel(dir, f)
		messages[name] = b
	}
	return messages
}
