package foldersync

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/node/api"
)

// An Observer follows a synced folder in the same process. Unlike StatusOf, it causes no work and no requests. Its
// methods may be called concurrently, and must not block.
type Observer interface {
	Summarised(Summary) // called after each round, usually with the same values as before
	Changed(Change)
	Noticed(Notice)
}

// A Summary is the state of a synced folder. Its paths are slash-separated, and relative to the folder.
type Summary struct {
	Stopped Cause
	Detail  string // the error behind Stopped, in English

	InSync           bool
	Pending          int      // files and folders
	Deletions        int      // that await confirmation; see ResolveDeletions
	Deleted          []string // a few of those files
	Upload, Download Progress
	Stuck            []Stuck        // at most 100
	Conflicts        []string       // at most 100 conflict copies that this computer has made; see Settle
	Locked           []api.FileLock // at most 100 files that other users have locked
	LostRules        string         // the ignore rules that still apply although their file is missing; see RestoreRules
}

// Stuck describes a file or folder that cannot be synced at present.
type Stuck struct {
	Path   string
	Cause  Cause
	Detail string // in English
}

// A Change is a file or folder that has just been synced.
type Change struct {
	Path string
	Kind ChangeKind
}

// A ChangeKind says what has happened to a file or folder.
type ChangeKind int

// The kinds of change.
const (
	Uploaded ChangeKind = iota
	Downloaded
	Moved
	Deleted
)

const (
	summaryInterval  = time.Second
	maxDeletedListed = 5
)

// summarising is the engine's state for its Observer.
type summarising struct {
	last        Summary
	refreshedAt time.Time // the lists and the progress, which take time to compile
	stuck       map[itemID]Stuck
	isIdle      bool
}

// summarise updates the Observer at the end of a round.
func (e *engine) summarise() {
	if e.Observer == nil {
		return
	}
	s := &e.summarising.last
	s.InSync = e.isInSync()
	s.Pending = e.countPending()
	s.Locked = e.locks.shown
	s.Deletions, s.Deleted = 0, nil
	if e.needsConfirmation() && !e.shouldDeferDeletions() {
		s.Deletions = e.Count[missingFiles]
		for _, id := range e.list(missingFiles, 0, maxDeletedListed) {
			s.Deleted = append(s.Deleted, e.displayPath(id))
		}
	}
	s.LostRules = ""
	if e.rulesMissing {
		s.LostRules = string(e.Rules)
	}
	s.Stopped, s.Detail = 0, ""
	if e.offline.length > time.Second { // a brief failure is not worth showing
		s.Stopped, s.Detail = e.offline.cause, e.offline.reason
	}

	isIdle := len(e.inFlight) == 0 && !e.hasReadyWork()
	if isIdle || time.Since(e.summarising.refreshedAt) >= summaryInterval {
		e.summarising.refreshedAt = time.Now()
		s.Upload, s.Download = Progress{}, Progress{}
		if !isIdle {
			s.Upload, s.Download = e.progress()
		}
		s.Stuck = e.listStuck()
		s.Conflicts = e.ownConflicts()
	}
	if isIdle && !e.summarising.isIdle {
		localfs.ReleaseMapped(e.db.Info().Data, e.tx.Size())
	}
	e.summarising.isIdle = isIdle
	e.Observer.Summarised(*s)
}

// summariseStop tells the Observer why no engine is running.
func (f *folder) summariseStop(cause Cause, detail string) {
	if f.Observer != nil {
		f.Observer.Summarised(Summary{Stopped: cause, Detail: detail})
	}
}

// noteStuck remembers why an item is not synced.
func (e *engine) noteStuck(id itemID, cause Cause, reason string) {
	_, isKnown := e.summarising.stuck[id]
	if e.Observer != nil && (isKnown || len(e.summarising.stuck) < maxListed) {
		e.summarising.stuck[id] = Stuck{Cause: cause, Detail: reason}
	}
}

func (e *engine) listStuck() (list []Stuck) {
	maps.DeleteFunc(e.summarising.stuck, func(id itemID, _ Stuck) bool {
		item := e.Get(id)
		_, isDelayed := e.delays[id]
		if _, hasFailed := e.failureOf(id); hasFailed {
			return false
		}
		isGone := !item.Has(local) && !item.Has(remote)
		return isGone || item.Settled() || e.canPlan() && !isDelayed && reconcile.Next(e, id).Reason == ""
	})
	for id, stuck := range e.summarising.stuck {
		stuck.Path = e.displayPath(id)
		list = append(list, stuck)
	}
	slices.SortFunc(list, func(a, b Stuck) int { return cmp.Compare(a.Path, b.Path) })
	for _, id := range e.list(skipped, 0, maxListed) { // no step is planned for these
		if _, isListed := e.summarising.stuck[id]; !isListed {
			list = append(list, Stuck{Path: e.displayPath(id), Cause: Unsupported, Detail: e.Get(id).Disk.Problem})
		}
	}
	return list[:min(len(list), maxListed)]
}

// noteOwnConflict remembers a new conflict copy. Those of other computers are not offered for settling, because only their
// users know what to keep.
func (e *engine) noteOwnConflict(where place) {
	const maxRemembered = 1000
	if len(e.OwnConflicts) >= maxRemembered {
		e.OwnConflicts = e.OwnConflicts[1:]
	}
	e.OwnConflicts = append(e.OwnConflicts, where)
	e.unsaved++
}

func (e *engine) ownConflicts() (paths []string) {
	isScanned := len(e.scanner.pendingScans) == 0
	e.OwnConflicts = slices.DeleteFunc(e.OwnConflicts, func(where place) bool { return isScanned && e.localAt(where).ID == 0 })
	for _, where := range e.OwnConflicts {
		if item := e.localAt(where); item.ID != 0 && !insideGit(e.path(local, where.Parent)) {
			paths = append(paths, e.displayPath(item.ID))
		}
	}
	slices.SortFunc(paths, filename.Compare)
	paths = slices.Compact(paths)
	return paths[:min(len(paths), maxListed)]
}

// noteChange tells the Observer about a step. Call it before the step is recorded, while a deleted item has a path.
func (e *engine) noteChange(step reconcile.Step) {
	if e.Observer == nil {
		return
	}
	change := Change{Path: e.displayPath(step.Item)}
	switch {
	case step.Kind == reconcile.Delete:
		change.Kind = Deleted
	case step.Kind == reconcile.Move:
		change = Change{Path: e.path(step.Side.Other(), step.Item), Kind: Moved}
	case step.Kind != reconcile.Create && step.Kind != reconcile.Update || e.Get(step.Item).Folder:
		return
	case step.Side == local:
		change.Kind = Downloaded
	}
	if change.Path != "" {
		e.Observer.Changed(change)
	}
}
