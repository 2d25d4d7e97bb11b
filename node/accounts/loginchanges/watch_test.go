package loginchanges

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/ledgertest"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/replication"
)

var monday = time.Unix(1800000000, 0).UTC()

func TestOnlyRealChangesCount(t *testing.T) {
	t.Parallel()
	password := authz.Password{PHC: "hash", Changed: monday}
	withCodes := func(codes ...[32]byte) methods {
		return methods{factor: authz.SecondFactor{ID: "app", RecoveryCodes: codes}}
	}
	for name, tt := range map[string]struct {
		before, after methods
		want          []change
	}{
		"a new account's password": {after: methods{password: password}},
		"a new hash":               {methods{password: password}, methods{password: authz.Password{PHC: "new", Changed: monday}}, nil},
		"a spent recovery code":    {withCodes([32]byte{1}, [32]byte{2}), withCodes([32]byte{2}), nil},
		"a password beside a provider": {
			methods{identities: [][32]byte{{1}}}, methods{identities: [][32]byte{{1}}, password: password}, []change{passwordSet},
		},
		"another passkey": {
			methods{passkeys: []string{"old"}}, methods{passkeys: []string{"new"}}, []change{passkeyAdded, passkeyRemoved},
		},
		"another provider": {
			methods{identities: [][32]byte{{1}}}, methods{identities: [][32]byte{{2}}}, []change{providerAdded, providerRemoved},
		},
	} {
		if got := tt.after.changesSince(tt.before); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

// Changes that wait for their email share one record, which ends with the current state.
func TestGoldenPendingRecord(t *testing.T) {
	t.Parallel()
	var got string
	must.OK(t, ledgertest.Open(t).Update(t.Context(), func(tx *replication.Tx) error {
		for _, c := range []change{secondFactorOff, secondFactorOn, passwordSet, secondFactorOff} {
			if err := enqueue(tx, "ann", []change{c}, monday); err != nil {
				return err
			}
		}
		value, _ := tx.Get([]byte("nylann"))
		got = fmt.Sprintf("%x\n", value)
		return nil
	}))
	if stored, _ := os.ReadFile("testdata/pending.hex"); got != string(stored) {
		t.Errorf("got\n%swant\n%s", got, stored)
	}
}
