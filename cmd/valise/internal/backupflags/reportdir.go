package backupflags

import (
	"os"
	"path/filepath"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
)

// ReportDir returns the directory for evidence of damage to a read-only backup. It is empty unless --dir is a node's
// data directory, because nothing would read the evidence elsewhere.
func ReportDir(c *cli.Call) string {
	if _, err := os.Stat(filepath.Join(c.Dir, "cluster.json")); err != nil {
		return ""
	}
	return c.Dir
}
