package foldersync

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
	"github.com/valise-mail/valise/internal/client/foldersync/reconcile"
	"github.com/valise-mail/valise/internal/client/localfs"
	"github.com/valise-mail/valise/internal/format/filename"
)

// This file applies steps, such as a move or a deletion, to the local folder. Package reconcile plans them. Terms:
//   - An item is a file or folder. On[local] and On[remote] are its last observed states on the disk and in the drive,
//     and Disk and Drive hold further metadata of each side. Synced is the last state on which both sides agreed.
//   - A place is a parent folder and a name.
//   - A stamp is a local file's inode, size and times. Each step first compares it, to check that the file is still as
//     it was observed.
//   - To retire a file is to move it to a holding folder instead of deleting it, in case a program is still writing to
//     it.

// applyLocalStep applies a step that transfers no content to the local folder.
func (e *engine) applyLocalStep(step reconcile.Step) (err error) {
	if step.Kind == reconcile.Conflict {
		if err := e.saveBeforeConflict(); err != nil {
			return err
		}
	}
	item := e.Get(step.Item)
	var from, to *localfs.Dir
	if item.Has(local) {
		from, err = e.open(item.On[local].Parent)
		if err != nil {
			return err
		}
		defer e.closeAfterFsync(from)
		if err := checkUntouched(from, item); err != nil {
			return err
		}
	}

	if step.Kind != reconcile.Delete && step.Kind != reconcile.SetDate {
		to, err = e.openParent(step.To)
		if err != nil {
			return err
		}
		defer e.closeAfterFsync(to)
	}

	switch step.Kind {
	case reconcile.Create:
		err = e.makeFolder(to, step.To.Name, &item)
	case reconcile.SetDate:
		err = e.setDate(from, &item)
	case reconcile.Delete:
		if item.Folder {
			e.releaseBeforeRemoval(item)
			err = removeFolder(from, item.On[local].Name)
		} else {
			err = e.retire(from, item)
		}
	default:
		err = e.move(from, to, step.To, &item)
	}
	if err != nil {
		return err
	}

	e.noteChange(step)
	e.Put(item)
	reconcile.Record(e, step)
	e.markShared(item.ID)
	e.hasUnsavedStep = true

	// Ignore rules that name a path may match other entries after a folder has moved.
	if item.Folder && step.Kind == reconcile.Move && e.rules.DependOnPaths() {
		e.scanner.applyRulesAfterMove(item.ID)
		e.changeSubtree(local, item.ID, e.scanner.unwatch)
	}
	return nil
}

// openParent opens the parent folder of a place that is about to be written, and schedules a scan of that place.
func (e *engine) openParent(target place) (*localfs.Dir, error) {
	if err := e.traits.CheckName(target.Name); err != nil {
		return nil, err
	}
	e.scanner.scheduleScan(target.Parent, target.Name)
	return e.open(target.Parent)
}

func (e *engine) makeFolder(parent *localfs.Dir, name string, item *syncItem) error {
	if err := parent.Mkdir(name, 0o700); err != nil {
		return err
	}
	info, err := parent.Lookup(name)
	if err != nil || !info.Mode.IsDir() {
		return localfs.ErrChanged
	}
	_ = parent.Chmod(name, 0o777&^e.Umask) // not all file systems support modes
	item.Disk = reconcile.Disk{Stamp: info.Stamp}
	return nil
}

// unknownDate in Item.Dates makes that side's modification time count as changed.
const unknownDate = math.MinInt64

// setDate gives a file the drive's modification time. The file is read again afterwards, because the new time
// hides a write that happened just before.
func (e *engine) setDate(dir *localfs.Dir, item *syncItem) error {
	target := item.On[local].Place
	if err := dir.Chtimes(target.Name, time.Time{}, time.Unix(0, item.Drive.Modified)); err != nil {
		return err
	}
	e.scanner.scheduleScan(target.Parent, target.Name)
	info, err := dir.Lookup(target.Name)
	if err != nil {
		return err
	}
	item.Disk.Modified = info.Modified
	item.On[local].Hash = reconcile.Hash{}
	return nil
}

