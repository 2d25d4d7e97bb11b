package webdav

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"strings"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/folders"
)

// This file implements the methods that change the folder tree: MKCOL, DELETE, COPY and MOVE.
//
// Most transfers (copies and moves) take one transaction. Copying a folder's contents takes many.
// In that case the first transaction is aborted, package folders checks the whole copy, and
// the first transaction is then repeated and committed before the contents are copied.

// makeFolder handles MKCOL.
func (r *request) makeFolder() error {
	if n, _ := io.ReadFull(r.Body, make([]byte, 1)); n > 0 {
		return httpError(http.StatusUnsupportedMediaType, "MKCOL must not have a body")
	}

	var created folders.Item
	err := r.update(func(tx *folders.Tx, res resource) error {
		if res.exists {
			return httpError(http.StatusMethodNotAllowed, "the resource already exists")
		}
		var err error
		created, err = r.createFolder(tx, res)
		return err
	})
	if err == nil {
		r.w.Header().Set("OC-FileId", created.ID)
	}
	return r.writeStatus(http.StatusCreated, err)
}

func (r *request) createFolder(tx *folders.Tx, res resource) (folders.Item, error) {
	parent, err := res.parent()
	if err != nil {
		return folders.Item{}, err
	}
	if err := r.checkLocks(tx, res, parentLocks(tx, res)); err != nil {
		return folders.Item{}, err
	}
	return tx.Step(api.DriveStep{Make: res.loc.name(), In: parent.ID})
}

// delete handles DELETE by moving the resource to the trash.
func (r *request) delete() error {
	var removed removal
	err := r.update(func(tx *folders.Tx, res resource) (err error) {
		if depth, _ := r.depth(); res.Folder && depth != infinity {
			return httpError(http.StatusBadRequest, "deleting a folder requires Depth: infinity")
		}
		if err := r.checkSeenBySync(tx, res); err != nil {
			return err
		}
		removed = removal{}
		if isKept, err := r.keepUnsaved(tx, res); err != nil || isKept {
			return err
		}
		removed, err = r.removalOf(tx, res)
		if err != nil {
			return err
		}
		if err := r.noteDeparture(tx, res, true /* isDeleted */); err != nil {
			return err
		}
		return r.trash(tx, res)
	})
	if err == nil {
		r.noteRemoval(removed)
	}
	return r.writeStatus(http.StatusNoContent, err)
}

func (r *request) trash(tx *folders.Tx, res resource) error {
	if _, err := res.parent(); err != nil { // the root cannot be deleted
		return err
	}
	if err := r.releaseLocks(tx, res, false /* isMove */); err != nil {
		return err
	}
	_, err := tx.Step(api.DriveStep{Delete: res.ID})
	return err
}

// A transfer is one COPY or MOVE.
type transfer struct {
	*request
	destLocation             location
	move, deep, mayOverwrite bool

	previousDest resource         // the destination before the request
	folderCopy   *api.CopyRequest // set if a folder must be copied in further transactions
	source       resource

	// For the transfer of a file.
	movedOff    removal // set by a move
	isUnwritten bool    // see movesUnwritten
	resultID    string  // the file at the destination afterwards
	keptCID     string  // its content, if that is not the source's
}

// copyOrMove handles COPY and MOVE. It tries a single transaction first, which is enough unless a folder's contents
// must be copied.
func (r *request) copyOrMove() error {
	t, err := r.newTransfer()
	if err != nil {
		return err
	}
	err = r.update(t.inOneTransaction)
	if errors.Is(err, errManyTransactions) {
		err = r.Folders.CopyReplacing(r.ctx, r.caller, t.source.ID, *t.folderCopy, t.commitFirstTransaction)
	}
	if err != nil {
		return err
	}

	t.noteVersions()
	if !t.previousDest.exists {
		r.w.Header().Set("Location", t.destLocation.href(false))
	}
	return r.writeStatus(statusFor(t.previousDest), nil)
}

// noteVersions is called after the commit. The device has as much of the destination as it had of the source.
func (t *transfer) noteVersions() {
	if t.source.Folder {
		return
	}
	known := t.given.ofFile(t.givenKeys(t.source))
	if t.keptCID != "" { // that version has a conflict copy if it needs one
		known = given{cid: t.keptCID}
	}
	t.noteRemoval(t.movedOff)
	t.noteSaved(t.previousDest, t.resultID, known)
}

// errManyTransactions aborts the first transaction of a folder's copy, so that nothing changes before all of the
// copy has been checked.
var errManyTransactions = errors.New("the transfer needs several transactions")

// inOneTransaction performs the whole transfer, or returns errManyTransactions if a folder's contents must be copied.
func (t *transfer) inOneTransaction(tx *folders.Tx, source resource) error {
	if err := t.runFirstTransaction(tx, source); err != nil {
		return err
	}
	if t.folderCopy != nil {
		return errManyTransactions
	}
	return nil
}

// commitFirstTransaction commits the first transaction of a checked copy, and returns the id of the entry that it replaces.
func (t *transfer) commitFirstTransaction() (replacedID string, err error) {
	checkedSourceID, checkedCopy := t.source.ID, *t.folderCopy
	err = t.update(func(tx *folders.Tx, source resource) error {
		if err := t.runFirstTransaction(tx, source); err != nil {
			return err
		}
		if t.source.ID != checkedSourceID || t.folderCopy == nil || *t.folderCopy != checkedCopy {
			return httpError(http.StatusConflict, "the source or the destination changed during the request")
		}
		return nil
	})
	if t.previousDest.exists {
		replacedID = t.previousDest.ID
	}
	return replacedID, err
}

