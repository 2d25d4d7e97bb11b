package folders

import (
	"errors"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/client/foldersync/savenames"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/filerecords"
)

// This file joins the steps of a save in which a program deletes a document or sets it aside, and then uses its name again.
// See "Saves in several steps" in DESIGN.md.

// A ResumingGuard is a Guard whose upload may continue such a save.
type ResumingGuard interface {
	Guard
	// ResumeSave is called after Before, in the transaction that stores content with the given CID. It may call
	// Tx.BringBack for the destination, and then returns the result. The content becomes that file's newest version.
	ResumeSave(tx *Tx, cid string) (document Item, isResumed bool, err error)
}

// NoteDeparture must be called before a file is deleted or set aside, and before its locks are released.
func (tx *Tx) NoteDeparture(file, folder Item, isDeleted bool, aware drivetree.Awareness) {
	d := drivetree.Departure{
		File: file.entry.ID, LogIn: tx.caller.LogIn, At: tx.Now, Deleted: isDeleted, CID: file.CID, Awareness: aware,
	}
	for _, l := range drivetree.LocksOn(tx, file.Resource, tx.Now) {
		if l.Account == tx.caller.Account {
			d.Locks = append(d.Locks, drivetree.DepartedLock{Lock: l, Until: l.Until})
		}
	}
	drivetree.PutDeparture(tx, folder.Resource, file.Name, d)
}

// A Departed is a document that the caller is saving, and that is not at its name.
type Departed struct {
	Item      // as it is now
	Departure drivetree.Departure

	folder Item
	name   string
}

func (d Departed) isInTrash() bool { return d.entry.Parent == drivetree.Trash }

// FindDeparted returns the document that new content for a free name belongs to, if any. began is when the caller started
// to send that content.
func (tx *Tx) FindDeparted(folder Item, name string, began time.Time) (d Departed, found bool, err error) {
	departure, found, err := drivetree.LoadDeparture(tx, folder.Resource, name, tx.Now)
	if err != nil || !found || !tx.continues(departure, began) {
		return d, false, err
	}
	_, err = drivetree.Child(tx, folder.Resource.Drive, folder.Resource.ID, name)
	if !errors.Is(err, drivetree.ErrNotFound) { // the name is not free, perhaps for an entry that the caller cannot see
		return d, false, err
	}

	file, err := tx.Find(string(departure.File))
	if errors.Is(err, drivetree.ErrNotFound) {
		return d, false, nil
	}
	if err != nil {
		return d, false, err
	}
	d = Departed{Item: file, Departure: departure, folder: folder, name: name}
	found, err = tx.isStillAway(d)
	return d, found, err
}