// move renames an item from one open folder to another. It never overwrites an entry.
func (e *engine) move(from, to *localfs.Dir, target place, item *syncItem) error {
	name := item.On[local].Name
	if err := e.checkNotBeingSaved(to, target); err != nil {
		return err
	}
	if item.Folder {
		if err := e.checkNothingOpenIn(from, name, e.path(local, item.ID)); err != nil {
			return err
		}
	}
	if item.Folder && e.rules.DependOnPaths() {
		oldPath := e.path(local, item.ID)
		newPath := path.Join(e.path(local, target.Parent), target.Name)
		if !e.rulesMissing { // the file may come back without the copies
			e.moveRules(oldPath, newPath)
		}
		if e.err != nil {
			return e.err
		}
		if err := e.checkStaysIgnored(oldPath, newPath); err != nil {
			return err
		}
	}

	// On a case-insensitive file system, the new name may collide with the old one.
	if e.traits.FoldsNames && target.Parent == item.On[local].Parent && filename.Same(name, target.Name) {
		tempName := e.freeName(*item, local, "moved").Name
		if err := from.Move(name, from, tempName); err != nil {
			return err
		}
		name = tempName
	}

	if err := from.Move(name, to, target.Name); err != nil {
		return err
	}
	e.scanner.noteOwnRename(localfs.Rename{From: eventOf(from, name), To: eventOf(to, target.Name)})
	restamp(to, target.Name, item)
	if e.Virtual != nil {
		e.Virtual.Moved(e.path(local, item.ID), path.Join(e.path(local, target.Parent), target.Name))
	}
	return nil
}

// checkStaysIgnored fails if moving a folder would take entries out of a path-based ignore rule. Otherwise, someone
// else's rename could cause ignored files to be uploaded.
func (e *engine) checkStaysIgnored(from, to string) error {
	return fs.WalkDir(e.root.FS(), from, func(oldPath string, entry fs.DirEntry, err error) error {
		if err != nil || !e.rules.Match(path.Dir(oldPath), entry.Name(), entry.IsDir()) {
			return err
		}
		if newPath := to + oldPath[len(from):]; !e.rules.Match(path.Dir(newPath), entry.Name(), entry.IsDir()) {
			return fmt.Errorf("moving it to %q would upload files that are now ignored; add /%s to %s",
				to, newPath, ignore.FileName)
		}
		if entry.IsDir() {
			return fs.SkipDir
		}
		return nil
	})
}

// restamp updates a file's stamp after a rename. If the file has changed in other ways too, the old stamp is kept, so
// that the next scan detects the change.
func restamp(dir *localfs.Dir, name string, item *syncItem) {
	info, err := dir.Lookup(name)
	if err != nil || info.WithoutCtime() != item.Disk.WithoutCtime() {
		return
	}
	// A chmod, like a rename, changes only the ctime, so the executable bit is compared too.
	executable := info.Mode&0o100 != 0
	if item.Disk.HasCoarseTimes() || item.On[local].Executable == executable {
		item.Disk.Stamp = info.Stamp
	}
}

// removeFolder removes a folder that is empty, apart from junk such as .DS_Store.
func removeFolder(parent *localfs.Dir, name string) error {
	entries, _ := fs.ReadDir(parent.FS(), name)
	for _, entry := range entries {
		if !isLeftoverLock(parent, name+"/"+entry.Name()) && !ignore.IsJunk(entry.Name()) {
			return causedError{errors.New(reconcile.LeftoverReason(entry.Name())), HasLeftover}
		}
	}
	for _, entry := range entries {
		_ = parent.Remove(name + "/" + entry.Name()) // on failure, RemoveFolder fails too
	}
	return parent.RemoveFolder(name)
}

// install moves a finished download into place.
func (e *engine) install(t *transfer) (err error) {
	item := t.item
	// A step without a destination replaces the file where it is.
	target := cmp.Or(t.step.To, item.On[local].Place)
	var dir *localfs.Dir
	if t.skipContent && !item.Has(local) { // a mount creates thousands of placeholders in a row
		dir = e.dirtyDir(target.Parent)
	}
	if dir != nil {
		e.scanner.scheduleScan(target.Parent, target.Name)
	} else {
		dir, err = e.openParent(target)
		if err != nil {
			return err
		}
		defer e.closeAfterFsync(dir)
	}

	if item.Has(local) {
		if err := checkUntouched(dir, item); err != nil {
			return err
		}
		_, err = e.replace(dir, item, t)
	} else if err = e.checkNotBeingSaved(dir, target); err == nil {
		err = e.incoming.Move(t.partialName(), dir, target.Name)
	}
	if err != nil {
		return err
	}
	e.recordInstalled(dir, target, t)
	return nil
}

// displacesLocalFile reports whether step renames a local file to a conflict copy to make way for a new file of the
// drive.
func (e *engine) displacesLocalFile(remoteItem syncItem, step reconcile.Step) bool {
	if step.Kind != reconcile.Conflict || remoteItem.Folder || remoteItem.Has(local) {
		return false
	}
	localItem := e.Get(step.Item)
	return !localItem.Folder && localItem.On[local].Place == remoteItem.On[remote].Place
}

