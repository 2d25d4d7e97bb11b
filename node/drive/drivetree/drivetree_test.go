package drivetree

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/filename"
)

// These tests work on the drive of the account ann, in a memLedger: an in-memory stand-in for the replicated
// database. noon is an arbitrary fixed time.

var updateGolden = flag.Bool("update", false, "write golden files")

// mustUpdate runs a transaction, and fails the test on error.
func mustUpdate(t *testing.T, ledger *memLedger, fn func(tx authz.ReadWriter) error) {
	t.Helper()
	if err := ledger.update(fn); err != nil {
		t.Fatal(err)
	}
}

// A name is valid unless no file system can store it, or it contains characters that disguise its appearance.
func TestNameValidation(t *testing.T) {
	t.Parallel()
	tests := map[string]bool{
		"plan.pdf":                     true,
		"Plan 2026 (endgültig).pdf":    true,
		"Übersicht":                    true,
		"U\u0308bersicht":              true,
		"报告.pdf":                       true,
		"👩‍💻.txt":                      true,
		"تقرير\u200f.pdf":              true,
		"CON":                          true,
		"a:b":                          true,
		`a\b`:                          true,
		".hidden":                      true,
		"ends with a dot.":             true,
		" begins with a space":         true,
		strings.Repeat("ä", 127) + "x": true,
		"":                             false,
		".":                            false,
		"..":                           false,
		"a/b":                          false,
		"a\x00b":                       false,
		"a\nb":                         false,
		"a\u202efdp.exe":               false,
		"a\xffb":                       false,
		strings.Repeat("ä", 128):       false,
	}
	for name, valid := range tests {
		err := filename.Check(name)
		if valid && err != nil {
			t.Errorf("Check(%q) = %v, want no error", name, err)
		}
		if !valid && !errors.Is(err, filename.ErrInvalid) {
			t.Errorf("Check(%q) = %v, want ErrInvalid", name, err)
		}
	}
}

// Names collide if they differ only in case, Unicode normalisation, or trailing dots and spaces.
func TestNameFolding(t *testing.T) {
	t.Parallel()
	tests := []struct {
		a, b string
		same bool
	}{
		{a: "Straße", b: "STRASSE", same: true},
		{a: "ä", b: "a\u0308", same: true},
		{a: "Ä", b: "a\u0308", same: true},
		{a: "a", b: "a.", same: true},
		{a: "a", b: "a ", same: true},
		{a: "ΣΑΣ", b: "σας", same: true},
		{a: "a", b: "ä", same: false},
		{a: "a", b: ".a", same: false},
		{a: "a", b: " a", same: false},
		{a: "a.b", b: "ab", same: false},
		{a: "...", b: "....", same: false},
	}
	for _, c := range tests {
		if same := filename.Fold(c.a) == filename.Fold(c.b); same != c.same {
			t.Errorf("%q and %q: same = %t, want the opposite", c.a, c.b, same)
		}
	}
}

// Thousands of attachments can have the same name. Each gets its own numbered entry, and finding a free name stays
// fast.
func TestAttachmentsWithSameNameAreNumbered(t *testing.T) {
	t.Parallel()
	ledger := newMemLedger()
	attach := func(id, name string) string {
		mustUpdate(t, ledger, func(tx authz.ReadWriter) error {
			return AddAttachment(tx, Entry{ID: authz.FileID(id), Drive: ann, Name: name}, Actor{Account: ann, At: noon})
		})
		e, err := Find(ledger, ann, authz.FileID(id))
		if err != nil {
			t.Fatal(err)
		}
		return e.Name
	}

	// Names that differ only in case collide too.
	names := []string{"report.pdf", "Report.pdf", "report.pdf"}
	for i, want := range []string{"report.pdf", "Report (2).pdf", "report (3).pdf"} {
		if got := attach(fmt.Sprint("r", i), names[i]); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}

	// The number goes before a double extension.
	first := attach("t1", "notes.tar.gz")
	second := attach("t2", "notes.tar.gz")
	if first != "notes.tar.gz" || second != "notes (2).tar.gz" {
		t.Errorf("got %q and %q, want notes.tar.gz and notes (2).tar.gz", first, second)
	}

	// A name of the maximum length, 255 bytes, is shortened to make space for the number.
	long := strings.Repeat("ö", 125) + ".docx"
	if got := attach("l1", long) + attach("l2", long); len(got) > 2*255 || !strings.HasSuffix(got, " (2).docx") {
		t.Errorf("both names have %d bytes: %s; want at most 255 each, and the second numbered", len(got), got)
	}

	seen := map[string]bool{}
	for i := range 3000 {
		seen[attach(fmt.Sprint("i", i), "invoice.pdf")] = true
	}
	if len(seen) != 3000 || !seen["invoice (3000).pdf"] {
		t.Errorf("%d names for 3000 files", len(seen))
	}
}

