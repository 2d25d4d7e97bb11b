package drivetree

import (
	"fmt"
	"slices"
	"testing"

	"github.com/valise-mail/valise/authz"
)

// plant writes an entry without any check. Its name is its ID.
func plant(tx authz.ReadWriter, drive authz.AccountID, parent, id authz.FileID, isFolder bool) {
	writeEntry(tx, drive, parent, string(id), record{ID: string(id), Name: string(id), Folder: isFolder})
}

func plantNested(tx authz.ReadWriter, parent authz.AccountID, in authz.FileID, drive authz.AccountID) {
	id := "to-" + string(drive)
	PutShared(tx, SharedFolder{Drive: drive, Name: string(drive), Parent: parent, Entry: authz.FileID(id)})
	writeEntry(tx, parent, in, id, record{ID: id, Name: id, Folder: true, Shared: string(drive)})
}

// newIntactLedger has a personal drive and a shared one with a nested folder, each with live and deleted entries.
func newIntactLedger(t *testing.T) *memLedger {
	ledger := newMemLedger()
	mustUpdate(t, ledger, func(tx authz.ReadWriter) error {
		plant(tx, "ann", Top, "private", true)
		plant(tx, "ann", "private", "letter", false)
		plant(tx, "ann", Attachments, "sent", false)
		plant(tx, "ann", Trash, "deleted", true)
		plant(tx, "ann", "deleted", "draft", false)

		PutShared(tx, SharedFolder{Drive: "team"})
		plant(tx, "team", "team", "project", true)
		plant(tx, "team", Trash, "old", false)
		plantNested(tx, "team", "project", "inner")
		plant(tx, "inner", "inner", "plan", false)
		return authz.PutAccount(tx, authz.Account{ID: "ann", Status: authz.Active})
	})
	return ledger
}

func orphanIDs(t *testing.T, tx authz.Reader) (ids []authz.FileID) {
	t.Helper()
	orphans, err := Orphans(tx)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range orphans {
		ids = append(ids, e.ID)
	}
	slices.Sort(ids)
	return ids
}

func TestOrphansAreTheTopmostUnreachableEntries(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		damage func(tx authz.ReadWriter)
		want   []authz.FileID
	}{
		"intact": {damage: func(authz.ReadWriter) {}},
		"parent in another drive": {func(tx authz.ReadWriter) {
			plant(tx, "ann", "project", "a", false)
			plant(tx, "ann", "project", "b", true)
			plant(tx, "ann", "b", "inside", false)
		}, []authz.FileID{"a", "b"}},
		"parent is the root of another drive": {
			func(tx authz.ReadWriter) { plant(tx, "ann", "team", "a", false) }, []authz.FileID{"a"},
		},
		"missing parent":   {func(tx authz.ReadWriter) { plant(tx, "ann", "gone", "a", false) }, []authz.FileID{"a"}},
		"parent is a file": {func(tx authz.ReadWriter) { plant(tx, "ann", "letter", "a", false) }, []authz.FileID{"a"}},
		"parent points to a shared folder": {
			func(tx authz.ReadWriter) { plant(tx, "team", "to-inner", "a", false) }, []authz.FileID{"a"},
		},
		"personal root in a shared folder": {
			func(tx authz.ReadWriter) { plant(tx, "team", Top, "a", false) }, []authz.FileID{"a"},
		},
		"missing drive": {func(tx authz.ReadWriter) {
			plant(tx, "gone", Top, "a", false)
			plant(tx, "gone", Trash, "b", false)
			plant(tx, "gone", "gone", "c", true)
			plant(tx, "gone", "c", "inside", false)
		}, []authz.FileID{"a", "b", "c"}},
		"cycle": {func(tx authz.ReadWriter) {
			plant(tx, "ann", "c", "b", true)
			plant(tx, "ann", "b", "c", true)
			plant(tx, "ann", "c", "a", true)
			plant(tx, "ann", "a", "inside", false)
		}, []authz.FileID{"b"}},
		"cycle of nested folders": {func(tx authz.ReadWriter) {
			plantNested(tx, "x", "x", "y")
			plantNested(tx, "y", "y", "x")
		}, []authz.FileID{"to-x"}},
		"nested folder without its entry": {func(tx authz.ReadWriter) {
			PutShared(tx, SharedFolder{Drive: "x", Parent: "team", Entry: "to-x"})
			plant(tx, "x", "x", "inside", false)
		}, []authz.FileID{"to-x"}},

		"running handover": {func(tx authz.ReadWriter) {
			plant(tx, "ann", "team", "a", false)
			plant(tx, "ann", "project", "b", false)
			plant(tx, "ann", "inner", "c", false)
			Handover{From: "ann", To: "team"}.SetProgress(tx, "team", 0)
			Handover{From: "ann", To: "team"}.SetProgress(tx, "project", 0)
		}, []authz.FileID{"c"}},
		"running transfer": {func(tx authz.ReadWriter) {
			plant(tx, "ann", "project", "a", false)
			plant(tx, "inner", "project", "b", false)
			transfer := Transfer{ID: "move", From: "ann", To: "team", Top: "project"}
			transfer.Root().Enter(tx, Entry{ID: "project"}, "")
			transfer.MarkRunning(tx, nil)
		}, []authz.FileID{"b"}},
		"running deletion of a drive": {func(tx authz.ReadWriter) {
			PutShared(tx, SharedFolder{Drive: "left", AbandonedAt: noon})
			plant(tx, "left", "erased", "a", true)
			plant(tx, "left", "project", "b", false)
			plant(tx, "ann", "erased", "c", true)
			if err := authz.BeginDeletion(tx, "ann", noon); err != nil {
				panic(err)
			}
		}, []authz.FileID{"b"}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ledger := newIntactLedger(t)
			test.damage(ledger)
			if got := orphanIDs(t, ledger); !slices.Equal(got, test.want) {
				t.Errorf("orphans = %q, want %q", got, test.want)
			}
		})
	}
}

// A page is limited by the folders and orphans that it reads. The files of an intact folder cost nothing.
func TestOrphanPagesAreBounded(t *testing.T) {
	t.Parallel()
	const count = orphanPageSize + 10
	ledger := newIntactLedger(t)
	for i := range count {
		plant(ledger, "ann", "private", authz.FileID(fmt.Sprint("file", i)), false)
	}
	if _, next, err := OrphanPage(ledger, nil); err != nil || !slices.Equal(next, sharedKeys) {
		t.Fatalf("the first page ends at %q (error %v), want it to cover all entries", next, err)
	}

	ledger.Delete(locationKey("private"))
	if page, _, err := OrphanPage(ledger, nil); err != nil || len(page) > orphanPageSize {
		t.Errorf("the first page has %d orphans (error %v), want at most %d", len(page), err, orphanPageSize)
	}
	if got := slices.Compact(orphanIDs(t, ledger)); len(got) != count+1 {
		t.Errorf("found %d orphans, want %d", len(got), count+1)
	}
}
