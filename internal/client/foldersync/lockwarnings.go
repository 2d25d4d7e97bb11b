package foldersync

import (
	"maps"
	"sync"
	"time"

	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/i18n"
)

// This file warns a user who opens a file that is locked or outdated.

// readerGrace is how long a read-only file must stay open before its user is warned. Indexers close it sooner.
const readerGrace = 300 * time.Millisecond

// A lockID tells the successive locks of a file apart.
type lockID struct {
	file  string
	since int64
}

// warnOfOpenDocuments handles the documents that a program has opened for editing.
func (e *engine) warnOfOpenDocuments() {
	l := &e.locks
	maps.DeleteFunc(l.warned, func(driveID string, _ bool) bool { return e.documents.open[driveID] == 0 })
	for driveID, id := range e.documents.open {
		switch lock, isLocked := l.othersLock(driveID); {
		case l.warned[driveID]:
		case isLocked:
			l.warned[driveID] = true
			e.report(newNotice(i18n.Key("desktop.notice.locked"), "name", e.displayPath(id), "user", i18n.Printable(lock.By)))
		case e.isOutdated(e.Get(id)):
			l.warned[driveID] = true
			e.report(newNotice(i18n.Key("desktop.notice.outdated"), "name", e.displayPath(id)))
		}
	}
}

// readOnlyWarnings returns, for each read-only file, a function that tells the user why, once for each lock.
func (e *engine) readOnlyWarnings(files map[string]syncItem) map[localfs.Identity]func() {
	byFile, byLock := map[localfs.Identity]func(){}, map[lockID]func(){}
	for driveID, item := range files {
		lock, isLocked := e.locks.othersLock(driveID)
		id := lockID{driveID, lock.Since.Unix()}
		if byLock[id] = e.locks.warnings[id]; byLock[id] == nil {
			notice := newNotice(i18n.Key("desktop.notice.outdated"), "name", e.displayPath(item.ID)) // its last save is arriving
			if isLocked {
				notice = newNotice(i18n.Key("desktop.notice.read_only_locked"), "name", e.displayPath(item.ID), "user", i18n.Printable(lock.By))
			}
			byLock[id] = sync.OnceFunc(func() { e.report(notice) })
		}
		byFile[item.Disk.Identity] = byLock[id]
	}
	e.locks.warnings = byLock
	return byFile
}

// noteReaders reports whether a read-only file of a synced folder has been opened.
func (e *engine) noteReaders() bool {
	opened := e.scanner.watcher.TakeOpened()
	for _, file := range opened {
		e.locks.openedAt[file] = time.Now()
	}
	return len(opened) > 0
}

// warnReaders handles the read-only files of a synced folder, for which programs create no lock file.
func (e *engine) warnReaders(files map[string]syncItem, warnings map[localfs.Identity]func()) {
	l := &e.locks
	earlier := l.openedAt
	l.openedAt = map[localfs.Identity]time.Time{}
	for _, item := range files {
		file, name := item.Disk.Identity, item.On[local].Name
		openedAt := earlier[file]
		l.openedAt[file] = openedAt
		if end := openedAt.Add(readerGrace); time.Now().Before(end) {
			l.nextReview = end
			continue
		}
		dir, err := e.open(item.On[local].Parent)
		if err != nil {
			continue
		}
		if !openedAt.IsZero() && e.inFlight[item.ID] == nil && hasReader(dir, name) {
			warnings[file]()
		}
		l.openedAt[file] = time.Time{}
		e.scanner.watcher.WatchOpening(dir, name, file)
		dir.Close()
	}
	for file := range earlier {
		if warnings[file] == nil {
			e.scanner.watcher.Remove(file)
		}
	}
}

func hasReader(dir *localfs.Dir, name string) bool {
	info, _ := dir.Lookup(name) // after an error, no file has this stamp
	f, err := dir.File(name, info.Stamp)
	if err != nil {
		return false
	}
	defer f.Close()
	return localfs.IsOpenElsewhere(f)
}

// WarnIfLocked tells the user of a mount why a file that they are opening is read-only.
func (v *Virtual) WarnIfLocked(file localfs.Identity) {
	if locked := v.locked.Load(); locked != nil && (*locked)[file] != nil {
		(*locked)[file]()
	}
}
