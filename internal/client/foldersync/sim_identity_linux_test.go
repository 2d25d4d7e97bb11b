package foldersync

import (
	"testing"
	"time"
)

// The rules of the simulation allow either result for a name that the user has freed and reused.
//
//test:norace the race detector does not count simulated time as synchronisation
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

//test:norace the race detector does not count simulated time as synchronisation
func TestFileMovedToAnIgnoredPathStaysInTheDrive(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		ops     []simOp
		isAlive bool
	}{
		"a file manager's name": {[]simOp{{Do: "move", Path: "Offer.pdf", To: "Thumbs.db"}}, true},
		"a backup's name":       {[]simOp{{Do: "move", Path: "Offer.pdf", To: "Offer.pdf~"}}, true},
		"an excluded folder":    {[]simOp{{Do: "move", Path: "Offer.pdf", To: "Private/Mine.pdf"}}, true},
		"while stopped":         {[]simOp{{Do: "stop"}, {Do: "move", Path: "Offer.pdf", To: "Offer.pdf~"}}, true},
		"and restarted":         {[]simOp{{Do: "move", Path: "Offer.pdf", To: "Offer.pdf~", Wait: time.Second}, {Do: "stop"}}, true},
		"and deleted": {
			[]simOp{{Do: "move", Path: "Offer.pdf", To: "Offer.pdf~", Wait: time.Second}, {Do: "delete", Path: "Offer.pdf~"}}, false,
		},
	} {
		t.Run(name, func(t *testing.T) {
			ops := append([]simOp{
				{Do: "create", Path: "Offer.pdf"},
				{Do: "make folder", Path: "Private", Wait: time.Minute},
				{Do: "exclude", Path: "Private", Wait: time.Minute},
			}, test.ops...)
			// Once the client has had time, the user discards the copy.
			ops = append(ops, simOp{Do: "start", Wait: 3 * maxSaveTime})
			for _, op := range test.ops {
				if op.To != "" {
					ops = append(ops, simOp{Do: "delete", Path: op.To})
				}
			}
			for i := range ops {
				ops[i].N, ops[i].On = i+1, "ann"
			}
			s := replay(t, ops, 1)
			if isAlive := s.drive.tree()["Offer.pdf"] != ""; isAlive != test.isAlive || s.failure != "" {
				t.Errorf("the drive has %v. %s\n%s", s.drive.tree(), s.failure, s.log.String())
			}
		})
	}
}

//test:norace the race detector does not count simulated time as synchronisation
func TestMoveInTheDriveWinsEvenIfItsTargetIsExcluded(t *testing.T) {
	t.Parallel()
	s := replay(t, []simOp{
		{N: 1, On: "ann", Do: "make folder", Path: "Old"},
		{N: 2, On: "ann", Do: "make folder", Path: "Docs"},
		{N: 3, On: "ann", Do: "create", Path: "Docs/notes", Wait: time.Minute},
		{N: 4, On: "eva", Do: "exclude", Path: "Old", Wait: time.Minute},
		{N: 5, On: "eva", Do: "stop"},
		{N: 6, On: "ann", Do: "move", Path: "Docs", To: "Old/Docs", Wait: time.Minute},
		{N: 7, On: "eva", Do: "move", Path: "Docs", To: "Drafts"},
		{N: 8, On: "eva", Do: "create", Path: "Drafts/plan.odt"},
	}, 1)
	if tree := s.drive.tree(); tree["Drafts/notes"] != "" || tree["Drafts/plan.odt"] == "" || s.failure != "" {
		t.Errorf("the drive has %v. %s\n%s", tree, s.failure, s.log.String())
	}
}
