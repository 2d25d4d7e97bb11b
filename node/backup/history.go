package backup

import (
	"cmp"
	"errors"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
)

// The operator who restores single files has not seen them. This file finds out who has had their content.

// mayReturn reports whether everyone who can open the target drive has had a saved version, and can still open its file.
func (f *fileRestorer) mayReturn(tx authz.Reader, id authz.FileID, saved filerecords.Version) (bool, error) {
	teams, err := teamsOfContent(f.saved, id, saved.Root)
	if err != nil {
		return false, err
	}
	if !isSharedFolder(tx, f.targetDrive) && teams[0] == f.sourceDrive { // the account may have been created again
		teams = append(teams, f.targetDrive)
	}

	deletion, _ := filerecords.LoadDeletion(tx, id)
	file, _, err := filerecords.NewestIncludingTrash(tx, id)
	if err != nil && !errors.Is(err, filerecords.ErrNoFile) {
		return false, err
	}
	if place := cmp.Or(file.Account, deletion.Account); place != "" && place != f.sourceDrive {
		if canOpen, err := drivetree.TeamsOf(tx, place).Cover(tx, f.targetDrive, saved.Created); err != nil || !canOpen {
			return false, err
		}
	}
	later, err := teamsOfContent(tx, id, saved.Root)
	if err != nil {
		return false, err
	}
	return append(teams, later...).Cover(tx, f.targetDrive, saved.Created)
}

// teamsOfContent returns the teams that may see some content of a file, or nil if the file lacks it.
func teamsOfContent(tx authz.Reader, id authz.FileID, root cid.Cid) (drivetree.Teams, error) {
	file, v, err := filerecords.WithRoot(tx, id, root)
	if errors.Is(err, filerecords.ErrNoFile) || errors.Is(err, filerecords.ErrNoVersion) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	deletedFor, err := drivetree.DeletedFor(tx, id)
	if err != nil || deletedFor != nil && v.Number == file.Newest {
		return deletedFor, err
	}
	return filerecords.TeamsOf(tx, file, v), nil
}

// offeredBy is filerecords.OfferedBy for the time of the backup and the time since.
func (f *fileRestorer) offeredBy(tx authz.Reader, id authz.FileID, root cid.Cid) (drivetree.Messages, error) {
	saved, err := filerecords.OfferedBy(f.saved, id, root, f.header.At)
	if err != nil {
		return nil, err
	}
	later, err := filerecords.OfferedBy(tx, id, root, f.backups.Cluster.Now())
	return saved.With(later), err
}
