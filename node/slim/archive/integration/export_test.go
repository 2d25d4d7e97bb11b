package integration

import (
	"path/filepath"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

func TestExportKeepsAMessageWithAClosedAttachmentApart(t *testing.T) {
	t.Parallel()
	n := nodetest.New(t)
	ann := newBox(t, n, "ann")
	ann.slim(mail("open", "a.bin"))
	ann.slim(mail("closed", "b.bin"))
	file := ann.search("b.bin")[0].ID
	nodetest.PutClosure(t, n, closure.Closure{Subject: closure.Entry, ID: file, Reason: closure.Deleted, Withheld: true})

	dir := t.TempDir()
	result := must.Value[api.Exported](t)(n.Admin().Export(t.Context(), api.ExportRequest{Dir: dir}, func(api.BackupProgress) {}))
	for _, part := range []string{"messages", "closed/messages"} {
		found := must.Value[[]string](t)(filepath.Glob(filepath.Join(dir, "accounts/*", part, "*/*.eml")))
		nodetest.WantEqual(t, part, len(found), 1)
	}
	nodetest.WantEqual(t, "closed items", result.Closed, 2)
}
