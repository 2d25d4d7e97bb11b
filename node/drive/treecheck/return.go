package treecheck

import (
	"context"
	"errors"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/replication"
)

// This file decides where an orphan goes.

// A survey describes the contents of an orphan.
type survey struct {
	drivetree.Orphan
	authors    []authz.AccountID // of all versions
	hasDrives  bool              // it is or contains a shared folder
	accessible []authz.FileID    // the entries with links or members of their own
}

func surveyOf(tx *replication.Tx, found drivetree.Entry) (s survey, err error) {
	s.Orphan, err = drivetree.LoadOrphan(tx, found)
	if err != nil {
		return s, err
	}
	for e, err := range s.Contents(tx) {
		if err != nil {
			return s, err
		}
		if err := s.add(tx, e); err != nil {
			return s, err
		}
	}
	return s, nil
}

func (s *survey) add(tx *replication.Tx, e drivetree.Entry) error {
	s.hasDrives = s.hasDrives || e.Shared != ""
	if isAccessible, err := hasOwnAccess(tx, e); err != nil {
		return err
	} else if isAccessible {
		s.accessible = append(s.accessible, e.Resource().ID)
	}

	for v, err := range filerecords.Versions(tx, e.ID) {
		if err != nil {
			return err
		}
		author := v.By
		if author == "" {
			author = e.Drive
		}
		author = drivetree.CurrentAccount(tx, author)
		if !slices.Contains(s.authors, author) {
			s.authors = append(s.authors, author)
		}
	}
	return nil
}

// mover returns the account on whose behalf the orphan changes drives.
func (s survey) mover(tx authz.Reader) authz.AccountID {
	_, isPersonal := tx.Get(authz.AccountKey(s.Drive))
	if !isPersonal && len(s.authors) == 1 {
		return s.authors[0]
	}
	return s.Drive
}

// keeper returns the drive whose folder Recovered takes the orphan. Nobody gets another user's work in this way, except from a
// colleague who has left.
func (s survey) keeper(tx authz.Reader) (authz.AccountID, error) {
	if s.hasDrives || s.IsOwnAncestor {
		return s.Drive, nil
	}
	if len(s.authors) == 1 && isPresent(tx, s.authors[0]) {
		return s.authors[0], nil
	}
	return successorOf(tx, s.Drive)
}

// isPresent reports whether an account exists, and its user has not left the organisation.
func isPresent(tx authz.Reader, account authz.AccountID) bool {
	hasLeft, err := authz.HasLeft(tx, account)
	return err == nil && !hasLeft
}

// successorOf returns the drive that has received the files of another through merges and offboardings, or else that one.
func successorOf(tx authz.Reader, drive authz.AccountID) (authz.AccountID, error) {
	for seen := map[authz.AccountID]bool{}; !seen[drive]; {
		seen[drive] = true
		drive = drivetree.CurrentAccount(tx, drive)
		offboardings, err := drivetree.Offboardings(tx, drive)
		if err != nil || len(offboardings) == 0 || isPresent(tx, drive) {
			return drive, err
		}
		last := offboardings[len(offboardings)-1]
		if _, err := drivetree.LoadShared(tx, last.Folder); !errors.Is(err, drivetree.ErrNotFound) {
			return last.Folder, err
		}
		drive = last.To // there were no other files, so no folder was created
	}
	return drive, nil
}

// returnOrphan moves an orphan to the folder that it names, or else to Recovered.
func (c *Checker) returnOrphan(ctx context.Context, found drivetree.Entry) error {
	s, err := records.Read(c.Cluster.Ledger, func(tx *replication.Tx) (survey, error) { return surveyOf(tx, found) })
	if err != nil {
		return err
	}
	err = c.move(ctx, s, "to its folder", func(tx *replication.Tx, o drivetree.Orphan) (drivetree.Resource, error) {
		return o.NamedFolder(tx)
	})
	if !errors.Is(err, drivetree.ErrUnsuitable) {
		return err
	}

	if err := c.endOwnAccess(ctx, s.accessible); err != nil {
		return err
	}
	folderID := filerecords.NewFileID()
	now := c.Cluster.Now()
	return c.move(ctx, s, "to "+drivetree.RecoveredName, func(tx *replication.Tx, _ drivetree.Orphan) (drivetree.Resource, error) {
		keeper, err := s.keeper(tx)
		if err != nil {
			return drivetree.Resource{}, err
		}
		folder, err := drivetree.RecoveredFolder(tx, keeper, folderID, now)
		if err != nil || folder.ID != folderID {
			return folder, err
		}
		return folder, filerecords.Withhold(tx, folderID, nil, now) // so that links do not show an empty folder
	})
}

// move returns an orphan to the folder that destination chooses. The same transaction audits that, and queues the notices.
func (c *Checker) move(
	ctx context.Context, s survey, detail string, destination func(*replication.Tx, drivetree.Orphan) (drivetree.Resource, error),
) error {
	transferID := filerecords.NewFileID()
	now := c.Cluster.Now()
	event := adminlog.NewEvent(c.Cluster.Identity.ID, now, adminlog.FileReturned).WithDetail("%s", detail)
	return c.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		o, err := drivetree.LoadOrphan(tx, s.Entry)
		if err != nil {
			return err
		}
		if o.Drive != s.Drive || o.Version != s.Version { // the survey is out of date
			return drivetree.ErrMoving
		}
		to, err := destination(tx, o)
		if err != nil {
			return err
		}
		returned, err := filerecords.ReturnOrphan(tx, o, to, transferID, drivetree.Actor{Account: s.mover(tx), At: now})
		if err != nil {
			return err
		}
		about := returned.Drive
		if len(s.authors) == 1 {
			about = s.authors[0]
		}
		adminlog.Record(tx, event.Of(about, returned.Resource().ID))
		return queueNotices(tx, returned, s.authors, now)
	})
}
