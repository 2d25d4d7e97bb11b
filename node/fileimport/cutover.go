package fileimport

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api/importtypes"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/replication"
)

// A change is an action on something that an earlier run has imported. It has everything that must be chosen before the transaction.
type change struct {
	importtypes.Item
	transferID authz.FileID
	event      adminlog.Event
	actor      drivetree.Actor
	result     *importtypes.Result

	// Set by apply.
	record    record
	entry     drivetree.Entry
	abandoned authz.AccountID // a shared folder that has lost its members
}

// applyChanges carries out all actions but the creation and the sharing of folders, and sets their results.
func (a Admin) applyChanges(ctx context.Context, items []importtypes.Item, results []importtypes.Result) {
	var changes []*change
	for i, item := range items {
		if item.Action == importtypes.Copy || item.Action == importtypes.CutOver && item.Folder {
			continue
		}
		c := &change{Item: item, transferID: filerecords.NewFileID(), actor: a.actor(), result: &results[i]}
		c.event = a.NewEvent(adminlog.FileMoved).WithDetail("cut-over of an import")
		if !item.DryRun {
			changes = append(changes, c)
		} else if err := a.Cluster.Ledger.View(c.apply); err != nil {
			results[i] = resultOf(err)
		}
	}

	errs := a.Cluster.Ledger.UpdateEach(ctx, len(changes), func(tx *replication.Tx, i int) error { return changes[i].apply(tx) })
	for i, c := range changes {
		if errs[i] == nil && c.abandoned != "" {
			errs[i] = a.Folders.Members.AdmitImported(ctx, c.abandoned)
		}
		if errs[i] != nil {
			*c.result = resultOf(errs[i])
		}
	}
}

