// Package ballast makes the garbage collector run less often in tests that open many nodes or databases.
package ballast

import (
	"flag"
	"runtime"
	"testing"
)

// size is added to the live heap. Unlike a higher GOGC, it does not multiply the peak of the tests that hold large files.
const size = 320 << 20

// Run runs a package's tests with a larger live heap, unless benchmarks are selected. Call it from TestMain.
func Run(m *testing.M) {
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() == "" {
		ballast := make([]byte, size) // never written, so it occupies no physical memory
		defer runtime.KeepAlive(ballast)
	}
	m.Run()
}
