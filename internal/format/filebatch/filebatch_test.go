package filebatch

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

type header struct {
	Size int64 `json:"size"`
}

func (h header) ContentSize() int64 { return h.Size }

func readAll(batch string) (files []string, err error) {
	r := NewReader(iotest.DataErrReader(strings.NewReader(batch)))
	r.Strict = true
	for {
		if err := r.Next(new(header)); err != nil {
			return files, err
		}
		if content, err := io.ReadAll(r); err == nil {
			files = append(files, string(content))
		}
	}
}

func TestReader(t *testing.T) {
	const first = "{\"size\":2}\na\n"
	for rest, want := range map[string]error{
		"":                                    io.EOF,
		"\r\n\n":                              io.EOF,
		`{"size":0}`:                          ErrSyntax,
		"{\"size\":2}\na":                     ErrSyntax,
		"{\"size\":-1}\n":                     ErrSyntax,
		"{\"sise\":1}\n":                      ErrSyntax,
		"{\"size\":1}a\nb":                    ErrSyntax,
		"text\n":                              ErrSyntax,
		strings.Repeat(" ", MaxHeader) + "\n": ErrSyntax,
	} {
		if files, err := readAll(first + rest); !slices.Equal(files, []string{"a\n"}) || !errors.Is(err, want) {
			t.Errorf("%.30q: got %q and %v, want one file and %v", rest, files, err, want)
		}
	}
}

// Whatever is parsed survives a round trip, and a batch that is cut short never yields a partial file.
func FuzzReader(f *testing.F) {
	f.Add("{\"size\":3}\r\nabc\n{}\n{\"size\":3}\n{}\n", uint(13))
	f.Fuzz(func(t *testing.T, batch string, cut uint) {
		files, _ := readAll(batch)
		var written bytes.Buffer
		for _, file := range files {
			_ = Write(&written, header{int64(len(file))}, []byte(file))
		}
		if again, err := readAll(written.String()); err != io.EOF || !slices.Equal(again, files) {
			t.Errorf("%q became %q: %v", files, again, err)
		}
		if leading, _ := readAll(batch[:cut%uint(len(batch)+1)]); !slices.Equal(leading, files[:len(leading)]) {
			t.Errorf("a part of %q yields %q", files, leading)
		}
	})
}
