package links

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/atomicfile"
	"github.com/valise-mail/valise/internal/base/backoff"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/types/mailhooks"
	"github.com/valise-mail/valise/node/internal/state/adminlog"
	"github.com/valise-mail/valise/replication"
)

// A grant that cannot be undone for lack of a quorum is noted in the data directory, as the empty file
// unsent/SENDING-ID.undo, and is undone when the quorum returns.
const (
	pendingUndoDir      = "unsent"
	pendingUndoSuffix   = ".undo"
	pendingUndoInterval = 2 * time.Second
)

// OpenPublisher starts the background work of Publisher and Fallback. It must be called before mail is accepted.
func (l *Links) OpenPublisher() {
	l.openedAt = time.Now()
	l.quotaNotices = make(chan quotaNotice, maxQuotaNotices)
	l.Lifecycle.Start("quota notices", l.runQuotaNotices)
	l.quotes = make(chan mailhooks.Quote, maxQueuedQuotes)
	l.Lifecycle.Start("quoted links", l.runQuotes)
	l.hasPendingUndo.Store(true) // an earlier run may have left some
	l.Lifecycle.StartJob(lifecycle.Job{
		Name: "unsent links", Every: pendingUndoInterval, Aligned: true,
		Retry:   backoff.Policy{First: pendingUndoInterval, Max: time.Minute},
		Failure: "cannot undo the grant of an unsent message", Level: slog.LevelError,
		Run: func(ctx context.Context) error {
			if !l.hasPendingUndo.Swap(false) {
				return nil
			}
			err := lifecycle.Contain(ctx, l.Cluster.Log, "unsent links", func() error { return l.undoPending(ctx) })
			if err != nil {
				l.hasPendingUndo.Store(true)
			}
			if lacksQuorum(err) { // no backoff, so that the links end as soon as the quorum returns
				return nil
			}
			return err
		},
	})
}

func lacksQuorum(err error) bool {
	return errors.Is(err, replication.ErrNoQuorum) || errors.Is(err, replication.ErrUnknown)
}

// undoAndAudit is Undo with an audit event.
func (l *Links) undoAndAudit(ctx context.Context, id authz.SendingID) error {
	undone := l.AuditLog.MessageEvent(adminlog.MailUndone, id) // built first, because Undo deletes the records
	if err := l.Undo(ctx, id); err != nil {
		return err
	}
	l.AuditLog.Record(undone)
	return nil
}

// undoLater durably notes a grant for undoPending.
func (l *Links) undoLater(id authz.SendingID) error {
	disk := l.Cluster.FS
	dir := disk.PathJoin(l.Cluster.Dir, pendingUndoDir)
	if err := disk.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := atomicfile.Write(disk, disk.PathJoin(dir, string(id)+pendingUndoSuffix), nil); err != nil {
		return err
	}
	l.hasPendingUndo.Store(true)
	return atomicfile.SyncDir(disk, l.Cluster.Dir)
}

// undoPending undoes the noted grants.
func (l *Links) undoPending(ctx context.Context) error {
	disk := l.Cluster.FS
	dir := disk.PathJoin(l.Cluster.Dir, pendingUndoDir)
	names, failures := disk.List(dir)
	if errors.Is(failures, fs.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		id, isNote := strings.CutSuffix(name, pendingUndoSuffix)
		if !isNote {
			continue
		}
		err := l.undoAndAudit(ctx, authz.SendingID(id))
		if lacksQuorum(err) {
			return err
		}
		if err == nil {
			err = disk.Remove(disk.PathJoin(dir, name))
		}
		failures = errors.Join(failures, err)
	}
	return failures
}
