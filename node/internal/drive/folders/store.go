package folders

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"path"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/format/filename"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/audit"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/internal/cluster/feature"
	"github.com/valise-mail/valise/node/internal/state/adminlog"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/node/internal/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// Storing a file has three steps: check the destination, upload and scan the content, and then, in one transaction,
// check the destination again and record the new version.

// A target is the destination of an upload: a free name in a folder, or an existing file. A drive is the file tree of
// an account or a shared folder.
type target struct {
	driveID  authz.AccountID // the folder's drive
	folder   authz.FileID
	name     string
	existing *drivetree.Entry
}

// currentRoot returns the content of the existing file, or cid.Undef.
func (t target) currentRoot() cid.Cid {
	if t.existing == nil {
		return cid.Undef
	}
	root, _ := cid.Cast(t.existing.Root)
	return root
}

// resolveTarget finds a request's target, at r.Path relative to the folder r.In, and checks that the caller may write
// to it. A request that replaces a file must name the version that it is based on, in the precondition r.If. With
// r.Beside, it gets the next free name instead.
func resolveTarget(tx authz.Reader, caller authtypes.Caller, r apitypes.StoreRequest) (t target, err error) {
	v := viewOf(tx, caller)
	if caller.Scope == authz.Adding { // an add-only token can neither see nor replace existing files
		r.If = nil
		r.Beside = true
	}
	if r.Path == "" && r.In != "" { // In may be the file to replace
		entry, err := v.find(authz.FileID(r.In))
		if err != nil {
			return t, err
		}
		if !entry.Folder {
			if caller.Scope == authz.Adding {
				return t, errReadOnly
			}
			return v.fileTarget(entry, r)
		}
	}

	dir, name := path.Split(r.Path)
	t.name = name
	if r.Path == "" || name == "" {
		return t, fmt.Errorf("%w: a file path is required, such as Projects/plan.pdf", filename.ErrInvalid)
	}
	folder, err := v.lookup(folderID(r.In), dir)
	if err != nil {
		return t, err
	}
	if err := folder.require(drivetree.Write); err != nil {
		// The caller may still be an editor of that one file.
		file, findErr := v.child(folder, name)
		if findErr == nil && !file.Folder && (r.If != nil || !r.Beside) {
			return v.fileTarget(file, r)
		}
		return t, err
	}
	live, err := drivetree.IsLive(tx, folder.ID)
	if err != nil {
		return t, err
	}
	if !live || !folder.Folder {
		return t, fmt.Errorf("%q is a file, or in the trash: %w", folder.Name, drivetree.ErrNotFound)
	}

	t.driveID, t.folder = folder.childLocation()
	existing, err := v.child(folder, name)
	switch {
	case errors.Is(err, drivetree.ErrNotFound):
		// Is lists the versions from If-Match, so the client expects the file to exist.
		if r.If != nil && len(r.If.Is) > 0 {
			return t, errhint.Add(fmt.Errorf("%q: %w: it no longer exists", r.Path, apitypes.ErrChanged),
				"omit If-Match to store it as a new file")
		}
		return t, filename.Check(name)
	case err != nil:
		return t, err
	case existing.Folder && caller.Scope != authz.Adding: // the error would reveal the folder
		return t, fmt.Errorf("%q: %w (a folder)", name, drivetree.ErrNameTaken)
	case r.If == nil && r.Beside:
		t.name = drivetree.FreeName(tx, t.driveID, t.folder, name)
		return t, nil
	}
	return v.fileTarget(existing, r)
}

// fileTarget returns the target for a new version of an existing file, if the request's precondition allows one.
func (v view) fileTarget(file viewEntry, r apitypes.StoreRequest) (target, error) {
	t := target{driveID: file.Drive, folder: file.Parent, name: file.Name, existing: &file.Entry}
	if err := v.requireEditor(file); err != nil {
		return t, err
	}
	if _, _, err := drive.Newest(v.tx, file.ID); err != nil { // fails if the file is in the trash
		return t, err
	}

	switch {
	case r.If == nil:
		err := errhint.As(fmt.Errorf("%q already exists, and no base version was given", file.Name), apitypes.ErrChanged)
		return t, errhint.Add(err, `set If-Match to the version that yours is based on, or to "*" for any version`)
	case slices.Contains(r.If.IsNot, "*"): // If-None-Match: *
		err := errhint.As(fmt.Errorf("%q already exists", file.Name), apitypes.ErrChanged)
		return t, errhint.Add(err, "names that differ only in case or Unicode normalisation are treated as the same")
	case !r.If.Allows(apiEntry(file.Entry).CID):
		return t, changedError(file.Entry)
	}
	return t, nil
}

