package backupformat

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A lockingStorage refuses to remove some files.
type lockingStorage struct {
	storage
	locked []string
}

func (s lockingStorage) remove(name string) error {
	if slices.Contains(s.locked, name) {
		return errProtected
	}
	return s.storage.remove(name)
}

// writeWeeks continues a journal with two segments and a compaction for each week. It returns the names of the new files.
func writeWeeks(t *testing.T, target *Target, weeks int) (names []string) {
	t.Helper()
	before := journalFiles(target)
	j := openJournal(target)
	for range weeks {
		appendLines(t, j, 2)
		wantError(t, writeText(j, 1, j.Last(), "full"), nil)
	}
	return slices.DeleteFunc(journalFiles(target), func(name string) bool { return slices.Contains(before, name) })
}

// The names of full copies precede all others, even if they are the newest files.
func TestLockedFullCopiesDoNotKeepExpiredSegments(t *testing.T) {
	t.Parallel()
	target := Folder(vfs.NewMem(), "/backup")
	writeWeeks(t, target, 3)
	locked := writeWeeks(t, target, 6)
	target.storage = lockingStorage{target.storage, locked}

	wantError(t, target.pruneJournal(), nil)
	if got := journalFiles(target); !slices.Equal(got, locked) {
		t.Errorf("%d files remain, of which only %d are locked", len(got), len(locked))
	}
	wantJournal(t, target, "full")
}
