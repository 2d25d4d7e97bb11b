package nodetest

import (
	"log"
	"os"
	"testing"

	"github.com/valise-mail/valise/internal/testutil/ballast"
)

// Main runs the tests of a package that starts nodes. Call it from TestMain.
func Main(m *testing.M) {
	// The drive client records interrupted copies in the user's cache directory.
	cache, err := os.MkdirTemp("", "valise-cache")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(cache)
	if err := os.Setenv("XDG_CACHE_HOME", cache); err != nil {
		log.Fatal(err)
	}
	ballast.Run(m)
}
