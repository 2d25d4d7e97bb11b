package backup

import (
	"path"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/replication"
)

// This file plans the recovery of permanently deleted content. The content becomes a new file, because a link may
// follow the old file's versions, and goes to a separate folder. No existing link gets it, even if it has offered it before.

const recoveryFolder = "Recovered"

func (f *fileRestorer) planRecovery(tx *replication.Tx, plan restorePlan, file savedFile, roots []cid.Cid) (restorePlan, error) {
	plan.Recovered = true
	file.attachment = false
	file.folder = path.Join(datedName(recoveryFolder, f.header.At), file.folder)
	return f.planNewFile(tx, plan, file, false, roots)
}
