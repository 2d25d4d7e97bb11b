package message

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestAttached(t *testing.T) {
	t.Parallel()
	const file = "Content-Type: application/pdf\r\nContent-Transfer-Encoding: "
	const image, forwarded = "Content-Type: image/png\r\n\r\n", "Content-Type: message/rfc822\r\n\r\nSubject: a\r\n\r\nb"
	large := strings.Repeat("x", maxDecoration+1)
	for name, tt := range map[string]struct {
		subtype, part string
		want          []string
	}{
		"logo":           {"related", image + "x", nil},
		"signature":      {"signed", "Content-Type: application/pgp-signature\r\n\r\nx", nil},
		"embedded photo": {"related", image + large, []string{large}},
		"attached image": {"mixed", image + "x", []string{"x"}},
		"unnamed text":   {"mixed", "Content-Disposition: attachment\r\n\r\nx", []string{"x"}},
		"base64":         {"mixed", file + "base64\r\n\r\nY!Q==\r\nYmM", []string{"abc"}},
		"printable":      {"mixed", file + "quoted-printable\r\n\r\n=41= \r\n=x\x01=", []string{"A=x\x01"}},
		"binary":         {"mixed", file + "binary\r\n\r\na\x00\rb\nc", []string{"a\x00\rb\nc"}},
		"uuencode":       {"mixed", file + "x-uue\r\n\r\nx", []string{"x", mailMagic + file + "x-uue\r\n\r\nx"}},
		"forwarded":      {"mixed", forwarded, []string{mailMagic + forwarded}},
	} {
		in := "Content-Type: multipart/" + tt.subtype + "; boundary=b\r\n\r\n--b\r\n\r\nHi\r\n--b\r\n" + tt.part + "\r\n--b--\r\n"
		var got []string
		for _, r := range rewrite(t, strings.NewReader(in), Options{Threshold: -1}, "en").msg.Attached() {
			content, err := io.ReadAll(r)
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, string(content))
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %.200q, want %.200q", name, got, tt.want)
		}
	}
}

// Every file that can become a link has the same content if it stays attached.
func FuzzAttachedCoversLinkedFiles(f *testing.F) {
	paths, _ := filepath.Glob("testdata/golden/*/in.eml")
	for _, path := range paths {
		in, err := os.ReadFile(path)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(in)
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		linked, err := tryRewrite(t.Context(), bytes.NewReader(in), Options{LinksRequested: true}, "en")
		if err != nil {
			return
		}
		defer linked.msg.Close()
		for a, r := range rewrite(t, bytes.NewReader(in), Options{Threshold: -1}, "en").msg.Attached() {
			content, err := io.ReadAll(r)
			if err != nil {
				t.Fatal(err)
			}
			if bytes.Equal(content, linked.extracted[a.Index]) {
				delete(linked.extracted, a.Index)
			}
		}
		for index := range linked.extracted {
			t.Errorf("part %d is missing or differs", index)
		}
	})
}
