package integration

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api/importtypes"
	"github.com/valise-mail/valise/replication"
)

var importOperations = slices.Concat(
	atomically("import a folder", func(s *scene) int {
		return s.importEntry(importtypes.Item{Key: []byte("Scans"), Parent: []byte("Inner"), Name: "Scans", Folder: true})
	}),
	atomically("import a file", func(s *scene) int {
		return s.importContent(importtypes.Item{Key: []byte("new"), Parent: []byte("Inner"), Name: "imported.txt"}, "imported")
	}),
	atomically("import a changed file", func(s *scene) int {
		return s.importContent(importtypes.Item{Key: []byte("plan"), Parent: []byte("Project"), Name: "plan.txt"}, "imported-again")
	}),
	atomically("cut over a file", func(s *scene) int {
		return s.importEntry(importtypes.Item{Action: importtypes.CutOver, Key: []byte("plan"), Parent: []byte("Secret"), Size: s.plan.Size})
	}),
	atomically("withhold a file", func(s *scene) int {
		return s.importEntry(importtypes.Item{Action: importtypes.Retire, Key: []byte("plan"), Parent: []byte("Secret")})
	}),
)

// markAsImported writes the records that an import of plan.txt and three folders would have left.
func (s *scene) markAsImported() {
	const prefix = "nii"
	const id, parent, size, version = 1, 3, 4, 6
	must.OK(s.t, s.node.Cluster.Ledger.Update(s.t.Context(), func(tx *replication.Tx) error {
		for key, folder := range map[string]string{"Project": s.project, "Inner": s.inner, "Secret": s.secret} {
			records.Put(tx, []byte(prefix+key), map[int]any{id: folder})
		}
		records.Put(tx, []byte(prefix+"plan"), map[int]any{id: s.plan.ID, parent: []byte("Project"), size: s.plan.Size, version: s.plan.Version})
		return nil
	}))
}

func (s *scene) importEntry(item importtypes.Item) int {
	results, err := s.node.Admin().ImportEntries(s.context(), importBatch(item))
	return s.importStatus("ImportEntries", results, err)
}

func (s *scene) importContent(item importtypes.Item, content string) int {
	item.Size = int64(len(contentOf(content)))
	batch := importBatch(item)
	_, _ = importtypes.WriteContent(batch, strings.NewReader(contentOf(content)), make([]byte, 1024)) // both are in memory
	results, err := s.node.Admin().ImportContent(s.context(), batch)
	return s.importStatus("ImportContent", results, err)
}

func importBatch(item importtypes.Item) *bytes.Buffer {
	var batch bytes.Buffer
	if err := json.NewEncoder(&batch).Encode([]importtypes.Item{item}); err != nil {
		panic(err)
	}
	return &batch
}

// importStatus converts the result for one item. The next run of an import tries a failed item again.
func (s *scene) importStatus(name string, results []importtypes.Result, err error) int {
	if status := s.admin(name, err); err != nil {
		return status
	}
	switch results[0].Status {
	case importtypes.Copied, importtypes.Updated, importtypes.Moved, importtypes.Withheld:
		return http.StatusOK
	case importtypes.Failed:
		fmt.Fprintf(&s.refusals, "%s: %+v\n", name, results[0])
		return http.StatusServiceUnavailable
	default:
		fmt.Fprintf(&s.refusals, "%s: %+v\n", name, results[0])
		return http.StatusConflict
	}
}
