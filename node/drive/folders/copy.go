package folders

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/audit/adminlog"
	"github.com/valise-mail/valise/node/audit/auditchain"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// maxCopyEntries limits the size of a copy, because its list of entries is held in memory.
const maxCopyEntries = 200_000

var errCopyTooLarge = errhint.Add(errkind.Invalidf("a copy is limited to 200,000 files and folders"),
	"nothing was copied: copy the folders in it one by one")

// A copyJob copies one file or folder, with a batch of entries in each transaction. An entry is a file or folder, and a
// drive is the tree of an account or a shared folder. The request has these fields:
//   - In is the destination folder, and Name is the name of the copy.
//   - At, if set, selects the state of the source at a past time.
//   - Replace adds a version to an existing file of the same name.
type copyJob struct {
	api.CopyRequest
	sourceID string // as requested
	caller   authtypes.Caller
	now      time.Time

	sourceEntries []drivetree.Entry             // from one ledger snapshot, parents before children
	copyOf        map[authz.FileID]authz.FileID // maps the id of a source folder to that of its copy
}

func (f *Folders) newCopyJob(caller authtypes.Caller, id string, r api.CopyRequest) *copyJob {
	return &copyJob{
		CopyRequest: r,
		sourceID:    id,
		caller:      caller,
		now:         f.Cluster.Now(),
		copyOf:      map[authz.FileID]authz.FileID{},
	}
}

// Copy copies a file or folder, or moves it. Repeating an interrupted request resumes it.
func (f *Folders) Copy(
	ctx context.Context, caller authtypes.Caller, id string, r api.CopyRequest,
) (api.BatchResult, error) {
	if r.Move {
		return f.move(ctx, caller, id, r)
	}
	job, err := f.planCopy(ctx, caller, id, r, false /* replacing */)
	if err != nil {
		return api.BatchResult{}, err
	}
	return f.runCopy(ctx, job)
}

// CopyReplacing copies a folder to r.Name in the folder r.In, which may have an entry of that name.
//
// It calls prepare once the copy is known to fit. prepare moves the existing entry to the trash and returns its id,
// or "" if there is none. If a concurrent change then causes the copy to be refused, CopyReplacing moves the partial
// copy to the trash and restores that entry.
func (f *Folders) CopyReplacing(
	ctx context.Context, caller authtypes.Caller, id string, r api.CopyRequest, prepare func() (string, error),
) error {
	job, err := f.planCopy(ctx, caller, id, r, true /* replacing */)
	if err != nil {
		return err
	}
	replacedID, err := prepare()
	if err != nil {
		return err
	}

	_, err = f.runCopy(ctx, job)
	if err == nil || errkind.Of(err) == errkind.Unavailable { // the outcome is then unknown
		return err
	}
	if undoErr := f.undoCopy(ctx, job, replacedID); undoErr != nil {
		f.Cluster.Log.WarnContext(ctx, "could not undo a rejected copy", "trashed", replacedID, "err", undoErr)
	}
	return err
}

// undoCopy moves a partial copy to the trash, and restores the entry that it replaced, if any.
func (f *Folders) undoCopy(ctx context.Context, job *copyJob, replacedID string) error {
	return f.Update(ctx, job.caller, func(tx *Tx) error {
		partial, err := tx.view.Lookup(driveview.FolderID(job.In), job.Name)
		if err == nil && partial.Folder {
			_, err = tx.Step(api.DriveStep{Delete: string(partial.ID)})
		}
		if err != nil && !errors.Is(err, drivetree.ErrNotFound) {
			return err
		}
		if replacedID == "" {
			return nil
		}
		_, err = tx.Step(api.DriveStep{Undelete: replacedID})
		return err
	})
}

// planCopy lists the source and checks that all of it can be copied. It changes nothing.
func (f *Folders) planCopy(
	ctx context.Context, caller authtypes.Caller, id string, r api.CopyRequest, replacing bool,
) (*copyJob, error) {
	job := f.newCopyJob(caller, id, r)
	f.catchUp(ctx)
	err := drivetx.View(ctx, f.Cluster, func(tx *replication.Tx) (err error) {
		job.sourceEntries, err = job.list(tx, driveview.FolderID(id))
		if err != nil {
			return err
		}
		return job.check(tx, replacing)
	})
	return job, records.WithHint(err)
}

// runCopy copies the planned entries.
func (f *Folders) runCopy(ctx context.Context, job *copyJob) (api.BatchResult, error) {
	created, err := f.copyInBatches(ctx, job)
	return api.BatchResult{Entries: []api.DriveEntry{created}}, err
}

// copyInBatches copies all entries of a job and writes the audit event. It returns the copy of the topmost entry.
func (f *Folders) copyInBatches(ctx context.Context, job *copyJob) (api.DriveEntry, error) {
	var created api.DriveEntry
	for batch := range slices.Chunk(job.sourceEntries, batchSize) {
		ids := drivetx.NewIDs(len(batch))
		err := f.updateRange(ctx, job.caller, 0, len(batch), func(tx *Tx, from, to int) error {
			for i := from; i < to; i++ {
				e := batch[i]
				copied, err := job.copy(tx.Tx, e, ids[i])
				if err == nil && e.ID == job.sourceEntries[0].ID {
					created, err = tx.view.EntryWithPath(copied)
				}
				if err != nil {
					return err
				}
				if !e.Folder {
					tx.noteCopy(e.ID, e.Version)
				}
				if copied.ID == ids[i] { // the entry is new
					drivetree.CopyProperties(tx, e.Resource(), copied.Resource())
				}
			}
			return nil
		})
		if err != nil {
			return created, err
		}
	}

	if created.ID != "" {
		f.auditCopy(job.caller, job.sourceID, created.ID)
	}
	return created, nil
}

