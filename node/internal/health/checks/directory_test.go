package checks

import (
	"slices"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/types/apitypes"
)

func TestDirectoryIsNotWellIfPasswordsCannotBeChecked(t *testing.T) {
	t.Parallel()
	works, fails := apitypes.LDAPServerTest{}, apitypes.LDAPServerTest{Problem: "refused"}
	for _, tt := range []struct {
		status apitypes.LDAPStatus
		want   []any
	}{
		{apitypes.LDAPStatus{Tests: []apitypes.LDAPServerTest{works, fails}}, []any{apitypes.Warning}},
		{apitypes.LDAPStatus{Tests: []apitypes.LDAPServerTest{fails}}, []any{apitypes.Failure}},
		{apitypes.LDAPStatus{Tests: []apitypes.LDAPServerTest{fails}, Conflicts: 1}, []any{apitypes.Failure, apitypes.Warning}},
		{apitypes.LDAPStatus{Rejected: true, Error: "rejected"}, []any{apitypes.Failure}},
	} {
		tt.status.Synced = time.Now()
		var got []any
		for _, f := range (State{Now: time.Now(), LDAP: tt.status}).directory() {
			got = append(got, f.Level)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%+v: got %v, want %v", tt.status, got, tt.want)
		}
	}
}
