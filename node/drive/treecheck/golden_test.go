package treecheck

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

func TestGoldenRecords(t *testing.T) {
	t.Parallel()
	at := time.Unix(1_800_000_000, 0)
	for _, golden := range []struct {
		record any
		want   string
	}{
		{notice{Entries: []authz.FileID{"f"}, More: 2, At: at}, "a3018161660202031a6b49d200"},
		{drivetree.Returns{Count: 3, Last: at}, "a20103021a6b49d200"},
	} {
		encoded, err := replication.Marshal(golden.record)
		if got := hex.EncodeToString(encoded); err != nil || got != golden.want {
			t.Errorf("%T is encoded as %s, want %s (%v)", golden.record, got, golden.want, err)
		}
	}
}
