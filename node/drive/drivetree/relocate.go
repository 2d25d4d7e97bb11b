package drivetree

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/replication"
)

// This file lets a handover or a merge put entries (files and folders) at given locations, without the checks that
// apply to a user's move.

// A Location is the folder that holds an entry.
type Location struct {
	Drive  authz.AccountID
	Parent authz.FileID
	// For an entry directly in the trash: the folder that it was deleted from, and when.
	DeletedFrom authz.FileID
	Deleted     time.Time
}

// Location returns where the entry is.
func (e Entry) Location() Location {
	return Location{Drive: e.Drive, Parent: e.Parent, DeletedFrom: e.DeletedFrom, Deleted: e.Deleted}
}

// EntryPrefix returns the key prefix of all drives' entries.
func EntryPrefix() []byte { return slices.Clone(entryKeys) }

// DecodeEntry reads a record under EntryPrefix.
func DecodeEntry(key, value []byte) (Entry, error) {
	drive, rest, _ := bytes.Cut(bytes.TrimPrefix(key, entryKeys), []byte{0})
	parent, _, _ := bytes.Cut(rest, []byte{0})
	var r record
	if err := replication.Unmarshal(value, &r); err != nil {
		return Entry{}, fmt.Errorf("decode entry %q: %w", key, err)
	}
	return r.entry(authz.AccountID(drive), authz.FileID(parent)), nil
}

// Relocate moves one entry to a location in any drive, under the first free name there. It
// does not check the destination: the caller must not create a cycle, and must also relocate the contents of a
// folder that changes drives.
func Relocate(tx authz.ReadWriter, id authz.FileID, to Location, actor Actor) (Entry, error) {
	loc, rec, err := loadEntry(tx, id)
	if err != nil {
		return Entry{}, err
	}
	old := rec.entry(authz.AccountID(loc.Drive), authz.FileID(loc.Parent))
	tx.Delete(loc.key())

	moveLocks(tx, id, old.Drive, to.Drive)

	changesParent := old.Parent != to.Parent
	changesDrive := old.Drive != to.Drive
	leavesLiveTree := old.Parent != Trash && (changesDrive || to.Parent == Trash)
	if changesParent && leavesLiveTree { // the old drive's change feed shows this as a deletion
		appendChange(tx, old, Gone, actor, nil)
	}
	before := prevState{Parent: loc.Parent, Name: rec.Name, Version: rec.Version}
	if changesDrive {
		before = prevState{}
	}
	if folder, _ := Nested(tx, old.Shared); changesDrive && folder.Entry == id {
		Nest(tx, folder, to.Drive, id)
	}
	return writeAt(tx, rec, to, actor, before), nil
}

// writeAt stores an entry at a location and, unless that is the trash, records the change.
func writeAt(tx authz.ReadWriter, rec record, to Location, actor Actor, before prevState) Entry {
	rec.Deleted = to.Deleted
	rec.From = string(to.DeletedFrom)
	if to.Parent == Trash {
		return writeEntry(tx, to.Drive, Trash, trashName(to.Deleted, authz.FileID(rec.ID)), rec)
	}
	rec.Name = FreeName(tx, to.Drive, to.Parent, rec.Name)
	e := writeEntry(tx, to.Drive, to.Parent, filename.Fold(rec.Name), rec)
	appendChange(tx, e, Changed, actor, &before)
	return e
}

// AllDeleted returns the entries that are directly in the trash of any drive. It reads every entry.
func AllDeleted(tx authz.Reader) (deleted []Entry) {
	for key, value := range tx.Scan(EntryPrefix(), replication.PrefixEnd(EntryPrefix())) {
		if e, err := DecodeEntry(key, value); err == nil && e.Parent == Trash {
			deleted = append(deleted, e)
		}
	}
	return deleted
}
