package folders

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"path"
	"sync"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/httpdigest"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/internal/cluster/operator"
	"github.com/valise-mail/valise/node/internal/links/linkstate"
	"github.com/valise-mail/valise/node/internal/state/drivetree"
	"github.com/valise-mail/valise/node/internal/state/records"
	"github.com/valise-mail/valise/node/internal/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// A resumable upload has three units of data:
//   - A part is the body of one request. An upload has any number of them.
//   - A piece is what is stored in one transaction. A part becomes one or more pieces, which are kept like the versions
//     of a file, and are joined into the real file at the end.
//   - A chunk is a block of a piece, cut at a content-defined boundary.
//
// The progress is recorded as a drive.Incoming in the ledger (the replicated metadata database), so any node can
// continue the upload. In that record:
//   - Account is the uploader, and Owner is the drive that will have the file.
//   - Size is negative until the client declares it, and Held is the number of bytes charged to the quota so far.
//   - Is and IsNot are the If-Match and If-None-Match preconditions.
//   - Partition selects the nodes that store the pieces.
//   - Done is empty until the upload ends. After a success it is the ID of the file.

// UploadExpiry is how long an upload may be idle before it is discarded.
const UploadExpiry = 7 * 24 * time.Hour

// BeginUpload starts a resumable upload, after checking its destination and declared size.
func (f *Folders) BeginUpload(
	ctx context.Context, caller authtypes.Caller, r apitypes.UploadRequest,
) (apitypes.UploadState, error) {
	upload := drive.Incoming{
		ID:        drive.NewFileID(),
		Account:   caller.Account,
		Link:      caller.Link,
		Note:      r.Note,
		Checksum:  r.Checksum,
		Size:      r.Size,
		Partition: -1, // chosen when the first piece is stored
		Changed:   f.Cluster.Now(),
	}
	upload.Attributes = attributesOf(r.Attributes)
	if r.If != nil {
		upload.Is = r.If.Is
		upload.IsNot = r.If.IsNot
	}

	err := f.update(ctx, caller, func(tx *replication.Tx) error {
		if !drivetree.Enabled(tx) {
			return drivetree.ErrNotEnabled
		}
		destination := r.StoreRequest
		var newFolders string
		if caller.IsOutsider() { // its folders are created with the file, so that a failed upload leaves none
			newFolders, destination.Path = path.Split(r.Path)
			if err := checkFolderNames(newFolders); err != nil {
				return err
			}
		}
		t, err := resolveTarget(tx, caller, destination)
		if err != nil {
			return err
		}

		// Record the destination by ID, because it may be moved or renamed during the upload.
		upload.Owner = t.driveID
		upload.Folder = t.folder
		upload.Path = newFolders + path.Base(r.Path)
		isFileEditor := drivetree.RightOf(tx, caller.Account, t.driveID) < drivetree.Write
		if r.Path == "" || isFileEditor { // the destination is the file to replace
			upload.Folder = t.existing.ID
			upload.Path = ""
		}
		if err := checkDeclaredSize(tx, upload); err != nil {
			return err
		}
		if caller.IsOutsider() {
			authz.CountStartedUpload(tx, caller.Link)
		}
		drive.PutIncoming(tx, upload)
		return nil
	})
	return uploadState(upload), records.WithHint(err)
}

// checkDeclaredSize refuses an upload whose size exceeds the maximum or the free quota.
func checkDeclaredSize(tx authz.Reader, upload drive.Incoming) error {
	if err := apitypes.CheckFileSize(upload.Size); err != nil {
		return err
	}
	if err := checkLinkLimit(tx, upload); err != nil {
		return err
	}
	quota, err := blobs.QuotaOf(tx, upload.Owner)
	switch {
	case err != nil:
		return err
	case quota > 0 && upload.Size > quota:
		return quotaErrorFor(tx, upload.Account, upload.Owner, blobs.ErrBeyondQuota)
	case quota > 0 && upload.Size-upload.Held > quota-drive.Space(tx, upload.Owner):
		return quotaErrorFor(tx, upload.Account, upload.Owner, replication.ErrBound)
	}
	return nil
}

func uploadState(upload drive.Incoming) apitypes.UploadState {
	return apitypes.UploadState{
		ID:      string(upload.ID),
		Offset:  upload.Offset,
		Size:    upload.Size,
		Expires: upload.Changed.Add(UploadExpiry),
		Note:    upload.Note,
	}
}

