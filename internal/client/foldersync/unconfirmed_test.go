package foldersync

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/valise-mail/valise/internal/client/localfs"
)

// The fixture has a replacement, a line that was written in part, and the deletion of a folder.
func TestUnconfirmedRequestsAreReadAndCompacted(t *testing.T) {
	t.Parallel()
	fixture, err := os.ReadFile("testdata/unconfirmed")
	must(t, err)
	path := t.TempDir()
	must(t, os.WriteFile(filepath.Join(path, unconfirmedName), fixture, 0o600))
	dir, err := localfs.Open(path)
	must(t, err)
	defer dir.Close()

	file, folder := supersededVersion{ID: "file", CID: "bafk"}, supersededVersion{ID: "folder"}
	u := loadUnconfirmed(dir)
	if _, ok := u.requests[folder]; !ok || len(u.requests) != 2 {
		t.Fatalf("loaded %v", u.requests)
	}
	u.remove(folder)
	u.compact()

	requests := loadUnconfirmed(dir).requests
	if len(requests) != 1 || !slices.Equal(requests[file].Hash, []byte("0123456789abcdef")) {
		t.Errorf("after compaction, loaded %v", requests)
	}
	if info, _ := dir.Lookup(unconfirmedName); info.Size != unconfirmedReserve {
		t.Errorf("the file has %d bytes", info.Size)
	}
}
