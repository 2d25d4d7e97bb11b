package drivetree

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/replication"
)

// This file gives an orphan a place in the tree. Package treecheck decides when and where.

// RecoveredName is the name of the folder for the orphans that cannot return to their own.
const RecoveredName = "Recovered"

// ErrUnsuitable means that an orphan cannot return to a place.
var ErrUnsuitable = errkind.Errorf(errkind.Blocked, "no suitable folder")

var returnsKey = []byte("tR")

// Returns counts the orphans that have returned.
type Returns struct {
	Count uint64    `cbor:"1,keyasint"`
	Last  time.Time `cbor:"2,keyasint"`
	replication.Unknown
}

// LoadReturns returns the zero value if no orphan has ever returned.
func LoadReturns(tx authz.Reader) (r Returns, _ error) {
	data, ok := tx.Get(returnsKey)
	if !ok {
		return r, nil
	}
	if err := replication.Unmarshal(data, &r); err != nil {
		return r, fmt.Errorf("count of returned orphans: %w", err)
	}
	return r, nil
}

// An Orphan is an entry that is known to be one in the current transaction.
type Orphan struct {
	Entry
	IsOwnAncestor bool
	isInTrash     bool // the folder that it names
}

// LoadOrphan reads an entry that OrphanPage has returned in an earlier transaction. It returns ErrNotFound if that is no longer
// an orphan, and ErrMoving if another one above it must return first.
func LoadOrphan(tx authz.Reader, found Entry) (Orphan, error) {
	e, err := reloadOrphan(tx, found)
	if err != nil {
		return Orphan{}, err
	}
	if isNestedInItself(tx, e.Drive) { // nothing decides which members such folders inherit
		return Orphan{}, fmt.Errorf("shared folder %s is inside itself: %w", e.Drive, ErrUnsuitable)
	}

	o := Orphan{Entry: e}
	var seen []authz.FileID
	for id := entryOf(tx, e.Parent); id != ""; {
		switch {
		case id == e.ID:
			o.IsOwnAncestor = true
			return o, nil
		case id == Trash:
			o.isInTrash = true
			return o, nil
		case slices.Contains(seen, id):
			return o, ErrMoving
		}
		seen = append(seen, id)

		loc, err := loadLocation(tx, id)
		if errors.Is(err, ErrNotFound) {
			break
		}
		if err != nil {
			return o, err
		}
		id = entryOf(tx, authz.FileID(loc.Parent))
	}
	return o, nil
}

// IsStillOrphan reports whether an entry that OrphanPage has returned in an earlier transaction is one in tx.
func IsStillOrphan(tx authz.Reader, found Entry) (bool, error) {
	_, err := reloadOrphan(tx, found)
	if errors.Is(err, ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

func reloadOrphan(tx authz.Reader, found Entry) (Entry, error) {
	s := newOrphanSearch(tx)
	if folder, _ := Nested(tx, found.Shared); s.hasLostEntry(folder) {
		return folder.missingEntry(), nil
	}
	e, err := FindAny(tx, found.ID)
	if err != nil {
		return e, err
	}
	isCutOff, err := s.isCutOff(e.Drive, e.Parent)
	if err == nil && !isCutOff && !s.headsCycle(e.ID) {
		err = fmt.Errorf("orphan %s: %w", e.ID, ErrNotFound)
	}
	return e, err
}

func isNestedInItself(tx authz.Reader, drive authz.AccountID) bool {
	var seen []authz.AccountID
	for folder, ok := Nested(tx, drive); ok; folder, ok = Nested(tx, folder.Parent) {
		if slices.Contains(seen, folder.Drive) {
			return true
		}
		seen = append(seen, folder.Drive)
	}
	return false
}

// isMembersEntry reports whether e is a member's own entry for a shared folder, whose contents do not depend on it.
func isMembersEntry(tx authz.Reader, e Entry) bool {
	if e.Shared == "" {
		return false
	}
	folder, _ := Nested(tx, e.Shared)
	return folder.Entry != e.ID
}

// Contents yields the orphan and everything that is unreachable because of it. Unlike Subtree, it ends in a cycle. It needs a
// read-only transaction.
func (o Orphan) Contents(tx authz.Reader) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		var folders []Resource
		visit := func(e Entry, err error) bool {
			if e.Folder && !isMembersEntry(tx, e) {
				folders = append(folders, e.Resource())
			}
			return yield(e, err)
		}
		if !visit(o.Entry, nil) {
			return
		}
		for ; len(folders) > 0; folders = folders[1:] {
			for e, err := range List(tx, folders[0].Drive, folders[0].ID, "") {
				if e.ID != o.ID && !visit(e, err) {
					return
				}
			}
		}
	}
}

// NamedFolder returns the folder whose ID the orphan has as its parent. It returns ErrUnsuitable if that is gone, in the trash or
// about to be deleted, or if the orphan could not be moved there.
func (o Orphan) NamedFolder(tx authz.Reader) (Resource, error) {
	if o.IsOwnAncestor || o.isInTrash || isMembersEntry(tx, o.Entry) {
		return Resource{}, ErrUnsuitable
	}
	folder := Entry{ID: o.Parent, Drive: authz.AccountID(o.Parent), Folder: true}
	if !isShared(tx, folder.Drive) {
		var err error
		folder, err = FindAny(tx, o.Parent)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return Resource{}, err
		}
	}
	if !folder.Folder || folder.Shared != "" || isBeingErased(tx, folder.Drive) || isNestedInItself(tx, folder.Drive) {
		return Resource{}, ErrUnsuitable
	}
	if err := CheckNotInTransfer(tx, folder.ID); err != nil {
		return Resource{}, err
	}
	if err := checkFolder(tx, folder.Drive, folder.ID, o.ID); errors.Is(err, ErrNotFound) {
		return Resource{}, ErrMoving // it is in an orphan itself
	}

	err := o.checkDepthIn(tx, folder.Resource())
	if errors.Is(err, ErrDeep) {
		err = ErrUnsuitable
	}
	return folder.Resource(), err
}

