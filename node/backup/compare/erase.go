package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/paging"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/accounts"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditlog"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/replication/replicas"
)

// This file repeats permanent deletions. Each needs a record of the deletion: what is merely absent from the later state is closed.

func (c *comparison) erase(ctx context.Context) error {
	if err := applyEach(ctx, c, slices.Collect(c.later.Changed(adminlog.ErasedPersonPrefix)), c.erasePerson); err != nil {
		return err
	}
	if err := blobs.FinishDeletions(ctx, c.ledger); err != nil { // those of an interrupted comparison
		return err
	}
	for _, id := range filerecords.FilesOfKeys(c.later.Changed) {
		if err := c.eraseFile(ctx, id); err != nil {
			return fmt.Errorf("delete file %s: %w", id, err)
		}
	}
	if c.Deletions == RepeatDeletions {
		if err := errors.Join(c.eraseFolders(ctx), c.copyTombstones(ctx)); err != nil {
			return err
		}
	}
	return c.eraseDrives(ctx)
}

func (c *comparison) erasePerson(tx *replication.Tx, key []byte) error {
	id := key[len(adminlog.ErasedPersonPrefix):]
	var erased auditlog.ErasedRecord
	var person auditlog.PersonRecord
	wasErased, laterErr := records.Get(c.later, key, &erased)
	exists, err := records.Get(tx, auditlog.PersonKey(id), &person)
	if wasErased && exists {
		auditlog.ErasePerson(tx, id, person.Address, erased.At)
	}
	return errors.Join(laterErr, err)
}

// emptied is recorded with the deletion of a file of which the ledger had only deleted versions. It does not cover any other version.
const emptied = "revocation journal, with its last version"

// A fate describes what has become of a file's versions in the later state.
type fate struct {
	file     filerecords.File
	deletion filerecords.Deletion // of the whole file
	// The versions, oldest first: those that were permanently deleted, and all others.
	deleted, kept []filerecords.Version
	pruned        []filerecords.Version // those of kept that the retention rules have removed, unless they have the newest content
	isConfirmed   bool                  // the file has the content of every version in the later state
}

// fateOf returns filerecords.ErrNoFile if tx lacks the file.
func (c *comparison) fateOf(tx authz.Reader, id authz.FileID) (f fate, err error) {
	f.file, _, err = filerecords.NewestIncludingTrash(tx, id)
	if err != nil {
		return f, err
	}
	latest, _, err := filerecords.NewestIncludingTrash(c.later, id)
	if deletion, _ := filerecords.LoadDeletion(c.later, id); deletion.By != emptied {
		f.deletion = deletion
	}
	if err := ignore(err, filerecords.ErrNoFile); err != nil {
		return f, err
	}

	f.isConfirmed = true
	for v, err := range filerecords.Versions(tx, id) {
		if err != nil {
			return f, err
		}
		if c.isNewWork(id, v) {
			f.kept = append(f.kept, v)
			continue
		}
		// A journal of an earlier release has only the tombstone.
		if f.deletion.File != "" || filerecords.VersionDeleted(c.later, id, v) && !filerecords.VersionDeleted(tx, id, v) {
			f.deleted = append(f.deleted, v)
			continue
		}
		f.kept = append(f.kept, v)
		if !c.confirms(id, v) {
			f.isConfirmed = false
			_, err := filerecords.VersionByNumber(c.later, id, v.Number)
			if err != nil && v.Number < latest.Newest && !c.later.IsOtherBranch {
				f.pruned = append(f.pruned, v)
			}
		}
	}
	// An interrupted dropVersions may have copied a version. Its original must stay, because the copy passes for new work.
	f.pruned = slices.DeleteFunc(f.pruned, func(v filerecords.Version) bool { return v.Root.Equals(f.kept[len(f.kept)-1].Root) })
	return f, nil
}

