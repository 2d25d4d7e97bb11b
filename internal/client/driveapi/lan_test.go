package driveapi

import (
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyAFastLocalNetworkEndsCompression(t *testing.T) {
	for name, link := range map[string]struct {
		roundTrip  time.Duration
		megabits   int
		isFast     bool
		maxPadding int
	}{
		"gigabit":     {time.Millisecond, 1000, true, 1152 << 10},
		"100 Mbit/s":  {time.Millisecond, 100, false, 6 << 20},
		"20 Mbit/s":   {time.Millisecond, 20, false, 640 << 10},
		"home office": {20 * time.Millisecond, 250, false, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var lan lanDetector
			sent := 0
			send := func(padding uint32) error {
				sent += int(padding)
				<-time.After(link.roundTrip + time.Duration(8*int(padding)/link.megabits)*time.Microsecond)
				return nil
			}
			lan.noteResponse(link.roundTrip, nil)
			for range 50 {
				lan.compressible.Add(1 << 20)
				lan.isFast(send)
			}
			if got := lan.isFast(send); got != link.isFast || sent > link.maxPadding {
				t.Errorf("%s: got %t with %d bytes of padding", name, got, sent)
			}
			if lan.noteResponse(0, io.EOF); lan.isFast(send) {
				t.Errorf("%s: the result has outlived its network", name)
			}
		})
	}
}
