package folders

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/closure"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// This file protects nested folders and closed entries when something above them is moved or deleted.

var (
	errContainsRestricted = errhint.Add(
		api.WithCode(api.CodeSubfolder, errkind.Errorf(errkind.Forbidden, "this folder contains a subfolder that you may not change")),
		"ask someone who can edit everything in it")
	errContainsShared = errhint.Add(errkind.Errorf(errkind.Forbidden, "a folder with its own members is not deleted through sync"),
		"delete it in the web app")
	errContainsClosed = errhint.Add(errkind.Errorf(errkind.Forbidden, "this folder contains something that a restore has closed"),
		`its owner or an operator can run "valise reopen"`)
)

// nestedWithin returns the nested folders that are moved or deleted with an entry.
func nestedWithin(tx *replication.Tx, e drivetree.Entry) (nested []authz.AccountID) {
	if !e.Folder {
		return nil
	}
	if e.Shared != "" {
		if folder, _ := drivetree.Nested(tx, e.Shared); folder.Entry != e.ID { // only a member's own entry
			return nil
		}
		nested = append(nested, e.Shared)
	}
	return append(nested, drivetree.NestedBelow(tx, e.Resource())...)
}

// checkNestedWithin fails unless an account has a right in all of nestedWithin.
func checkNestedWithin(tx *replication.Tx, account authz.AccountID, e drivetree.Entry, right drivetree.Right) error {
	if e.Drive == account {
		return nil
	}
	lacksRight := func(drive authz.AccountID) bool { return drivetree.RightOf(tx, account, drive) < right }
	if slices.ContainsFunc(nestedWithin(tx, e), lacksRight) {
		return errContainsRestricted
	}
	return nil
}

// checkNoClosedWithin must precede the deletion of a folder, and its move to another drive. The user may not see a closed entry,
// and its copy would be open.
func checkNoClosedWithin(tx *replication.Tx, e drivetree.Entry) error {
	if !e.Folder || !closure.MayExist(tx, closure.Entry) {
		return nil
	}
	// Only a restore closes an entry that is not new, so another one can only be moved in.
	for _, drive := range append(nestedWithin(tx, e), e.Resource().Drive) {
		drivetree.ConflictWithMoves(tx, drive)
	}
	return tx.WithoutConflictDetection(func() error {
		found, err := drivetree.ContainsClosed(tx, e.Resource())
		if found {
			return errContainsClosed
		}
		return err
	})
}

// subtreeFiles returns the files that are permanently deleted with an entry or a trash.
func subtreeFiles(tx *replication.Tx, e drivetree.Entry) (files []drivetree.Entry, err error) {
	tops := []drivetree.Entry{e}
	for _, drive := range nestedWithin(tx, e) {
		tops = append(tops, contentsOf(drive)...)
	}
	for _, top := range tops {
		ids, _, _, err := drivetree.CollectSubtree(tx, top, math.MaxInt)
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			files = append(files, drivetree.Entry{ID: id, Drive: top.Drive})
		}
	}
	return files, nil
}

// contentsOf returns the trash and the root of a shared folder.
func contentsOf(drive authz.AccountID) []drivetree.Entry {
	return []drivetree.Entry{{ID: drivetree.Trash, Drive: drive, Folder: true}, driveview.SharedRoot(drive)}
}

// purgeNested permanently deletes the nested folders within an entry or a trash, the innermost first.
func (f *Folders) purgeNested(ctx context.Context, by purger, e drivetree.Entry, deletedBy string, check purgeCheck) error {
	nested, err := records.Read(f.Cluster.Ledger, func(tx *replication.Tx) ([]authz.AccountID, error) {
		return nestedWithin(tx, e), nil
	})
	if err != nil {
		return err
	}

	for _, drive := range slices.Backward(nested) {
		for _, top := range contentsOf(drive) {
			if err := f.purgeInDrive(ctx, by, top, deletedBy, check); err != nil {
				return err
			}
		}
		isStillTrashed := func(tx *replication.Tx) error { return checkStillTrashed(tx, by, drivetree.SharedTop(drive)) }
		dropRecord := func(tx *replication.Tx) error { return drivetree.DropShared(tx, drive) }
		err := blobs.DeleteDriveIf(ctx, f.Cluster.Ledger, drive, f.Cluster.Now(), deletedBy, isStillTrashed, dropRecord)
		if err != nil {
			return err
		}
	}
	return nil
}

// purgeableParts returns what a user deletes by permanently deleting an entry or a trash. In a trash, the entries with a
// nested folder that they do not manage, or with something closed, are left until they expire.
func purgeableParts(tx *replication.Tx, account authz.AccountID, e drivetree.Entry) (parts []drivetree.Entry, err error) {
	check := func(e drivetree.Entry) error {
		if drivetree.LimitOf(tx, account, e.Resource()).Apply(drivetree.Manage) < drivetree.Manage {
			return errContainsClosed
		}
		if err := checkNestedWithin(tx, account, e, drivetree.Manage); err != nil {
			return err
		}
		return checkNoClosedWithin(tx, e)
	}
	isLeft := func(err error) bool {
		return errors.Is(err, errContainsRestricted) || errors.Is(err, errContainsClosed)
	}

	err = check(e)
	if e.ID != drivetree.Trash || !isLeft(err) && !closure.MayExist(tx, closure.Entry) {
		return []drivetree.Entry{e}, err
	}
	for part, err := range drivetree.List(tx, e.Drive, drivetree.Trash, "") {
		if err == nil {
			err = check(part)
		}
		if err == nil {
			parts = append(parts, part)
		} else if !isLeft(err) {
			return nil, err
		}
	}
	return parts, nil
}
