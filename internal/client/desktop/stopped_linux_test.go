package desktop

import (
	"path/filepath"
	"testing"
)

// Release 0.4.0 wrote the file in testdata/valise/stopped.
func TestGoldenStopReason(t *testing.T) {
	config, err := filepath.Abs("testdata")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("XDG_CONFIG_HOME", config)
	const dir = "/home/ann/Projects"
	if got, want := StopReason(dir), dir+": the terminal was closed"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
