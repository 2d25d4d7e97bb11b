package backups

import (
	"errors"
	"path"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/node/internal/links/linkstate"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/replication"
)

// This file plans the recovery of permanently deleted content. The content becomes a new file, because a link may
// follow the old file's versions, and goes to a separate folder, because a link may serve the old folder.

const recoveryFolder = "Recovered"

func (f *fileRestorer) planRecovery(tx *replication.Tx, plan restorePlan, file savedFile, roots []cid.Cid) (restorePlan, error) {
	plan.Recovered = true
	file.attachment = false
	file.folder = path.Join(datedName(recoveryFolder, f.header.At), file.folder)
	plan, err := f.planNewFile(tx, plan, file, false, roots)
	if err != nil || !plan.writes() {
		return plan, err
	}
	return plan, f.checkNoLinkAbove(tx, plan.folder.path)
}

// checkNoLinkAbove fails if a link serves one of the existing folders on a path, including the top of the drive.
func (f *fileRestorer) checkNoLinkAbove(tx *replication.Tx, folderPath string) error {
	id := topOf(tx, f.targetDrive)
	for names := folderNames(folderPath); ; names = names[1:] {
		for grant, err := range authz.GrantsOfFile(tx, id) {
			if err != nil {
				return err
			}
			if linkstate.Includes(&grant, id) {
				return errhint.Add(errkind.Invalidf("link %s would serve the files recovered to %q", grant.ID, folderPath),
					`revoke that link with "valise revoke", and run the command again`)
			}
		}
		if len(names) == 0 {
			return nil
		}
		child, err := drivetree.Child(tx, f.targetDrive, id, names[0])
		if errors.Is(err, drivetree.ErrNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		id = child.ID
	}
}
