package testnet

import (
	"errors"
	"testing"

	"github.com/valise-mail/valise/internal/base/lifecycle"
)

func TestCloseReportsContainedPanic(t *testing.T) {
	var c Cluster
	log := c.watchPanics(nil).With("node", "berlin-1")
	log.Error("an ordinary error")
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	_ = lifecycle.Contain(t.Context(), log, "job", func() error { panic("deliberate panic") })
	if err := c.Close(); !errors.Is(err, lifecycle.ErrPanic) {
		t.Errorf("got %v, want ErrPanic", err)
	}
}
