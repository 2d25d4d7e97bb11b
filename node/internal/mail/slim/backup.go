package slim

import (
	"context"

	"github.com/valise-mail/valise/node/internal/mail/slim/imapslim"
	"github.com/valise-mail/valise/node/internal/state/slimowner"
)

// A backedUpArchive returns replacements only once the scheduled backup has their originals. Otherwise the loss of the cluster
// would take attachments with it that were safe in the mailbox.
type backedUpArchive struct {
	imapslim.Archive
	job *job
}

// Store implements imapslim.Archive.
func (a backedUpArchive) Store(ctx context.Context, messages []imapslim.Message, copyOnly bool) ([]imapslim.Result, error) {
	results, err := a.Archive.Store(ctx, messages, copyOnly)
	if err != nil || copyOnly {
		return results, err
	}
	j := a.job
	defer j.setAwaitsBackup(false)
	// Storing a batch ends with a change of the owner's record.
	if err := j.service.AwaitBackup(ctx, slimowner.Key(j.box.Address), func() { j.setAwaitsBackup(true) }); err != nil {
		return nil, err
	}
	return results, nil
}

func (j *job) setAwaitsBackup(isWaiting bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.run.AwaitsBackup = isWaiting
}
