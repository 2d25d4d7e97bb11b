package testnet

import (
	"slices"
	"testing"
)

// Where a line is wrapped depends on the length of a node's address, which is chosen at random.
func TestLinksAreReadWhereverTheyAreWrapped(t *testing.T) {
	t.Parallel()
	got := Links([]byte("http://127.0.0.1/a/c/t=\r\n=2D-/plan=\r\n=2Etxt?v=3D1\r\n"))
	if want := []string{"http://127.0.0.1/a/c/t--/plan.txt?v=1"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
