package desktop

import (
	"os"
	"path/filepath"
)

// IsInOneDrive reports whether dir is inside one of the user's OneDrive folders. Two programs that sync the same files
// cause conflicts, and OneDrive would upload the sync state.
func IsInOneDrive(dir string) bool {
	for _, name := range []string{"OneDrive", "OneDriveCommercial", "OneDriveConsumer"} {
		root := os.Getenv(name)
		if rel, err := filepath.Rel(root, dir); root != "" && err == nil && filepath.IsLocal(rel) {
			return true
		}
	}
	return false
}
