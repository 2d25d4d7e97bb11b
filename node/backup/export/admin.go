package export

import (
	"context"
	"errors"
	"os"
	"sync"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/privatelog"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/backup"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/drive/folders"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/replication"
)

// A Service runs a node's exports, one at a time.
type Service struct {
	Links   *links.Links
	Folders *folders.Folders

	running sync.Mutex
}

// Admin implements the export operation of the admin API.
type Admin struct {
	operator.Operator
	Service *Service
}

// Export writes the files of one account, or of all accounts, to r.Dir. The export is recorded in the audit log before
// any data is read.
func (a Admin) Export(
	ctx context.Context, r api.ExportRequest, progress func(api.BackupProgress),
) (result api.Exported, err error) {
	ctx, cancel := a.Cluster.Lifecycle.UntilStopped(ctx)
	defer cancel()
	if !a.Service.running.TryLock() {
		return result, errhint.Add(errkind.Errorf(errkind.Unavailable, "an export is already running on this node"), "wait until it has finished")
	}
	defer a.Service.running.Unlock()

	// event.Account also selects what is exported. It stays empty for an export of all accounts.
	event := a.NewEvent(adminlog.FilesExported)
	if r.Account != "" {
		id, err := a.Drive(ctx, r.Account)
		if err != nil {
			return result, err
		}
		event = event.Of(id)
	}
	// The export would have gaps if files were being moved between accounts.
	if err := a.CheckNotMoving(authz.AccountID(event.Account)); err != nil {
		return result, err
	}

	if err := os.Mkdir(r.Dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return result, backup.Hint(err)
	}
	target, err := OpenFolder(r.Dir)
	if err != nil {
		return result, backup.Hint(err)
	}
	defer target.Close()

	err = a.Update(ctx, func(tx *replication.Tx) error {
		adminlog.Record(tx, event)
		return nil
	})
	if err != nil {
		return result, records.WithHint(err)
	}
	if err := a.Service.Folders.PlaceAll(ctx); err != nil { // recent attachments are not in a folder yet
		return result, records.WithHint(err)
	}

	allClosed, err := a.Service.Links.ReadClosed()
	if err != nil {
		return result, err
	}
	job := &Export{Links: a.Service.Links, Target: target, Progress: progress, AllClosed: allClosed}
	result, err = job.Run(ctx, authz.AccountID(event.Account))
	if err == nil {
		err = target.Sync()
	}
	if failed, ok := errors.AsType[*os.PathError](err); ok {
		err = privatelog.Mark(err, failed.Path)
	}
	return result, backup.Hint(err)
}
