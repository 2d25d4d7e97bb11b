package foldersync

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
)

// This file asserts the five rules in DESIGN.md.

// A simIntent is what a user has done since their computer was last in sync. It limits what the engine may do.
type simIntent struct {
	handled map[string]bool // the contents that the user has written, or made a backup of
	unseen  map[string]bool // those of new files that were created while the client was not running
	// By document. One that is both moved and replaced by a new inode cannot be recognised if nobody was watching.
	deleted, moved, replaced map[string]bool
	leftAt                   map[string][]time.Time // when it was moved or set aside
	overwritten              map[string]string      // the content onto which it was moved
	// isUnsure is set after a crash or a lost response. The engine then keeps a file rather than risk losing an edit.
	isUnsure    bool
	lacksEvents bool
}

func (i *simIntent) reset() {
	*i = simIntent{leftAt: map[string][]time.Time{}, overwritten: map[string]string{}}
	for _, set := range []*map[string]bool{&i.handled, &i.unseen, &i.deleted, &i.moved, &i.replaced} {
		*set = map[string]bool{}
	}
}

// mustKeep reports whether a file in the drive must remain the document that has a content.
func (i *simIntent) mustKeep(file *simEntry, content string) bool {
	document := documentOf(content)
	isGone := i.deleted[document] || i.lacksEvents && i.moved[document] && i.replaced[document]
	// A file that leaves its name before the response to its first upload is recorded has no history and no link yet.
	isNew := slices.ContainsFunc(i.leftAt[document], func(t time.Time) bool { return t.Sub(file.Created).Abs() < 3*time.Second })
	return !isGone && !isNew && !simScratchName.MatchString(file.firstName)
}

// simScratchName matches the temporary files and backups of simSaveStyles, which have no identity to keep.
var simScratchName = regexp.MustCompile(`^A1B2|^[.~]|~$|\.tmp$|\.bak$`)

func (s *simulation) checkUpload(by string, file *simEntry, content string, pinsLinks bool) {
	s.logf("%s uploads %q to %s (%s)", by, content, s.drive.describe(file).Path, file.ID)
	intent := &s.computers[by].intent
	if !intent.handled[content] && !intent.moved[documentOf(content)] && !intent.isUnsure {
		s.failf("rule 4: %s uploaded %q, which its user has not touched", by, content)
	}
	if file.Version == 0 || documentOf(file.content()) == documentOf(content) {
		return
	}
	isBackup := strings.HasSuffix(file.Name, ".bak") // each save overwrites it
	isUnmeant := intent.unseen[content] && !intent.moved[documentOf(content)] && !pinsLinks
	if (intent.mustKeep(file, file.content()) || isUnmeant) && !isBackup {
		s.failf("rule 3: the link to %q now serves %q", file.content(), content)
	}
	intent.replaced[documentOf(content)] = true // a new inode has become this file, and a crash may forget that
}

func (s *simulation) checkMove(by string, moved *simEntry) {
	s.logf("%s moves %s to %s", by, moved.ID, s.drive.describe(moved).Path)
	mayBeGone := func(content string) bool { return !s.computers[by].intent.mustKeep(moved, content) }
	if simScratchName.MatchString(moved.Name) && !slices.ContainsFunc(moved.contents, mayBeGone) {
		s.failf("rule 3: the history of %q went to the backup %s", moved.content(), moved.Name)
	}
}

func (s *simulation) checkDeletion(by string, file *simEntry) {
	s.logf("%s deletes %s (%s)", by, s.drive.describe(file).Path, file.ID)
	intent := &s.computers[by].intent
	// Links follow a file that is moved onto another, unless someone has deleted that.
	target, wasMovedOnto := intent.overwritten[documentOf(file.content())]
	targets := s.drive.find(func(e *simEntry) bool { return slices.Contains(e.contents, target) })
	hasTarget := len(targets) > 0 && !slices.ContainsFunc(targets, func(e *simEntry) bool { return !s.drive.isLive(e) })
	if intent.mustKeep(file, file.content()) && (!wasMovedOnto || hasTarget) {
		s.failf("rules 3 and 4: %s moved %q to the trash, although its user has not deleted it", by, file.content())
	}
}

// simSettleTime allows for a request that hangs, the longest backoff, and the wait for a save to finish.
const simSettleTime = 4 * time.Minute

// settle ends all faults, lets the engines work, and checks the result. The faults of single items last through a first check.
func (s *simulation) settle() {
	if s.drive.hasFaults() {
		s.checkBesideFaults()
		s.drive.play(simRepair, "", "", "", 0)
	}
	s.checkSettled()
}

