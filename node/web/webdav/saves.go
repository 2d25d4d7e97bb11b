package webdav

import (
	"strings"
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
	"github.com/valise-mail/valise/internal/client/foldersync/savenames"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/folders"
)

// This file recognises the saves that take several requests. A DELETE, or a MOVE to a backup's name, records the file's
// departure. If the same token then uses the name again, the file returns, and gets the content as a new version.
//
// Mounts pass on renames and deletions at once, but upload content later. A document has its old content meanwhile.

// isHousekeeping reports whether name is a file manager's or an editor's own file.
func isHousekeeping(name string) bool { return ignore.IsJunk(name) || ignore.IsTemporary(name) }

// noteDeparture must be called before a file's locks are released.
func (r *request) noteDeparture(tx *folders.Tx, file resource, isDeleted bool) error {
	if file.Folder || isHousekeeping(file.Name) {
		return nil
	}
	folder, err := file.parent()
	if err != nil {
		return err
	}
	aware, err := r.awarenessOf(tx, file)
	if err != nil {
		return err
	}
	tx.NoteDeparture(file.Item, folder, isDeleted, aware)
	return nil
}

// findDeparted returns the document that has left a free name for a save, if any.
func findDeparted(tx *folders.Tx, at resource, began time.Time) (d folders.Departed, found bool, err error) {
	folder, noFolder := at.parent()
	if at.exists || noFolder != nil {
		return d, false, nil
	}
	return tx.FindDeparted(folder, at.loc.name(), began)
}

// departedLocks returns the locks of such a document. Their tokens still satisfy a condition on its name.
func departedLocks(tx *folders.Tx, at resource, began time.Time) (locks []drivetree.Lock, err error) {
	d, found, err := findDeparted(tx, at, began)
	if err != nil || !found {
		return nil, err
	}
	for _, departed := range d.Departure.Locks {
		locks = append(locks, departed.Lock)
	}
	return locks, nil
}

// bringBack returns a document to its name before it gets the content cid, and preserves the version that this replaces.
func (r *request) bringBack(tx *folders.Tx, at resource, d folders.Departed, cid string) (document resource, err error) {
	document = at
	document.exists = true
	document.Item, err = tx.BringBack(d)
	if err != nil {
		return document, err
	}

	aware := d.Departure.Awareness
	if document.CID != d.Departure.CID { // it was saved under the backup's name
		aware, err = r.awarenessOf(tx, document)
	}
	if err != nil || document.CID == cid {
		return document, err
	}
	return document, r.preserve(tx, document, aware)
}

// keepUnsaved takes the place of a deletion if res is an editor's backup, and is still the only copy of its document. It reports
// whether it has returned that document to its name.
func (r *request) keepUnsaved(tx *folders.Tx, res resource) (isKept bool, err error) {
	name, isBackup := strings.CutSuffix(res.Name, "~") // users and scripts also choose the other names of backups
	folder, noFolder := res.parent()
	if !isBackup || noFolder != nil {
		return false, nil
	}
	d, found, err := tx.FindDeparted(folder, name, r.began)
	if err != nil || !found || d.ID != res.ID {
		return false, err
	}
	if err := r.releaseLocks(tx, res, false /* isMove */); err != nil {
		return false, err
	}
	return true, tx.BringBackUnsaved(d)
}

// freeNameForSave renames a file that has taken a document's name during its save, so that it becomes a conflict copy. A device
// that has read that file means to overwrite it. It returns what is at the name afterwards.
func (r *request) freeNameForSave(tx *folders.Tx, at resource) (resource, error) {
	folder, noFolder := at.parent()
	if !at.exists || noFolder != nil {
		return at, nil
	}
	interrupts, err := tx.InterruptsSave(folder, at.Item, r.began)
	if err != nil || !interrupts {
		return at, err
	}
	aware, err := r.awarenessOf(tx, at)
	if err != nil || aware == drivetree.UpToDate {
		return at, err
	}

	name := drivetree.ConflictCopyName(at.Name, tx.Now)
	name = drivetree.FreeName(tx, folder.Resource.Drive, folder.Resource.ID, name)
	if _, err := tx.Step(api.DriveStep{Move: at.ID, In: folder.ID, Name: name}); err != nil {
		return at, err
	}
	at.Item = folders.Item{}
	at.exists = false
	return at, nil
}

// ResumeSave implements folders.ResumingGuard.
func (p *putGuard) ResumeSave(tx *folders.Tx, cid string) (folders.Item, bool, error) {
	p.resumed = resource{}
	if p.isAddOnly() {
		return folders.Item{}, false, nil
	}
	at, err := p.freeNameForSave(tx, p.previous)
	if err != nil {
		return folders.Item{}, false, err
	}
	d, found, err := findDeparted(tx, at, p.began)
	if err != nil || !found {
		return folders.Item{}, false, err
	}
	p.resumed, err = p.bringBack(tx, at, d, cid)
	if err != nil {
		return folders.Item{}, false, err
	}
	return p.resumed.Item, true, tx.CarryLocks(d, cid)
}