// InterruptsSave reports whether a file was created at the name of a document that the caller has set aside and is still saving.
// A file that has been shared since is a document of its own.
func (tx *Tx) InterruptsSave(folder, file Item, began time.Time) (bool, error) {
	departure, found, err := drivetree.LoadDeparture(tx, folder.Resource, file.Name, tx.Now)
	if err != nil || !found || departure.Deleted || !tx.continues(departure, began) {
		return false, err
	}
	if departure.File == file.entry.ID || file.Created.Before(departure.At) || !file.Movable {
		return false, nil
	}
	isShared, err := tx.WasEverShared(file)
	if err != nil || isShared {
		return false, err
	}

	document, err := tx.Find(string(departure.File))
	if errors.Is(err, drivetree.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return tx.isStillAway(Departed{Item: document, Departure: departure, folder: folder, name: file.Name})
}

// continues reports whether a request that began at a given time belongs to the save that a departure has started.
func (tx *Tx) continues(departure drivetree.Departure, began time.Time) bool {
	isLate := began.Sub(departure.At) > savenames.MaxSaveTime
	clockWasSetBack := departure.At.Sub(tx.Now) > savenames.MaxSaveTime
	return departure.LogIn == tx.caller.LogIn && !isLate && !clockWasSetBack
}

// isStillAway reports whether a document is where a save leaves it, and whether the caller may take it from there.
func (tx *Tx) isStillAway(d Departed) (bool, error) {
	if d.Resource.Drive != d.folder.Resource.Drive || !d.Movable || !d.Writable {
		return false, nil
	}
	if d.isInTrash() {
		return d.entry.DeletedBy == tx.caller.Account, nil
	}
	isLocked := tx.view.RequireUnlocked(d.entry.Entry, tx.Now) != nil
	if d.Departure.Deleted || isLocked || !savenames.IsBackup(d.name, d.Name) {
		return false, nil
	}
	return drivetree.IsLive(tx, d.entry.ID)
}

// ForgetDeparture ends a save, so that no later file at the document's name belongs to it.
func (tx *Tx) ForgetDeparture(d Departed) { drivetree.DeleteDeparture(tx, d.folder.Resource, d.name) }

// BringBack returns a document to its name, with the locks that it had outside WebDAV. If the document is still at a
// backup's name, a copy takes its place, because the program may keep or delete its backup. That copy counts as the
// transaction's Step that creates something.
func (tx *Tx) BringBack(d Departed) (Item, error) {
	actor := drivetx.ActorOf(tx, tx.caller, tx.Now)
	tx.ForgetDeparture(d)
	e, err := filerecords.PutBack(tx, d.entry.Drive, d.entry.ID, d.folder.Resource.ID, d.name, actor)
	if err != nil {
		return Item{}, err
	}

	if d.Departure.Deleted {
		err = filerecords.PinBeforeReuse(tx, e.ID, actor)
	} else { // PutBack keeps the name in an attachment's record, which is now the backup's
		_, err = filerecords.Move(tx, e.Drive, e.ID, "", d.name, actor)
	}
	if err != nil {
		return Item{}, err
	}

	document, err := tx.Find(d.ID)
	if err != nil {
		return Item{}, err
	}
	if d.isInTrash() {
		return document, tx.restoreOtherLocks(d)
	}
	return document, tx.leaveBackup(d)
}

// BringBackUnsaved returns a document to its name when its backup is deleted before its new content has arrived. Its live links
// are pinned, as after any deletion, because the client believes that the name is free.
func (tx *Tx) BringBackUnsaved(d Departed) error {
	actor := drivetx.ActorOf(tx, tx.caller, tx.Now)
	tx.ForgetDeparture(d)
	if _, err := filerecords.Move(tx, d.entry.Drive, d.entry.ID, d.folder.Resource.ID, d.name, actor); err != nil {
		return err
	}
	if err := filerecords.PinBeforeReuse(tx, d.entry.ID, actor); err != nil {
		return err
	}
	return tx.CarryLocks(d, d.Departure.CID)
}

// leaveBackup puts a copy of a document where it was set aside. The WebDAV locks that were taken there pass to the copy.
func (tx *Tx) leaveBackup(d Departed) error {
	backup, err := tx.copyVersion(d.Item, d.entry.Parent, d.Name, tx.newID)
	if err != nil {
		return err
	}
	for _, l := range drivetree.LocksOn(tx, d.Resource, tx.Now) {
		if l.Holder != "" {
			continue
		}
		drivetree.Unlock(tx, l, tx.Now)
		l.On = backup.Resource()
		if err := drivetree.PutLock(tx, l, tx.Now); err != nil {
			return err
		}
	}
	return nil
}

// restoreOtherLocks restores the locks from outside WebDAV, which end in the trash.
func (tx *Tx) restoreOtherLocks(d Departed) error {
	for _, departed := range d.Departure.Locks {
		l := departed.Lock
		if l.Holder == "" {
			continue
		}
		l.On = d.Resource
		if err := drivetree.PutLock(tx, l, tx.Now); err != nil {
			return err
		}
	}
	return nil
}

// CarryLocks restores the WebDAV locks of a document that was brought back, and is about to get the content cid.
func (tx *Tx) CarryLocks(d Departed, cid string) error {
	for _, departed := range d.Departure.Locks {
		l := departed.Lock
		if l.Holder != "" {
			continue
		}
		l.On = d.Resource
		l.Until = departed.Until
		l.CID = cid
		l.Carried = true
		if err := drivetree.PutLock(tx, l, tx.Now); err != nil {
			return err
		}
	}
	return nil
}

// NoteIfPlaceholder is called after a new file has taken a document's place. If that file is empty, live links skip the
// version that it has added, because some clients upload the content afterwards. document is the state before.
func (tx *Tx) NoteIfPlaceholder(document Item) error {
	e, err := drivetree.FindAny(tx, document.entry.ID)
	if err != nil || e.Size > 0 || e.Version == document.Version {
		return err
	}
	return filerecords.MarkPlaceholder(tx, e.ID, e.Version)
}

// WasEverShared reports whether a file has members of its own, or a link, which may have ended.
func (tx *Tx) WasEverShared(file Item) (bool, error) {
	for _, err := range authz.GrantsOfFile(tx, file.entry.ID) {
		return true, err
	}
	members, err := drivetree.FileGrantees(tx, file.entry.ID)
	return len(members) > 0, err
}

// resumeSave lets the guard bring back the document that the upload belongs to.
func (nv *newVersion) resumeSave(tx *Tx) (document Item, isResumed bool, err error) {
	guard, canResume := nv.guard.(ResumingGuard)
	if !canResume {
		return Item{}, false, nil
	}
	return guard.ResumeSave(tx, nv.uploaded.Content.Root.String())
}
