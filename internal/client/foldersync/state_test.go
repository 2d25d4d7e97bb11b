package foldersync

import (
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"go.etcd.io/bbolt"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
)

func openGolden(t *testing.T, format int) *trees {
	t.Helper()
	return openGoldenFile(t, fmt.Sprintf("testdata/state-%d.gz", format))
}

// openGoldenFile opens a state from testdata as if it were still the file that a client wrote.
func openGoldenFile(t *testing.T, file string) *trees {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	packed, err := os.Open(file)
	check(err)
	defer packed.Close()
	r, err := gzip.NewReader(packed)
	check(err)
	data, err := io.ReadAll(r)
	check(err)
	name := filepath.Join(t.TempDir(), stateName)
	check(os.WriteFile(name, data, 0o600))

	db, err := bbolt.Open(name, 0o600, nil)
	check(err)
	t.Cleanup(func() { db.Close() })

	// A state records the identity of its own file, to detect copies. Pass that identity instead of the real one.
	var stored meta
	check(db.View(func(tx *bbolt.Tx) error {
		return cbor.Unmarshal(tx.Bucket([]byte{metaBucket}).Get([]byte("meta")), &stored)
	}))
	s, err := openState(db, stored.File)
	check(err)
	t.Cleanup(s.close)
	return &trees{state: s}
}

// Every format of the sync state database stays readable. Each golden state was written by "valise sync" for a folder
// that is in sync, with the files a and d/b. A new format needs one too.
func TestGoldenStates(t *testing.T) {
	t.Parallel()
	for format := 1; format <= stateFormat; format++ {
		s := openGolden(t, format)
		if s.Format != format || s.Unmatched || s.Cursor == "" {
			t.Errorf("format %d: got %+v, want the stored state with its cursor, not a new one", format, s.meta)
		}
		if s.Files != 2 || s.Count[localNames] != 3 {
			t.Errorf("format %d: got %d files and %d local names, want 2 and 3", format, s.Files, s.Count[localNames])
		}

		var paths []string
		for item := range s.all() {
			paths = append(paths, s.path(remote, item.ID))
			if !item.Settled() || item.Drive.ID == "" {
				t.Errorf("format %d: got %+v, want a synced item with a drive ID", format, item)
			}
		}
		slices.Sort(paths)
		if !slices.Equal(paths, []string{"a", "d", "d/b"}) {
			t.Errorf("format %d: got paths %q, want a, d and d/b", format, paths)
		}

		// The state can be modified. Storing an item that exists on neither side deletes it.
		fileA := s.localAt(place{Parent: reconcile.Root, Name: "a"})
		s.Put(syncItem{ID: fileA.ID})
		if left := s.list(itemBucket, reconcile.Root, -1); len(left) != 2 || s.err != nil {
			t.Errorf("format %d: after a deletion the items are %v, %v; want 2", format, left, s.err)
		}
	}
}
