package export

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"
)

func openTarget(t *testing.T, dir string) *Folder {
	t.Helper()
	target, err := OpenFolder(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(target.Close)
	return target
}

// Has recognises a file from an earlier export only if its size, time and content ID all match.
func TestResumedExportSkipsOnlyIdenticalFiles(t *testing.T) {
	target := openTarget(t, t.TempDir())
	if err := target.root.WriteFile(partialPrefix+"-X", []byte("left by an interrupted export"), 0o600); err != nil {
		t.Fatal(err)
	}
	target = openTarget(t, target.root.Name())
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
	target := openTarget(t, t.TempDir())
	file := File{Path: "a.txt", Time: time.Unix(1e9, 0)}
	if err := target.Write(file, strings.NewReader("old")); err != nil {
		t.Fatal(err)
	}

	broken := io.MultiReader(strings.NewReader("new"), iotest.ErrReader(io.ErrUnexpectedEOF))
	if err := target.Write(file, broken); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("Write = %v, want the reader's error", err)
	}
	if got, err := target.root.ReadFile(file.Path); err != nil || string(got) != "old" {
		t.Errorf("after the failed write: got %q, %v; want the old content", got, err)
	}
	wantNoPartialFile(t, target)
}

func TestConcurrentWritesToManyDirectoriesAreFlushed(t *testing.T) {
	target := openTarget(t, t.TempDir())
	var writers sync.WaitGroup
	for i := range 3 * maxOpenDirs {
		writers.Go(func() {
			for _, content := range []string{"old", "newer"} {
				file := File{Path: fmt.Sprintf("top/%d/sub/file", i), Size: int64(len(content)), Time: time.Unix(1e9, 0)}
				if err := target.Write(file, strings.NewReader(content)); err != nil || !target.Has(file) {
					t.Errorf("%s was not written: %v", file.Path, err)
				}
			}
		})
	}
	writers.Wait()

	err := fs.WalkDir(target.root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && !target.unsynced[name] {
			t.Errorf("%s would not be flushed", name)
		}
		return err
	})
	if err := cmp.Or(err, target.Sync()); err != nil {
		t.Error(err)
	}
}

func wantNoPartialFile(t *testing.T, target *Folder) {
	t.Helper()
	if names, _ := fs.Glob(target.root.FS(), partialPrefix+"*"); len(names) > 0 {
		t.Errorf("partial files remain: %v", names)
	}
}