// confirms reports whether the later state has the content of a version, and not only in an earlier draft. The index of contents
// does not suffice, because the later state includes new work, such as the copy that an interrupted dropVersions has made.
func (c *comparison) confirms(id authz.FileID, v filerecords.Version) bool {
	if !filerecords.HasContent(c.later, id, v.Root) {
		return false
	}
	if same, err := filerecords.VersionByNumber(c.later, id, v.Number); err == nil && same.Root.Equals(v.Root) {
		return true
	}
	for other, err := range filerecords.Versions(c.later, id) {
		if err != nil || !other.Root.Equals(v.Root) || other.Number < v.Number && isDraft(c.later, id, other) {
			continue
		}
		isFromJournal := len(slices.Collect(c.later.Changed(filerecords.VersionKey(id, other.Number)))) > 0
		if isFromJournal || !c.isNewWork(id, other) {
			return true
		}
	}
	return false
}

// isNewWork reports whether a version was saved after the restore or the rollback, so that the later state cannot know it.
func (c *comparison) isNewWork(id authz.FileID, v filerecords.Version) bool {
	wasWritten := c.before.ChangeIndex(filerecords.VersionKey(id, v.Number)) > c.restored.Index
	return wasWritten && !v.Created.Before(c.restored.Backup.Truncate(time.Second))
}

// livesOn reports whether a deleted file's content is in a file of the later state that the ledger lacks. A move to
// another drive is a copy and a deletion, so repeating the deletion would lose it.
func (c *comparison) livesOn(f fate) bool {
	for _, v := range f.deleted {
		for use, err := range filerecords.Uses(c.later, v.Root) {
			if err != nil || use.File.ID != f.file.ID && !filerecords.HasContent(c.before, use.File.ID, v.Root) {
				return true
			}
		}
	}
	return false
}

func (c *comparison) eraseFile(ctx context.Context, id authz.FileID) error {
	f, err := c.fateOf(c.before, id)
	if err != nil {
		return ignore(err, filerecords.ErrNoFile)
	}
	if closed, _ := closure.Load(c.before, closure.Entry, string(id)); c.onlyDeletes() && closed.Reason != closure.Deleted {
		return nil
	}

	isWholeFile := len(f.kept) == 0
	switch {
	case isWholeFile && !c.isAfterAttack() && c.livesOn(f):
		return nil
	case c.Deletions != RepeatDeletions && isWholeFile:
		c.noteUndeleted(f.file.Account, fmt.Sprintf("file %q (%s)", f.file.Name, id))
		return nil
	case c.Deletions != RepeatDeletions && len(f.deleted) > 0:
		c.noteUndeleted(f.file.Account, fmt.Sprintf("versions of %q (%s)", f.file.Name, id))
		return nil
	case c.Deletions != RepeatDeletions:
		return nil
	case isWholeFile:
		c.result.Deleted++
		return c.deleteFile(ctx, f)
	}
	if last := f.kept[len(f.kept)-1]; last.Number != f.file.Newest && isDraft(c.before, id, last) {
		f.deleted = f.deleted[:len(f.deleted)-1] // nothing can take the place of the newest version, so the file stays closed
	}
	c.result.Versions += len(f.deleted)
	return c.dropVersions(ctx, f)
}

// isDraft reports whether a version is hidden from some of its file's readers.
func isDraft(tx authz.Reader, id authz.FileID, v filerecords.Version) bool {
	grantees, err := drivetree.FileGrantees(tx, id)
	wasAddedLater := func(g drivetree.Grantee) bool { return g.FirstVersion > v.Number }
	if err != nil || slices.ContainsFunc(grantees, wasAddedLater) {
		return true
	}
	file, _, err := filerecords.NewestIncludingTrash(tx, id)
	if err != nil {
		return true
	}
	isSeenByAll, _ := filerecords.TeamsOf(tx, file, v).Cover(tx, file.Account, v.Created) // false after an error
	return !isSeenByAll
}

func (c *comparison) noteUndeleted(drive authz.AccountID, what string) {
	c.result.Undeleted = append(c.result.Undeleted, c.nameOf(drive)+": "+what)
}

