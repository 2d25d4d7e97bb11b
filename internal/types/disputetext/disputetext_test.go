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
	if remedy := Describe([]apitypes.LDAPDispute{d, d}).Remedy; !strings.Contains(remedy, "the ITEM reused stands for all") {
		t.Errorf("for two items, got %s", remedy)
	}
}
