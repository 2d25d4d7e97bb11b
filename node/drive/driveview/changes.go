package driveview

import (
	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/drivetree"
)

// MayName reports whether the feed, the history or a folder's activity may name the entry of a recorded change: only if the
// account can open that entry now. What the record says about access does not count, because that may have changed since.
//
// Something that was permanently deleted has no place any more, and is judged by the folder that it was in.
func (v View) MayName(recorded drivetree.Entry) bool {
	if v.IsClosed(recorded) || drivetree.IsHiddenInTrash(v.Tx, v.Account, recorded.ID) {
		return false
	}
	if recorded.Shared != "" {
		return v.WithRight(recorded).Right > NoRight
	}
	if current, err := drivetree.FindAny(v.Tx, recorded.ID); err == nil {
		isInScope, _ := v.InScope(current) // false after an error
		return isInScope && v.WithRight(current).Right > NoRight
	}
	if v.IsSharedFolder(recorded.ID) { // it has been shared since
		return !v.IsOutOfReach(recorded.ID)
	}
	if recorded.Folder || recorded.Drive == v.Account { // other entries may have been moved out of a folder
		return !v.IsOutOfReach(recorded.Parent)
	}
	_, err := v.ByID(recorded.OriginalParent()) // a folder that is gone too may have been restricted first
	return err == nil
}

// IsClosed reports whether a closure hides an entry, or the folder that it was in at the time of a change.
func (v View) IsClosed(recorded drivetree.Entry) bool {
	hides := func(r drivetree.Resource) bool { return drivetree.LimitOf(v.Tx, v.Account, r).Right == NoRight }
	parent := drivetree.Resource{Drive: recorded.Drive, ID: recorded.Parent}
	return closure.MayExist(v.Tx, closure.Entry) && (hides(recorded.Resource()) || hides(parent))
}

// IsSharedFolder reports whether an ID is that of a shared folder, whoever its members are.
func (v View) IsSharedFolder(id authz.FileID) bool {
	_, err := drivetree.LoadShared(v.Tx, authz.AccountID(id))
	return err == nil
}
