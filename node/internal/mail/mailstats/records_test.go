package mailstats

import (
	"encoding/hex"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/replication"
)

func TestGoldenUnprotectedCount(t *testing.T) {
	t.Parallel()
	const want = "a301a002a00302"
	if got := hex.EncodeToString(must.Value[[]byte](t)(replication.Marshal(dayRecord{Unprotected: 2}))); got != want {
		t.Errorf("encoded as %s, want %s", got, want)
	}
}