// Reading a folder page by page yields each entry once, sorted by name and ignoring case.
func TestListPagination(t *testing.T) {
	t.Parallel()
	ledger := newMemLedger()
	for i, name := range []string{"b", "A", "ö", "C 10", "c 9"} {
		mustUpdate(t, ledger, func(tx authz.ReadWriter) error {
			_, err := Add(tx, Entry{ID: authz.FileID(fmt.Sprint(i)), Drive: ann, Parent: Top, Name: name},
				Actor{Account: ann, At: noon})
			return err
		})
	}

	// Read pages of two entries until a page is empty.
	var got []string
	after := ""
	for {
		pageStart := len(got)
		for e, err := range List(ledger, ann, Top, after) {
			if err != nil {
				t.Fatal(err)
			}
			if len(got) == pageStart+2 {
				break
			}
			got = append(got, e.Name)
			after = e.Name
		}
		if len(got) == pageStart {
			break
		}
	}

	if diff := cmp.Diff([]string{"A", "b", "C 10", "c 9", "ö"}, got); diff != "" {
		t.Error(diff)
	}
}

// Ten changes are made an hour apart, and the first four are pruned. The feed can then be resumed only from positions
// that are still retained.
func TestPruneChanges(t *testing.T) {
	t.Parallel()
	ledger := newMemLedger()
	for i := range 10 {
		mustUpdate(t, ledger, func(tx authz.ReadWriter) error {
			_, err := Add(tx, Entry{ID: authz.FileID(fmt.Sprint(i)), Drive: ann, Parent: Top, Name: fmt.Sprint(i)},
				Actor{Account: ann, At: noon.Add(time.Duration(i) * time.Hour)})
			return err
		})
	}

	// Remember the positions after the second and the fifth change.
	_, second, err := Changes(ledger, ann, Position{}, ledger.index, 2)
	if err != nil {
		t.Fatal(err)
	}
	_, fifth, err := Changes(ledger, ann, Position{}, ledger.index, 5)
	if err != nil {
		t.Fatal(err)
	}

	// Prune three changes at a time.
	more := true
	for steps := 0; more; steps++ {
		mustUpdate(t, ledger, func(tx authz.ReadWriter) (err error) {
			more, err = PruneChanges(tx, ann, noon.Add(4*time.Hour), 3)
			return err
		})
		if steps > 3 {
			t.Fatal("pruning does not terminate")
		}
	}

	if _, _, err := Changes(ledger, ann, second, ledger.index, 99); !errors.Is(err, ErrChangesPruned) {
		t.Errorf("from a pruned position: got %v, want ErrChangesPruned", err)
	}
	changes, next, err := Changes(ledger, ann, fifth, ledger.index, 99)
	if err != nil || len(changes) != 5 || next != PositionAfter(ledger.index) {
		t.Errorf("from the fifth: got %d changes up to %x, %v; want 5 up to the end of the log", len(changes), next, err)
	}
	ahead := PositionAfter(ledger.index + 7)
	changes, next, err = Changes(ledger, ann, ahead, ledger.index, 99)
	if err != nil || len(changes) > 0 || next != ahead {
		t.Errorf("from a position ahead of this node: got %x, %v; want it unchanged", next, err)
	}
}

func TestAddEnforcesMaxDepth(t *testing.T) {
	t.Parallel()
	ledger := newMemLedger()
	parent := Top
	var err error
	for i := 0; err == nil && i < 1000; i++ {
		id := authz.FileID(fmt.Sprint(i))
		err = ledger.update(func(tx authz.ReadWriter) error {
			folder := Entry{ID: id, Drive: ann, Parent: parent, Name: "in", Folder: true}
			_, err := Add(tx, folder, Actor{Account: ann, At: noon})
			return err
		})
		if err == nil {
			parent = id
		}
	}

	if !errors.Is(err, ErrDeep) || parent != authz.FileID(fmt.Sprint(MaxDepth-1)) {
		t.Errorf("deepest folder %s, error %v; want MaxDepth levels and ErrDeep", parent, err)
	}
}

