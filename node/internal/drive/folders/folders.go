// Package folders implements users' operations on the files and folders of their drives: listing, storing, moving,
// sharing, versions, the trash and the change feed. See DESIGN.md.
package folders

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/internal/cluster"
	"github.com/valise-mail/valise/node/internal/compliance/auditlog"
	"github.com/valise-mail/valise/node/internal/drive/search"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/node/internal/storage/blobs"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/replication/copies"
)

// Folders implements api.Drive and its optional extensions, and runs the drives' background maintenance.
type Folders struct {
	Cluster   *cluster.Cluster
	Blobs     *blobs.Service
	Links     *links.Links
	AuditLog  *auditlog.Log
	Lifecycle *lifecycle.Group
	Searcher  *search.Service

	// App returns the URL of the app server. The function or its result is nil if the URL is unknown.
	App func() *url.URL
	// Backups returns the backups that may still contain a deleted file.
	Backups func(tx *replication.Tx, d drive.Deletion, now time.Time) ([]apitypes.ReceiptBackup, error)

	notifier          notifier // by drive
	uploadNotifier    notifier // by uploader
	feedCache         atomic.Pointer[feedCache]
	feedCacheExpiring atomic.Bool
	writers           writers
	names             drivetree.Index
	folderChanges     drivetree.ChangeTracker
	formUploads       formUploads
	lastMaintenance   atomic.Pointer[time.Time] // when Maintain last succeeded
	maintenanceMu     sync.Mutex                // guards the fields below
	lastExpiryScan    time.Time                 // when expire last scanned for old files
	uploadMarks       cluster.Migration
}

// Open starts the background tasks.
func (f *Folders) Open(context.Context) error {
	f.Lifecycle.Start("drive changes", f.watchChanges)
	f.Lifecycle.Start("drive uploads", f.watchUploads)
	f.Lifecycle.Start("drive attachments", f.watchAttachments)
	f.Lifecycle.StartJob(f.maintenanceJob())
	f.Lifecycle.StartJob(lifecycle.Job{
		Name: "folder handovers", Every: time.Second, Aligned: true, LeaderOnly: true,
		Failure: "folder handover failed; retrying", Level: slog.LevelInfo,
		Run: func(ctx context.Context) error { return f.finishHandovers(ctx, "") },
	})
	f.Lifecycle.StartJob(lifecycle.Job{
		Name: "form uploads", Every: time.Second, Aligned: true, Level: slog.LevelDebug, Run: f.sweepFormUploads,
	})
	return nil
}

// update runs fn in a write transaction that fails if the caller's login is no longer valid.
func (f *Folders) update(ctx context.Context, caller authtypes.Caller, fn func(tx *replication.Tx) error) error {
	err := f.retryIfStale(ctx, func() error {
		return f.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
			if err := caller.Check(tx); err != nil {
				return err
			}
			return fn(tx)
		})
	})
	return blobs.QuotaError(err)
}

// view runs fn on a snapshot of this node's copy of the ledger, the replicated metadata database.
func (f *Folders) view(ctx context.Context, fn func(tx *replication.Tx) error) error {
	if err := f.Cluster.CheckCurrent(ctx); err != nil {
		return err
	}
	return f.retryIfStale(ctx, func() error { return f.Cluster.Ledger.View(fn) })
}

// retryIfStale calls op. If that fails in a way that a stale ledger could explain, it catches up with the cluster and
// calls op again. Clients switch between nodes, and a change that a user has just made on another node must not appear
// to be missing or to conflict.
func (f *Folders) retryIfStale(ctx context.Context, op func() error) error {
	return retryAfterCatchUp(func() bool { return f.catchUp(ctx) }, op)
}

// retryAfterCatchUp implements retryIfStale, so that several operations can share one call of catchUp.
func retryAfterCatchUp(catchUp func() bool, op func() error) error {
	err := op()
	if err == nil || !isStateError(err) {
		return err
	}
	if !catchUp() && errors.Is(err, apitypes.ErrNotFound) {
		return &records.StaleReadError{Missing: err}
	}
	return op()
}

// isStateError reports whether err depends on the state of a drive.
func isStateError(err error) bool {
	stateErrors := []error{
		apitypes.ErrNotFound, apitypes.ErrNameTaken, apitypes.ErrInvalidLocation, apitypes.ErrForbidden,
		apitypes.ErrChanged, apitypes.ErrOffset,
	}
	for _, kind := range stateErrors {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}

// catchUp waits until this node has applied everything committed so far, and reports whether it succeeded.
func (f *Folders) catchUp(ctx context.Context) bool { return f.Cluster.CatchUp(ctx) == nil }

// quotaErrorFor is blobs.QuotaErrorFor, except that it names the owner if the writer is editing a colleague's file.
func quotaErrorFor(tx authz.Reader, writer, owner authz.AccountID, err error) error {
	err = blobs.QuotaErrorFor(tx, owner, err)
	if writer == owner || !errors.Is(err, errkind.ErrQuota) {
		return err
	}
	if _, loadErr := authz.LoadAccount(tx, owner); loadErr != nil { // a shared folder
		return err
	}
	text := fmt.Sprintf("the file's owner, %s, does not have enough storage", displayName(tx, owner))
	return errhint.Add(&errhint.Summary{Text: text, Err: err}, "ask them to free space, or save a copy in your own drive")
}

// quotaError is quotaErrorFor outside a transaction.
func (f *Folders) quotaError(writer, owner authz.AccountID, err error) error {
	if err == nil {
		return nil
	}
	described := err
	viewErr := f.Cluster.Ledger.View(func(tx *replication.Tx) error {
		described = quotaErrorFor(tx, writer, owner, err)
		return nil
	})
	if viewErr != nil {
		return err // with its general text
	}
	return described
}

// uploadError rewrites the error of an upload for its user, who need not know which block, disk or node failed.
func (f *Folders) uploadError(err error) error {
	return hideFullDisk(blobs.QuotaError(f.Blobs.UploadError(err)))
}

func hideFullDisk(err error) error {
	if !errors.Is(err, copies.ErrNoSpace) {
		return err
	}
	return &errhint.Summary{Text: "the server is out of disk space: contact its operator, and try again later", Err: err}
}

// folderID converts a folder ID from a request, where an empty ID means the root folder.
func folderID(id string) authz.FileID {
	if id == "" {
		return drivetree.Top
	}
	return authz.FileID(id)
}

var errStep = errkind.Invalidf("a step must have exactly one of make, move, copy, delete, undelete and touch")

// stepError adds the number of the failed step to err if the batch has several steps.
func stepError(i, total int, err error) error {
	if err == nil || total == 1 {
		return err
	}
	return fmt.Errorf("step %d failed, so nothing was changed: %w", i+1, err)
}
