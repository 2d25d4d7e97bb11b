package localfs

import (
	"errors"
	"io"
	"io/fs"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// dirWith opens a new folder with files that each contain their own name.
func dirWith(t *testing.T, names ...string) *Dir {
	t.Helper()
	d, err := Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.Close)
	for _, name := range names {
		if err := d.WriteFile(name, []byte(name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

func mustLookup(t *testing.T, d *Dir, name string) Info {
	t.Helper()
	info, err := d.Lookup(name)
	if err != nil {
		t.Fatal(err)
	}
	return info
}

func TestMoveKeepsTheIdentityAndNeverOverwrites(t *testing.T) {
	d := dirWith(t, "a", "b")
	before := mustLookup(t, d, "a")

	if err := d.Move("a", d, "b"); !errors.Is(err, fs.ErrExist) {
		t.Errorf("move onto an existing file = %v, want ErrExist", err)
	}
	if content, err := d.ReadFile("b"); err != nil || string(content) != "b" {
		t.Errorf("the existing file now reads %q, %v", content, err)
	}

	if err := d.Move("a", d, "c"); err != nil {
		t.Fatal(err)
	}
	if after := mustLookup(t, d, "c"); after.WithoutCtime() != before.WithoutCtime() {
		t.Errorf("stamp %+v became %+v", before.Stamp, after.Stamp)
	}
}

// A Stamp is the metadata that identifies one version of a file. File and Unchanged must detect that it is outdated.
func TestFileOpensOnlyTheVersionThatWasSeen(t *testing.T) {
	d := dirWith(t, "a")
	seen := mustLookup(t, d, "a").Stamp
	f, err := d.File("a", seen)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	if err := d.WriteFile("a", []byte("longer"), 0o600); err != nil {
		t.Fatal(err)
	}
	if Unchanged(f, seen) {
		t.Error("Unchanged missed a write to the open file")
	}
	for _, path := range []string{"a", "missing", "a/child"} {
		if _, err := d.File(path, seen); !errors.Is(err, ErrChanged) {
			t.Errorf("File(%q) = %v, want ErrChanged", path, err)
		}
	}
}

func TestFolderReplacedByASymlinkIsNotOpened(t *testing.T) {
	d := dirWith(t)
	if err := errors.Join(d.Mkdir("docs", 0o700), d.Mkdir("other", 0o700)); err != nil {
		t.Fatal(err)
	}
	seen := mustLookup(t, d, "docs").Identity

	if err := errors.Join(d.Rename("docs", "moved"), d.Symlink("other", "docs")); err != nil {
		t.Fatal(err)
	}

	if mode := mustLookup(t, d, "docs").Mode; mode.Type() != fs.ModeSymlink {
		t.Errorf("Lookup followed the link: mode %v", mode)
	}
	if _, err := d.Folder("docs", seen); !errors.Is(err, ErrChanged) {
		t.Errorf("Folder = %v, want ErrChanged", err)
	}

	moved, err := d.Folder("moved", seen)
	if err != nil {
		t.Fatalf("open the folder under its new name: %v", err)
	}
	moved.Close()
}

func TestExtremeFileTimesAreClampedInsteadOfOverflowing(t *testing.T) {
	for seconds, year := range map[int64]int{-1 << 40: 1678, 0: 1970, 1 << 40: 2261} {
		if got := time.Unix(0, nanos(seconds, 999_999_999)).UTC(); got.Year() != year {
			t.Errorf("%d seconds became %v, want the year %d", seconds, got, year)
		}
	}
}

// A second write within one tick of the file system's clock may leave a file's stamp unchanged. UntilStable returns how
// long that remains possible. Times in whole seconds indicate a coarse clock.
func TestStampIsUnreliableForOneTickOfTheFileSystemClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now().UnixNano() // a whole second
		hour := int64(time.Hour)
		tests := map[string]struct {
			stamp Stamp
			want  time.Duration
		}{
			"coarse clock":  {Stamp{Modified: now, Changed: now}, 2 * time.Second},
			"fine clock":    {Stamp{Modified: now - 1, Changed: now - 1}, clockTick - 1},
			"in the future": {Stamp{Modified: now + 1, Changed: now + hour}, clockTick},
			"old":           {Stamp{Modified: now, Changed: now - hour}, 0},
		}
		for name, c := range tests {
			if got := max(c.stamp.UntilStable(), 0); got != c.want {
				t.Errorf("%s: wait %v, want %v", name, got, c.want)
			}
		}
	})
}

func TestWriteAfterAwaitStableChangesTheStamp(t *testing.T) {
	d := dirWith(t)
	write := func() Stamp {
		if err := d.WriteFile("a", []byte("same size"), 0o600); err != nil {
			t.Fatal(err)
		}
		info, err := d.Lookup("a")
		if err != nil {
			t.Fatal(err)
		}
		return info.Stamp
	}
	for range 50 {
		before := write()
		if d.clockHasPassed(time.Now().Add(time.Minute).UnixNano()) {
			t.Fatal("a time in the future counts as passed")
		}
		d.AwaitStable(before, time.Minute)
		if before.UntilStable() > 0 && !d.clockHasPassed(before.Changed) {
			t.Fatal("the wait ended within the tick of the last write")
		}
		if after := write(); after == before {
			t.Fatalf("a write left the stamp %+v unchanged", before)
		}
	}
}

func TestReadingAFileKeepsItsAccessTime(t *testing.T) {
	d := dirWith(t, "a")
	lastAccess := time.Unix(1e9, 0)
	if err := d.Chtimes("a", lastAccess, time.Now()); err != nil {
		t.Fatal(err)
	}

	f, err := d.File("a", mustLookup(t, d, "a").Stamp)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := io.ReadAll(f); err != nil {
		t.Fatal(err)
	}

	var stat syscall.Stat_t
	if err := syscall.Fstat(int(f.Fd()), &stat); err != nil {
		t.Fatal(err)
	}
	if got := time.Unix(stat.Atim.Unix()); !got.Equal(lastAccess) {
		t.Errorf("access time = %v, want %v", got, lastAccess)
	}
}
