package folders

import (
	"errors"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/replication"
)

// checkMoves refuses a transaction whose moves nest folders deeper than drivetree.MaxDepth. It runs after the last
// step, because a later step can move a folder that an earlier one filled.
func (tx *Tx) checkMoves() error {
	if !tx.movedFolder {
		return nil
	}
	for _, folder := range tx.placedFolders {
		if err := tx.folders.checkNesting(tx, folder); err != nil {
			return err
		}
	}
	return nil
}

// checkNesting returns drivetree.ErrDeep if a folder does not fit where a transaction has put it. A folder that is
// no deeper than before always fits. The folder's contents are read from the committed state, because an Update
// cannot scan that many keys. A concurrent move is detected. A folder that is created inside meanwhile can exceed the limit, and
// then accepts nothing until it is moved up.
func (f *Folders) checkNesting(tx authz.Reader, folder drivetree.Entry) error {
	depth, err := drivetree.Depth(tx, folder.ID)
	if err != nil {
		return err
	}

	return f.Cluster.Ledger.View(func(committed *replication.Tx) error {
		live, err := drivetree.IsLive(committed, folder.ID)
		if err != nil && !errors.Is(err, drivetree.ErrNotFound) {
			return err
		}
		if live {
			before, err := drivetree.Depth(committed, folder.ID)
			if err != nil || depth <= before {
				return err
			}
		}
		if before, err := drivetree.FindAny(committed, folder.ID); err == nil { // it may have been in another drive
			folder = before
		}
		drivetree.ConflictWithMoves(tx, folder.Drive)
		return drivetree.CheckNesting(committed, folder.Drive, folder.ID, depth)
	})
}

// fitRestored moves a folder that was restored from the trash to the top if its parent has become too deep for it.
func (tx *Tx) fitRestored(folder drivetree.Entry, actor drivetree.Actor) (drivetree.Entry, error) {
	top := drivetree.Top
	if folder.Drive != tx.caller.Account {
		top = drivetree.SharedTop(folder.Drive)
	}

	if folder.Parent == top {
		return folder, nil
	}
	if err := tx.folders.checkNesting(tx, folder); !errors.Is(err, drivetree.ErrDeep) {
		return folder, err
	}
	return filerecords.Move(tx.Tx, folder.Drive, folder.ID, top, drivetree.FreeName(tx, folder.Drive, top, folder.Name), actor)
}