func (r *request) destination() (location, error) {
	to, err := r.locate(r.Header.Get("Destination"))
	if err == nil && to.prefix == "" {
		err = httpError(http.StatusBadGateway, "the destination is outside this drive")
	}
	return to, err
}

func (r *request) newTransfer() (t *transfer, err error) {
	depth, parseErr := r.depth()
	overwrite := strings.ToUpper(cmp.Or(r.Header.Get("Overwrite"), "T"))
	t = &transfer{request: r, move: r.Method == "MOVE", deep: depth == infinity, mayOverwrite: overwrite == "T"}
	validDepth := parseErr == nil && depth != "1"
	validOverwrite := overwrite == "T" || overwrite == "F"
	if !validDepth || !validOverwrite {
		return nil, httpError(http.StatusBadRequest, "Depth must be 0 or infinity, and Overwrite must be T or F")
	}

	t.destLocation, err = r.destination()
	return t, err
}

// runFirstTransaction does the part of the transfer that fits in one transaction.
func (t *transfer) runFirstTransaction(tx *folders.Tx, source resource) error {
	dest, err := find(tx, t.destLocation)
	if err != nil {
		return err
	}
	if t.move && dest.Resource == source.Resource && dest.loc.name() != source.Name { // only the spelling changes
		dest.Item = folders.Item{}
		dest.exists = false
	}
	t.previousDest = dest
	t.source = source
	t.folderCopy = nil
	t.isUnwritten = t.movesUnwritten(tx, source)
	t.keptCID = ""

	folder, err := dest.parent()
	if err != nil {
		return err
	}
	if err := t.check(source, dest); err != nil {
		return err
	}
	if err := t.checkSeenBySync(tx, dest); err != nil {
		return err
	}
	if t.move {
		if err := t.leaveSource(tx, source); err != nil {
			return err
		}
	}
	keepsIdentity, err := t.keepsIdentity(tx, source)
	if err != nil {
		return err
	}

	// Make way at the destination.
	switch {
	case dest.exists && !dest.Folder && !source.Folder && !keepsIdentity:
		return t.replaceFile(tx, source, dest)
	case dest.exists:
		err = t.trash(tx, dest)
	default:
		err = t.checkLocks(tx, dest, parentLocks(tx, dest))
	}
	if err != nil {
		return err
	}
	if !keepsIdentity {
		if isResumed, err := t.resumeSave(tx, source, dest); err != nil || isResumed {
			return err
		}
	}
	return t.place(tx, source, folder)
}

// leaveSource prepares the source of a move.
func (t *transfer) leaveSource(tx *folders.Tx, source resource) (err error) {
	t.movedOff, err = t.removalOf(tx, source)
	if err != nil {
		return err
	}
	if t.setsAside(source) {
		if err := t.noteDeparture(tx, source, false /* isDeleted */); err != nil {
			return err
		}
	}
	return t.releaseLocks(tx, source, true /* isMove */)
}

// check rejects a transfer that is not allowed. A user may move a shared folder even without write access, because that
// only changes where it appears in their own drive.
func (t *transfer) check(source, dest resource) error {
	_, rootErr := source.parent()
	switch {
	case rootErr != nil:
		return rootErr
	case dest.Resource == source.Resource || dest.isInside(source.Resource) || source.isInside(dest.Resource):
		return httpError(http.StatusForbidden, "source and destination are the same, or one contains the other")
	case t.move && source.Folder && !t.deep:
		return httpError(http.StatusBadRequest, "moving a folder requires Depth: infinity")
	case t.move && !source.Movable && !source.Shared:
		return errReadOnly
	case dest.exists && !t.mayOverwrite:
		return httpError(http.StatusPreconditionFailed, "the destination exists, and Overwrite is F")
	}
	return t.checkSpelling(dest)
}

// replaceFile adds the source as a new version of the destination. Applications often save by renaming a temporary file
// over the original, and that must preserve the original's history.
func (t *transfer) replaceFile(tx *folders.Tx, source, dest resource) error {
	if err := t.checkLocks(tx, dest, locksFor(tx, dest)); err != nil {
		return err
	}
	replace := t.addVersion
	if t.isUnwritten {
		replace = t.awaitContent
	}
	if err := replace(tx, source, dest); err != nil {
		return err
	}
	return t.keepReplaced(tx, dest, source.Item)
}

// addVersion makes the source's content the destination's newest version, and removes a source that is moved.
func (t *transfer) addVersion(tx *folders.Tx, source, dest resource) error {
	if err := tx.CopyOver(source.Item, dest.Item); err != nil {
		return err
	}
	t.resultID = dest.ID
	if !t.move {
		return nil
	}
	if err := tx.NoteIfPlaceholder(dest.Item); err != nil {
		return err
	}
	return tx.MoveOver(source.Item, dest.Item)
}

// place moves or copies the source to the destination, which must be free.
func (t *transfer) place(tx *folders.Tx, source resource, folder folders.Item) (err error) {
	step := api.DriveStep{In: folder.ID, Name: t.destLocation.name()}
	switch {
	case t.move:
		step.Move = source.ID
	case !source.Folder:
		step.Copy = source.ID
	default: // a folder is copied: create it now, and fill it later
		if t.deep {
			t.folderCopy = &api.CopyRequest{In: step.In, Name: step.Name}
		}
		step.Make = step.Name
	}

	created, err := tx.Step(step)
	if err != nil {
		return err
	}
	if step.Make != "" {
		drivetree.CopyProperties(tx, source.Resource, created.Resource)
	}
	if source.Folder {
		return nil
	}
	t.resultID = created.ID
	if t.previousDest.exists { // it is in the trash
		return nil
	}
	return t.keepReplaced(tx, t.previousDest, created)
}