// UploadState returns the offset at which to resume an upload. It first stops any request on this node that is still
// writing to it.
func (f *Folders) UploadState(ctx context.Context, caller authtypes.Caller, id string) (apitypes.UploadState, error) {
	release := f.writers.acquire(caller.Account, id, func() {})
	defer release()

	if !f.catchUp(ctx) { // another node may have received more, and the offset must never decrease
		return apitypes.UploadState{}, records.WithHint(replication.ErrNoQuorum)
	}
	upload, state, err := f.loadUpload(ctx, caller, id)
	if err == nil && upload.Done == "" && upload.Offset == upload.Size { // the last request ended before it created the file
		state, err = f.finish(ctx, caller, upload)
	}
	return state, f.uploadError(f.discardIfLost(ctx, upload, err))
}

// loadUpload returns an upload's record and the state to report for it.
func (f *Folders) loadUpload(
	ctx context.Context, caller authtypes.Caller, id string,
) (upload drive.Incoming, state apitypes.UploadState, err error) {
	err = f.view(ctx, func(tx *replication.Tx) error {
		upload, err = drive.LoadIncoming(tx, caller.Account, authz.FileID(id))
		if err != nil {
			return err
		}
		if upload.Link != caller.Link {
			return fmt.Errorf("upload %s: %w", id, drive.ErrNoFile)
		}
		state = uploadState(upload)
		if upload.Done == "" {
			return nil
		}
		if upload.Cancelled() {
			if err := checkWriteAccess(tx, upload); err != nil {
				return err // the likely reason for the cancellation
			}
			return fmt.Errorf("upload %s was cancelled: %w", id, drive.ErrNoFile)
		}

		v := viewOf(tx, caller)
		e, err := v.find(upload.Done)
		if errors.Is(err, drivetree.ErrNotFound) {
			return nil // the finished file has since been deleted
		}
		if err != nil {
			return err
		}
		entry, err := v.entryWithPath(e.Entry)
		state.Entry = &entry
		return err
	})
	return upload, state, err
}

// Append adds content to an upload at part.Offset, and creates the file once the upload is complete.
func (f *Folders) Append(
	ctx context.Context, caller authtypes.Caller, part apitypes.UploadPart, content apitypes.UploadBody,
) (apitypes.UploadState, error) {
	release := f.writers.acquire(caller.Account, part.ID, content.Stop)
	defer release()

	// Store the bytes that have arrived even if the client disconnects.
	ctx, cancel := f.Lifecycle.UntilAbandoned(context.WithoutCancel(ctx))
	defer cancel()

	upload, state, err := f.loadUpload(ctx, caller, part.ID)
	if err == nil && upload.Done == "" && part.Offset != upload.Offset {
		f.catchUp(ctx) // the previous part may have gone to another node
		upload, state, err = f.loadUpload(ctx, caller, part.ID)
	}
	if err != nil || upload.Done != "" {
		return state, err
	}
	if part.Offset != upload.Offset {
		return state, fmt.Errorf("%w: the upload is at %d bytes, not %d", apitypes.ErrOffset, upload.Offset, part.Offset)
	}

	err = f.receivePart(ctx, caller, &upload, part, content)
	state = uploadState(upload)
	if err == nil && upload.Offset == upload.Size {
		state, err = f.finish(ctx, caller, upload)
	}
	return state, f.uploadError(f.discardIfLost(ctx, upload, err))
}

var errPieceLost = errkind.Errorf(errkind.Unavailable, "the data received so far is damaged: start the upload again")

// discardIfLost returns err, unless it means that a piece of the upload is lost. No later request could complete such
// an upload, so it is discarded. A client that retries finds it gone, and starts again.
func (f *Folders) discardIfLost(ctx context.Context, upload drive.Incoming, err error) error {
	if !errors.Is(err, errkind.ErrDamaged) {
		return err
	}
	if err := blobs.DropUpload(ctx, f.Cluster.Ledger, f.Cluster.Ledger, upload.Account, upload.ID); err != nil {
		return fmt.Errorf("discard a damaged upload: %w", err)
	}
	return errPieceLost
}

