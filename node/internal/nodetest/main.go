package nodetest

import (
	"flag"
	"log"
	"os"
	"runtime"
	"testing"
)

// ballastSize is added to the live heap so that the garbage collector runs less often while many nodes come and
// go. Unlike a higher GOGC, it does not multiply the peak of the tests that hold large files.
const ballastSize = 320 << 20

// Main runs the tests of a package that starts nodes. Call it from TestMain.
func Main(m *testing.M) {
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() == "" {
		ballast := make([]byte, ballastSize) // never written, so it occupies no physical memory
		defer runtime.KeepAlive(ballast)
	}

	// The drive client records interrupted copies in the user's cache directory.
	cache, err := os.MkdirTemp("", "valise-cache")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(cache)
	if err := os.Setenv("XDG_CACHE_HOME", cache); err != nil {
		log.Fatal(err)
	}
	m.Run()
}
