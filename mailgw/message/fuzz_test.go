package message

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// addSeeds adds the golden messages, and the corpus if it is available.
func addSeeds(f *testing.F, add func([]byte)) {
	files, err := filepath.Glob("testdata/golden/*/in.eml")
	if err != nil || len(files) == 0 {
		f.Fatalf("no messages (%v)", err)
	}
	for _, name := range files {
		b, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		add(b)
	}
	for _, c := range structureCases() {
		add([]byte(c.in))
	}
	if dir := os.Getenv("VALISE_MAIL_CORPUS"); dir != "" {
		for _, b := range readCorpus(f, dir) {
			add(b)
		}
	}
}

// FuzzRead checks these properties for arbitrary input:
//   - The original is reproduced in normal form, that is, with CRLF line endings. It can also be rebuilt from the
//     extracted files and the record, which stores everything else.
//   - The rewritten message parses, and keeps every part that was not extracted.
//   - Rewriting is idempotent.
//   - The result does not depend on how the input is split into reads.
func FuzzRead(f *testing.F) {
	addSeeds(f, func(b []byte) {
		f.Add(b, int64(0), byte(3))
		f.Add(b, int64(0), byte(4))
		f.Add(b, int64(300), byte(200))
	})
	f.Fuzz(func(t *testing.T, in []byte, threshold int64, variant byte) {
		o := Options{Threshold: max(threshold, 0), MaxParts: 40, MaxDepth: 8, MaxHeaderBytes: 8 << 10, Record: true}
		// variant selects the read size further down, whether the Wish callback decides about each attachment,
		// whether links are required, and the language.
		if variant&1 == 1 { // decide by attributes that are the same in a second pass
			o.Wish = func(p Attachment) Decision {
				decisions := []Decision{BySize, Leave, Link}
				choice := len(p.Name) + len(p.MediaType) + int(variant)/2
				return decisions[choice%len(decisions)]
			}
		}
		o.LinksRequired = variant&8 != 0
		o.OwnLink = func(string) bool { return false }
		lang := "en"
		if variant&4 != 0 {
			lang = "zh-CN" // forces ASCII texts to be re-encoded
		}

		r, err := tryRewrite(t.Context(), bytes.NewReader(in), o, lang)
		if err != nil {
			if err == ErrHeaderTooLarge {
				return
			}
			t.Fatal(err)
		}
		defer r.msg.Close()

		checkRewritten(t, normalForm(in), r)
		if len(r.extracted) > 0 {
			if _, got, err := restore(t, r); err != nil || !bytes.Equal(got, r.original) {
				t.Errorf("the original was not restored (%v)", err)
			}
		}

		// Read the message again in small pieces, with a minimal memory limit.
		o.SpoolMemory = 100
		smallReads, err := tryRewrite(t.Context(), &fixedSizeReader{bytes.NewReader(in), int(variant) + 1}, o, lang)
		if err != nil {
			t.Fatal(err)
		}
		defer smallReads.msg.Close()
		if !bytes.Equal(smallReads.rewritten, r.rewritten) {
			t.Error("the result differs with smaller reads")
		}
		// Parsing the sender must not panic.
		if r.msg.header.Count("From") > 0 {
			from, _ := r.msg.Header().Responsible()
			_, _ = from.Addresses()
		}

		// Check idempotence, unless normalising may have pushed a remaining part over the threshold.
		if o.Threshold > 0 && !bytes.Equal(normalForm(in), in) {
			return
		}
		o.MaxHeaderBytes = 0 // rewriting may have enlarged the header
		secondPass, err := tryRewrite(t.Context(), bytes.NewReader(r.rewritten), o, "zh-CN")
		if err != nil {
			t.Fatal(err)
		}
		defer secondPass.msg.Close()
		if !bytes.Equal(secondPass.rewritten, r.rewritten) {
			t.Errorf("a second pass changes the message again:\n%q\n%q", r.rewritten, secondPass.rewritten)
		}
	})
}

// FuzzDrop inserts an X-Valise field at an arbitrary line. The output must have no such header field, and be otherwise
// unchanged.
func FuzzDrop(f *testing.F) {
	addSeeds(f, func(b []byte) { f.Add(b, 0, " keep"); f.Add(b, 200, "\r\n link;\r\n\texpires=30d") })
	f.Add([]byte("X-VALISE: a\nx-valise :b\n c\nTo: x\nX-Valise\n\nX-Valise: body\n"), 12, "")
	f.Fuzz(func(t *testing.T, in []byte, at int, value string) {
		in = normalForm(in)
		at = max(at, 0) % (len(in) + 1)
		at = bytes.LastIndexByte(in[:at], '\n') + 1 // move to the start of the line
		in = normalForm(slices.Concat(in[:at], []byte("X-Valise:"+value+"\r\n"), in[at:]))

		// The negative threshold disables extraction.
		r, err := tryRewrite(t.Context(), bytes.NewReader(in), Options{Threshold: -1, Drop: []string{"x-valise"}}, "en")
		if err != nil {
			if err == ErrHeaderTooLarge {
				return
			}
			t.Fatal(err)
		}
		defer r.msg.Close()

		if !bytes.Equal(r.original, in) {
			t.Errorf("the original differs from the input")
		}

		// Build the expected output by cutting every X-Valise field out of the header.
		headerEnd := r.msg.root.bodyStart
		want, remaining := []byte(nil), in[:headerEnd]
		for _, field := range r.msg.header.fields {
			if strings.EqualFold(field.Name, "X-Valise") {
				before, after, _ := bytes.Cut(remaining, field.Raw)
				want, remaining = append(want, before...), after
			}
		}
		want = slices.Concat(want, remaining, in[headerEnd:])
		if !bytes.Equal(r.rewritten, want) {
			t.Errorf("%q is sent as %q, want %q", in, r.rewritten, want)
		}

		droppedBytes := len(in) - len(want)
		newHeader := r.rewritten[:int(headerEnd)-droppedBytes]
		for line := range bytes.Lines(newHeader) {
			name, _, ok := bytes.Cut(line, []byte(":"))
			if ok && strings.EqualFold(strings.TrimRight(string(name), " \t"), "X-Valise") {
				t.Errorf("%q still has an X-Valise field", r.rewritten)
			}
		}
	})
}