// receivePart stores the body of one request as pieces, and updates upload after each.
func (f *Folders) receivePart(
	ctx context.Context,
	caller authtypes.Caller,
	upload *drive.Incoming,
	part apitypes.UploadPart,
	content apitypes.UploadBody,
) error {
	err := f.setSize(ctx, caller, upload, part.Size)
	if err != nil {
		return err
	}

	upload.Note = cmp.Or(part.Note, upload.Note)
	body := &pieceReader{
		r:           content,
		delta:       blobs.DeltaOf(content),
		remaining:   upload.Size - upload.Offset,
		sizeKnown:   upload.Size >= 0,
		hasChecksum: content.Checked,
	}
	if body.delta != nil && upload.Partition < 0 {
		// Prefer the nodes that hold the version to replace, because they have most of the chunks.
		t, _ := f.localTarget(caller, destinationOf(*upload)) // finish reports any error
		upload.Partition = f.Blobs.PartitionOf(t.currentRoot())
	}
	if body.delta == nil {
		body.isFollowed = func() bool { return f.isFollowed(*upload) }
	}
	for err == nil && body.waitForData() {
		err = f.storePiece(ctx, caller, upload, body)
	}
	if body.err != nil {
		return body.err // a read error takes precedence
	}
	if err != nil || !part.Last {
		return err
	}

	if upload.Size < 0 {
		upload.Size = upload.Offset
	}
	if upload.Offset < upload.Size {
		return fmt.Errorf("%w: the last part ends at %d of %d bytes", apitypes.ErrOffset, upload.Offset, upload.Size)
	}
	return nil
}

// setSize records the file's size when the client first declares it. A negative size is ignored.
func (f *Folders) setSize(ctx context.Context, caller authtypes.Caller, upload *drive.Incoming, size int64) error {
	if size < 0 || size == upload.Size {
		return nil
	}
	if upload.Size >= 0 || size < upload.Offset {
		return fmt.Errorf("%w of %d bytes", apitypes.ErrLength, size)
	}

	sized := *upload
	sized.Size = size
	err := f.update(ctx, caller, func(tx *replication.Tx) error {
		if err := checkUploadUnchanged(tx, upload); err != nil {
			return err
		}
		if err := checkDeclaredSize(tx, sized); err != nil {
			return err
		}
		drive.PutIncoming(tx, sized)
		return nil
	})
	if err == nil {
		*upload = sized
	}
	return err
}

// checkUploadUnchanged fails if the upload has advanced on another node since it was loaded, or if the uploader has
// lost write access.
func checkUploadUnchanged(tx authz.Reader, upload *drive.Incoming) error {
	if err := checkWriteAccess(tx, *upload); err != nil {
		return err
	}
	current, err := drive.LoadIncoming(tx, upload.Account, upload.ID)
	if err != nil {
		return err
	}
	if current.Offset != upload.Offset || current.Done != "" {
		return fmt.Errorf("%w: another request has continued the upload", apitypes.ErrOffset)
	}
	return nil
}

// checkWriteAccess returns an error if the uploader may not write to the upload's destination.
func checkWriteAccess(tx authz.Reader, upload drive.Incoming) error {
	if upload.Link != (authz.GrantID{}) && !linkstate.MayContinueUpload(tx, upload.Link) {
		return errReadOnly
	}
	destination := drivetree.Resource{Drive: upload.Owner, ID: upload.Folder}
	return viewEntry{right: drivetree.ContentRight(tx, upload.Account, destination)}.require(drivetree.Write)
}

// storePiece reads one piece, stores it durably and advances the upload's offset.
func (f *Folders) storePiece(ctx context.Context, caller authtypes.Caller, upload *drive.Incoming, body *pieceReader) error {
	previousPiece, lastChunk, err := f.lastPieceAndChunk(ctx, upload)
	if err != nil {
		return err
	}
	body.begin(upload.Offset)
	content := io.MultiReader(bytes.NewReader(lastChunk), body)
	uploaded, err := f.Blobs.StorePiece(ctx, upload.Owner, content, body, upload.Partition)
	if err != nil {
		return f.quotaError(caller.Account, upload.Owner, err)
	}

	advanced := *upload
	advanced.Offset = upload.Offset + body.pieceBytes
	advanced.Held = upload.Held + body.pieceBytes
	advanced.Changed = f.Cluster.Now()
	advanced.Followable = (upload.Offset == 0 || upload.Followable) && body.delta == nil && f.Blobs.Scanner == nil
	err = f.Blobs.RecordContent(ctx, &uploaded, func(tx *replication.Tx) error {
		if err := caller.Check(tx); err != nil {
			return err
		}
		if err := checkUploadUnchanged(tx, upload); err != nil {
			return err
		}
		if err := blobs.EnforceQuota(tx, upload.Owner); err != nil {
			return err
		}

		current, err := drive.LoadIncoming(tx, upload.Account, upload.ID)
		if err != nil {
			return err
		}
		advanced.Followed = current.Followed
		advanced.Partition = int(uploaded.Placed.Partition)
		tx.Add(drive.SpaceKey(upload.Owner), body.pieceBytes) // charge the quota
		if caller.IsOutsider() {
			authz.CountUploadedBytes(tx, caller.Link, body.pieceBytes)
		}
		drive.PutIncoming(tx, advanced)
		if err := drive.AddPiece(tx, upload.Owner, upload.ID, uploaded.Content, advanced.Changed); err != nil {
			return err
		}

		// If this piece contains all of the previous one, drop that. However small the requests are, an upload then
		// has no more pieces than chunks.
		if len(lastChunk) > 0 && int64(len(lastChunk)) >= previousPiece.Size {
			return f.dropVersions(tx, upload.ID, drive.DropPlan{Number: previousPiece.Number})
		}
		return nil
	})
	if err != nil {
		return f.quotaError(caller.Account, upload.Owner, err)
	}

	*upload = advanced
	f.Blobs.CountUnrecorded(upload.Owner, -uploaded.Content.Size) // these bytes are now part of the recorded usage
	return nil
}

