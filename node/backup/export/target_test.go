package export

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
	"testing"
	"testing/iotest"
	"time"
)

func newTarget(t *testing.T) Folder {
	t.Helper()
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { root.Close() })
	return NewFolder(root)
}

// Has recognises a file from an earlier export only if its size, time and content ID all match.
func TestResumedExportSkipsOnlyIdenticalFiles(t *testing.T) {
	target := newTarget(t)
	if err := target.WriteFile(partialPrefix+"-X", []byte("left by an interrupted export"), 0o600); err != nil {
		t.Fatal(err)
	}
	target = NewFolder(target.Root)
	wantNoPartialFile(t, target)

	file := File{Path: "a/b.txt", Size: 4, Time: time.Unix(1e9, 0), ContentID: []byte("cid")}
	if err := target.Write(file, strings.NewReader("data")); err != nil {
		t.Fatal(err)
	}
	if !target.Has(file) {
		t.Error("the written file would be exported again")
	}

	tests := map[string]func(*File){
		"size":    func(f *File) { f.Size++ },
		"time":    func(f *File) { f.Time = f.Time.Add(time.Second) },
		"content": func(f *File) { f.ContentID = []byte("other") },
	}
	for name, change := range tests {
		other := file
		change(&other)
		if target.Has(other) {
			t.Errorf("a file with another %s would be skipped", name)
		}
	}
}

func TestFailedWriteKeepsThePreviousFileAndLeavesNoPartialOne(t *testing.T) {
	target := newTarget(t)
	file := File{Path: "a.txt", Time: time.Unix(1e9, 0)}
	if err := target.Write(file, strings.NewReader("old")); err != nil {
		t.Fatal(err)
	}

	broken := io.MultiReader(strings.NewReader("new"), iotest.ErrReader(io.ErrUnexpectedEOF))
	if err := target.Write(file, broken); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("Write = %v, want the reader's error", err)
	}
	if got, err := target.ReadFile(file.Path); err != nil || string(got) != "old" {
		t.Errorf("after the failed write: got %q, %v; want the old content", got, err)
	}
	wantNoPartialFile(t, target)
}

func wantNoPartialFile(t *testing.T, target Folder) {
	t.Helper()
	if names, _ := fs.Glob(target.FS(), partialPrefix+"*"); len(names) > 0 {
		t.Errorf("partial files remain: %v", names)
	}
}
