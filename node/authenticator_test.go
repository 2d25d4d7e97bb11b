package node

import (
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/ledger/schema"
)

// Logins are valid only in the cluster that created them, so backups exclude them.
func TestBackupsExcludeLogins(t *testing.T) {
	t.Parallel()
	// The keys are raw ledger keys, whose first two bytes give the record type. The value says whether backups exclude
	// it.
	tests := map[string]bool{
		"al" + strings.Repeat("x", 32): true,  // login
		"aialice":                      true,  // index of logins by account
		"avalice":                      true,  // invitation
		"awalice":                      false, // password
		"ac":                           false, // passkey
		"ap":                           false, // app password
		"aaalice":                      false, // account
		"nk":                           true,  // cluster secret
		"nt":                           true,  // join ticket
		"no":                           false, // organisation
	}
	for key, want := range tests {
		if got := schema.TreatmentOf([]byte(key)) == schema.Omitted; got != want {
			t.Errorf("%q is excluded: got %v, want %v", key, got, want)
		}
	}
}