var goldenProperties = Properties{
	Dead:        []Property{{Space: "urn:x", Local: "a", XML: `<a xmlns="urn:x"/>`}},
	Checksums:   "MD5:00",
	ChecksumsOf: "cid",
}

// newGoldenLedger returns a ledger with the records that the golden file holds.
func newGoldenLedger(t *testing.T) *memLedger {
	t.Helper()
	ledger := newMemLedger()
	actor := Actor{Account: ann, At: noon}

	// Write a folder, a deleted file, a pruned change feed, WebDAV properties and a lock.
	mustUpdate(t, ledger, func(tx authz.ReadWriter) error {
		_, err := Add(tx, Entry{
			ID:      "f1",
			Drive:   ann,
			Parent:  Top,
			Name:    "Größe",
			Folder:  true,
			Created: noon,
			Changed: noon,
		}, actor)
		_, fileErr := Add(tx, Entry{
			ID:      "f2",
			Drive:   ann,
			Parent:  "f1",
			Name:    "报告.pdf",
			Newest:  Newest{Version: 3, Size: 99, Root: []byte("cid")},
			Created: noon,
			Changed: noon.Add(time.Hour),
		}, actor)
		return errors.Join(err, fileErr)
	})
	mustUpdate(t, ledger, func(tx authz.ReadWriter) error {
		_, err := Delete(tx, ann, "f2", actor)
		loc, rec, loadErr := loadEntry(tx, "f2")
		rec.DeletedBy = "" // TestGoldenAdministration has that field
		rec.HadBy = nil    // and TestGoldenTeams this one
		tx.Put(loc.key(), encode(rec))
		return errors.Join(err, loadErr)
	})
	mustUpdate(t, ledger, func(tx authz.ReadWriter) error {
		_, err := PruneChanges(tx, ann, noon.Add(time.Second), 1)
		return err
	})
	mustUpdate(t, ledger, func(tx authz.ReadWriter) error {
		PutProperties(tx, Resource{ann, "f2"}, goldenProperties)
		return PutLock(tx, Lock{
			On:      Resource{ann, Top},
			Until:   noon,
			Token:   "token",
			Account: ann,
			Shared:  true,
			Deep:    true,
			Owner:   "<owner/>",
			CID:     "cid",
			ByEdit:  true,
		}, noon)
	})
	return ledger
}

// Records in existing ledgers must stay readable. The golden file must never change.
func TestGoldenRecords(t *testing.T) {
	t.Parallel()
	ledger := newGoldenLedger(t)

	// The current code writes the same bytes.
	var lines strings.Builder
	for _, k := range slices.Sorted(maps.Keys(ledger.records)) {
		fmt.Fprintf(&lines, "%x %x\n", k, ledger.records[k])
	}
	name := filepath.Join("testdata", "records.hex")
	if *updateGolden {
		if err := os.WriteFile(name, []byte(lines.String()), 0o666); err != nil {
			t.Fatal(err)
		}
	}
	stored, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(stored), lines.String()); diff != "" {
		t.Errorf("records are written differently (-stored +now):\n%s", diff)
	}

	// The current code reads the stored bytes.
	old := newMemLedger()
	for line := range strings.Lines(string(stored)) {
		var k, v []byte
		if _, err := fmt.Sscanf(line, "%x %x", &k, &v); err != nil {
			t.Fatal(err)
		}
		old.records[string(k)] = string(v)
	}
	if got, err := PropertiesOf(old, Resource{ann, "f2"}); err != nil || !reflect.DeepEqual(got, goldenProperties) {
		t.Errorf("PropertiesOf = %+v, %v; want %+v", got, err, goldenProperties)
	}

	e, err := Find(old, ann, "f2")
	want := Entry{
		ID:          "f2",
		Drive:       ann,
		Parent:      Trash,
		Name:        "报告.pdf",
		Newest:      Newest{Version: 3, Size: 99, Root: []byte("cid")},
		Created:     noon,
		Changed:     noon.Add(time.Hour),
		Deleted:     noon,
		DeletedFrom: "f1",
	}
	if diff := cmp.Diff(want, e); diff != "" || err != nil {
		t.Errorf("%v (-want +got)\n%s", err, diff)
	}
}
