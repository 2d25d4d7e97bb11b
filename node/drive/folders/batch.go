package folders

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/changefeed"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// A batch update is a list of steps that succeed or fail together. Each step has one of these operations:
//   - Make is a path of folders to create. With New, it is an error if they all exist.
//   - Move, Copy, Delete, Undelete and Touch hold the ID of an entry, that is, of a file or folder.
//
// In is the destination folder. Steps find their entries through a view, which is the caller's drive together with the
// shared folders in it. Each shared folder is a drive of its own.

// Arrange applies all steps of a batch update in one transaction.
func (f *Folders) Arrange(
	ctx context.Context, caller authtypes.Caller, steps []api.DriveStep,
) (api.BatchResult, error) {
	return f.arrangeAnd(ctx, caller, steps, func(*Tx) error { return nil })
}

// arrangeAnd is Arrange, and calls finish in the same transaction.
func (f *Folders) arrangeAnd(
	ctx context.Context, caller authtypes.Caller, steps []api.DriveStep, finish func(*Tx) error,
) (result api.BatchResult, err error) {
	ids := make([][]authz.FileID, len(steps)) // generated in advance, because the transaction may run twice
	for i, s := range steps {
		ids[i] = newStepIDs(s)
	}

	var deleted []drivetree.Entry
	err = f.Update(ctx, caller, func(tx *Tx) error {
		result = api.BatchResult{Entries: []api.DriveEntry{}}
		if err := f.checkUnchanged(tx.Tx, tx.view, steps); err != nil {
			return err
		}
		for i, s := range steps {
			e, err := tx.step(s, ids[i])
			if err != nil {
				return stepError(i, len(steps), err)
			}
			entry, err := tx.view.EntryWithPath(e)
			if err != nil {
				return err
			}
			result.Entries = append(result.Entries, entry)
		}
		deleted = tx.deleted
		return finish(tx)
	})

	for i, s := range steps {
		if err == nil && s.Copy != "" {
			f.auditCopy(caller, s.Copy, result.Entries[i].ID)
		}
	}
	if err == nil && len(deleted) > 0 {
		err = f.Cluster.Ledger.View(func(tx *replication.Tx) error {
			return f.reportDeletionImpact(tx, caller, &result, deleted, f.Cluster.Now())
		})
	}
	return result, err
}

// newStepIDs returns an ID for each entry or transfer that a step may create.
func newStepIDs(s api.DriveStep) []authz.FileID {
	separators := min(strings.Count(s.Make, "/"), drivetree.MaxDepth+1)
	return drivetx.NewIDs(separators + 2)
}

// step applies one step, and records which entries it deleted and which folders it created or moved.
func (tx *Tx) step(s api.DriveStep, ids []authz.FileID) (drivetree.Entry, error) {
	if s.Successor != "" {
		return tx.deleteWithSuccessor(s, ids)
	}
	actor := drivetx.ActorOf(tx, tx.caller, tx.Now)
	var renamed drivetree.Entry
	if s.Move != "" && s.Name != "" {
		renamed, _ = drivetree.FindAny(tx, authz.FileID(s.Move)) // the step reports any error
	}
	e, err := tx.applyStep(s, ids, actor)
	if err != nil {
		return e, err
	}
	if s.Copy != "" {
		tx.quotaDrives = append(tx.quotaDrives, e.Drive)
		if err := tx.markCopy(authz.FileID(s.Copy), e.ID, actor); err != nil {
			return e, err
		}
	}
	if renamed.ID == e.ID { // an editor may be giving its temporary file the original's name
		if err := markIfDerived(tx.Tx, &e, renamed.Name); err != nil {
			return e, err
		}
	}
	if e.Folder && s.Undelete != "" {
		e, err = tx.fitRestored(e, actor)
		if err != nil {
			return e, err
		}
	}

	switch {
	case s.Delete != "":
		tx.deleted = append(tx.deleted, e)
	case e.Folder:
		tx.placedFolders = append(tx.placedFolders, e)
		tx.movedFolder = tx.movedFolder || s.Move != ""
	}
	return e, err
}

