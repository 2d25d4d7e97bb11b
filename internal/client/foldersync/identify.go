package foldersync

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/foldersync/savenames"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// This file decides which item (a tracked file) a file on the disk is. The item's links and versions follow from that.
// Programs save a file by putting a new inode under its name, so the rule is:
//
//	If the old file survives under a name that is not a backup's or a temporary one, it was renamed. Otherwise, the next
//	file at its place is a new version of it.
//
// The old file can be anywhere, so the rule is applied at the end of a scan.

// An arrival is a file that has appeared at a place.
type arrival struct {
	where      place
	info       localfs.Info
	isComplete bool // renamed into place, and not written since
	isIgnored  bool

	moved    []itemID // the items that were renamed or moved here
	setAside itemID   // the item of which it is the backup
	item     itemID   // the result; 0 for a new file
}

// findings holds what a scan has seen, but not yet recorded in the local tree.
type findings struct {
	arrivals map[place]*arrival
	renames  []localfs.Rename
	// ownRenames are the engine's since the last scan. The tree has them already.
	ownRenames map[localfs.Rename]bool

	// For markAmbiguous.
	lastKnownID itemID
	lacksEvents bool
	gone        []syncItem
}

func newFindings(lastID itemID) findings {
	return findings{arrivals: map[place]*arrival{}, ownRenames: map[localfs.Rename]bool{}, lastKnownID: lastID}
}

// isSameFile reports whether an entry is certain to be an item's file. A weak identity needs the same size and date too.
func (s *scanner) isSameFile(item syncItem, info localfs.Info) bool {
	if s.diskTraits.WeakIdentities {
		return !item.Folder && item.Disk.WithoutCtime() == info.WithoutCtime()
	}
	return !item.Folder && item.Disk.Identity == info.Identity
}

// scanFile records a file that is known or plainly new, and leaves any other to placeArrivals. existing is the item at
// its place.
func (s *scanner) scanFile(existing syncItem, file arrival) {
	if existing.Folder {
		s.moveToLimbo(existing)
	}
	s.expireClaim(file)
	switch {
	case existing.ID != 0 && s.isSameFile(existing, file.info):
		s.updateItem(existing, file)
	case len(s.renames) == 0 && s.holderOf(file.where).ID == 0 && s.byIdentity(file.info.Identity).ID == 0:
		s.updateItem(s.newFile(), file)
	default:
		s.arrivals[file.where] = new(file)
	}
}

// newFile returns the item of a file that has no predecessor. It can still be joined with one whose deletion is pending, for
// example if its folder was replaced. That is no save, so it must not reach the live links.
func (s *scanner) newFile() syncItem {
	return syncItem{ID: s.NewID(), Disk: reconcile.Disk{Recreated: true}}
}

// holderOf returns the file of which an arrival at a place is a new version, unless that file has been renamed.
func (s *scanner) holderOf(where place) syncItem {
	if existing := s.localAt(where); existing.ID != 0 && !existing.Folder {
		return existing
	}
	return s.claimantOf(where)
}

// homeOf returns where a file is, or was before it vanished or got a backup's name.
func homeOf(item syncItem) place {
	if item.ClaimsName() || !item.Folder && item.On[local].Parent == limbo {
		return item.Disk.Departure.Place
	}
	return cmp.Or(item.On[local].Place, item.Synced.Place)
}

func departureOf(item syncItem, kind reconcile.DepartureKind) reconcile.Departure {
	return reconcile.Departure{Kind: kind, Place: homeOf(item), At: time.Now().UnixNano()}
}

func (f *findings) sortedArrivals() []*arrival {
	return slices.SortedFunc(maps.Values(f.arrivals), func(a, b *arrival) int {
		return cmp.Or(cmp.Compare(a.where.Parent, b.where.Parent), strings.Compare(a.where.Name, b.where.Name))
	})
}

// placeArrivals applies the rule, and records the arrivals in the local tree.
func (s *scanner) placeArrivals() {
	maps.DeleteFunc(s.arrivals, func(where place, _ *arrival) bool { return !s.reachable(where.Parent) })
	arrivals := s.sortedArrivals()
	isTaken := s.findMoved(arrivals)
	assign := func(a *arrival, id itemID) {
		if a.item == 0 && !a.isIgnored && id != 0 && !isTaken[id] {
			a.item = id
			isTaken[id] = true
		}
	}
	// A file that has a backup's name is the holder of two places. Its own comes first.
	for _, a := range arrivals {
		if holder := s.holderOf(a.where); homeOf(holder) == a.where {
			assign(a, holder.ID)
		}
	}
	for _, a := range arrivals {
		assign(a, s.holderOf(a.where).ID)
		if a.item == 0 && !a.isIgnored && len(a.moved) > 0 {
			a.item, a.moved = a.moved[0], a.moved[1:]
		}
	}
	for _, a := range arrivals {
		if isTaken[a.setAside] {
			a.setAside = 0
		}
		assign(a, a.setAside)
	}

	clear(s.arrivals)
	s.renames = nil
	for _, a := range arrivals {
		s.recordArrival(a)
	}
	s.checkpoint()
}