func (o Orphan) checkDepthIn(tx authz.Reader, folder Resource) (err error) {
	if !o.Folder {
		return nil
	}
	depth := 0
	if folder.ID != SharedTop(folder.Drive) {
		depth, err = Depth(tx, folder.ID)
		if err != nil {
			return err
		}
	}
	// Nothing can be added below an orphan, because checkFolder fails there.
	_, err = ReadUnchecked(tx, func(tx authz.Reader) (any, error) { return nil, CheckNesting(tx, o.Drive, o.ID, depth+1) })
	return err
}

// RecoveredFolder returns the folder Recovered of a drive, and creates it with newID if there is none. It returns ErrUnsuitable if
// the drive does not exist.
func RecoveredFolder(tx authz.ReadWriter, drive authz.AccountID, newID authz.FileID, at time.Time) (Resource, error) {
	root := Top
	switch {
	case isShared(tx, drive):
		root = SharedTop(drive)
	case !isAccount(tx, drive):
		return Resource{}, ErrUnsuitable
	}

	for number := 1; ; number++ {
		name := filename.Numbered(RecoveredName, number)
		e, err := Child(tx, drive, root, name)
		if errors.Is(err, ErrNotFound) {
			return makeRecoveredFolder(tx, Resource{drive, root}, record{ID: string(newID), Name: name}, at)
		}
		if err != nil || e.Folder && e.Shared == "" { // a shared folder of that name has other readers
			return e.Resource(), err
		}
	}
}

func makeRecoveredFolder(tx authz.ReadWriter, root Resource, rec record, at time.Time) (Resource, error) {
	rec.Folder = true
	rec.Created, rec.Changed = at, at
	e, err := putEntry(tx, root.Drive, root.ID, rec, Actor{At: at}, prevState{})
	return e.Resource(), err
}

// Return moves the orphan's entry into a folder, under a free name. t describes the move. If its drives differ, the rest follows as
// after Transfer.Begin. It returns ErrUnsuitable if the shared folders inside cannot go there.
func (o Orphan) Return(tx authz.ReadWriter, t Transfer, folder authz.FileID) (Entry, error) {
	if err := o.checkTransfer(tx, t); err != nil {
		return Entry{}, err
	}
	if folder != o.Parent { // it leaves the folders whose closures cover it
		if err := CopyClosures(tx, o.Resource(), o.Resource().ID); err != nil {
			return Entry{}, err
		}
	}
	rec, err := o.detach(tx, t)
	if err != nil {
		return Entry{}, err
	}
	returns, err := LoadReturns(tx)
	if err != nil {
		return Entry{}, err
	}
	returns.Count++
	returns.Last = t.At
	tx.Put(returnsKey, encode(returns))

	rec.Deleted, rec.From = time.Time{}, ""
	rec.rename(FreeName(tx, t.To, folder, rec.Name))
	if err := renameFileShare(tx, o.ID, rec.Name); err != nil {
		return Entry{}, err
	}
	if t.From != t.To {
		moveLocks(tx, o.ID, t.From, t.To)
		if o.Folder && o.Shared == "" && t.keepsTrash(tx) {
			t.trashBacklog(t.From, t.To).Put(tx)
		}
	}
	return putEntry(tx, t.To, folder, rec, Actor{At: t.At}, prevState{}) // no client knows it, so it is new to the feed
}

// checkTransfer waits for a handover only while that moves entries of the destination. A merge of the source must not hold up the
// return, because it waits for the orphan.
func (o Orphan) checkTransfer(tx authz.Reader, t Transfer) error {
	_, isHandingOver := tx.Get(Handover{From: t.To}.key())
	isInside := func(r RunningTransfer) bool { return slices.Contains(foldersAround(tx, r.Top), t.Top) }
	if isHandingOver || IsReceivingEntries(tx, t.To) || slices.ContainsFunc(runningTransfers(tx), isInside) {
		return ErrMoving
	}
	if t.From == t.To {
		return nil
	}
	if len(SharedWithin(tx, o.Entry)) == 0 {
		return nil
	}
	err := t.check(tx, o.Entry)
	if errors.Is(err, ErrCycle) || errors.Is(err, ErrNesting) || errors.Is(err, ErrNotYoursToNest) {
		return ErrUnsuitable
	}
	return err
}

// detach deletes the orphan's entry, and returns its record.
func (o Orphan) detach(tx authz.ReadWriter, t Transfer) (record, error) {
	if o.Parent == "" { // a nested folder has lost it
		return recordOf(o.Entry), nil
	}
	loc, rec, err := loadEntry(tx, o.ID)
	if err != nil {
		return rec, err
	}
	tx.Delete(loc.key())

	// This change is for the search indexes. Nobody has deleted the entry, so it is not part of the drive's history.
	actor := Actor{At: t.At, changesAccess: true}
	if t.From != t.To {
		actor.otherDrive = t.To
	}
	appendChange(tx, o.Entry, Gone, actor, nil)
	return rec, nil
}
