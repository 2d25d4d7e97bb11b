package desktop

import (
	"context"
	"testing"
	"testing/synctest"
)

func TestNotificationsThatFollowQuicklyAreCombined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shown := make(chan string)
		notify := CombiningNotifier(t.Context(), func(_ context.Context, text string) error {
			shown <- text
			return nil
		})
		notify("resumed")
		<-shown
		notify("a conflict")
		notify("many deletions")
		if got := <-shown; got != "a conflict\nmany deletions" {
			t.Errorf("got %q", got)
		}
	})
}