// applyStep validates a step, checks the caller's rights and performs it. ids are unused IDs for the entries that it
// creates.
func (tx *Tx) applyStep(s api.DriveStep, ids []authz.FileID, actor drivetree.Actor) (drivetree.Entry, error) {
	v := tx.view
	operationCount := 0
	for _, operand := range []string{s.Make, s.Move, s.Copy, s.Delete, s.Undelete, s.Touch} {
		if operand != "" {
			operationCount++
		}
	}
	if operationCount != 1 {
		return drivetree.Entry{}, errStep
	}
	if s.Make != "" {
		return makeFolders(tx.Tx, v, s, ids, actor)
	}

	id := authz.FileID(cmp.Or(s.Move, s.Copy, s.Delete, s.Undelete, s.Touch)) // exactly one is set
	// A new attachment may not have a tree entry yet, so create it first.
	if err := filerecords.EnsureTreeEntry(tx, id, actor.At); err != nil {
		return drivetree.Entry{}, err
	}
	target, err := v.Find(id)
	if err != nil {
		return drivetree.Entry{}, err
	}
	if err := tx.checkStep(s, target); err != nil {
		return drivetree.Entry{}, err
	}

	if s.Delete != "" || s.Move != "" && s.In != "" && s.In != string(target.Parent) {
		if err := checkNestedWithin(tx.Tx, v.Account, target.Entry, drivetree.Write); err != nil {
			return drivetree.Entry{}, err
		}
	}

	switch {
	case s.Delete != "":
		if err := checkNoClosedWithin(tx.Tx, target.Entry); err != nil {
			return drivetree.Entry{}, err
		}
		return filerecords.Trash(tx, target.Drive, target.ID, actor)
	case s.Undelete != "":
		return filerecords.Untrash(tx, target.Drive, target.ID, actor)
	case s.Touch != "":
		return touch(tx.Tx, target, s.Modified, actor)
	}

	destDrive, folder, err := stepDestination(v, s, target)
	if err != nil {
		return drivetree.Entry{}, err
	}
	if s.Copy != "" {
		tx.noteCopy(target.ID, cmp.Or(s.Version, target.Version))
		return copyFile(tx.Tx, target, s, destDrive, folder, ids[0], actor)
	}
	if err := tx.view.RequireMovable(target.Entry, destDrive, tx.Now); err != nil {
		return drivetree.Entry{}, err
	}
	if destDrive == target.Drive {
		return filerecords.Move(tx, destDrive, target.ID, folder, s.Name, actor)
	}
	return tx.transfer(target.Entry, drivetree.Resource{Drive: destDrive, ID: folder}, s.Name, ids[0])
}

// checkStep checks that target has the version that the step expects (s.If), and that the caller may change it now.
func (tx *Tx) checkStep(s api.DriveStep, target driveview.Entry) error {
	switch err := checkVersionAndRight(tx.view, s, target); {
	case err != nil || s.Copy != "":
		return err
	case s.Delete != "":
		return tx.view.RequireDeletable(target.Entry, tx.Now)
	}
	return tx.view.RequireUnlocked(target.Entry, tx.Now)
}

func checkVersionAndRight(v view, s api.DriveStep, target driveview.Entry) error {
	if s.If != "" && !target.Folder && driveview.APIEntry(target.Entry).CID != s.If {
		return driveview.ChangedError(target.Entry)
	}
	if s.Copy != "" {
		return target.Require(drivetree.Read) // a copy does not change its source
	}
	if v.Scope != "" && (target.ID == v.Scope || authz.FileID(target.Shared) == v.Scope) {
		return driveview.ErrReadOnly // a token cannot move or delete the folder that it is restricted to
	}
	if s.Touch != "" {
		return v.RequireEditor(target)
	}
	if target.Shared != "" && target.Drive == v.Account {
		return nil // every member may move their own entry for a shared folder
	}
	if s.Move == "" || s.In == "" { // these steps leave the content under its closure
		target.Withheld = false
	}
	if target.Shared != "" { // this also changes the folder above
		target.Right = min(target.Right, drivetree.RightOf(v.Tx, v.Account, target.Drive))
	}
	return target.Require(drivetree.Write)
}

// stepDestination returns the drive and the folder that a move or copy step writes to. The folder is empty for a move
// that only renames target.
func stepDestination(v view, s api.DriveStep, target driveview.Entry) (authz.AccountID, authz.FileID, error) {
	destID := authz.FileID(s.In)
	if s.Copy != "" && destID == "" {
		destID = target.OriginalParent()
	}
	if destID == "" {
		return target.Drive, "", nil
	}

	dest, err := v.Find(destID)
	if err != nil {
		return "", "", err
	}
	if err := dest.Require(drivetree.Write); err != nil {
		return "", "", err
	}
	destDrive, folder := dest.ChildLocation()
	return destDrive, folder, nil
}

// touch sets the modification time of a file's newest version. It creates no version.
func touch(tx *replication.Tx, file driveview.Entry, modified time.Time, actor drivetree.Actor) (drivetree.Entry, error) {
	if file.Folder {
		return drivetree.Entry{}, errkind.Invalidf("touch %q: only a file has a modification time", file.Name)
	}
	// The time must be representable in Unix nanoseconds.
	if !modified.Equal(time.Unix(0, modified.UnixNano())) {
		return drivetree.Entry{}, errkind.Invalidf("touch %q: modified must be a time in the years 1678 to 2261", file.Name)
	}
	attributes := driveview.AttributesOf(api.Attributes{Modified: modified, Executable: file.Executable})
	if err := filerecords.SetAttributes(tx, file.ID, attributes, actor); err != nil {
		return drivetree.Entry{}, err
	}
	return drivetree.Find(tx, file.Drive, file.ID)
}