// Store stores content as a new file, or as a new version of an existing one.
func (f *Folders) Store(
	ctx context.Context, caller authtypes.Caller, r apitypes.StoreRequest, content io.Reader,
) (apitypes.DriveEntry, error) {
	return f.StoreGuarded(ctx, caller, unguarded(r), content)
}

// A Guard adds checks and writes to the transaction that stores a file. Its methods may be called several times.
type Guard interface {
	// Before returns the file's destination, or an error to reject the upload. It is called before the content is read,
	// and again in the transaction that stores the file. It must not write.
	Before(tx *Tx) (apitypes.StoreRequest, error)
	// After is called in the same transaction, once the file is stored.
	After(tx *Tx, file Item) error
}

// unguarded is a Guard with a fixed destination and no further checks.
type unguarded apitypes.StoreRequest

func (r unguarded) Before(*Tx) (apitypes.StoreRequest, error) { return apitypes.StoreRequest(r), nil }
func (unguarded) After(*Tx, Item) error                       { return nil }

// StoreGuarded is like Store, but takes the destination and extra conditions from a Guard.
func (f *Folders) StoreGuarded(
	ctx context.Context, caller authtypes.Caller, g Guard, content io.Reader,
) (result apitypes.DriveEntry, err error) {
	result, err = f.store(ctx, caller, g, content)
	if err != nil {
		return result, f.uploadError(err)
	}
	return result, nil
}

// checkTarget resolves the target against the current state, so that an upload can be rejected before it is read.
func (f *Folders) checkTarget(ctx context.Context, caller authtypes.Caller, g Guard) (t target, err error) {
	err = f.retryIfStale(ctx, func() error {
		t, err = f.localTarget(caller, g)
		return err
	})
	return t, err
}

// localTarget is checkTarget on this node's copy of the ledger, which may be stale.
func (f *Folders) localTarget(caller authtypes.Caller, g Guard) (t target, err error) {
	err = f.Cluster.Ledger.View(func(tx *replication.Tx) error {
		if !drivetree.Enabled(tx) {
			return drivetree.ErrNotEnabled
		}
		r, err := g.Before(f.begin(caller).withLedger(tx))
		if err != nil {
			return err
		}
		t, err = resolveTarget(tx, caller, r)
		return err
	})
	return t, err
}

// store implements StoreGuarded, without rewriting errors for the user.
func (f *Folders) store(
	ctx context.Context, caller authtypes.Caller, g Guard, content io.Reader,
) (apitypes.DriveEntry, error) {
	t, err := f.checkTarget(ctx, caller, g)
	if err != nil {
		return apitypes.DriveEntry{}, err
	}

	uploaded, err := f.receive(ctx, caller.Account, t, mediaTypeOf(t.name), content)
	if err != nil {
		return apitypes.DriveEntry{}, err
	}
	version := f.newVersion(caller, g, t.driveID, &uploaded)
	if err := f.record(ctx, caller.Account, t.driveID, &uploaded, version.commit); err != nil {
		return apitypes.DriveEntry{}, err
	}

	f.afterStore(version)
	return version.entry, nil
}

func mediaTypeOf(name string) string { return mime.TypeByExtension(path.Ext(name)) }

// receive uploads the content of a target, and waits for its virus scan.
func (f *Folders) receive(
	ctx context.Context, writer authz.AccountID, t target, mediaType string, content io.Reader,
) (blobs.PlacedContent, error) {
	uploaded, err := f.Blobs.UploadVersion(ctx, t.driveID, mediaType, content, t.currentRoot())
	if err == nil {
		// The virus scan treats the file as the first attachment of a message from the writer.
		err = f.Blobs.AwaitScan(ctx, authz.Sending{Account: writer}, 1, t.name, &uploaded)
	}
	return uploaded, f.quotaError(writer, t.driveID, err)
}