// saveBeforeConflict saves that the two versions are separate items. After a crash, the conflict copy would otherwise
// look like a rename of the drive's file, and take its links.
func (e *engine) saveBeforeConflict() error {
	if !e.hasUnsavedSplit {
		return nil
	}
	return e.save()
}

// installOverConflict swaps a download with the local file that has its name, and keeps that file as a conflict copy.
func (e *engine) installOverConflict(t *transfer) error {
	if err := e.saveBeforeConflict(); err != nil {
		return err
	}
	// The download's next step is the conflict, and that step names the local file that is in the way.
	localItem := e.Get(reconcile.Next(e, t.item.ID).Item)
	target := localItem.On[local].Place
	conflictPlace := e.freeName(localItem, local, e.conflictMark())
	dir, err := e.openParent(conflictPlace)
	if err != nil {
		return err
	}
	defer e.closeAfterFsync(dir)
	if err := checkUntouched(dir, localItem); err != nil {
		return err
	}

	t.inheritMetadata(dir, localItem)
	t.item.Disk.ViewOnly = localItem.Disk.ViewOnly
	// The item is passed without its stamp, so the retired file counts as modified. If the process crashes now, the
	// file is therefore recovered as a conflict copy instead of being deleted.
	retiredName, err := e.replace(dir, syncItem{On: localItem.On}, t)
	e.scanner.scheduleScan(target.Parent, target.Name)
	if err != nil {
		return err
	}
	if err := e.retired.Move(retiredName, dir, conflictPlace.Name); err != nil {
		return err
	}
	delete(e.toSweep, retiredName)

	localItem.On[local].Place = conflictPlace
	restamp(dir, conflictPlace.Name, &localItem)
	e.Put(localItem)
	e.reportConflict(target.Name, conflictPlace)
	e.recordInstalled(dir, target, t)
	return nil
}

// inheritMetadata gives a finished download the permissions, owner and extended attributes of the local file whose
// name it takes. As in writePartial, a failure does not prevent the download.
func (t *transfer) inheritMetadata(dir *localfs.Dir, localItem syncItem) {
	old, err := dir.File(localItem.On[local].Name, localItem.Disk.Stamp)
	if err != nil {
		return
	}
	defer old.Close()
	download, err := t.incoming.Open(t.partialName())
	if err != nil {
		return
	}
	defer download.Close()
	localfs.CopyMetadata(download, old)
	_ = download.Chmod(t.mode([]*os.File{old}))
}

// recordInstalled updates the trees after a download was moved into place.
func (e *engine) recordInstalled(dir *localfs.Dir, target place, t *transfer) {
	item := t.item
	e.noteChange(t.step)
	e.feed.unconfirmed.forget(item) // the download must not pass for the user's undo of an earlier request
	item.On[remote].Hash = t.hash
	item.SentHash = reconcile.Hash{}
	item.Disk = reconcile.Disk{Stamp: t.stamp, ViewOnly: item.Disk.ViewOnly} // it has the mode of the replaced file
	item.On[local] = reconcile.State{Place: target, Content: item.On[remote].Content}
	item.Synced = reconcile.State{Place: cmp.Or(t.step.To, item.Synced.Place), Content: item.On[remote].Content}

	restamp(dir, target.Name, &item)
	if item.Disk.HasCoarseTimes() && time.Since(time.Unix(0, item.Disk.Modified)).Abs() < 2*time.Second {
		item.On[local].Hash = reconcile.Hash{} // a write within the same clock tick would go unnoticed
	}
	item.Dates = item.CurrentDates()
	item.Unverified = false
	e.Put(item)
}

func (e *engine) conflictMark() string { return reconcile.ConflictMark(time.Now(), e.Host) }

// freeName returns a place in the item's folder whose name contains mark and is unused on both sides.
func (e *engine) freeName(item syncItem, side reconcile.Side, mark string) place {
	target := item.On[side].Place
	name := target.Name
	inGit := insideGit(e.path(side, target.Parent))
	target.Name = reconcile.MarkedName(name, mark, inGit)
	isTaken := func(name string) bool {
		return e.Children(local, target.Parent, name) != nil || e.Children(remote, target.Parent, name) != nil ||
			e.lockAt(place{Parent: target.Parent, Name: name}) != "" // a program may be saving it
	}
	for n := 2; isTaken(target.Name); n++ {
		target.Name = reconcile.MarkedName(name, fmt.Sprint(mark, " ", n), inGit)
	}
	return target
}
