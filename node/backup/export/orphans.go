package export

import (
	"context"
	"errors"
	"path"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/replication"
)

// No folder lists an orphan, and one cannot return during an upgrade or an incomplete restore. An export must have it all the same.

// findOrphans searches all drives, once for the whole export.
func (e *Export) findOrphans() error {
	return e.view(func(tx *replication.Tx) (err error) {
		e.orphans, err = drivetree.Orphans(tx)
		return err
	})
}

// exportOrphans exports the orphans of a drive and of its nested folders, each into a directory of its own.
func (e *Export) exportOrphans(ctx context.Context, dir driveDir) error {
	for _, found := range e.orphans {
		var orphan drivetree.Orphan
		drives := []authz.AccountID{found.Drive}
		itemDir := dir
		err := e.view(func(tx *replication.Tx) (err error) {
			orphan, err = drivetree.LoadOrphan(tx, found)
			if err == nil {
				drives = drivetree.Enclosing(tx, orphan.Drive)
				itemDir.drive = orphan.Drive
				itemDir.isClosed = dir.isClosed || e.isClosed(tx, orphan.Resource())
			}
			return err
		})
		if errors.Is(err, drivetree.ErrNotFound) || !slices.Contains(drives, dir.drive) {
			continue
		}
		if err == nil && orphan.IsOwnAncestor {
			err = drivetree.ErrCycle
		}

		relPath := drivetree.RecoveredName + " " + string(found.ID)
		target := path.Join(dir.path, itemDir.pathIn("files", relPath))
		if err == nil {
			err = e.Target.Folder(target)
		}
		if err != nil {
			err = e.recordFailure(ctx, target, err)
		} else {
			err = e.exportEntry(ctx, itemDir, orphan.Entry, path.Join(relPath, orphan.Name))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
