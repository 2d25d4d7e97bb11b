package lifecycle

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestTrackedWorkIsStuckUnlessPausedOrEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup()
		wantAfter := func(d time.Duration, want int) {
			t.Helper()
			time.Sleep(d)
			if got := g.Problems(); len(got) != want {
				t.Errorf("got %v, want %d problems", got, want)
			}
		}
		ctx, end := Track(g.Context(), "work")
		resume := Pause(ctx)
		wantAfter(48*time.Hour, 0)
		resume()
		wantAfter(59*time.Minute, 0)
		wantAfter(2*time.Minute, 1)
		end()
		Progress(ctx)
		wantAfter(2*time.Hour, 0)
	})
}
