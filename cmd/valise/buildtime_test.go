package main

import (
	"bytes"
	"os/exec"
	"testing"
)

// About 60 packages use the node's services. If a service exposes a generic type, even through a private field or
// method, each of them compiles that type again. Package components stands for them, because it names every service.
func TestServicesHideLargeGenericTypes(t *testing.T) {
	t.Parallel()
	goOutput := func(args ...string) []byte {
		cmd := exec.Command("go", args...)
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("go %v: %v", args, err)
		}
		return bytes.TrimSpace(out)
	}
	archive := goOutput("list", "-export", "-f={{.Export}}", "../../node/internal/components")
	symbols := goOutput("tool", "nm", string(archive))

	const compiled = " T github.com/" // how nm lists a function whose code is in the archive
	if !bytes.Contains(symbols, []byte(compiled+"valise-mail/")) {
		t.Fatal("nm lists none of the package's own functions")
	}
	large := []string{"cockroachdb/pebble/v2/internal/manifest", "gammazero/deque", "hashicorp/golang-lru/v2/internal"}
	for _, library := range large {
		if n := bytes.Count(symbols, []byte(compiled+library)); n > 0 {
			t.Errorf("importers compile %d functions of %s again; see internal/base/pebbleutil/opaque.go", n, library)
		}
	}
}
