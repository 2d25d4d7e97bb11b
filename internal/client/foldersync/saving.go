package foldersync

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/foldersync/savenames"
	"github.com/valise-mail/valise/internal/client/localfs"
)

// Many programs save by writing a temporary file, setting the document aside, and renaming the temporary file. That can
// take long. This file keeps the steps in between from being synced, and keeps the document's name free meanwhile.

// maxSaveTime is how long a file may have a backup's name before that counts as a rename, unless it has a lock file.
const maxSaveTime = savenames.MaxSaveTime

// fileBeingSavedIn returns the name of a file in a folder that has been set aside, or "".
func (e *engine) fileBeingSavedIn(folder itemID) string {
	for key := range e.rows(claims, encodeUint64(folder), encodeUint64(folder)) {
		if item := e.Get(trailingID(key)); e.isSetAside(item) {
			return item.Disk.Departure.Place.Name
		}
	}
	return ""
}

// noteSetAside remembers the names that have just been vacated for a save. A file that is not in the drive has no claim.
func (s *scanner) noteSetAside(renames []localfs.Rename) {
	if len(renames) > 0 {
		maps.DeleteFunc(s.setAside, func(_ localfs.Event, at time.Time) bool { return time.Since(at) > maxSaveTime })
	}
	for _, r := range renames {
		if savenames.IsBackup(r.From.Name, r.To.Name) {
			s.setAside[r.From] = time.Now()
		}
	}
}

// expireClaim is called for each file that is found. No save leaves a name free for long, unless the document is open. The
// old file may instead have left the synced folder, so its links must not serve the new one.
func (s *scanner) expireClaim(file arrival) {
	item := s.claimantOf(file.where)
	if item.Disk.Departure.Kind != reconcile.Vanished || s.isSameFile(item, file.info) {
		return
	}
	arrived := earliest(time.Now(), time.Unix(0, max(file.info.Changed, file.info.Modified))) // the scan may be late
	if arrived.Sub(time.Unix(0, item.Disk.Departure.At)) > maxSaveTime {
		s.change(item.ID, func(item *syncItem) { item.Disk.Departure.Kind = reconcile.Filed })
	}
}

var errBeingSaved = errors.New("a program on this computer is saving a file of that name")

// checkNotBeingSaved returns an error if a name is free only because a program is in the middle of a save.
func (e *engine) checkNotBeingSaved(dir *localfs.Dir, where place) error {
	if e.isSetAside(e.claimantOf(where)) || time.Since(e.scanner.setAside[eventOf(dir, where.Name)]) < e.scaled(maxSaveTime) {
		return &inUseError{errBeingSaved, eventOf(dir, where.Name)}
	}
	// In an incomplete folder of a mount, an editor can lock a document that has yet to be created.
	if e.scanner.foldersWithIgnored[dir.Info.Identity] && e.Virtual.IsComplete(dir.Info.Identity) {
		return lockError(dir, e.lockOfMissing(dir, where.Name))
	}
	return nil
}

func (e *engine) saveDeadline(item syncItem) time.Time {
	return time.Unix(0, item.Disk.Departure.At).Add(e.scaled(maxSaveTime))
}

// isSetAside reports whether a file has recently got a backup's name, and nothing has taken its place yet.
func (e *engine) isSetAside(item syncItem) bool {
	remaining := time.Until(e.saveDeadline(item))
	isRecent := remaining > 0 && remaining <= maxSaveTime // otherwise the clock was set back
	return item.ClaimsName() && item.Disk.Departure.Kind == reconcile.SetAside && isRecent
}

// awaitSave delays a file that may be part of a running save, and reports whether it has done so.
func (e *engine) awaitSave(id itemID) bool {
	if e.delays[id].awaitsSave {
		delete(e.delays, id)
	}
	switch item := e.Get(id); {
	case item.ClaimsName():
		return e.awaitReturn(item)
	case item.Disk.MovedOnto != 0:
		successor := e.Get(item.Disk.MovedOnto)
		if successor.ClaimsName() && e.awaitReturn(successor) {
			e.delays[id] = e.delays[successor.ID]
			return true
		}
	case !item.Folder && item.Has(local) && item.On[local].Name != item.Synced.Name && savenames.IsTemporary(item.On[local].Name):
		// It is new, or it was moved out of a shared folder just before the save, and so claims no name.
		return e.awaitRename(item)
	}
	return false
}