// findSetAside returns the document that was set aside from the free name that is being locked, after bringing it back with its
// content. If there is none, it returns errNoFileYet. The new lock replaces the document's earlier WebDAV locks.
func (g *lockGuard) findSetAside(tx *folders.Tx, at resource) (resource, error) {
	d, found, err := findDeparted(tx, at, g.began)
	if err != nil {
		return at, err
	}
	if !found || d.Departure.Deleted {
		return at, errNoFileYet
	}
	if _, err := g.storeRequest(tx, at); err != nil {
		return at, err
	}
	return g.bringBack(tx, at, d, "")
}

// ResumeSave implements folders.ResumingGuard. A document that was deleted returns empty.
func (g *lockGuard) ResumeSave(tx *folders.Tx, cid string) (folders.Item, bool, error) {
	d, found, err := findDeparted(tx, g.res, g.began)
	if err != nil || !found {
		return folders.Item{}, false, err
	}
	document, err := g.bringBack(tx, g.res, d, cid)
	return document.Item, true, err
}

// resumeSave performs a transfer to a free name as the last step of a save, and reports whether it is one.
func (t *transfer) resumeSave(tx *folders.Tx, source, dest resource) (isResumed bool, err error) {
	if source.Folder {
		return false, nil
	}
	d, found, err := findDeparted(tx, dest, t.began)
	if err != nil || !found {
		return false, err
	}
	if t.move && d.ID == source.ID { // the program has given up, and renames its backup back
		tx.ForgetDeparture(d)
		return false, tx.CarryLocks(d, source.CID)
	}
	if t.move {
		isNew, err := t.isNewContent(tx, source, d.Departure.At)
		if err != nil {
			return false, err
		}
		if !isNew {
			tx.ForgetDeparture(d)
			return false, nil
		}
	}

	document, err := t.bringBack(tx, dest, d, source.CID)
	if err != nil {
		return false, err
	}
	if t.isUnwritten && !d.Departure.Deleted {
		if err := tx.CarryLocks(d, document.CID); err != nil {
			return false, err
		}
		return true, t.awaitContent(tx, source, document)
	}
	if err := tx.CarryLocks(d, source.CID); err != nil {
		return false, err
	}
	if source.ID == document.ID { // the backup is copied back, and the document already has its content
		t.resultID = document.ID
		return true, nil
	}
	return true, t.addVersion(tx, source, document)
}

// movesUnwritten reports whether the source of a move is the empty file that stands for content which is yet to be uploaded.
func (t *transfer) movesUnwritten(tx *folders.Tx, source resource) bool {
	if !t.move || source.Folder || source.Size > 0 {
		return false
	}
	_, isHolder := t.heldLock(tx, source)
	return isHolder
}

// awaitContent removes such a source, and leaves the document as it is.
func (t *transfer) awaitContent(tx *folders.Tx, source, document resource) error {
	if !document.Writable {
		return errReadOnly
	}
	t.resultID = document.ID
	t.keptCID = document.CID
	return tx.MoveOver(source.Item, document.Item)
}

// isNewContent reports whether the source of a move was written for a save that began at a given time. Any other file is a
// document of its own, and keeps its identity.
func (t *transfer) isNewContent(tx *folders.Tx, source resource, began time.Time) (bool, error) {
	isShared, err := tx.WasEverShared(source.Item)
	if err != nil || isShared {
		return false, err
	}
	if savenames.IsTemporaryFor(t.destLocation.name(), source.Name) {
		return true, nil
	}
	byUser, _, err := tx.SavedByCaller(source.Item)
	return byUser && began.Sub(source.Created) <= savenames.MaxSaveTime, err
}

// setsAside reports whether the transfer gives a file a backup's name.
func (t *transfer) setsAside(source resource) bool {
	name := t.destLocation.name()
	return t.move && !source.Folder && savenames.IsBackup(source.Name, name) && !savenames.IsTemporaryFor(name, source.Name)
}

// keepsIdentity reports whether the transfer sets aside a document that must not become a version of an earlier backup.
func (t *transfer) keepsIdentity(tx *folders.Tx, source resource) (bool, error) {
	if !t.setsAside(source) {
		return false, nil
	}
	isNew, err := t.isNewContent(tx, source, tx.Now) // a document too can have such a name, as "survey.sav" does
	return !isNew, err
}

// hasCarried reports whether a lock has outlasted a save by the requesting device. By RFC 4918, section 7.6, it would have
// ended, so the device need not name it.
func (r *request) hasCarried(l drivetree.Lock) bool { return l.Carried && l.LogIn == r.caller.LogIn }

// endCarriedLocks makes way for the device's new lock.
func (r *request) endCarriedLocks(tx *folders.Tx, res resource) {
	for _, l := range drivetree.LocksOn(tx, res.Resource, tx.Now) {
		if r.hasCarried(l) {
			drivetree.Unlock(tx, l, tx.Now)
		}
	}
}
