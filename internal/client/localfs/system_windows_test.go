package localfs

import (
	"bytes"
	"crypto/rand"
	"io"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/windows"

	"github.com/valise-mail/valise/internal/testutil/must"
)

// TestWindowsClientUnderWine runs the tests in this file.

func TestOnWindowsAFileInTransferCanBeOpenedExclusively(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	want := make([]byte, 3*readAhead+5)
	rand.Read(want)
	must.OK(t, os.WriteFile(name, want, 0o600))
	f := must.Value[*os.File](t)(Yield(must.Value[*os.File](t)(os.Open(name))))
	defer f.Close()
	stamp := must.Value[Info](t)(Describe(f)).Stamp
	content := io.NewSectionReader(Content(f), 0, stamp.Size)
	var got bytes.Buffer
	must.Value[int64](t)(io.CopyN(&got, content, 100_000))

	exclusive, err := windows.CreateFile(widePath(name), windows.GENERIC_WRITE, 0, nil, windows.OPEN_EXISTING, 0, 0)
	must.OK(t, err)
	if _, err := Content(f).ReadAt(make([]byte, 1), 0); !IsLocked(err) {
		t.Errorf("read a locked file: got %v", err)
	}
	must.OK(t, windows.CloseHandle(exclusive))

	must.Value[int64](t)(io.Copy(&got, content))
	if !bytes.Equal(got.Bytes(), want) {
		t.Errorf("got %d bytes that differ from the file's %d", got.Len(), len(want))
	}
}

func TestOnWindowsTheMarkOfTheWebLeavesTheFileIntact(t *testing.T) {
	dir := t.TempDir()
	f := must.Value[*os.File](t)(os.Create(filepath.Join(dir, "bid.docx")))
	defer f.Close()
	MarkFromInternet(f) // Wine has no alternate data streams, so it only shows that nothing is left behind
	entries := must.Value[[]os.DirEntry](t)(os.ReadDir(dir))
	if size := must.Value[Info](t)(Describe(f)).Size; len(entries) != 1 || size != 0 {
		t.Errorf("got the entries %v, and a size of %d", entries, size)
	}
}
