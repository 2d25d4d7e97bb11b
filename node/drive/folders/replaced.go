package folders

import (
	"cmp"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/filerecords"
)

// This file preserves the version that a save replaces. Each method uses the version that was the file's newest when its
// Item was looked up.

// SavedByCaller reports whether the caller's account saved the version, and whether it did so on a device with the name of
// the caller's.
func (tx *Tx) SavedByCaller(file Item) (byUser, byDevice bool, err error) {
	v, err := filerecords.VersionByNumber(tx, file.entry.ID, file.Version)
	if err != nil {
		return false, false, err
	}
	byUser = cmp.Or(v.By, file.entry.Drive) == tx.caller.Account
	return byUser, byUser && v.With == drivetx.ActorOf(tx, tx.caller, tx.Now).With, nil
}

// ExemptFromPruning keeps the version as it ages.
func (tx *Tx) ExemptFromPruning(file Item) error {
	return filerecords.ExemptFromPruning(tx.Tx, file.entry.ID, file.Version)
}

// CopyVersion stores the version as a new file, with a number after its name if that is taken. The source may be in the
// trash. A transaction may call it once, in addition to a Step that creates something.
func (tx *Tx) CopyVersion(file, folder Item, name string) error {
	name = drivetree.FreeName(tx, folder.Resource.Drive, folder.Resource.ID, name)
	_, err := tx.copyVersion(file, authz.FileID(folder.ID), name, tx.copyID)
	return err
}

// copyVersion makes a copy that the user has not asked for, so a file that a restore has closed gets a closed copy.
func (tx *Tx) copyVersion(file Item, folder authz.FileID, name string, id authz.FileID) (drivetree.Entry, error) {
	step := api.DriveStep{Copy: file.ID, Version: file.Version, In: string(folder), Name: name}
	copied, err := tx.step(step, []authz.FileID{id})
	if err != nil {
		return copied, err
	}
	if err := drivetree.OmitWhereWithheld(tx, file.Resource.ID, copied.ID); err != nil || !drivetree.IsClosedBelow(tx, file.Resource, folder) {
		return copied, err
	}
	return copied, drivetree.CopyClosures(tx, file.Resource, copied.ID)
}
