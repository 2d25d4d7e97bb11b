package backupflags

import (
	"encoding/json"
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

// IsTrial reports whether --dir is a trial restore, whose commands must not change a backup.
func IsTrial(c *cli.Call) bool {
	var file struct{ Trial *struct{} }
	data, err := os.ReadFile(filepath.Join(c.Dir, "cluster.json"))
	return err == nil && json.Unmarshal(data, &file) == nil && file.Trial != nil
}
