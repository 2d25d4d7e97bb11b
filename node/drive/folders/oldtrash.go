package folders

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/replication"
)

// Release 0.5.0 moved a file to another drive by copying and deleting it, so the team could still read it in its trash. This file
// gives those originals to the teams of their copies.

// oldMoveTime is how long such a move could take to copy a large folder.
const oldMoveTime = time.Hour

// A movedOriginal is a deleted file whose copy some members of its drive cannot open.
type movedOriginal struct {
	id    authz.FileID
	teams drivetree.Teams
}

// hideMovedOriginals is a pass for cluster.Migrate.
func (f *Folders) hideMovedOriginals(ctx context.Context) error {
	drives, err := records.Read(f.Cluster.Ledger, func(tx *replication.Tx) (drives []authz.AccountID, _ error) {
		for folder, err := range drivetree.SharedFolders(tx) {
			if err != nil {
				return nil, err
			}
			drives = append(drives, folder.Drive)
		}
		return drives, nil
	})
	if err != nil {
		return err
	}

	for _, drive := range drives {
		lifecycle.Progress(ctx)
		originals, err := records.Load(f.Cluster.Ledger, movedOriginalsIn, drive)
		if err != nil {
			return err
		}
		errs := f.Cluster.Ledger.UpdateEach(ctx, len(originals), func(tx *replication.Tx, i int) error {
			return drivetree.LeaveDeletedTo(tx, originals[i].id, originals[i].teams)
		})
		if err := cmp.Or(errs...); err != nil {
			return err
		}
	}
	return nil
}

func movedOriginalsIn(tx authz.Reader, drive authz.AccountID) (originals []movedOriginal, _ error) {
	for top, err := range drivetree.List(tx, drive, drivetree.Trash, "") {
		if err != nil {
			return nil, err
		}
		if top.DeletedBy != "" || top.Shared != "" { // later releases record who deletes
			continue
		}
		for e, err := range drivetree.Subtree(tx, top) {
			if err != nil {
				return nil, err
			}
			if e.Folder || e.Drive != drive {
				continue
			}
			teams, err := teamsOfOldCopy(tx, e, top.Deleted)
			if err != nil {
				return nil, err
			}
			if teams != nil {
				originals = append(originals, movedOriginal{e.ID, teams})
			}
		}
	}
	return originals, nil
}

// teamsOfOldCopy returns the teams of the copy that a file got just before it was deleted, if a move of today would leave the file's
// own team nothing.
func teamsOfOldCopy(tx authz.Reader, e drivetree.Entry, deleted time.Time) (drivetree.Teams, error) {
	root, err := cid.Cast(e.Root)
	if err != nil {
		return nil, err
	}
	for use, err := range filerecords.Uses(tx, root) {
		if err != nil {
			return nil, err
		}
		copied, to := use.Version.Created, use.File.Account
		if to == e.Drive || copied.After(deleted.Add(time.Second)) || copied.Before(deleted.Add(-oldMoveTime)) {
			continue
		}
		mover := drivetree.CurrentAccount(tx, cmp.Or(use.Version.By, to))
		isEditor := drivetree.RightOf(tx, mover, e.Drive) == drivetree.Write
		if isEditor && drivetree.Outermost(tx, to) != drivetree.Outermost(tx, e.Drive) { // the team keeps a copy
			continue
		}
		if teams := drivetree.TeamsOf(tx, to); !slices.Contains(teams, e.Drive) {
			return teams, nil
		}
	}
	return nil, nil
}
