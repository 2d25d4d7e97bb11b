package desktop

import (
	"testing"
	"testing/synctest"
)

func TestNotificationsThatFollowQuicklyAreCombined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shown := make(chan string)
		notify := newNotifier(t.Context(), func(text string) { shown <- text })
		notify("resumed")
		<-shown
		notify("a conflict")
		notify("many deletions")
		if got := <-shown; got != "a conflict\nmany deletions" {
			t.Errorf("got %q", got)
		}
	})
}