func (c *comparison) deleteFile(ctx context.Context, f fate) error {
	by := cmp.Or(f.deletion.By, cause)
	if f.deletion.File == "" {
		by = emptied
	}
	err := c.ledger.Update(ctx, func(tx *replication.Tx) error {
		_, err := filerecords.Delete(tx, f.file.Account, f.file.ID, cmp.Or(f.deletion.At, c.Now), by)
		return ignore(err, filerecords.ErrNoFile) // an interrupted comparison's last change may have been committed late
	})
	if err == nil {
		_, err = blobs.FinishDeletion(ctx, c.ledger, f.file.ID)
	}
	return err
}

// dropVersions removes the deleted and pruned versions. If the newest one goes, the previous one takes its place.
func (c *comparison) dropVersions(ctx context.Context, f fate) error {
	id := f.file.ID
	isNewest := func(v filerecords.Version) bool { return v.Number == f.file.Newest }
	if newest := f.kept[len(f.kept)-1]; slices.ContainsFunc(f.deleted, isNewest) {
		if err := c.pinLinks(ctx, f.file, newest.Root); err != nil {
			return err
		}
		err := c.ledger.Update(ctx, func(tx *replication.Tx) error {
			return filerecords.RestoreVersion(tx, f.file.Account, id, newest.Number, drivetree.Actor{Account: f.file.Account, At: c.Now})
		})
		if err != nil {
			return err
		}
	}

	for _, v := range slices.Concat(f.deleted, f.pruned) {
		plan, err := records.Read(c.ledger, func(tx *replication.Tx) (filerecords.DropPlan, error) {
			return filerecords.PlanDrop(tx, id, v.Number)
		})
		if err != nil {
			return err
		}
		err = c.ledger.Update(ctx, func(tx *replication.Tx) error {
			orphan, err := filerecords.Drop(tx, id, plan)
			if err != nil || !orphan.Defined() {
				return err
			}
			return replicas.Forget(tx, orphan)
		})
		if err != nil {
			return err
		}
	}
	if !c.onlyDeletes() {
		return nil
	}
	return c.reassess(ctx, id)
}

