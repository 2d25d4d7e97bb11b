package foldersync

import (
	"path"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/foldersync/savenames"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// A file that is both renamed and saved has neither its name nor its inode. This file follows it through the watcher's
// rename events, for identify.go.

func (f *findings) noteOwnRename(r localfs.Rename) { f.ownRenames[r] = true }

func (f *findings) withoutOwn(renames []localfs.Rename) []localfs.Rename {
	return slices.DeleteFunc(renames, func(r localfs.Rename) bool {
		defer delete(f.ownRenames, r)
		return f.ownRenames[r]
	})
}

// beginSave handles the files that were at a place, or came there, just before a program set that file aside. The first
// one claims the name.
func (s *scanner) beginSave(files []itemID, where place) {
	for _, id := range files[1:] {
		s.recordDeparture(id, reconcile.Filed, files[0])
	}
	s.recordDeparture(files[0], reconcile.SetAside, 0)
	s.change(files[0], func(item *syncItem) {
		item.Disk.Departure.Place = where
		item.Disk.Departure.At = time.Now().UnixNano() // it may have been away for an earlier save
		item.Disk.IsSuccessor = item.Disk.IsSuccessor || len(files) > 1
	})
}

// replayRenames returns the files that the watcher's events have brought to each place, after the one that was there.
// It also records the saves that have begun, but not ended.
func (s *scanner) replayRenames() map[place][]itemID {
	files := map[place][]itemID{}
	placeOf := func(e localfs.Event) place {
		where := place{Parent: s.byIdentity(e.Folder).ID, Name: e.Name}
		if _, known := files[where]; !known {
			files[where] = nil
			if holder := s.holderOf(where); holder.ID != 0 {
				files[where] = []itemID{holder.ID}
			}
		}
		return where
	}
	vacated := map[place]bool{}
	for _, r := range s.renames {
		from, to := placeOf(r.From), placeOf(r.To)
		vacated[from] = s.isBackup(from, to)
		if vacated[from] { // an earlier save may have left the document there
			files[to] = slices.DeleteFunc(files[to], func(id itemID) bool { return homeOf(s.Get(id)) == from })
			continue
		}
		files[to] = append(files[to], files[from]...)
		files[from] = nil
	}
	for where, ids := range files {
		ids = slices.DeleteFunc(slices.Clone(ids), func(id itemID) bool { return !s.isAway(s.Get(id)) })
		if vacated[where] && len(ids) > 0 && s.arrivals[where] == nil && s.localAt(where).ID == 0 {
			s.beginSave(ids, where)
		}
	}
	return files
}

// inferRenames adds the events of the files that were renamed, and then saved with a backup, while nobody was watching.
// The backup has the old inode, and its name shows the document's new one.
func (s *scanner) inferRenames() {
	isWatched := map[localfs.Event]bool{}
	for _, r := range s.renames {
		isWatched[r.To] = true
	}
	eventAt := func(where place) localfs.Event {
		return localfs.Event{Folder: s.Get(where.Parent).Disk.Identity, Name: where.Name}
	}

	var inferred []localfs.Rename
	for _, a := range s.sortedArrivals() {
		item := s.byIdentity(a.info.Identity)
		home := homeOf(item)
		if !item.Has(remote) || isWatched[eventAt(a.where)] || !s.isSameFile(item, a.info) || !s.isBackup(home, a.where) {
			continue
		}
		document := s.documentOf(a.where, home)
		if document == home || !s.isAway(item) {
			continue
		}
		if added := s.localAt(document); added.ID != 0 { // scanFile has recorded it as new
			s.Put(syncItem{ID: added.ID})
			s.scheduleScan(document.Parent, document.Name)
		}
		inferred = append(inferred,
			localfs.Rename{From: eventAt(home), To: eventAt(document)},
			localfs.Rename{From: eventAt(document), To: eventAt(a.where)})
	}
	s.renames = append(inferred, s.renames...)
}

// documentOf returns the place of the new file after which a backup is named. If there is none, it returns home, the place
// from which the backup has come.
func (s *scanner) documentOf(backup, home place) place {
	name := backup.Name
	for end := strings.LastIndexAny(name, ".~"); end > 0; end = strings.LastIndexAny(name[:end], ".~") {
		for _, candidate := range []string{name[:end], name[:end] + path.Ext(home.Name)} { // plan.odt.bak or plan.bak
			where := place{Parent: backup.Parent, Name: candidate}
			if where == home || s.hasNewFile(where) && savenames.IsBackup(candidate, name) {
				return where
			}
		}
	}
	return home
}

// hasNewFile reports whether this scan has found an unknown file under a name that was free.
func (s *scanner) hasNewFile(where place) bool {
	if a := s.arrivals[where]; a != nil {
		return s.holderOf(where).ID == 0 && !s.isSameFile(s.byIdentity(a.info.Identity), a.info)
	}
	added := s.localAt(where)
	return added.ID > s.lastKnownID && !added.Folder && added.Disk.Problem == ""
}
