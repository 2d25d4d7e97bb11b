package webdav

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/valise-mail/valise/internal/format/entitytag"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/folders"
)

// Most clients save without a precondition, and cannot handle a refusal. A save therefore gets the file's name, and
// this file preserves the version that it replaces if the device did not have that version.

// maxReuseDelay is how long after removing an outdated file a device that uses its name again causes a conflict copy.
const maxReuseDelay = time.Hour

// awarenessOf reports whether the requesting device has the newest version that a file had when res was looked up.
func (r *request) awarenessOf(tx *folders.Tx, res resource) (drivetree.Awareness, error) {
	lock, isHolder := r.heldLock(tx, res)
	if isHolder && lock.CID != res.CID { // by a rewind, or by the same user in another interface
		return drivetree.Outdated, nil
	}
	known := r.given.ofFile(r.givenKeys(res))
	if known.cid == res.CID || r.namesVersion(res.CID) {
		return drivetree.UpToDate, nil
	}

	byUser, byDevice, err := tx.SavedByCaller(res.Item)
	switch {
	case known.cid == "" && (byUser || isHolder || r.wasListedBySync(tx, res)):
		return drivetree.Unsure, err
	case byDevice: // through another node
		return drivetree.UpToDate, err
	case byUser && !known.hasRead: // a script that overwrites its user's file
		return drivetree.Unsure, err
	}
	return drivetree.Outdated, err
}

// heldLock returns the lock on a file itself that the request holds, if any.
func (r *request) heldLock(tx *folders.Tx, file resource) (drivetree.Lock, bool) {
	for _, l := range drivetree.LocksOn(tx, file.Resource, tx.Now) {
		if r.holdsLock(l) {
			return l, true
		}
	}
	return drivetree.Lock{}, false
}

// namesVersion reports whether the request requires a version, which shows that the client knows about it.
func (r *request) namesVersion(cid string) bool {
	etag := etagOfContent(cid)
	requires := func(c condition) bool { return !c.not && entitytag.Original(c.etag) == etag }
	return slices.Contains(entitytag.List(r.Header, "If-Match"), etag) ||
		slices.ContainsFunc(r.ifLists, func(l conditionList) bool { return slices.ContainsFunc(l.conditions, requires) })
}

var (
	errOtherSharedFile = httpError(http.StatusConflict,
		"this name now belongs to another shared file than the one that you opened; save to another folder, or open that file first")
	errUnreadSharedFile = httpError(http.StatusConflict,
		"this shared file may have changed since you opened it; save to another folder, or open the file again first")
)

// checkSameSharedFile refuses a save to a path in "Shared with me" if the device may have another file from that path. A
// conflict copy would not help, because the save would still show one colleague's document to another.
func (r *request) checkSameSharedFile(tx *folders.Tx, res resource, aware drivetree.Awareness) error {
	if res.Parent != api.DriveSharedWithMe || r.namesVersion(res.CID) {
		return nil
	}
	keys := r.givenKeys(res)
	known := r.given.ofFile(keys)
	_, isHolder := r.heldLock(tx, res)
	switch {
	case known.cid != "" && known.file != keys.id:
		return errOtherSharedFile
	case known.cid == "" && aware == drivetree.Outdated && !isHolder:
		return errUnreadSharedFile
	}
	return nil
}

// keepReplaced is called in the transaction that has put a file at a path. previous is what was there before, if anything.
func (r *request) keepReplaced(tx *folders.Tx, previous resource, saved folders.Item) error {
	if !previous.exists || previous.Folder {
		return r.keepRemoved(tx, previous, saved)
	}
	aware, err := r.awarenessOf(tx, previous)
	if err != nil {
		return err
	}
	if err := r.checkSameSharedFile(tx, previous, aware); err != nil {
		return err
	}
	if err := r.advanceLock(tx, previous); err != nil {
		return err
	}
	if previous.CID == saved.CID {
		return r.keepRemoved(tx, previous, saved)
	}

	if err := r.preserve(tx, previous, aware); err != nil || aware == drivetree.Outdated {
		return err
	}
	return r.keepRemoved(tx, previous, saved) // previous may be the empty file that LOCK has created
}

// preserve keeps the version that a save replaces, unless the device has it.
func (r *request) preserve(tx *folders.Tx, previous resource, aware drivetree.Awareness) error {
	if aware == drivetree.UpToDate {
		return nil
	}
	if err := tx.ExemptFromPruning(previous.Item); err != nil {
		return err
	}
	if aware == drivetree.Outdated {
		return r.makeConflictCopy(tx, previous, previous.Item)
	}
	return nil
}

// keepRemoved handles a device that removes an outdated file and uses its name again, in steps that do not count as a save
// (see saves.go). The new file inherits nothing, but the version that the device lacked is still kept.
func (r *request) keepRemoved(tx *folders.Tx, at resource, saved folders.Item) error {
	known := r.given.atPath(r.givenKeys(at))
	isBack := known.removedID == saved.ID || known.removedID == at.ID
	if known.removedID == "" || isBack || tx.Now.Sub(known.removedAt) > maxReuseDelay {
		return nil
	}
	removed, err := tx.Find(known.removedID)
	if errors.Is(err, drivetree.ErrNotFound) {
		return nil
	}
	if err != nil || removed.CID == saved.CID {
		return err
	}
	r.preserved = removed
	return r.makeConflictCopy(tx, at, removed)
}

// makeConflictCopy stores a version of a file beside the path at which it was replaced.
func (r *request) makeConflictCopy(tx *folders.Tx, at resource, replaced folders.Item) error {
	name := at.loc.name()
	folder, _ := at.parent()
	if !folder.Writable { // only the file is shared with the caller
		folder = at.ancestors[0]
	}
	if !folder.Writable || isHousekeeping(name) || replaced.Size == 0 {
		return nil
	}
	return tx.CopyVersion(replaced, folder, drivetree.ConflictCopyName(name, tx.Now))
}

// noteSaved is called after the commit. It records which version the device has of the file that is now at a path.
func (r *request) noteSaved(at resource, fileID string, known given) {
	if r.preserved.ID != "" {
		r.given.notePreserved(r.givenKeys(resource{Item: r.preserved}), r.preserved.CID)
	}
	at.ID = fileID
	r.given.noteSaved(r.givenKeys(at), known.cid, known.hasRead)
}

// A removal is a file or folder that a request deletes or moves away.
type removal struct {
	from       resource
	at         time.Time
	isOutdated bool
}

// removalOf must be called before the resource is removed.
func (r *request) removalOf(tx *folders.Tx, res resource) (removal, error) {
	if res.Folder || r.given.ofFile(r.givenKeys(res)).cid == "" {
		return removal{}, nil
	}
	aware, err := r.awarenessOf(tx, res)
	return removal{from: res, at: tx.Now, isOutdated: aware == drivetree.Outdated}, err
}

// noteRemoval is called after the commit.
func (r *request) noteRemoval(removed removal) {
	if removed.isOutdated {
		r.given.noteRemoved(r.givenKeys(removed.from), removed.from.ID, removed.at)
	}
}
