package authz

import (
	"encoding/hex"
	"testing"
)

// A restore compares the terms that an earlier release has stored with those that this one computes.
func TestTermsAtDeletionMatchGolden(t *testing.T) {
	t.Parallel()
	const key = "617a6c" + "01000000000000000000000000000000" + "6631"
	const value = "d73ec3ac516d865e01fb02b2da458c4c"
	ledger := newMemLedger()
	file := GrantFile{File: "f1", Mode: Following}
	grant := &Grant{ID: GrantID{1}, Revision: 3, Recipients: [][32]byte{{7}}, MaxDownloads: 5, Files: []GrantFile{file}}

	recordTerms(ledger, grant, file.File)

	if len(ledger.values) != 1 {
		t.Fatalf("%d records were written, want 1", len(ledger.values))
	}
	for gotKey, gotValue := range ledger.values {
		if hex.EncodeToString([]byte(gotKey)) != key || hex.EncodeToString(gotValue) != value {
			t.Errorf("the record is %x: %x, want %s: %s", gotKey, gotValue, key, value)
		}
	}
}
