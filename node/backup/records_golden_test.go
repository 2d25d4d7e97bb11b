package backup

import (
	"encoding/hex"
	"slices"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/backup/backupformat"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/replication"
)

func TestGoldenRecordWithGenerations(t *testing.T) {
	t.Parallel()
	const golden = "a30181a40102021a6b49d2000560081a6b49e01002f5038101"
	at := time.Unix(1_800_000_000, 0).UTC()
	var record Record
	must.OK(t, replication.Unmarshal(must.Value[[]byte](t)(hex.DecodeString(golden)), &record))
	if len(record.States) != 1 || !record.States[0].PruneAt.Equal(at.Add(time.Hour)) || !slices.Equal(record.Unreadable, []uint64{1}) {
		t.Errorf("decoded as %+v", record)
	}
	data, err := replication.Marshal(record)
	if got := hex.EncodeToString(data); err != nil || got != golden {
		t.Errorf("encoded as %s (%v)", got, err)
	}
}

func TestGoldenRecordWithCondition(t *testing.T) {
	t.Parallel()
	const golden = "a201f604a801810202810103a1031a6b49d20004816166050106622f620781616208816172"
	data, err := replication.Marshal(Record{Condition: Condition{
		Damaged: []uint64{2}, GivenUp: []uint64{1}, Verified: map[uint64]time.Time{3: time.Unix(1_800_000_000, 0)},
		Files: []string{"f"}, FileCount: 1, Location: "/b", Blocks: []string{"b"}, Roots: []string{"r"},
	}})
	if got := hex.EncodeToString(data); err != nil || got != golden {
		t.Errorf("encoded as %s (%v)", got, err)
	}
}

func TestGoldenConditionWithoutLocks(t *testing.T) {
	t.Parallel()
	var c Condition
	c.set(backupformat.Condition{Unlocked: true})
	data, err := replication.Marshal(c)
	if got := hex.EncodeToString(data); err != nil || got != "a109f5" {
		t.Errorf("encoded as %s (%v)", got, err)
	}
}

func TestGoldenRecordsWithChanges(t *testing.T) {
	t.Parallel()
	at := time.Unix(1_800_000_000, 0).UTC()
	for golden, record := range map[string]any{
		"a201f605a40102021a6b49d200030705616e": Record{Changes: &State{State: 2, At: at, Index: 7, Node: "n"}},
		"a4016002000607071a6b49d200":           planRecord{Through: 7, BehindSince: at},
		"a201f6061a6b49d200":                   Record{Started: at},
		"a201f607f5":                           Record{IsOnNodeDisk: true},
		"a3016002000af5":                       planRecord{IsOnNodeDisk: true},
		"a10107":                               changeCount{Attempts: 7},
		"a110a401622f620202031a6b49d20004f5": links.Rollback{
			Saved: &links.SavedState{Target: "/b", Generation: 2, At: at, IsManual: true},
		},
	} {
		data, err := replication.Marshal(record)
		if got := hex.EncodeToString(data); err != nil || got != golden {
			t.Errorf("%T is encoded as %s (%v)", record, got, err)
		}
	}
}

func TestGoldenKeyEpochAndTargetError(t *testing.T) {
	t.Parallel()
	for golden, record := range map[string]any{
		"a40102021a6b49d20005600903": State{State: 2, At: time.Unix(1_800_000_000, 0).UTC(), KeyEpoch: 3},
		"a401600200086165096168":     planRecord{Error: "e", Hint: "h"},
	} {
		data, err := replication.Marshal(record)
		if got := hex.EncodeToString(data); err != nil || got != golden {
			t.Errorf("%T is encoded as %s (%v)", record, got, err)
		}
	}
}

func TestGoldenKeysFileRecords(t *testing.T) {
	t.Parallel()
	at := time.Unix(1_800_000_000, 0).UTC()
	for golden, record := range map[string]any{
		"a40102021a6b49d20005600a6166": State{State: 2, At: at, KeysFile: "f"},
		"a501020361720402051a6b49d200061a6b49d200": readinessRecord{
			KeysEpoch: 2, Recipient: "r", RecipientEpoch: 2, KeysCreated: at, KeysHistory: at,
		},
	} {
		data, err := replication.Marshal(record)
		if got := hex.EncodeToString(data); err != nil || got != golden {
			t.Errorf("%T is encoded as %s (%v)", record, got, err)
		}
	}
}
