package changefeed

import (
	"errors"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
)

// This file converts the recorded changes for one reader. View.MayName decides which entries they name. Of any other entry, the
// feed says at most that its ID is gone.

func apiChange(c drivetree.Change) api.DriveChange {
	return api.DriveChange{DriveEntry: driveview.APIEntry(c.Entry), What: c.Kind.String(), By: string(c.By.Account), At: c.By.At}
}

// feedChange converts a change for a client that follows the feed.
func feedChange(v driveview.View, c drivetree.Change) (result api.DriveChange, visible bool, err error) {
	useParentDrive(v, &c)
	visible, err = applyScope(v, &c)
	if err != nil || !visible {
		return result, false, err
	}
	if !v.MayName(c.Entry) || !drivetree.IsMountedFor(v.Tx, c.Entry, v.Account) {
		result, visible = departure(v, c)
		return result, visible, nil
	}
	result = apiChange(c)
	if e, err := v.EntryWithPath(c.Entry); err == nil { // otherwise its folder is gone by now
		result.DriveEntry = e
	}
	return result, true, nil
}

// departure converts the change of an entry that the reader does not see now. If the reader may have had the entry until that
// change, the result is a deletion without a name. It says whether the entry is a shared folder, because a client would otherwise
// upload its unsent files into a new one.
func departure(v driveview.View, c drivetree.Change) (result api.DriveChange, visible bool) {
	from := c.MovedFrom
	if c.Kind == drivetree.Gone {
		from = c.Parent
	}
	switch {
	case v.IsClosed(c.Entry): // only a move into a closed folder looks like a deletion
		_, hasOwnClosure := closure.Load(v.Tx, closure.Entry, string(c.Resource().ID))
		from = c.MovedFrom
		visible = !hasOwnClosure && from != "" && !v.IsOutOfReach(from)
	case c.Shared != "":
		_, err := v.MountPoint(c.Shared) // the reader may have an entry of their own
		visible = err != nil && (!c.Restricted || c.OnlyAccess)
		if c.Drive != v.Account {
			from = c.Parent
			if v.IsOutOfReach(from) {
				from = ""
			}
		}
	default:
		isFromScope := v.Scope == "" || c.Kind == drivetree.Gone // see applyScope
		visible = isFromScope && from != "" && !v.IsOutOfReach(from)
	}

	id := c.Resource().ID
	isShared := c.Shared != "" || c.Folder && v.IsSharedFolder(id)
	result.DriveEntry = api.DriveEntry{ID: string(id), Parent: string(from), Folder: c.Folder, Shared: isShared}
	result.What = drivetree.Gone.String()
	result.At = c.By.At
	return result, visible
}

// useParentDrive corrects the drive of a nested folder's entry that was announced in the account's own feed.
func useParentDrive(v driveview.View, c *drivetree.Change) {
	if c.Shared == "" {
		return
	}
	if folder, isNested := drivetree.Nested(v.Tx, c.Shared); isNested && folder.Entry == c.ID {
		c.Drive = folder.Parent
	}
}

// historyChange converts a change for the history, which omits the entries that it may not name.
//
// Folders are shown even after their permanent deletion, because other entries may have been moved out of them. A view
// with a scope gets neither such folders nor any location outside the scope.
func historyChange(v driveview.View, c drivetree.Change) (result api.DriveChange, visible bool, err error) {
	if c.OnlyAccess && c.Drive == v.Account || !v.MayName(c.Entry) {
		return result, false, nil
	}
	if !c.Folder || v.Scope != "" {
		_, err = v.Find(c.ID)
	}
	if errors.Is(err, drivetree.ErrNotFound) {
		return result, false, nil
	}
	if err != nil && !errors.Is(err, drivetree.ErrHandover) { // one folder on its way must not fail the whole page
		return result, false, err
	}

	visible, err = applyScope(v, &c)
	if err != nil || !visible {
		return result, false, err
	}
	result = apiChange(c)
	if c.PreviousParent == "" || c.Kind == drivetree.Gone || c.OtherDrive != "" && drivetree.RightOf(v.Tx, v.Account, c.OtherDrive) == 0 {
		return result, true, nil
	}

	before := c.Entry
	before.Parent = c.PreviousParent
	inside, err := v.InScope(before)
	if inside {
		result.Was = api.DriveLocation{Parent: string(c.PreviousParent), Name: c.PreviousName}
	}
	return result, true, err
}

// applyScope reports whether a change is visible to a token that is restricted to a folder. It rewrites a move out of
// that folder as a deletion.
func applyScope(v driveview.View, c *drivetree.Change) (visible bool, err error) {
	if v.Scope == "" {
		return true, nil
	}
	visible, err = v.InScope(c.Entry)
	if visible || err != nil || c.MovedFrom == "" {
		// Changes to the scope folder itself are hidden.
		return visible && c.ID != v.Scope, err
	}

	before := c.Entry
	before.Parent = c.MovedFrom
	before.Name = c.MovedFromName
	visible, err = v.InScope(before)
	if visible {
		c.Entry, c.Kind = before, drivetree.Gone // do not reveal the new location
	}
	return visible, err
}
