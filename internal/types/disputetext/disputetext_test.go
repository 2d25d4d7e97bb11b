package disputetext

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/types/apitypes"
)

func TestRemedyHasOnlyPossibleCommands(t *testing.T) {
	t.Parallel()
	d := apitypes.LDAPDispute{Name: "ann@example.org", Kind: apitypes.DisputeReused, Decisions: []string{apitypes.NewPerson, apitypes.KeepLocal}}
	remedy := Describe([]apitypes.LDAPDispute{d}).Remedy
	if !strings.Contains(remedy, `"valise ldap --settle new ann@example.org"`) || strings.Contains(remedy, "--settle same") {
		t.Errorf("for one item, got %s", remedy)
	}
	if remedy := Describe([]apitypes.LDAPDispute{d, d}).Remedy; !strings.Contains(remedy, `with "reused" for all`) {
		t.Errorf("for two items, got %s", remedy)
	}
}

func TestItemTellsARenamedUserFromALeaver(t *testing.T) {
	t.Parallel()
	for want, d := range map[string]apitypes.LDAPDispute{
		"ann@example.org (account: Ann, now li@example.org)": {Name: "ann@example.org", AccountName: "Ann", AccountAddress: "li@example.org"},
		"ann@example.org (account: Ann, disabled)":           {Name: "ann@example.org", AccountName: "Ann", IsInactive: true},
	} {
		if got := Item(d); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