// copyTombstones also records the deletions of files that the ledger lacks, so that "valise restore-file" does not bring them back
// from a later backup.
func (c *comparison) copyTombstones(ctx context.Context) error {
	var keys [][]byte
	err := c.ledger.View(func(tx *replication.Tx) error {
		for key := range c.later.Changed(filerecords.VersionTombstonePrefix()) {
			// Another comparison would take a version that was only closed for one that was saved again after its deletion.
			if !filerecords.HasContentOfTombstone(tx, key) {
				keys = append(keys, key)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	keys = slices.AppendSeq(keys, c.later.Changed(filerecords.DeletionPrefix()))
	return applyEach(ctx, c, keys, func(tx *replication.Tx, key []byte) error {
		value, exists := c.later.Get(key)
		if !exists {
			return nil
		}
		return filerecords.CopyTombstone(tx, key, value)
	})
}

// eraseFolders deletes the deleted folders that are empty, with their links.
func (c *comparison) eraseFolders(ctx context.Context) error {
	var folders []drivetree.Entry
	depths := map[authz.FileID]int{}
	for key := range c.later.Changed(filerecords.FolderTombstonePrefix()) {
		e, err := drivetree.FindAny(c.before, authz.FileID(key[len(filerecords.FolderTombstonePrefix()):]))
		if err == nil && filerecords.FolderDeleted(c.later, e.ID) && !c.hasMovedLink(e.ID) {
			folders = append(folders, e)
			depths[e.ID] = len(e.Resource().Ancestors(c.before))
		}
	}
	slices.SortFunc(folders, func(a, b drivetree.Entry) int { return depths[b.ID] - depths[a.ID] })

	for _, e := range folders {
		err := paging.UpdateUntilDone(ctx, c.ledger.Update, func(tx *replication.Tx) (more bool, err error) {
			erased, err := authz.EraseFile(tx, e.ID, blobs.DeleteBatchSize, c.Now)
			if err != nil || erased == blobs.DeleteBatchSize {
				return err == nil, err
			}
			for _, err := range drivetree.List(tx, e.Drive, e.ID, "") { // it has entries that were moved out first
				return false, err
			}
			filerecords.NoteFolderDeleted(tx, e.ID, c.Now)
			return false, drivetree.Remove(tx, e.ID, drivetree.Actor{At: c.Now})
		})
		if err != nil {
			return fmt.Errorf("delete folder %s: %w", e.ID, err)
		}
	}
	return nil
}

// hasMovedLink reports whether a link to a folder still works in the later state, because it has followed it to another drive.
func (c *comparison) hasMovedLink(id authz.FileID) bool {
	for g, err := range authz.GrantsOfFile(c.before, id) {
		later, _ := authz.LoadGrant(c.later, g.ID)
		hasMoved := func(f authz.GrantFile) bool {
			moved, exists := laterFile(&later, f)
			return f.File == id && exists && !linkstate.IsRemoved(moved)
		}
		if err != nil || !linkstate.IsRevoked(&later) && slices.ContainsFunc(g.Files, hasMoved) {
			return true
		}
	}
	return false
}

// eraseDrives deletes the deleted accounts and shared folders that have no files left. Any other's files were handed over.
func (c *comparison) eraseDrives(ctx context.Context) error {
	if !c.later.IsOtherBranch && c.Deletions == RepeatDeletions {
		if err := c.eraseSharedFolders(ctx); err != nil {
			return err
		}
	}

	for key := range c.later.Changed(authz.AccountPrefix()) {
		id := authz.AccountID(key[len(authz.AccountPrefix()):])
		own, err := authz.LoadAccount(c.before, id)
		later, _ := authz.LoadAccount(c.later, id)
		if err != nil || !own.Deleted.IsZero() || later.Deleted.IsZero() || c.laterID(id) != id || c.onlyDeletes() && own.CanLogIn() {
			continue
		}
		if c.Deletions != RepeatDeletions || c.hasContents(id, drivetree.Top) {
			c.noteUndeleted(id, "the account, which is now disabled")
			continue
		}

		err = c.ledger.Update(ctx, func(tx *replication.Tx) error { return authz.BeginDeletion(tx, id, later.Deleted) })
		if err == nil {
			err = accounts.Delete(ctx, c.ledger, id, later.Deleted, cause)
		}
		if err := ignore(err, filerecords.ErrHeld); err != nil { // the leader then finishes the deletion
			return err
		}
		c.result.Accounts++
	}
	return nil
}

func (c *comparison) eraseSharedFolders(ctx context.Context) error {
	var gone []authz.AccountID
	for key := range c.later.Changed(drivetree.SharedPrefix()) {
		_, existsLater := c.later.Get(key)
		if _, exists := c.before.Get(key); exists && !existsLater {
			gone = append(gone, authz.AccountID(key[len(drivetree.SharedPrefix()):]))
		}
	}
	depth := func(id authz.AccountID) int { return len(drivetree.Enclosing(c.before, id)) }
	slices.SortFunc(gone, func(a, b authz.AccountID) int { return depth(b) - depth(a) })

	for _, id := range gone {
		hasNested := records.ViewOr(c.ledger, true, func(tx *replication.Tx) (bool, error) { return drivetree.HasNested(tx, id), nil })
		if hasNested || c.hasContents(id, drivetree.SharedTop(id)) {
			continue
		}
		err := blobs.DeleteDrive(ctx, c.ledger, id, c.Now, cause, func(tx *replication.Tx) error { return drivetree.DropShared(tx, id) })
		if err := ignore(err, filerecords.ErrHeld); err != nil {
			return err
		}
	}
	return nil
}

// hasContents reports whether a drive has any file, or a folder that the later state has elsewhere.
func (c *comparison) hasContents(drive authz.AccountID, top authz.FileID) bool {
	for _, folder := range []authz.FileID{top, drivetree.Trash} {
		for e, err := range drivetree.Walk(c.before, drive, folder) {
			if _, laterErr := locate(c.later, e.ID); err != nil || e.Shared == "" && laterErr == nil {
				return true
			}
		}
	}
	return records.ViewOr(c.ledger, true, func(tx *replication.Tx) (bool, error) {
		for range filerecords.Files(tx, drive) {
			return true, nil
		}
		return false, nil
	})
}