// awaitRename handles a temporary file. If it were uploaded, someone else could move or delete it during the save.
func (e *engine) awaitRename(item syncItem) bool {
	folder := item.On[local].Parent
	if e.fileBeingSavedIn(folder) == "" && !e.hasLockIn(folder) {
		return false
	}
	e.delayForSave(item.ID, folder, time.Now().Add(e.scaled(maxSaveTime)), "it has a temporary name, and a document in its folder is open")
	return true
}

func (e *engine) hasLockIn(folder itemID) bool {
	dir := e.openIfHasIgnored(folder)
	if dir == nil {
		return false
	}
	defer dir.Close()
	names, _ := dir.Names()
	return slices.ContainsFunc(names, func(name string) bool { return isEditorLock(name) && isLiveLock(dir, name, name) })
}

// awaitReturn handles a file that has left its place.
func (e *engine) awaitReturn(item syncItem) bool {
	home := item.Disk.Departure.Place
	until := e.saveDeadline(item)
	if lock := e.lockAt(home); lock != "" {
		reason := fmt.Sprintf("it was removed, but is still open in a program on this computer (%s); %s", lock, lockAdvice)
		if !time.Now().Before(until) {
			e.reportStuck(item.ID, InUse, reason)
			until = time.Now().Add(e.scaled(maxSaveTime))
		}
		e.delayForSave(item.ID, home.Parent, until, reason)
		return true
	}
	if e.isSetAside(item) {
		e.delayForSave(item.ID, home.Parent, until, "it has a backup or temporary name, so a program may be saving it")
		return true
	}
	// The document may have been renamed before this save, so that its lock file has another name.
	if savenames.IsTemporary(item.On[local].Name) && item.Has(local) && e.awaitRename(item) {
		return true
	}

	switch {
	case !item.Has(local):
		e.scanner.keepIfBackupRemains(item)
	case item.Disk.Departure.Kind == reconcile.SetAside && item.On[remote].Content != item.Synced.Content:
		// A colleague's newer version must not get the backup's name, so the backup becomes a file of its own.
		e.scanner.rescanOldPlace(item)
		item.On[local], item.Disk = reconcile.State{}, reconcile.Disk{}
		e.Put(item)
	default: // the rename stands
		item.Disk.Departure = reconcile.Departure{}
		e.Put(item)
	}
	return false
}

// delayForSave delays an item until a time, or until something changes in a folder.
func (e *engine) delayForSave(id, folder itemID, until time.Time, reason string) {
	e.delays[id] = delay{until: until, length: maxSaveTime, localParent: folder, reason: reason, awaitsSave: true}
}

// lockAt returns the name of the live lock file of a document that is missing from a place, or "".
func (e *engine) lockAt(where place) string {
	dir := e.openIfHasIgnored(where.Parent)
	if dir == nil {
		return ""
	}
	defer dir.Close()
	return e.lockOfMissing(dir, where.Name)
}

func (e *engine) lockOfMissing(dir *localfs.Dir, name string) string {
	lock := findEditorLock(dir, name)
	// Word's lock files lack the first letters of a name, so this one may belong to a document that is there.
	owner := e.Get(e.documents.documentOf(eventOf(dir, lock)))
	if isPlaced(owner) && !owner.ClaimsName() && slices.Contains(lockNames(owner.On[local].Name), lock) && owner.On[local].Name != name {
		return ""
	}
	return lock
}

// openIfHasIgnored opens a folder that may have a lock file, and returns nil for any other.
func (e *engine) openIfHasIgnored(folder itemID) *localfs.Dir {
	if !e.scanner.foldersWithIgnored[e.Get(folder).Disk.Identity] {
		return nil
	}
	dir, _ := e.open(folder)
	return dir
}
