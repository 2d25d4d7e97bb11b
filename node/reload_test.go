package node

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRepairRateIsValidatedAndReloaded(t *testing.T) {
	t.Parallel()
	c := testConfig(t)
	c.File = filepath.Join(t.TempDir(), "valise.toml")
	n := initAndStart(t, c)
	for _, step := range []struct{ configured, effective Size }{
		{64 << 10, 64 << 10},
		{63 << 10, 64 << 10},
		{10 << 20, 10 << 20},
		{1, 10 << 20},
		{0, 0},
	} {
		c.Store.RepairRate = step.configured
		var text bytes.Buffer
		requireNoError(t, c.WriteTOML(&text))
		requireNoError(t, os.WriteFile(c.File, text.Bytes(), 0o600))

		err := n.Reload()
		if step.configured == step.effective {
			requireNoError(t, err)
		} else if err == nil || !strings.Contains(err.Error(), "store.repair-rate") {
			t.Errorf("reload with %s: %v, want an error that names the key", step.configured, err)
		}
		if got := Size(n.blobs.Config.RepairRate()); got != step.effective {
			t.Errorf("after a reload with %s the rate is %s, want %s", step.configured, got, step.effective)
		}
	}
}
