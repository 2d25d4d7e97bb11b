package foldersync

import (
	"testing"
	"time"
)

// The rules of the simulation allow either result for a name that the user has freed and reused.
func TestSimulatedReuseOfAName(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		interruption string
		gap          time.Duration
		isNewVersion bool
	}{
		"soon, while paused":   {"pause", maxSaveTime / 2, true},
		"soon, while offline":  {simOffline, maxSaveTime / 2, true},
		"later, while paused":  {"pause", 2 * maxSaveTime, false},
		"later, while offline": {simOffline, 2 * maxSaveTime, false},
		"later, while stopped": {"stop", 2 * maxSaveTime, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := replay(t, []simOp{
				{N: 1, On: "ann", Do: "create", Path: "Offer.pdf", Wait: time.Minute},
				{N: 2, On: "ann", Do: test.interruption, Wait: time.Second},
				{N: 3, On: "ann", Do: "delete", Path: "Offer.pdf", Wait: test.gap},
				{N: 4, On: "ann", Do: "create", Path: "Offer.pdf"},
			}, 1)
			first := s.drive.find(func(e *simEntry) bool { return !e.Folder })[0]
			if isNewVersion := first.Version == 2; isNewVersion != test.isNewVersion || s.failure != "" {
				t.Errorf("the first file has the versions %q. %s\n%s", first.contents, s.failure, s.log.String())
			}
		})
	}
}
