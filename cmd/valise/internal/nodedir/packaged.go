// Package nodedir locates a node's data directory and diagnoses problems with its permissions.
package nodedir

import (
	"os"

	"github.com/valise-mail/valise/internal/format/shelltext"
)

// Packaged is the data directory used by the Debian package.
const Packaged = shelltext.PackagedDir

// Default returns the data directory to use without --dir. It is the current directory, unless that has no valise.toml
// and Packaged is readable.
func Default() string {
	if _, err := os.Stat("valise.toml"); err != nil {
		if _, err := os.ReadDir(Packaged); err == nil {
			return Packaged
		}
	}
	return "."
}
