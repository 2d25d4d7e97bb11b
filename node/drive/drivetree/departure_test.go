package drivetree

import (
	"fmt"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
)

// This record must stay readable, so the expected bytes must never change.
func TestGoldenDeparture(t *testing.T) {
	t.Parallel()
	const golden = "6e7a64746f702f610064879f7d6b960a01909762d911a32d45 000000006b4b2380a70161660258200100000000000000000" +
		"000000000000000000000000000000000000000000000031a6b49d20004f505616306020781a201a40161740261610358200" +
		"0000000000000000000000000000000000000000000000000000000000000000cf5021a6b49e010"
	at := time.Unix(1_800_000_000, 0)
	ledger := newMemLedger()
	folder := Resource{Drive: "a", ID: Top}
	lock := DepartedLock{Lock: Lock{Token: "t", Account: "a", Carried: true}, Until: at.Add(time.Hour)}
	PutDeparture(ledger, folder, "Plan", Departure{
		File: "f", LogIn: [32]byte{1}, At: at, Deleted: true, CID: "c", Awareness: Outdated, Locks: []DepartedLock{lock},
	})
	var got []byte
	for key, value := range ledger.Scan(nil, nil) {
		got = fmt.Appendf(got, "%x %x", key, value)
	}
	if string(got) != golden {
		t.Errorf("the record is\n%s\nwant\n%s", got, golden)
	}

	d, found, err := LoadDeparture(ledger, folder, "plan", at)
	must.OK(t, err)
	if !found || d.File != "f" || len(d.Locks) != 1 || !d.Locks[0].Until.Equal(lock.Until) {
		t.Errorf("read %+v", d)
	}
	if keys := ExpiredKeys(ledger, at.Add(departureTTL+2*time.Hour)); len(keys) != 1 {
		t.Errorf("the expired keys are %q, want that of the departure", keys)
	}
}
