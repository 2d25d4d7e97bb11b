package integration

import (
	"maps"
	"slices"
)

// This file states rules 2 and 5 of docs/user/sharing.md. It must not import the product.

// Rule 2: history stays with those who had it.

// isOnTeam reports whether a user is on the own list of one of some drives, or has the files of its owner.
func (w *world) isOnTeam(u *worldUser, drives []*worldEntry) bool {
	return slices.ContainsFunc(drives, func(drive *worldEntry) bool {
		return u.isOrInherits(drive.owner) || w.membership(u, drive) > mayNothing
	})
}

// teamsOf returns the drives that could open a version when it was replaced, or can open it now.
func (e *worldEntry) teamsOf(number uint32) []*worldEntry {
	if teams, wasReplaced := e.hadBy[number]; wasReplaced {
		return teams
	}
	return e.sources()
}

// seesVersion reports whether a reader of a file can open one of its versions.
func (w *world) seesVersion(u *worldUser, e *worldEntry, number uint32) bool {
	isSharedWith := func(member *worldUser) bool { return e.members[member] > mayNothing && e.memberSince[member] <= number }
	return isSharedWith(u) || u.inGroup && isSharedWith(w.group) || w.isOnTeam(u, e.teamsOf(number))
}

// deletions returns the entries that are directly in a trash, and are or hold e.
func (e *worldEntry) deletions() []*worldEntry {
	switch {
	case e.trashed:
		return append([]*worldEntry{e}, e.container().deletions()...)
	case e.parent == nil:
		return nil
	}
	return e.parent.deletions()
}

// seesDeleted is true for a live entry.
func (w *world) seesDeleted(u *worldUser, e *worldEntry) bool {
	return !slices.ContainsFunc(e.deletions(), func(deleted *worldEntry) bool { return !w.isOnTeam(u, deleted.deletedFor) })
}

// areAllOnTeams reports whether everyone with a right in a drive is on one of some teams.
func (w *world) areAllOnTeams(drive *worldEntry, teams []*worldEntry) bool {
	return !slices.ContainsFunc(w.people, func(u *worldUser) bool { return w.driveRight(u, drive) > mayNothing && !w.isOnTeam(u, teams) })
}

func (w *world) putInTrash(e *worldEntry) {
	w.noteOffers(e)
	e.trashed, e.deletedFor = true, e.container().sources()
}

// Rule 5: nothing old goes out by itself.

// A content is a version of a file, or a folder.
type content struct {
	entry *worldEntry
	text  string
}

func (e *worldEntry) current() content {
	if e.isFolder() {
		return content{entry: e}
	}
	return content{e, e.newest()}
}

// folderLinksAround returns the links that show an entry, unless it has come back or they have stopped.
func (w *world) folderLinksAround(e *worldEntry) []*linkedEntry {
	return matching(w.linkedEntries(), func(f *linkedEntry) bool { return f.entry != e && !f.link.revoked && !f.revoked && f.surrounds(e) })
}

// offersNow reports whether a link to a folder shows the current state of an entry.
func (w *world) offersNow(f *linkedEntry, e *worldEntry) bool {
	_, isWithheld := f.withheld[e]
	return !isWithheld && !f.isFrozen() && w.reaches(f, e)
}

// noteOffers is for content that is about to be replaced or deleted, and for a file that is about to be moved.
func (w *world) noteOffers(e *worldEntry) {
	for _, f := range w.folderLinksAround(e) {
		if w.offersNow(f, e) {
			f.offered = with(f.offered, e.current(), true)
		} else if e.isFolder() {
			f.offered = with(f.offered, e.current(), false)
		}
	}
}

func (w *world) noteOffersBeforeMove(e *worldEntry) {
	if !e.isFolder() {
		w.noteOffers(e)
	}
}

// comeBack keeps old content that e is about to get, or has got, from the folder links that have not offered it. With keeps, such a
// link continues to serve the version that it has now.
func (w *world) comeBack(e *worldEntry, old content, keeps bool) {
	around := w.folderLinksAround(e)
	for _, f := range w.linkedEntries() {
		_, isWithheld := f.withheld[e]
		switch {
		case f.offered[old]:
			f.withheld = maps.Clone(f.withheld)
			delete(f.withheld, e)
			f.offered = with(f.offered, content{e, old.text}, !e.isFolder())
		case !slices.Contains(around, f) || isWithheld:
		case keeps && w.offersNow(f, e):
			f.withheld = with(f.withheld, e, e.newest())
		default:
			f.withheld = with(f.withheld, e, "")
		}
	}
}

// copyOffers lets the copy that a move leaves in the trash stand for its original.
func (w *world) copyOffers(original, copied *worldEntry) {
	for _, f := range w.linkedEntries() {
		for _, text := range original.versions {
			f.offered = with(f.offered, content{copied, text}, f.offered[content{original, text}])
		}
		if _, isWithheld := f.withheld[original]; isWithheld {
			f.withheld = with(f.withheld, copied, "")
		}
	}
}

// include gives a link the current state of all that lies in its folder.
func (w *world) include(f *linkedEntry) {
	f.withheld = maps.Clone(f.withheld)
	maps.DeleteFunc(f.withheld, func(e *worldEntry, _ string) bool { return e.isLive() && f.isAbove(e) })
}

// with returns a changed copy of a map, so that snapshots of the world can share it.
func with[K comparable, V any](m map[K]V, key K, value V) map[K]V {
	changed := map[K]V{}
	maps.Copy(changed, m)
	changed[key] = value
	return changed
}