// checkBesideFaults fails unless a new file of each computer reaches the others.
func (s *simulation) checkBesideFaults() {
	s.checkSettled()
	var probes []string
	for c := range s.each() {
		n := 90_000 + len(s.written)
		probes = append(probes, fmt.Sprint("probe ", n))
		c.do(simOp{N: n, Do: "create", Path: probes[len(probes)-1]})
	}
	s.advance(simSettleTime / 8)
	for c := range s.each() {
		if slices.ContainsFunc(probes, func(probe string) bool { return !c.isFile(probe) }) {
			s.failf("rule 5: one item has stopped a computer: %s has %v", c.name, c.tree("."))
		}
	}
}

func (s *simulation) checkSettled() {
	for c := range s.each() {
		c.network.set(simConnected)
		c.setPaused(false)
		c.start()
	}
	s.advance(simSettleTime)
	for c := range s.each() {
		for c.isAsking.Swap(false) {
			c.process.control.serve(request{Delete: true})
			s.advance(simSettleTime)
		}
	}

	before := s.snapshot()
	s.checkIdle()
	for c := range s.each() {
		c.checkStatus(before["drive"], before[c.name])
	}
	s.advance(simSettleTime / 8)
	if diff := cmp.Diff(before, s.snapshot()); diff != "" {
		s.failf("rule 2: the engines made progress only after a request for the status:\n%s", diff)
	}
	s.checkNothingIsLost(append(slices.Collect(maps.Values(before)), s.drive.hiddenContents())...)
}

func (s *simulation) snapshot() map[string]simTree {
	trees := map[string]simTree{"drive": s.drive.tree()}
	for c := range s.each() {
		trees[c.name] = c.tree(".")
	}
	return trees
}

// checkIdle fails if an engine keeps waking up.
func (s *simulation) checkIdle() {
	const period, maxRounds = 30 * time.Second, 40 // a waiting item is retried, and an open document is reviewed
	rounds := map[string]int64{}
	for c := range s.each() {
		rounds[c.name] = c.process.rounds.Load()
	}
	s.advance(period)
	for c := range s.each() {
		if count := c.process.rounds.Load() - rounds[c.name]; count > maxRounds {
			s.failf("rule 2: %s ran %d rounds in %s without any change", c.name, count, period)
		}
	}
}

// simPassingReason matches the reasons in a status that cannot last.
var simPassingReason = regexp.MustCompile(`^(it is being|it has just changed|waiting for|deleted locally)`)

// checkStatus fails unless the computer has the drive's files, or explains why not.
func (c *simComputer) checkStatus(inDrive, onDisk simTree) {
	rules := c.rules()
	status := c.process.control.serve(request{}).Status
	synced := func(tree simTree) simTree {
		tree = maps.Clone(tree)
		maps.DeleteFunc(tree, func(relPath, content string) bool {
			// An excluded folder stays so for a while if its rule could not follow it.
			isHidden := len(rules) > 0 && slices.ContainsFunc(status.Hidden, func(n Note) bool { return isWithin(relPath, n.Path) })
			return isHidden || rules.MatchPath(relPath, content == simFolder)
		})
		return tree
	}
	diff := cmp.Diff(synced(inDrive), synced(onDisk))
	isExplained := func(n Note) bool { return !simPassingReason.MatchString(n.Why) }
	switch {
	case status.Same && diff != "":
		c.failf("rule 2: %s claims to be in sync, but differs from the drive:\n%s", c.name, diff)
	case !status.Same && !slices.ContainsFunc(status.Waiting, isExplained):
		c.failf("rule 2: %s is idle without a reason: %s%s", c.name, status, diff)
	case status.Same && len(rules) == 0 && c.document == nil:
		c.intent.reset()
	case !status.Same:
		c.logf("%s waits: %s", c.name, status)
	}
}

func (s *simulation) checkNothingIsLost(trees ...simTree) {
	missing := maps.Clone(s.written)
	for _, tree := range trees {
		for _, content := range tree {
			delete(missing, content)
		}
	}
	for _, content := range slices.Sorted(maps.Keys(missing)) {
		if !s.discarded[content] {
			s.failf("rule 1: %q was saved, and nobody has overwritten or deleted it, but it is lost", content)
		}
	}
}

// finish removes every reason to wait. All computers must then have exactly the drive's files.
func (s *simulation) finish() {
	for c := range s.each() {
		c.useOfficeProgram(simOp{Do: "close"})
	}
	s.drive.play(simReveal, "", "", "", 0)
	s.drive.play(simUnlock, "", "", "", 0)
	for s.settle(); !s.hasFailed() && slices.ContainsFunc(slices.Collect(s.each()), (*simComputer).hasExclusions); s.settle() {
		for c := range s.each() {
			s.logf("%s includes everything", c.name)
			s.must(os.WriteFile(c.abs(ignore.FileName), nil, 0o600))
		}
	}
	inDrive := s.drive.tree()
	for c := range s.each() {
		if diff := cmp.Diff(inDrive, c.tree(".")); diff != "" {
			s.failf("rule 2: in the end, %s differs from the drive:\n%s", c.name, diff)
		}
	}
	s.checkNothingIsLost(inDrive)
}
