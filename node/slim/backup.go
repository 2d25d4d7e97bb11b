package slim

import (
	"context"
	"slices"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/node/slim/imapslim"
	"github.com/valise-mail/valise/node/slim/slimowner"
)

// A backedUpArchive returns replacements only once the scheduled backup has their originals. Otherwise the loss of the cluster
// would take attachments with it that were safe in the mailbox.
type backedUpArchive struct {
	imapslim.Archive
	job *job
}

// Store implements imapslim.Archive.
func (a backedUpArchive) Store(ctx context.Context, messages []imapslim.Message, copyOnly bool) ([]imapslim.Result, error) {
	j := a.job
	wasContinuous := j.service.isBackedUpContinuously()
	results, err := a.Archive.Store(ctx, messages, copyOnly)
	if err != nil || copyOnly || !slices.ContainsFunc(results, func(r imapslim.Result) bool { return r.Skip == "" }) {
		return results, err
	}
	defer j.setAwaitsBackup(false)
	// Storing a batch ends with a change of the owner's record.
	if err := j.service.AwaitBackup(ctx, slimowner.Key(j.box.Address), func() { j.setAwaitsBackup(true) }); err != nil {
		return nil, err
	}
	if wasContinuous && !j.service.isBackedUpContinuously() { // so the wait has ended for the wrong reason
		return nil, errhint.Add(errkind.Errorf(errkind.Unavailable, "the scheduled backup does not give new attachments a second copy"),
			`"valise check" shows why; then run the command again`)
	}
	return results, nil
}

func (j *job) setAwaitsBackup(isWaiting bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.run.AwaitsBackup = isWaiting
}
