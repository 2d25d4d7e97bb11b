package nodetest

import (
	"compress/gzip"
	"encoding/json"
	"os"
	"path"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
)

// A GoldenNode is the data directory of a test node, as a release left it.
type GoldenNode struct {
	Written time.Time
	Files   map[string][]byte
}

// ReadGolden decodes a .json.gz file into a value that embeds a GoldenNode.
func ReadGolden(t *testing.T, file string, golden any) {
	t.Helper()
	in := must.Value[*os.File](t)(os.Open(file))
	defer in.Close()
	must.OK(t, json.NewDecoder(must.Value[*gzip.Reader](t)(gzip.NewReader(in))).Decode(golden))
}

// Config returns the configuration of a node with a copy of the directory. Its clock continues from the time of writing.
func (g GoldenNode) Config(t *testing.T) node.Config {
	t.Helper()
	config := Config(t)
	age := time.Since(g.Written)
	config.TestHooks.Clock = func() time.Time { return time.Now().Add(-age) }
	for name, data := range g.Files {
		must.OK(t, config.TestHooks.FS.MkdirAll(path.Dir(name), 0o700))
		f := must.Value[vfs.File](t)(config.TestHooks.FS.Create(name, vfs.WriteCategoryUnspecified))
		must.Value[int](t)(f.Write(data))
		must.OK(t, f.Close())
	}
	return config
}
