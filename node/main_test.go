package node

import (
	"flag"
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() == "" {
		debug.SetGCPercent(400) // hundreds of nodes come and go in a small heap: a third of the time went into collecting it
	}
	m.Run()
}
