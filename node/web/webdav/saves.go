package webdav

import (
	"time"

	"github.com/valise-mail/valise/internal/client/foldersync/ignore"
	"github.com/valise-mail/valise/internal/client/foldersync/savenames"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/folders"
)

// This file recognises the saves that take several requests. A DELETE, or a MOVE to a backup's name, records the file's
// departure. If the same token then uses the name again, the file returns, and gets the content as a new version.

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

// ResumeSave implements folders.ResumingGuard.
func (p *putGuard) ResumeSave(tx *folders.Tx, cid string) (folders.Item, bool, error) {
	p.resumed = resource{}
	if p.isAddOnly() {
		return folders.Item{}, false, nil
	}
	d, found, err := findDeparted(tx, p.previous, p.began)
	if err != nil || !found {
		return folders.Item{}, false, err
	}
	p.resumed, err = p.bringBack(tx, p.previous, d, cid)
	if err != nil {
		return folders.Item{}, false, err
	}
	return p.resumed.Item, true, tx.CarryLocks(d, cid)
}

// ResumeSave implements folders.ResumingGuard. The new lock replaces the document's earlier WebDAV locks.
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
	if err := tx.CarryLocks(d, source.CID); err != nil {
		return false, err
	}
	if source.ID == document.ID { // the backup is copied back, and the document already has its content
		t.resultID = document.ID
		return true, nil
	}
	return true, t.addVersion(tx, source, document)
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