// A fixedSizeReader returns at most n bytes from each Read.
type fixedSizeReader struct {
	r io.Reader
	n int
}

func (o *fixedSizeReader) Read(p []byte) (int, error) { return o.r.Read(p[:min(o.n, len(p))]) }

func FuzzNormalise(f *testing.F) {
	for _, s := range []string{"", "\r", "a\nb", "\r\r\n\n", "a\r\nb\r", strings.Repeat("x\r\n", 100)} {
		f.Add([]byte(s), 1, 3)
	}
	f.Fuzz(func(t *testing.T, in []byte, readSize, bufferSize int) {
		// Both sizes are mapped to 1..1024. The wrapper structs hide ReadFrom and WriteTo, so that the buffer is used.
		r := Normalise(&fixedSizeReader{bytes.NewReader(in), readSize&1023 + 1})
		var out bytes.Buffer
		_, err := io.CopyBuffer(struct{ io.Writer }{&out}, struct{ io.Reader }{r}, make([]byte, bufferSize&1023+1))
		if err != nil {
			t.Fatal(err)
		}

		want := normalForm(in)
		if !bytes.Equal(out.Bytes(), want) {
			t.Fatalf("%q is %q, want %q", in, out.Bytes(), want)
		}

		again, err := io.ReadAll(Normalise(bytes.NewReader(want)))
		if err != nil || !bytes.Equal(again, want) {
			t.Fatalf("%q changes again, to %q (%v)", want, again, err)
		}
	})
}

// FuzzFileName checks that every file name is safe to use, and that cleaning it again changes nothing.
func FuzzFileName(f *testing.F) {
	seeds := []string{
		`attachment; filename="a.pdf"`,
		`attachment; filename*=UTF-8''%E6%8A%A5.pdf`,
		`a; filename*0*=gb18030''%B1%A8; filename*1="x"`,
		`a; filename="=?utf-8?B?5oql?= =?utf-8?Q?=E5?="`,
		"a; filename=\"\xb1\xa8\xb8\xe6.pdf\"",
		`a; filename="C:\x\y"; filename=b (c`,
		`a;=;;"`,
	}
	for _, s := range seeds {
		f.Add(s, s)
	}
	f.Fuzz(func(t *testing.T, disposition, contentType string) {
		_, d, _ := parseParams(disposition)
		_, c, _ := parseParams(contentType)
		name := fileName(d, c, charset{ascii: true})
		if !utf8.ValidString(name) || len(name) > 255 {
			t.Errorf("got file name %q, want at most 255 bytes of valid UTF-8", name)
		}
		if strings.ContainsAny(name, "/\\\r\n\x00\u202e") || name == "." || name == ".." {
			t.Errorf("file name %q has a path or a control character", name)
		}
		if again := cleanName(name); again != name {
			t.Errorf("%q is cleaned again to %q", name, again)
		}
	})
}

// FuzzDecoders checks that decoding in two pieces gives the same result as decoding in one.
func FuzzDecoders(f *testing.F) {
	for _, s := range []string{"QUJD\r\nRA==\r\n", "a=3D=\r\n b", "QQ", "= \t\r\n=", "a \r\nb"} {
		f.Add([]byte(s), 2)
	}
	f.Fuzz(func(t *testing.T, in []byte, at int) {
		in = normalForm(in)
		for _, name := range []string{"base64", "quoted-printable", "8bit"} {
			wholeDecoder, _ := newDecoder(name)
			whole, wholeErr := decodePieces(wholeDecoder, in)

			splitDecoder, _ := newDecoder(name)
			k := max(at, 0) % (len(in) + 1)
			parts, splitErr := decodePieces(splitDecoder, in[:k], in[k:])

			bothFailed := wholeErr != nil && splitErr != nil
			sameOutput := wholeErr == nil && splitErr == nil && bytes.Equal(whole, parts)
			if !bothFailed && !sameOutput {
				t.Errorf("%s of %q cut at %d: %q %v, want %q %v", name, in, k, parts, splitErr, whole, wholeErr)
			}
		}
	})
}