// findMoved sets the arrivals' moved and setAside, and returns the set of the moved items.
func (s *scanner) findMoved(arrivals []*arrival) map[itemID]bool {
	byEvents := s.replayRenames()
	lastPlaces := map[itemID]place{}
	for where, ids := range byEvents {
		for _, id := range ids {
			lastPlaces[id] = where
		}
	}

	destinations := map[itemID]*arrival{}
	for _, a := range arrivals {
		item := s.byIdentity(a.info.Identity)
		if !s.isSameFile(item, a.info) {
			s.noteLikelySave(item, a.where)
			continue
		}
		if item.ID == 0 || destinations[item.ID] != nil || !s.hasLeft(item) {
			continue
		}
		switch last := lastPlaces[item.ID]; {
		case homeOf(item) == a.where && s.holderOf(a.where).ID == item.ID: // it has come back
		case s.isBackup(homeOf(item), a.where), last.Parent != 0 && s.isBackup(last, a.where):
			a.setAside = item.ID
		default:
			destinations[item.ID] = a
			a.moved = []itemID{item.ID}
		}
	}

	// Only the events identify a file that was both renamed and saved. They also tell which of two files came first.
	for _, a := range arrivals {
		ids := slices.DeleteFunc(byEvents[a.where], func(id itemID) bool {
			item := s.Get(id)
			if destinations[id] == nil && homeOf(item) != a.where && s.isAway(item) {
				destinations[id] = a
			}
			return destinations[id] != a
		})
		a.moved = append(ids, slices.DeleteFunc(a.moved, func(id itemID) bool { return slices.Contains(ids, id) })...)
	}

	moved := map[itemID]bool{}
	for id := range destinations {
		moved[id] = true
	}
	return moved
}

// noteLikelySave is called if only the weak identity of a file matches an arrival. If the file has just left its name, and
// the arrival has a backup's, that is enough to wait for the end of a save.
func (s *scanner) noteLikelySave(item syncItem, backup place) {
	home := homeOf(item)
	if !item.Folder && item.On[local].Parent == limbo && s.arrivals[home] == nil && s.isBackup(home, backup) {
		s.change(item.ID, func(item *syncItem) { item.Disk.Departure.Kind = reconcile.SetAside })
	}
}

// isAway reports whether a file is no longer at its home.
func (s *scanner) isAway(item syncItem) bool { return item.ClaimsName() || s.hasLeft(item) }

// hasLeft reports whether a file is no longer at its recorded place. If it is, its inode elsewhere is a hard link.
func (s *scanner) hasLeft(item syncItem) bool {
	where := item.On[local].Place
	if !isPlaced(item) || s.arrivals[where] != nil {
		return true
	}
	s.scheduleScan(where.Parent, where.Name) // a new hard link causes no event there
	dir, err := s.open(where.Parent)
	if err != nil {
		return true
	}
	defer dir.Close()
	info, err := dir.Lookup(where.Name)
	return errors.Is(err, fs.ErrNotExist) || err == nil && info.Identity != item.Disk.Identity
}

// isBackup reports whether a file's move is part of a save. A backup never crosses the boundary of a shared folder.
func (s *scanner) isBackup(from, to place) bool {
	if !savenames.IsBackup(from.Name, to.Name) {
		return false
	}
	return !s.reachable(from.Parent) || !s.reachable(to.Parent) ||
		reconcile.ShareOf(s, local, from.Parent) == reconcile.ShareOf(s, local, to.Parent)
}

func (s *scanner) recordArrival(a *arrival) {
	if a.isIgnored {
		s.recordIgnoredArrival(a)
		return
	}
	delete(s.ignoredBackups, a.item)

	// These files count as deleted. If they have replaced another, that one gets their links.
	for _, id := range a.moved {
		s.recordDeparture(id, reconcile.Filed, a.item)
	}
	if a.setAside != 0 && a.setAside != a.item {
		s.recordDeparture(a.setAside, reconcile.SetAside, a.item)
	}

	if existing := s.localAt(a.where); existing.ID != a.item {
		s.moveToLimbo(existing)
	}
	item := s.Get(a.item)
	switch {
	case a.item == 0:
		item = s.newFile()
	case a.item == a.setAside:
		item.Disk.Departure = departureOf(item, reconcile.SetAside)
	case item.ClaimsName() && item.On[local].Place == a.where && homeOf(item) != a.where: // the next save has replaced the backup
	default:
		isOtherFile := !s.isSameFile(item, a.info)
		if isOtherFile && homeOf(item) == a.where {
			s.noteGone(item)
		}
		item.Disk.Recreated = item.Disk.Recreated || isOtherFile && !s.hasScanned && item.WasSynced()
		item.Disk.Departure = reconcile.Departure{}
	}
	if item.On[local].Place != a.where {
		s.rescanOldPlace(item)
	}
	item.Disk.IsSuccessor = item.Disk.IsSuccessor || len(a.moved) > 0 || a.setAside != 0
	s.updateItem(item, *a)
}

// rescanOldPlace is called before an item gets another place. A backup that is left there becomes a new item.
func (s *scanner) rescanOldPlace(item syncItem) {
	if where := item.On[local].Place; isPlaced(item) {
		s.scheduleScan(where.Parent, where.Name)
	}
}

func (s *scanner) recordDeparture(id itemID, kind reconcile.DepartureKind, onto itemID) {
	if item := s.Get(id); item.Has(local) {
		s.rescanOldPlace(item)
		s.moveToLimbo(item)
	}
	s.change(id, func(item *syncItem) {
		if kind == reconcile.Filed && onto != 0 {
			item.Disk.Stamp = localfs.Stamp{} // its old inode may be a backup by now
		}
		item.Disk.Departure.Kind = kind
		item.Disk.MovedOnto = onto
	})
	if kind == reconcile.Filed && s.Get(id).Disk.IsSuccessor {
		s.replaceSuccessor(id, onto)
	}
}