func (c *change) apply(tx *replication.Tx) error {
	*c.result = importtypes.Result{Status: importtypes.Unchanged}
	c.record = record{}
	isKnown, err := records.Get(tx, recordKey(c.Key), &c.record)
	if err == nil && !isKnown && c.Action == importtypes.Remember {
		records.Put(tx, recordKey(c.Key), record{})
	}
	if err != nil || !isKnown || c.Action == importtypes.Remember {
		return err
	}
	c.entry, err = c.record.find(tx)
	if errors.Is(err, drivetree.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := c.checkNotMoving(tx); err != nil {
		return err
	}

	c.result.Name = c.entry.Name
	switch {
	case c.Action == importtypes.CutOver:
		return c.follow(tx)
	case c.Action == importtypes.Rename:
		return c.rename(tx)
	case c.Folder:
		return c.retireFolder(tx)
	}
	return c.retireFile(tx)
}

// checkNotMoving fails during a move between drives. A file that has yet to follow its folder would seem to have been moved out by
// a user, and would stay where it is.
func (c *change) checkNotMoving(tx authz.Reader) error {
	drives := []authz.AccountID{c.entry.Drive}
	if folder, err := findFolder(tx, c.record.Parent); err == nil {
		drives = append(drives, folder.Drive)
	}
	for _, drive := range drives {
		isMoving, err := drivetree.IsMovingEntries(tx, drive)
		if err != nil {
			return err
		}
		if isMoving {
			return drivetree.ErrMoving
		}
	}
	return nil
}

// follow moves a file to the folder in which it now belongs, with any edits.
func (c *change) follow(tx *replication.Tx) error {
	if !c.record.isInFirstDrive(tx, c.entry) {
		return nil // findTarget reports it
	}
	if result, err := misplacedResult(tx, c.Item, c.record, c.entry, c.actor.At); err != nil || result.Pending != importtypes.Moved {
		return err
	}
	isRenamed := c.record.isRenamed(c.entry)
	if err := c.move(tx); err != nil {
		return err
	}
	c.record.Parent = c.Parent
	if !isRenamed {
		c.record.NameSum = nameSum(c.result.Name)
	}
	records.Put(tx, recordKey(c.Key), c.record)
	c.result.Status = importtypes.Moved
	return nil
}

// misplacedResult says what a cut-over does with a file that belongs in another folder. New readers must get only what the
// source has, because the owner may have redacted the file before opening it to them.
func misplacedResult(
	tx authz.Reader, item importtypes.Item, r record, file drivetree.Entry, now time.Time,
) (result importtypes.Result, err error) {
	result = resultOf(errMisplaced)
	result.Name = file.Name
	if locks := drivetree.FileLocks(tx, file.Resource(), now); len(locks) > 0 { // no lock delays a change of access
		result.Detail += "; " + driveview.DisplayName(tx, locks[0].Account) + " has locked it"
	}
	isChanged := r.isChanged(item)
	if isChanged {
		result.Pending, err = r.retirement(tx, file, now)
		if err != nil || result.Pending != "" {
			result.Detail += "; it has also changed, so it arrives as a new file, and the following applies to the old one"
			return result, err
		}
	}
	if (isChanged || file.Version != r.Version) && !item.Widen {
		gains, err := addsReaders(tx, file.Drive, item.Parent)
		if err != nil || gains {
			result.Detail += "; it stays, because it was changed in Valise and more people can open that folder; check who can open it"
			return result, err
		}
	}
	result.Pending = importtypes.Moved
	return result, nil
}

// addsReaders reports whether someone can open an imported folder, but not a drive. A folder that does not exist yet adds none.
func addsReaders(tx authz.Reader, drive authz.AccountID, folder importtypes.Key) (bool, error) {
	to, err := findFolder(tx, folder)
	if errors.Is(err, errNoFolder) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	readers := []drivetree.Grantee{{Account: to.Drive}}
	if _, err := drivetree.LoadShared(tx, to.Drive); !errors.Is(err, drivetree.ErrNotFound) {
		readers, err = drivetree.AllGrantees(tx, to.Drive)
		if err != nil {
			return false, err
		}
	}
	return slices.ContainsFunc(readers, func(g drivetree.Grantee) bool {
		g.Right = drivetree.Read
		return !hasRight(tx, g, drive)
	}), nil
}

// move moves the file into the item's parent.
func (c *change) move(tx *replication.Tx) error {
	to, err := findFolder(tx, c.Parent)
	if err != nil {
		return err
	}
	actor := c.actor
	actor.Account = c.entry.Drive // as its owner, so that no copy stays in the trash
	c.record.Drive = to.Drive
	c.result.Name = drivetree.FreeName(tx, to.Drive, to.ID, c.entry.Name)
	adminlog.Record(tx, c.event.Of(c.entry.Drive, c.entry.ID))
	if to.Drive == c.entry.Drive {
		_, err := filerecords.Move(tx, to.Drive, c.entry.ID, to.ID, c.result.Name, actor)
		return err
	}
	if err := drivetree.EndSharesOfOthers(tx, c.entry.ID, to.Drive); err != nil {
		return err
	}
	// The leader completes the transfer of a file with very many versions.
	folder := drivetree.Resource{Drive: to.Drive, ID: to.ID}
	_, _, err = filerecords.BeginTransfer(tx, c.transferID, c.entry, folder, c.result.Name, math.MaxInt, actor)
	return err
}

// retireFile withholds or deletes a file that has left the source. Without its record, it is copied again if it returns.
func (c *change) retireFile(tx *replication.Tx) error {
	c.result.Status = importtypes.Gone
	outcome, err := c.record.retirement(tx, c.entry, c.actor.At)
	if err != nil {
		return err
	}
	if outcome == "" {
		c.result.Detail = "stays, because it was edited, moved, renamed or locked in Valise; check who can open it"
		return nil
	}
	if c.DryRun {
		c.result.Pending = outcome
		return nil
	}

	c.result.Status = outcome
	tx.Delete(recordKey(c.Key))
	if outcome == importtypes.Withheld {
		return c.move(tx)
	}
	return c.trash(tx, c.entry)
}

func (c *change) trash(tx *replication.Tx, e drivetree.Entry) error {
	event, actor := c.event, c.actor
	event.Action = adminlog.FileTrashed
	actor.Account = e.Drive
	adminlog.Record(tx, event.Of(e.Drive, e.ID))
	_, err := filerecords.Trash(tx, e.Drive, e.ID, actor)
	return err
}

// retireFolder deletes an empty folder that the import no longer uses. One at the top level loses its members.
func (c *change) retireFolder(tx *replication.Tx) error {
	if c.record.Home != "" {
		return nil
	}
	c.result.Status = importtypes.Gone
	if c.DryRun {
		c.result.Pending = importtypes.Trashed
		return nil
	}
	for _, err := range drivetree.List(tx, c.entry.Drive, c.entry.ID, "") {
		c.result.Detail = "stays, because it is not empty; check who can open it"
		return err
	}

	c.result.Status = importtypes.Trashed
	tx.Delete(recordKey(c.Key))
	e, err := entryInParent(tx, c.entry)
	if err == nil {
		return c.trash(tx, e)
	}
	if !errors.Is(err, errTopLevel) {
		return err
	}
	grantees, err := drivetree.ReadAll(tx, func(tx authz.Reader) ([]drivetree.Grantee, error) {
		return drivetree.Grantees(tx, c.entry.Drive)
	})
	if err != nil {
		return err
	}
	for i := range grantees {
		grantees[i].Right = 0
	}
	c.abandoned = c.entry.Drive
	event := c.event.Of("", c.entry.ID)
	event.Action = adminlog.FolderShared
	return auditlog.RecordMembers(tx, event, func(tx authz.ReadWriter) error {
		return lowerMembers(tx, c.abandoned, grantees, c.actor)
	})
}

// rename removes the number from a name that a predecessor had taken, also in the drives of a shared folder's members.
func (c *change) rename(tx *replication.Tx) error {
	if e, err := entryInParent(tx, c.entry); err == nil && c.canRename(tx, e) {
		if _, err := filerecords.Move(tx, e.Drive, e.ID, "", c.Name, c.actor); err != nil {
			return err
		}
		c.result.Name = c.Name
		c.record.NameSum = nameSum(c.Name)
		records.Put(tx, recordKey(c.Key), c.record)
	}
	if c.Sharing == nil {
		return nil
	}

	// Each entry is read again when it is renamed. A member who is added meanwhile keeps the numbered name.
	mounts, err := drivetree.ReadUnchecked(tx, func(tx authz.Reader) (mounts []drivetree.Entry, _ error) {
		for member, err := range drivetree.Members(tx, c.entry.Drive) {
			if err != nil {
				return nil, err
			}
			if e, err := drivetree.Find(tx, member.Account, member.Entry); err == nil && c.canRename(tx, e) {
				mounts = append(mounts, e)
			}
		}
		return mounts, nil
	})
	for _, e := range mounts {
		_, moveErr := drivetree.Move(tx, e.Drive, e.ID, "", c.Name, c.actor)
		err = cmp.Or(err, moveErr)
	}
	return err
}

func (c *change) canRename(tx authz.Reader, e drivetree.Entry) bool {
	const maxNumber = 9
	for n := 2; n <= maxNumber; n++ {
		if e.Name == filename.Numbered(c.Name, n) {
			return drivetree.FreeName(tx, e.Drive, e.Parent, c.Name) == c.Name
		}
	}
	return false
}