// record runs commit in the transaction that records the replicas of uploaded content.
func (f *Folders) record(
	ctx context.Context, writer, owner authz.AccountID, uploaded *blobs.PlacedContent, commit func(*replication.Tx) error,
) error {
	err := f.retryIfStale(ctx, func() error { return f.Blobs.RecordContent(ctx, uploaded, commit) })
	return f.quotaError(writer, owner, err)
}

// chargeQuota makes tx fail if it takes a drive over its quota. Content that the drive already stores is free.
func chargeQuota(tx *replication.Tx, owner authz.AccountID, root cid.Cid) error {
	if drive.Stores(tx, owner, root) {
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

	entry  apitypes.DriveEntry // the result
	action string              // for the audit log
}

func (f *Folders) newVersion(caller authtypes.Caller, g Guard, owner authz.AccountID, uploaded *blobs.PlacedContent) *newVersion {
	return &newVersion{Tx: f.begin(caller), guard: g, driveID: owner, uploaded: uploaded, newID: drive.NewFileID()}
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
	t, err := resolveTarget(tx, nv.caller, r)
	if err != nil {
		return err
	}
	if t.driveID != nv.driveID {
		return fmt.Errorf("%q: %w: its folder is now in a different drive", r.Path, apitypes.ErrChanged)
	}
	if err := chargeQuota(tx, t.driveID, nv.uploaded.Content.Root); err != nil {
		return err
	}

	actor := actorOf(tx, nv.caller, nv.Now)
	nv.uploaded.Content.Attributes = attributesOf(r.Attributes)
	e, err := nv.addOrReplace(tx, t, actor)
	if err != nil {
		return err
	}
	nv.entry, err = guarded.view.entryWithPath(e)
	if err != nil {
		return err
	}
	if err := nv.reportOmission(tx, e); err != nil {
		return err
	}
	return nv.guard.After(guarded, guarded.itemOf(viewEntry{e, drivetree.Write}))
}

// addOrReplace creates the target file, or adds a version to it if it exists.
func (nv *newVersion) addOrReplace(tx *replication.Tx, t target, actor drivetree.Actor) (drivetree.Entry, error) {
	nv.uploaded.NewFile = t.existing == nil
	if t.existing == nil {
		nv.action = adminlog.FileStored
		e, err := drive.Add(tx, t.driveID, nv.newID, t.folder, t.name, nv.uploaded.Content, actor)
		if err != nil {
			return e, err
		}
		if nv.caller.IsOutsider() {
			e.ReceivedIn = receiverFor(tx, t.driveID, t.folder)
		}
		if err := markNewFile(tx, e.ID, e.ReceivedIn, actor); err != nil {
			return e, err
		}
		err = markIfDerived(tx, &e, "")
		return e, err
	}

	nv.action = adminlog.FileReplaced
	if _, err := drive.ReplaceBy(tx, t.driveID, t.existing.ID, nv.uploaded.Content, actor); err != nil {
		return drivetree.Entry{}, err
	}
	e, err := drivetree.Find(tx, t.driveID, t.existing.ID)
	if err == nil && t.existing.Size == 0 { // WebDAV clients create an empty file first
		err = markIfDerived(tx, &e, "")
	}
	return e, err
}

// auditReplaced logs that a file got a new version from content that was already stored.
func (f *Folders) auditReplaced(account authz.AccountID, file authz.FileID, root cid.Cid, size int64) {
	f.AuditLog.Record(audit.Event{
		Act:     adminlog.FileReplaced,
		Account: string(account),
		Files:   []string{string(file)},
		Content: root.Bytes(),
		Bytes:   size,
	})
}

func attributesOf(a apitypes.Attributes) drivetree.Attributes {
	if a.Modified.IsZero() {
		return drivetree.Attributes{}
	}
	// The value 0 means unset, but archives often use the Unix epoch, so that time is stored as 1.
	return drivetree.Attributes{Modified: cmp.Or(a.Modified.UnixNano(), 1), Executable: a.Executable}
}

// AcceptsCompressedUploads is false while a load balancer could pass one to an older node.
func (f *Folders) AcceptsCompressedUploads() bool {
	return f.Cluster.Supports(feature.CompressedUploads)
}