// makeFolders follows the existing part of a path, including into shared folders, and creates the rest.
func makeFolders(
	tx *replication.Tx, v view, s api.DriveStep, ids []authz.FileID, actor drivetree.Actor,
) (drivetree.Entry, error) {
	parent, err := v.Find(driveview.FolderID(s.In))
	if err != nil {
		return drivetree.Entry{}, err
	}
	if parent.ID == driveview.SharedWithMeID {
		return drivetree.Entry{}, driveview.ErrReadOnly
	}
	live, err := drivetree.IsLive(tx, parent.ID)
	if err != nil {
		return drivetree.Entry{}, err
	}
	if !live {
		return drivetree.Entry{}, fmt.Errorf("that folder is in the trash: %w", drivetree.ErrNotFound)
	}

	names := strings.FieldsFunc(s.Make, func(r rune) bool { return r == '/' })
	for ; len(names) > 0; names = names[1:] {
		next, err := v.Child(parent, names[0])
		// A sync client does not know "Shared with me", and must be able to create a folder of that name.
		if err != nil || !next.Folder || next.ID == driveview.SharedWithMeID && s.New {
			break
		}
		parent = next
	}

	if s.New && len(names) == 0 {
		return drivetree.Entry{}, fmt.Errorf("%q: %w", parent.Name, drivetree.ErrNameTaken)
	}
	if err := parent.Require(drivetree.Write); err != nil || len(names) == 0 {
		return parent.Entry, err
	}
	drive, folder := parent.ChildLocation()
	return drivetree.MakeFolders(tx, drive, folder, strings.Join(names, "/"), ids, actor)
}

// copyFile copies a file within a drive or to another one.
func copyFile(
	tx *replication.Tx,
	target driveview.Entry,
	s api.DriveStep,
	destDrive authz.AccountID,
	folder, id authz.FileID,
	actor drivetree.Actor,
) (drivetree.Entry, error) {
	if target.Folder {
		err := fmt.Errorf("%q: %w: a batch step cannot copy a folder", target.Name, api.ErrInvalidLocation)
		return drivetree.Entry{}, errhint.Add(err, "use POST /api/v1/drive/{id}/copy")
	}
	if _, err := filerecords.VisibleVersion(tx, actor.Account, target.ID, cmp.Or(s.Version, target.Version)); err != nil {
		return drivetree.Entry{}, err
	}
	if err := blobs.EnforceQuota(tx, destDrive); err != nil {
		return drivetree.Entry{}, err
	}

	created, err := filerecords.Copy(tx, target.ID, s.Version, destDrive, id, folder, cmp.Or(s.Name, target.Name), actor)
	drivetree.CopyProperties(tx, target.Resource(), created.Resource())
	return created, err
}

// maxCheckedChanges limits the changes that checkUnchanged reads, because an update can scan at most 1,000 keys.
const maxCheckedChanges = 500

// checkUnchanged fails if a step deletes a folder that may have changed since s.Since, a cursor of the change feed.
func (f *Folders) checkUnchanged(tx *replication.Tx, v view, steps []api.DriveStep) error {
	budget := maxCheckedChanges
	for _, s := range steps {
		if s.Since == "" {
			continue
		}
		since, err := changefeed.ParseCursor(s.Since)
		if err != nil {
			return err
		}
		target, err := v.Find(authz.FileID(s.Delete))
		if err != nil {
			return err
		}

		if target.Parent == driveview.SharedWithMeID {
			return driveview.ErrNotOwner
		}

		// The changes inside a nested folder are in another feed.
		if len(nestedWithin(tx, target.Entry)) > 0 {
			return errContainsShared
		}

		changes, _, err := drivetree.Changes(tx, target.Drive, since.Position(), 0, budget)
		changesFolder := func(c drivetree.Change) bool {
			// A view that is restricted to the folder tells whether the changed entry is inside it.
			inside, err := driveview.View{Tx: tx, Account: v.Account, Scope: target.ID}.InScope(c.Entry)
			return c.Kind == drivetree.Changed && (inside || err != nil)
		}
		budget -= len(changes)
		unverifiable := err != nil || budget == 0 || !f.Feed.IsValid(tx, since)
		if unverifiable || slices.ContainsFunc(changes, changesFolder) {
			return errhint.As(fmt.Errorf("%q may have changed since that cursor", target.Name), api.ErrChanged)
		}
	}
	return nil
}