func (f *Folders) auditCopy(caller authtypes.Caller, source, copied string) {
	f.AuditLog.Record(auditchain.Event{
		Action: adminlog.FileStored, Outcome: "copied", Account: string(caller.Account), Files: []string{source, copied},
	})
}

// list returns an entry and its descendants, including the contents of shared folders. Each descendant's Parent is the
// id of an earlier entry in the list.
func (c *copyJob) list(tx *replication.Tx, id authz.FileID) (entries []drivetree.Entry, err error) {
	v := viewOf(tx, c.caller)
	find := v.Find
	children := v.Children
	if !c.At.IsZero() {
		past, err := v.at(tx, c.At, c.now)
		if err != nil {
			return nil, err
		}
		find, children = past.find, past.list
	}

	top, err := find(id)
	if err != nil {
		return nil, err
	}
	if top.Parent == "" {
		return nil, drivetree.ErrBuiltinFolder
	}

	// Walk the tree breadth-first, with entries as the queue.
	top.Version = cmp.Or(c.Version, top.Version)
	entries = []drivetree.Entry{top.Entry}
	for i := 0; i < len(entries); i++ {
		if err := v.checkNotWithheld(entries[i]); err != nil {
			return nil, err
		}
		if !entries[i].Folder {
			continue
		}
		for e, err := range children(driveview.Entry{Entry: entries[i]}, "") {
			if err != nil {
				return nil, err
			}
			// A handover is the conversion of a private folder into a shared one. Its contents are incomplete
			// meanwhile.
			if err := drivetree.CheckNotInHandover(tx, v.Account, e); err != nil {
				return nil, err
			}
			if len(entries) == maxCopyEntries {
				return nil, errCopyTooLarge
			}
			e.Parent = entries[i].ID
			entries = append(entries, e)
		}
	}
	return withReceivers(tx, entries)
}

// copy copies one entry, unless an earlier attempt already did.
func (c *copyJob) copy(tx *replication.Tx, e drivetree.Entry, newID authz.FileID) (drivetree.Entry, error) {
	destFolderID, name := string(c.copyOf[e.Parent]), e.Name
	if e.ID == c.sourceEntries[0].ID {
		destFolderID, name = c.In, cmp.Or(c.Name, e.Name)
	}
	parent, destDrive, err := findWritable(tx, c.caller, destFolderID)
	if err != nil {
		return e, err
	}
	source := driveview.Entry{Right: drivetree.ContentRight(tx, c.caller.Account, drivetree.Resource{Drive: e.Drive, ID: e.ID})}
	if err := source.Require(drivetree.Read); err != nil {
		return e, err
	}
	if err := filename.Check(name); err != nil {
		return e, err
	}

	_, folder := parent.ChildLocation()
	actor := drivetx.ActorOf(tx, c.caller, c.now)
	if e.Folder {
		created, err := drivetree.MakeFolders(tx, destDrive, folder, name, []authz.FileID{newID}, actor)
		// The contents of a shared folder refer to its drive, not to its mount point.
		c.copyOf[e.ID] = created.Resource().ID
		c.copyOf[e.Resource().ID] = created.Resource().ID
		if err == nil && isReceived(e) && created.ID == newID {
			err = drivetree.SetReceivedIn(tx, newID, cmp.Or(c.copyOf[e.ReceivedIn], e.ReceivedIn))
		}
		return created, err
	}

	v, err := filerecords.VisibleVersion(tx, c.caller.Account, e.ID, e.Version)
	// Root is the hash of the content. Content that the drive already stores needs no more quota.
	if err == nil && !filerecords.Stores(tx, destDrive, v.Root) {
		err = blobs.EnforceQuota(tx, destDrive)
	}
	if err != nil {
		return e, err
	}

	// If a file has that name already, skip it if its content is the same, and otherwise add a version or fail.
	existing, err := drivetree.Child(tx, destDrive, folder, name)
	switch {
	case errors.Is(err, drivetree.ErrNotFound):
		created, err := filerecords.Copy(tx, e.ID, e.Version, destDrive, newID, folder, name, actor)
		if err != nil {
			return created, err
		}
		return created, markNewFile(tx, newID, cmp.Or(c.copyOf[e.ReceivedIn], e.ReceivedIn), actor)
	case err == nil && drivetree.RightTo(tx, c.caller.Account, existing.Resource()) < drivetree.Write:
		return e, fmt.Errorf("%q: %w", name, drivetree.ErrNameTaken)
	case err != nil || bytes.Equal(existing.Root, v.Root.Bytes()):
		return existing, err
	case existing.Folder || !c.Replace:
		return e, fmt.Errorf("%q: %w", name, drivetree.ErrNameTaken)
	}
	if err := viewOf(tx, c.caller).RequireUnlocked(existing, c.now); err != nil {
		return e, err
	}
	if err := filerecords.CopyOver(tx, e.ID, v, destDrive, existing.ID, actor); err != nil {
		return e, err
	}
	return drivetree.Find(tx, destDrive, existing.ID)
}
