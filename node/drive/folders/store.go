package folders

import (
	"context"
	"fmt"
	"io"
	"mime"
	"path"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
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

// Storing a file has three steps: check the destination, upload and scan the content, and then, in one transaction,
// check the destination again and record the new version.

// Store stores content as a new file, or as a new version of an existing one.
func (f *Folders) Store(
	ctx context.Context, caller authtypes.Caller, r api.StoreRequest, content io.Reader,
) (api.DriveEntry, error) {
	return f.StoreGuarded(ctx, caller, unguarded(r), content)
}

// A Guard adds checks and writes to the transaction that stores a file. Its methods may be called several times.
type Guard interface {
	// Before returns the file's destination, or an error to reject the upload. It is called before the content is read,
	// and again in the transaction that stores the file. It must not write.
	Before(tx *Tx) (api.StoreRequest, error)
	// After is called in the same transaction, once the file is stored.
	After(tx *Tx, file Item) error
}

// unguarded is a Guard with a fixed destination and no further checks.
type unguarded api.StoreRequest

func (r unguarded) Before(*Tx) (api.StoreRequest, error) { return api.StoreRequest(r), nil }
func (unguarded) After(*Tx, Item) error                  { return nil }

// StoreGuarded is like Store, but takes the destination and extra conditions from a Guard.
func (f *Folders) StoreGuarded(
	ctx context.Context, caller authtypes.Caller, g Guard, content io.Reader,
) (result api.DriveEntry, err error) {
	result, err = f.store(ctx, caller, g, content)
	if err != nil {
		return result, drivetx.UploadError(f.Blobs, err)
	}
	return result, nil
}

// checkTarget resolves the target against the current state, so that an upload can be rejected before it is read.
func (f *Folders) checkTarget(ctx context.Context, caller authtypes.Caller, g Guard) (t driveview.Target, err error) {
	err = drivetx.RetryIfStale(ctx, f.Cluster, func() error {
		t, err = f.localTarget(caller, g)
		return err
	})
	return t, err
}

// localTarget is checkTarget on this node's copy of the ledger, which may be stale.
func (f *Folders) localTarget(caller authtypes.Caller, g Guard) (t driveview.Target, err error) {
	err = f.Cluster.Ledger.View(func(tx *replication.Tx) error {
		r, err := g.Before(f.begin(caller).withLedger(tx))
		if err != nil {
			return err
		}
		t, err = driveview.ResolveTarget(tx, caller, r, f.Cluster.Now())
		return err
	})
	return t, err
}

// store implements StoreGuarded, without rewriting errors for the user.
func (f *Folders) store(
	ctx context.Context, caller authtypes.Caller, g Guard, content io.Reader,
) (api.DriveEntry, error) {
	t, err := f.checkTarget(ctx, caller, g)
	if err != nil {
		return api.DriveEntry{}, err
	}

	uploaded, err := f.receive(ctx, caller.Account, t, mediaTypeOf(t.Name), content)
	if err != nil {
		return api.DriveEntry{}, err
	}
	version := f.newVersion(caller, g, t.DriveID, &uploaded)
	if err := f.record(ctx, caller.Account, t.DriveID, &uploaded, version.commit); err != nil {
		return api.DriveEntry{}, err
	}

	f.afterStore(version)
	return version.entry, nil
}

func mediaTypeOf(name string) string { return mime.TypeByExtension(path.Ext(name)) }

// receive uploads the content of a target, and waits for its virus scan.
func (f *Folders) receive(
	ctx context.Context, writer authz.AccountID, t driveview.Target, mediaType string, content io.Reader,
) (blobs.PlacedContent, error) {
	uploaded, err := f.Blobs.UploadVersion(ctx, t.DriveID, mediaType, content, t.CurrentRoot())
	if err == nil {
		// The virus scan treats the file as the first attachment of a message from the writer.
		err = f.Blobs.AwaitScan(ctx, authz.SentMessage{Account: writer}, 1, t.Name, &uploaded)
	}
	return uploaded, drivetx.QuotaError(f.Cluster.Ledger, writer, t.DriveID, err)
}

// record runs commit in the transaction that records the replicas of uploaded content.
func (f *Folders) record(
	ctx context.Context, writer, owner authz.AccountID, uploaded *blobs.PlacedContent, commit func(*replication.Tx) error,
) error {
	err := drivetx.RetryIfStale(ctx, f.Cluster, func() error { return f.Blobs.RecordContent(ctx, uploaded, commit) })
	return drivetx.QuotaError(f.Cluster.Ledger, writer, owner, err)
}

// chargeQuota makes tx fail if it takes a drive over its quota. Content that the drive already stores is free.
func chargeQuota(tx *replication.Tx, owner authz.AccountID, root cid.Cid) error {
	if filerecords.Stores(tx, owner, root) {
		return nil
	}
	return blobs.EnforceQuota(tx, owner)
}

// afterStore logs a committed version, whose bytes are now part of the recorded usage.
func (f *Folders) afterStore(v *newVersion) {
	f.AuditLog.RecordVersion(v.action, v.caller.Account, authz.FileID(v.entry.ID), v.uploaded.Content)
	f.Blobs.CountUnrecorded(v.driveID, -v.uploaded.Content.Size)
}

// A newVersion turns uploaded content into a new file or a new version.
type newVersion struct {
	Tx
	guard    Guard
	driveID  authz.AccountID // the drive that the content was encrypted for
	uploaded *blobs.PlacedContent
	newID    authz.FileID // used if a file is created

	entry  api.DriveEntry // the result
	action string         // for the audit log
}

func (f *Folders) newVersion(caller authtypes.Caller, g Guard, owner authz.AccountID, uploaded *blobs.PlacedContent) *newVersion {
	return &newVersion{Tx: f.begin(caller), guard: g, driveID: owner, uploaded: uploaded, newID: filerecords.NewFileID()}
}

// commit records the file. Call it in the transaction that records the content's replicas.
func (nv *newVersion) commit(tx *replication.Tx) error {
	if err := nv.caller.Check(tx); err != nil {
		return err
	}
	guarded := nv.withLedger(tx)
	r, err := nv.guard.Before(guarded)
	if err != nil {
		return err
	}
	if nv.caller.IsOutsider() {
		r, err = makeReceivedFolders(tx, nv.caller, r, nv.Now)
		if err != nil {
			return err
		}
	}
	document, isResumed, err := nv.resumeSave(guarded)
	if err != nil {
		return err
	}
	if isResumed {
		r.Executable = document.Executable
	}
	t, err := driveview.ResolveTarget(tx, nv.caller, r, nv.Now)
	if err != nil {
		return err
	}
	if !slices.Contains(drivetree.Enclosing(tx, t.DriveID), nv.driveID) { // a subfolder may have got members meanwhile
		return fmt.Errorf("%q: %w", t.Name, driveview.ErrTargetMoved)
	}
	if err := chargeQuota(tx, t.DriveID, nv.uploaded.Content.Root); err != nil {
		return err
	}

	actor := drivetx.ActorOf(tx, nv.caller, nv.Now)
	nv.uploaded.Content.Attributes = driveview.AttributesOf(r.Attributes)
	nv.uploaded.Content.FromOutside = r.FromOutside || nv.caller.IsOutsider()
	e, err := nv.addOrReplace(tx, t, actor)
	if err != nil {
		return err
	}
	if isResumed {
		if err := guarded.NoteIfPlaceholder(document); err != nil {
			return err
		}
	}
	nv.entry, err = guarded.view.EntryWithPath(e)
	if err != nil {
		return err
	}
	if err := nv.reportOmission(tx, e); err != nil {
		return err
	}
	return nv.guard.After(guarded, guarded.itemOf(driveview.Entry{Entry: e, Right: drivetree.Write}))
}

// addOrReplace creates the target file, or adds a version to it if it exists.
func (nv *newVersion) addOrReplace(tx *replication.Tx, t driveview.Target, actor drivetree.Actor) (drivetree.Entry, error) {
	nv.uploaded.NewFile = t.Existing == nil
	if t.Existing == nil {
		nv.action = adminlog.FileStored
		e, err := filerecords.Add(tx, t.DriveID, nv.newID, t.Folder, t.Name, nv.uploaded.Content, actor)
		if err != nil {
			return e, err
		}
		if nv.caller.IsOutsider() {
			e.ReceivedIn = receiverFor(tx, t.DriveID, t.Folder)
		}
		if err := markNewFile(tx, e.ID, e.ReceivedIn, actor); err != nil {
			return e, err
		}
		err = markIfDerived(tx, &e, "")
		return e, err
	}

	nv.action = adminlog.FileReplaced
	if _, err := filerecords.ReplaceBy(tx, t.DriveID, t.Existing.ID, nv.uploaded.Content, actor); err != nil {
		return drivetree.Entry{}, err
	}
	e, err := drivetree.Find(tx, t.DriveID, t.Existing.ID)
	if err == nil && t.Existing.Size == 0 { // WebDAV clients create an empty file first
		err = markIfDerived(tx, &e, "")
	}
	return e, err
}

// auditReplaced logs that a file got a new version from content that was already stored.
func (f *Folders) auditReplaced(account authz.AccountID, file authz.FileID, root cid.Cid, size int64) {
	f.AuditLog.Record(auditchain.Event{
		Action:  adminlog.FileReplaced,
		Account: string(account),
		Files:   []string{string(file)},
		Content: root.Bytes(),
		Bytes:   size,
	})
}