// lastPieceAndChunk returns the latest piece and its last chunk. That chunk did not end at a content-defined boundary, so the next
// piece starts with it again.
func (f *Folders) lastPieceAndChunk(ctx context.Context, upload *drive.Incoming) (piece drive.Version, chunk []byte, err error) {
	if upload.Offset == 0 {
		return piece, nil, nil
	}
	var key [32]byte
	err = f.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		piece, err = drive.LastPiece(tx, upload.ID)
		if err != nil {
			return err
		}
		key, err = piece.RootKey(f.Cluster.Keys)
		return err
	})
	if err != nil {
		return piece, nil, err
	}
	chunk, err = f.Blobs.LastChunk(ctx, piece.Root, key)
	return piece, chunk, err
}

// verifyChecksum checks an upload's pieces against the declared checksum of the file. On a mismatch it discards the upload,
// because no later request could fix it.
func (f *Folders) verifyChecksum(ctx context.Context, upload drive.Incoming, pieces []drive.Version) error {
	if upload.Checksum == "" {
		return nil
	}

	r, w := io.Pipe()
	var wg sync.WaitGroup
	wg.Go(func() { w.CloseWithError(f.Blobs.CopyPieces(ctx, w, pieces)) })
	_, err := io.Copy(io.Discard, httpdigest.Sum(upload.Checksum).Check(r))
	r.Close()
	wg.Wait()
	if errors.Is(err, httpdigest.ErrMismatch) {
		return errors.Join(err, blobs.DropUpload(ctx, f.Cluster.Ledger, f.Cluster.Ledger, upload.Account, upload.ID))
	}
	return err
}

func (f *Folders) loadPieces(id authz.FileID) (pieces []drive.Version, err error) {
	err = f.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for v, err := range drive.Versions(tx, id) {
			if err != nil {
				return err
			}
			pieces = append(pieces, v)
		}
		return nil
	})
	return pieces, err
}

// finish joins the pieces into a file at the upload's destination.
func (f *Folders) finish(ctx context.Context, caller authtypes.Caller, upload drive.Incoming) (apitypes.UploadState, error) {
	return f.finishAs(ctx, caller, upload, target{driveID: upload.Owner, name: path.Base(upload.Path)}, destinationOf(upload))
}

func destinationOf(upload drive.Incoming) Guard {
	r := apitypes.StoreRequest{
		In:         string(upload.Folder),
		Path:       upload.Path,
		Beside:     true, // without a precondition, use the next free name if this one has been taken
		Attributes: apiAttributes(upload.Attributes),
	}
	if len(upload.Is) > 0 || len(upload.IsNot) > 0 {
		r.If = &apitypes.Condition{Is: upload.Is, IsNot: upload.IsNot}
	}
	return unguarded(r)
}

