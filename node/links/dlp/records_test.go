package dlp

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/cluster/orgsettings"
	"github.com/valise-mail/valise/replication"
)

func checkGolden[T any](t *testing.T, name string, record T) {
	path := filepath.Join("testdata", name+".cbor")
	golden := must.Value[[]byte](t)(os.ReadFile(path))
	if got := must.Value[[]byte](t)(replication.Marshal(&record)); string(got) != string(golden) {
		t.Errorf("%s is encoded as %x, want %x", name, got, golden)
	}

	later := append([]byte{golden[0] + 1}, append(golden[1:], 0x17, 0xf5)...) // field 23 of a later release
	var decoded T
	must.OK(t, replication.Unmarshal(later, &decoded))
	if got := must.Value[[]byte](t)(replication.Marshal(&decoded)); string(got) != string(later) {
		t.Errorf("%s with an unknown field is rewritten as %x, want %x", name, got, later)
	}
}

func TestRecordsMatchTheirGoldenFiles(t *testing.T) {
	t.Parallel()
	checkGolden(t, "settings", orgsettings.DLP{
		URL: "icap://dlp/scan", Method: "REQMOD", MaxSize: 1 << 20, TestText: "secret", AllowUnscannable: true, Revision: "R",
	})
	checkGolden(t, "verdict", verdict{Revision: "R", Passed: true, Unscanned: true, Reason: "too large"})
	checkGolden(t, "settings-0.7.0", orgsettings.DLP{URL: "icap://dlp/scan", Revision: "R", Containers: []string{"ZIP", "mail"}})
	checkGolden(t, "verdict-0.7.0", verdict{Revision: "R", Passed: true, IsInspected: true})
	checkGolden(t, "block", Block{
		Account: "ann", Sender: "ann@example.org", Name: "a.txt", File: "f", Reason: "rule", At: time.Unix(1_800_000_000, 0).UTC(),
		Revision: "R", IsKnown: true,
	})
}
