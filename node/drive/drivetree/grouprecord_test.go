package drivetree

import (
	"maps"
	"slices"
	"testing"
)

// These records must stay readable, so the expected bytes must never change.
func TestGoldenRenamedGroup(t *testing.T) {
	t.Parallel()
	golden := map[string]string{"tgsales": "\xa3\x02\x65Trade\x18\x2a\x65Sales\x18\x2c\xf5", "tttrade": "Sales"}
	ledger := newMemLedger()
	SaveGroup(ledger, Group{Name: "Trade", ID: "Sales", Permanent: true})
	if !maps.Equal(ledger.records, golden) {
		t.Errorf("wrote %q, want %q", ledger.records, golden)
	}
	if g, err := LoadGroup(ledger, "trade"); err != nil || g.Ref() != "Sales" || !g.Permanent {
		t.Errorf("read %+v, %v", g, err)
	}
}

func TestGroupsOfReadsAProvisionedGroup(t *testing.T) {
	t.Parallel()
	ledger := newMemLedger()
	SaveGroup(ledger, Group{Name: "Sales", SCIM: SCIMGroup{ID: "1", DisplayName: "Sales"}})
	AddToGroup(ledger, "Sales", "ann")
	if names, err := GroupsOf(ledger, "ann"); err != nil || !slices.Equal(names, []string{"Sales"}) {
		t.Errorf("got %q, %v", names, err)
	}
}
