package redact

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io"
	"math/rand/v2"
	"mime/quotedprintable"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

const secret = "9f3c1e7ab2d04856c7e1f09a3b5d2c68e4a7b1903f6d5c2e"

var mask = strings.Repeat("*", len(secret))

// encode applies an encoding for each letter of layers: q for quoted-printable, b for base64, o for base64 with an odd
// line length, and w for UTF-16.
func encode(text, layers string) string {
	for _, layer := range layers {
		var out strings.Builder
		switch layer {
		case 'q':
			w := quotedprintable.NewWriter(&out)
			_, _ = w.Write([]byte(text))
			_ = w.Close()
		case 'b', 'o':
			out.WriteString("Content-Transfer-Encoding: base64\r\n\r\n")
			width := map[rune]int{'b': 76, 'o': 61}[layer]
			for line := range slices.Chunk(base64.StdEncoding.AppendEncode(nil, []byte(text)), width) {
				out.WriteString(string(line) + "\r\n")
			}
		case 'w':
			for _, c := range []byte(text) {
				out.Write([]byte{c, 0})
			}
		}
		text = out.String()
	}
	return text
}

var testLayers = []string{"", "q", "b", "o", "qb", "bq", "bb", "qq", "qbo", "bbb", "wb", "wq", "wqqq"}

// wantOnlySecretChanged encodes text, and puts it at an offset in a stream.
func wantOnlySecretChanged(t *testing.T, offset int, text, layers string) {
	t.Helper()
	r := New([]string{"", "another secret, which is not used", secret})
	filler := strings.Repeat(" ", offset)
	got, err := io.ReadAll(r.Reader(iotest.HalfReader(strings.NewReader(filler + encode(text, layers)))))
	want := encode(strings.ReplaceAll(text, secret, mask), layers)
	if err != nil || string(got) != filler+want || r.Found() != strings.Contains(text, secret) {
		t.Fatalf("layers %q at %d: got %q, %v; want %q", layers, offset, bytes.TrimLeft(got, " "), err, want)
	}
}

func TestSecretIsOverwrittenInEveryEncodingAndColumn(t *testing.T) {
	t.Parallel()
	for _, layers := range testLayers {
		for column := range 80 {
			prefix := strings.Repeat("x", column)
			wantOnlySecretChanged(t, 0, prefix+secret+" = ü\r\n"+prefix+secret, layers)
			wantOnlySecretChanged(t, 0, prefix+secret[1:], layers)
		}
	}
}

func TestSecretIsOverwrittenAcrossBuffers(t *testing.T) {
	t.Parallel()
	const text, bufferSize = "Secret: " + secret + " and more", stepSize + (2*len(secret)-1)*maxExpansion
	for _, layers := range testLayers {
		for cut := range len(encode(text, layers)) {
			wantOnlySecretChanged(t, bufferSize-cut, text, layers)
		}
	}
}

func TestEscapedCharactersAreOverwritten(t *testing.T) {
	t.Parallel()
	data := []byte("=3d=39=\n" + secret[1:] + "=3D=")
	New([]string{secret + "="}).Overwrite(data)
	if want := "=3d=2A=\n" + mask[1:] + "=2A="; string(data) != want {
		t.Errorf("got %q, want %q", data, want)
	}
}

func TestReaderReportsTruncation(t *testing.T) {
	t.Parallel()
	source := io.MultiReader(strings.NewReader("text"), iotest.ErrReader(io.ErrUnexpectedEOF))
	if _, err := io.ReadAll(New([]string{secret}).Reader(source)); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v", err)
	}
}

func FuzzOnlyTheSecretChanges(f *testing.F) {
	for i := range testLayers {
		f.Add("a=\r\n=4", "\r\r\n==\xff", uint8(i))
	}
	f.Fuzz(func(t *testing.T, before, after string, choice uint8) {
		layers := testLayers[int(choice)%len(testLayers)]
		wantOnlySecretChanged(t, 0, before+after, layers)
		wantOnlySecretChanged(t, 0, before+secret+after, layers)
	})
}

func BenchmarkAttachment(b *testing.B) {
	file := make([]byte, 4<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(file)
	text := encode(string(file), "b")
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		_, _ = io.Copy(io.Discard, New([]string{secret}).Reader(strings.NewReader(text)))
	}
}
