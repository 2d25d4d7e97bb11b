package filerecords

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/node/drive/drivetree"
)

// Records in existing ledgers (metadata databases) must stay readable. The golden file holds every key and record of a
// file with two versions, and must never change.
func TestGoldenRecords(t *testing.T) {
	t.Parallel()
	tx := memTx{}
	sent := contentOf(t, "as sent")
	changed := contentOf(t, "changed since")
	id := addAttachment(t, tx, "f1", "报告.pdf", sent)
	if _, err := Replace(tx, "account", id, changed, noon.Add(time.Hour)); err != nil {
		t.Fatal(err)
	}

	// TestGoldenHistory has the teams of a replaced version.
	if err := changeVersion(tx, id, 1, func(r *versionRecord) { r.HadBy, r.PrivateTo, r.SharedIn = nil, "", "" }); err != nil {
		t.Fatal(err)
	}

	// The current code writes the same bytes. Storage usage records were added in a later release, and have their
	// own golden file.
	usage, others := memTx{}, memTx{}
	for key, value := range tx {
		if isUsageKey(key) {
			usage[key] = value
		} else {
			others[key] = value
		}
	}
	checkGoldenRecords(t, "space.hex", usage)
	old := checkGoldenRecords(t, "records.hex", others)

	// The current code reads the stored bytes.
	f, newest, err := Newest(old, id)
	want := File{
		ID:          "f1",
		Account:     "account",
		Container:   Attachments,
		Name:        "报告.pdf",
		Created:     noon,
		Changed:     noon.Add(time.Hour),
		Newest:      2,
		SentMessage: "s1", // the sent message that addAttachment uses
	}
	if diff := cmp.Diff(want, f); diff != "" || err != nil {
		t.Errorf("file: %v\n%s", err, diff)
	}

	_, first, err := WithRoot(old, id, sent.Root)
	if err != nil {
		t.Fatal(err)
	}
	checkVersion(t, first, sent)
	checkVersion(t, newest, changed)
}

// checkVersion checks that a version describes the wanted content, and that its key can be unwrapped.
func checkVersion(t *testing.T, v Version, want Content) {
	t.Helper()
	key, err := v.RootKey(plainKeys{epoch: 3}) // the keys that contentOf uses
	if err != nil || key == [32]byte{} {
		t.Errorf("version %d: RootKey = %x, %v; want a non-zero key", v.Number, key, err)
	}
	if !v.Root.Equals(want.Root) || v.Size != want.Size || v.MediaType != want.MediaType {
		t.Errorf("got version %+v, want the root, size and media type of %+v", v, want)
	}
}

// checkGoldenRecords compares all records in tx with a golden file, which has a key and a value in hex on each
// line. It returns the records of the golden file.
func checkGoldenRecords(t *testing.T, name string, tx memTx) memTx {
	t.Helper()
	var lines strings.Builder
	for _, key := range slices.Sorted(maps.Keys(tx)) {
		fmt.Fprintf(&lines, "%x %x\n", key, tx[key])
	}
	stored := readGolden(t, name, lines.String())
	if diff := cmp.Diff(stored, lines.String()); diff != "" {
		t.Errorf("%s: records are written differently (-stored +now):\n%s", name, diff)
	}

	records := memTx{}
	for line := range strings.Lines(stored) {
		var key, value []byte
		if _, err := fmt.Sscanf(line, "%x %x", &key, &value); err != nil {
			t.Fatal(err)
		}
		records.Put(key, value)
	}
	return records
}

// readGolden returns the content of a golden file. With UPDATE_GOLDEN=1 it creates a missing file, but it never overwrites
// one.
func readGolden(t *testing.T, name, current string) string {
	t.Helper()
	path := filepath.Join("testdata", name)
	if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) && os.Getenv("UPDATE_GOLDEN") != "" {
		if err := os.WriteFile(path, []byte(current), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	stored, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(stored)
}

func TestGoldenMovedVersion(t *testing.T) {
	t.Parallel()
	tx := memTx{}
	save(tx, VersionKey("f1", 1), versionRecord{Created: noon, PrivateTo: "ann", SharedIn: "team", Attributes: drivetree.Attributes{Recreated: true}})
	checkGoldenRecords(t, "moved.hex", tx)
}