// finishAs verifies the pieces, joins them, and commits the result as a file at the destination that g gives.
func (f *Folders) finishAs(
	ctx context.Context, caller authtypes.Caller, upload drive.Incoming, t target, g Guard,
) (apitypes.UploadState, error) {
	state := uploadState(upload)
	pieces, err := f.loadPieces(upload.ID)
	if err != nil {
		return state, err
	}
	if err := f.verifyChecksum(ctx, upload, pieces); err != nil {
		return state, err
	}

	uploaded, err := f.Blobs.Join(ctx, upload.Owner, mime.TypeByExtension(path.Ext(t.name)), pieces, upload.Partition)
	if err != nil {
		return state, err
	}
	// The virus scan treats the file as the first attachment of a message from the caller.
	if err := f.Blobs.AwaitScan(ctx, authz.Sending{Account: caller.Account}, 1, t.name, &uploaded); err != nil {
		return state, err
	}

	version := f.newVersion(caller, g, t.driveID, &uploaded)
	err = f.Blobs.RecordContent(ctx, &uploaded, func(tx *replication.Tx) error {
		if err := checkUploadUnchanged(tx, &upload); err != nil {
			return err
		}
		finished := upload
		tx.Add(drive.SpaceKey(upload.Owner), -finished.Held) // commit charges the file instead of the pieces
		if err := version.commit(tx); err != nil {
			return err
		}
		finished.Held = 0
		finished.Size = upload.Size
		finished.Done = authz.FileID(version.entry.ID)
		finished.Changed = version.Now
		drive.PutIncoming(tx, finished)
		if caller.IsOutsider() {
			return f.Links.RecordUpload(tx, caller.Link, finished.Done, version.Now)
		}
		return nil
	})
	if err != nil {
		return state, f.quotaError(caller.Account, upload.Owner, err)
	}

	f.auditUpload(version)
	if err := blobs.DropPieces(ctx, f.Cluster.Ledger, upload.ID); err != nil {
		f.Cluster.Log.InfoContext(ctx, "deleting the pieces of a finished upload failed", "err", err)
	}
	state.Entry = &version.entry
	return state, nil
}

// CancelUpload discards an upload and frees its storage.
func (f *Folders) CancelUpload(ctx context.Context, caller authtypes.Caller, id string) error {
	release := f.writers.acquire(caller.Account, id, func() {})
	defer release()

	if caller.IsOutsider() {
		if _, _, err := f.loadUpload(ctx, caller, id); err != nil { // it may belong to another link
			return err
		}
	}
	updater := operator.ForCaller(f.Cluster, caller)
	return records.WithHint(blobs.DropUpload(ctx, updater, f.Cluster.Ledger, caller.Account, authz.FileID(id)))
}

// cancelDeniedUploads cancels an account's unfinished uploads into shared folders that it can no longer write to. They
// count against the folder's quota, and only the uploader could see or cancel them. An empty account means all
// accounts. A failure is only logged, because Maintain tries again.
func (f *Folders) cancelDeniedUploads(ctx context.Context, account authz.AccountID) {
	var denied []drive.Incoming
	err := f.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for upload, err := range drive.AllIncoming(tx, account) {
			if err != nil {
				return err
			}
			if upload.Done == "" && checkWriteAccess(tx, upload) != nil {
				denied = append(denied, upload)
			}
		}
		return nil
	})

	for _, upload := range denied {
		cancelErr := f.cancelIfDenied(ctx, upload)
		if err == nil && !errors.Is(cancelErr, drive.ErrNoFile) { // keep the first error
			err = cancelErr
		}
	}
	if err != nil {
		f.Cluster.Log.WarnContext(ctx, "could not cancel the uploads of a user who lost write access", "err", err)
	}
}

// cancelIfDenied frees the space of an upload unless the uploader has regained write access. The record stays until
// dropUploads removes it, so that the uploader's next request is told the reason.
func (f *Folders) cancelIfDenied(ctx context.Context, upload drive.Incoming) error {
	denied := false
	err := f.Cluster.Ledger.Update(ctx, func(tx *replication.Tx) error {
		current, err := drive.LoadIncoming(tx, upload.Account, upload.ID)
		denied = err == nil && current.Done == "" && checkWriteAccess(tx, current) != nil
		if denied {
			current.Changed = f.Cluster.Now()
			drive.EndIncoming(tx, current)
		}
		return err
	})
	if err != nil || !denied {
		return err
	}
	return blobs.DropPieces(ctx, f.Cluster.Ledger, upload.ID)
}

// dropUploads removes uploads that have expired or can no longer be finished, and the state of finished ones.
func (f *Folders) dropUploads(ctx context.Context, now time.Time) error {
	const allAccounts = ""
	f.cancelDeniedUploads(ctx, allAccounts)
	clocks, err := f.Cluster.Timeline()
	if err != nil {
		return err
	}
	return blobs.DropUploads(ctx, f.Cluster.Ledger, allAccounts, func(upload drive.Incoming) bool {
		idle := now.Sub(clocks.AgeFrom(upload.Changed, now))
		if isFormUpload(upload) {
			return idle > formUploadExpiry
		}
		return idle > UploadExpiry || (upload.Done != "" && idle > finishedUploadTTL)
	})
}

// finishedUploadTTL is how long the state of a finished upload is kept, for a client that missed the response.
const finishedUploadTTL = time.Hour
