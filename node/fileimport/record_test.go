package fileimport

import (
	"bytes"
	"os"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api/importtypes"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

func TestRecordFormatIsStable(t *testing.T) {
	t.Parallel()
	for name, r := range map[string]record{
		"record-v1.cbor": {ID: "f", Home: "a", Parent: []byte{9}, Size: 4, Modified: 5, Version: 6},
		"record-v1-cutover.cbor": {
			ID: "f", NameSum: nameSum("a.txt"), Trail: []importtypes.PathID{7, 1 << 63},
			Members: rightsOf([]drivetree.Grantee{{Name: "Sales", Group: true, Right: drivetree.Write}}), Drive: "d",
		},
	} {
		data := must.Value[[]byte](t)(replication.Marshal(r))
		if golden := must.Value[[]byte](t)(os.ReadFile("testdata/" + name)); !bytes.Equal(data, golden) {
			t.Errorf("%s: got %x, want %x", name, data, golden)
		}
	}
}
