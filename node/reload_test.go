package node_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node"
	"github.com/valise-mail/valise/node/internal/nodetest"
)

func TestRepairRateIsValidatedAndReloaded(t *testing.T) {
	t.Parallel()
	c := nodetest.Config(t)
	c.File = filepath.Join(t.TempDir(), "valise.toml")
	n := nodetest.InitAndStart(t, c)
	for _, step := range []struct{ configured, effective node.Size }{
		{64 << 10, 64 << 10},
		{63 << 10, 64 << 10},
		{10 << 20, 10 << 20},
		{1, 10 << 20},
		{0, 0},
	} {
		c.Store.RepairRate = step.configured
		var text bytes.Buffer
		must.OK(t, c.WriteTOML(&text))
		must.OK(t, os.WriteFile(c.File, text.Bytes(), 0o600))

		err := n.Reload()
		if step.configured == step.effective {
			must.OK(t, err)
		} else if err == nil || !strings.Contains(err.Error(), "store.repair-rate") {
			t.Errorf("reload with %s: %v, want an error that names the key", step.configured, err)
		}
		if got := node.Size(n.Blobs.Config.RepairRate()); got != step.effective {
			t.Errorf("after a reload with %s the rate is %s, want %s", step.configured, got, step.effective)
		}
	}
}
