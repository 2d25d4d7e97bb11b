// Package uploads implements resumable uploads: it stores their pieces, lets other devices follow them, and hands the
// joined content to a Destination. See ../folders/DESIGN.md.
package uploads

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/lifecycle"
	"github.com/valise-mail/valise/internal/ledger/records"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster"
	"github.com/valise-mail/valise/node/drive/drivetree"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/drive/notifier"
	"github.com/valise-mail/valise/node/links/linkstate"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// A resumable upload has three units of data:
//   - A part is the body of one request. An upload has any number of them.
//   - A piece is what is stored in one transaction. A part becomes one or more pieces, which are kept like the versions
//     of a file, and are joined into the real file at the end.
//   - A chunk is a block of a piece, cut at a content-defined boundary.
//
// The progress is recorded as a filerecords.Incoming in the ledger (the replicated metadata database), so any node can
// continue the upload. In that record:
//   - Account is the uploader, and Owner is the drive that will have the file.
//   - Size is negative until the client declares it, and Held is the number of bytes charged to the quota so far.
//   - Is and IsNot are the If-Match and If-None-Match preconditions.
//   - Partition selects the nodes that store the pieces.
//   - Done is empty until the upload ends. After a success it is the ID of the file.

// UploadExpiry is how long an upload may be idle before it is discarded.
const UploadExpiry = 7 * 24 * time.Hour

// Uploads implements userapi.Uploads.
type Uploads struct {
	Cluster       *cluster.Cluster
	Blobs         *blobs.Service
	Lifecycle     *lifecycle.Group
	DestinationOf func(authtypes.Caller, api.StoreRequest) Destination
	// WakeMembers ends the long polls for a shared folder, so that they list its uploads again.
	WakeMembers func(authz.AccountID)

	notifier    notifier.Notifier // by uploader
	shared      sharedUploads
	writers     writers
	formUploads formUploads
}

// Start starts the background tasks.
func (u *Uploads) Start() {
	u.Lifecycle.Start("drive uploads", u.watch)
	u.Lifecycle.StartJob(lifecycle.Job{
		Name: "form uploads", Every: time.Second, Aligned: true, Level: slog.LevelDebug, Run: u.sweepFormUploads,
	})
}

// BeginUpload starts a resumable upload, after checking its destination and declared size.
func (u *Uploads) BeginUpload(
	ctx context.Context, caller authtypes.Caller, r api.UploadRequest,
) (api.UploadState, error) {
	upload := filerecords.Incoming{
		ID:        filerecords.NewFileID(),
		Account:   caller.Account,
		Link:      caller.Link,
		Note:      r.Note,
		Checksum:  r.Checksum,
		Size:      r.Size,
		Partition: -1, // chosen when the first piece is stored
		Changed:   u.Cluster.Now(),
	}
	upload.Attributes = driveview.AttributesOf(r.Attributes)
	if r.If != nil {
		upload.Is = r.If.Is
		upload.IsNot = r.If.IsNot
	}

	err := drivetx.Update(ctx, u.Cluster, caller, func(tx *replication.Tx) error {
		destination := r.StoreRequest
		var newFolders string
		if caller.IsOutsider() { // its folders are created with the file, so that a failed upload leaves none
			newFolders, destination.Path = path.Split(r.Path)
			if err := driveview.CheckFolderNames(newFolders); err != nil {
				return err
			}
		}
		t, err := driveview.ResolveTarget(tx, caller, destination, u.Cluster.Now())
		if err != nil {
			return err
		}

		// Record the destination by ID, because it may be moved or renamed during the upload.
		upload.Owner = t.DriveID
		upload.Folder = t.Folder
		upload.Path = newFolders + path.Base(r.Path)
		isFileEditor := drivetree.RightOf(tx, caller.Account, t.DriveID) < drivetree.Write
		if r.Path == "" || isFileEditor { // the destination is the file to replace
			upload.Folder = t.Existing.ID
			upload.Path = ""
		}
		if err := checkDeclaredSize(tx, upload); err != nil {
			return err
		}
		if caller.IsOutsider() {
			authz.CountStartedUpload(tx, caller.Link)
		}
		filerecords.PutIncoming(tx, upload)
		return nil
	})
	return uploadState(upload), records.WithHint(err)
}

// checkDeclaredSize refuses an upload whose size exceeds the maximum or the free quota.
func checkDeclaredSize(tx authz.Reader, upload filerecords.Incoming) error {
	if err := api.CheckFileSize(upload.Size); err != nil {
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
		return drivetx.QuotaErrorFor(tx, upload.Account, upload.Owner, blobs.ErrBeyondQuota)
	case quota > 0 && upload.Size-upload.Held > quota-filerecords.Space(tx, upload.Owner):
		return drivetx.QuotaErrorFor(tx, upload.Account, upload.Owner, replication.ErrBound)
	}
	return nil
}

func uploadState(upload filerecords.Incoming) api.UploadState {
	return api.UploadState{
		ID:      string(upload.ID),
		Offset:  upload.Offset,
		Size:    upload.Size,
		Expires: upload.Changed.Add(UploadExpiry),
		Note:    upload.Note,
	}
}

// UploadState returns the offset at which to resume an upload. It first stops any request on this node that is still
// writing to it.
func (u *Uploads) UploadState(ctx context.Context, caller authtypes.Caller, id string) (api.UploadState, error) {
	release := u.writers.acquire(caller.Account, id, func() {})
	defer release()

	if u.Cluster.CatchUp(ctx) != nil { // another node may have received more, and the offset must never decrease
		return api.UploadState{}, records.WithHint(replication.ErrNoQuorum)
	}
	upload, state, err := u.loadUpload(ctx, caller, id)
	if err == nil && upload.Done == "" && upload.Offset == upload.Size { // the last request ended before it created the file
		state, err = u.finish(ctx, caller, upload)
	}
	return state, drivetx.UploadError(u.Blobs, u.discardIfLost(ctx, upload, err))
}

// loadUpload returns an upload's record and the state to report for it.
func (u *Uploads) loadUpload(
	ctx context.Context, caller authtypes.Caller, id string,
) (upload filerecords.Incoming, state api.UploadState, err error) {
	err = drivetx.View(ctx, u.Cluster, func(tx *replication.Tx) error {
		upload, err = filerecords.LoadIncoming(tx, caller.Account, authz.FileID(id))
		if err != nil {
			return err
		}
		if upload.Link != caller.Link {
			return fmt.Errorf("upload %s: %w", id, filerecords.ErrNoFile)
		}
		state = uploadState(upload)
		if upload.Done == "" {
			return nil
		}
		if upload.Cancelled() {
			if err := checkWriteAccess(tx, upload); err != nil {
				return err // the likely reason for the cancellation
			}
			return fmt.Errorf("upload %s was cancelled: %w", id, filerecords.ErrNoFile)
		}

		v := driveview.Of(tx, caller)
		e, err := v.Find(upload.Done)
		if errors.Is(err, drivetree.ErrNotFound) {
			return nil // the finished file has since been deleted
		}
		if err != nil {
			return err
		}
		entry, err := v.EntryWithPath(e.Entry)
		state.Entry = &entry
		return err
	})
	return upload, state, err
}

// Append adds content to an upload at part.Offset, and creates the file once the upload is complete.
func (u *Uploads) Append(
	ctx context.Context, caller authtypes.Caller, part api.UploadPart, content api.UploadBody,
) (api.UploadState, error) {
	release := u.writers.acquire(caller.Account, part.ID, content.Stop)
	defer release()

	// Store the bytes that have arrived even if the client disconnects.
	ctx, cancel := u.Lifecycle.UntilAbandoned(context.WithoutCancel(ctx))
	defer cancel()

	upload, state, err := u.loadUpload(ctx, caller, part.ID)
	if err == nil && upload.Done == "" && part.Offset != upload.Offset {
		_ = u.Cluster.CatchUp(ctx) // the previous part may have gone to another node
		upload, state, err = u.loadUpload(ctx, caller, part.ID)
	}
	if err != nil || upload.Done != "" {
		return state, err
	}
	if part.Offset != upload.Offset {
		return state, fmt.Errorf("%w: the upload is at %d bytes, not %d", api.ErrOffset, upload.Offset, part.Offset)
	}

	err = u.receivePart(ctx, caller, &upload, part, content)
	state = uploadState(upload)
	if err == nil && upload.Offset == upload.Size {
		state, err = u.finish(ctx, caller, upload)
	}
	return state, drivetx.UploadError(u.Blobs, u.discardIfLost(ctx, upload, err))
}

var errPieceLost = errkind.Errorf(errkind.Unavailable, "the data received so far is damaged: start the upload again")

// discardIfLost returns err, and first discards the upload if no later request could complete it: a piece is lost, or its pieces
// were encrypted for a drive that the destination has left. A client that retries finds it gone, and starts again.
func (u *Uploads) discardIfLost(ctx context.Context, upload filerecords.Incoming, err error) error {
	isDamaged := errors.Is(err, errkind.ErrDamaged)
	if !isDamaged && !errors.Is(err, driveview.ErrTargetMoved) {
		return err
	}
	if err := blobs.DropUpload(ctx, u.Cluster.Ledger, u.Cluster.Ledger, upload.Account, upload.ID); err != nil {
		return fmt.Errorf("discard an upload that cannot be completed: %w", err)
	}
	if isDamaged {
		return errPieceLost
	}
	return err
}

// receivePart stores the body of one request as pieces, and updates upload after each.
func (u *Uploads) receivePart(
	ctx context.Context,
	caller authtypes.Caller,
	upload *filerecords.Incoming,
	part api.UploadPart,
	content api.UploadBody,
) error {
	err := u.setSize(ctx, caller, upload, part.Size)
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
		t := records.ViewOr(u.Cluster.Ledger, driveview.Target{}, func(tx *replication.Tx) (driveview.Target, error) {
			t, _ := driveview.ResolveTarget(tx, caller, storeRequestOf(*upload), u.Cluster.Now()) // finish reports any error
			return t, nil
		})
		upload.Partition = u.Blobs.PartitionOf(t.CurrentRoot())
	}
	if body.delta == nil {
		body.isFollowed = func() bool { return u.isFollowed(*upload) }
	}
	for err == nil && body.waitForData() {
		err = u.storePiece(ctx, caller, upload, body)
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
		return fmt.Errorf("%w: the last part ends at %d of %d bytes", api.ErrOffset, upload.Offset, upload.Size)
	}
	return nil
}

// setSize records the file's size when the client first declares it. A negative size is ignored.
func (u *Uploads) setSize(ctx context.Context, caller authtypes.Caller, upload *filerecords.Incoming, size int64) error {
	if size < 0 || size == upload.Size {
		return nil
	}
	if upload.Size >= 0 || size < upload.Offset {
		return fmt.Errorf("%w of %d bytes", api.ErrLength, size)
	}

	sized := *upload
	sized.Size = size
	err := drivetx.Update(ctx, u.Cluster, caller, func(tx *replication.Tx) error {
		if err := checkUploadUnchanged(tx, upload); err != nil {
			return err
		}
		if err := checkDeclaredSize(tx, sized); err != nil {
			return err
		}
		filerecords.PutIncoming(tx, sized)
		return nil
	})
	if err == nil {
		*upload = sized
	}
	return err
}

// checkUploadUnchanged fails if the upload has advanced on another node since it was loaded, or if the uploader has
// lost write access.
func checkUploadUnchanged(tx authz.Reader, upload *filerecords.Incoming) error {
	if err := checkWriteAccess(tx, *upload); err != nil {
		return err
	}
	current, err := filerecords.LoadIncoming(tx, upload.Account, upload.ID)
	if err != nil {
		return err
	}
	if current.Offset != upload.Offset || current.Done != "" {
		return fmt.Errorf("%w: another request has continued the upload", api.ErrOffset)
	}
	return nil
}

// checkWriteAccess returns an error if the uploader may not write to the upload's destination.
func checkWriteAccess(tx authz.Reader, upload filerecords.Incoming) error {
	if upload.Link != (authz.GrantID{}) && !linkstate.MayContinueUpload(tx, upload.Link) {
		return driveview.ErrReadOnly
	}
	destination := drivetree.Resource{Drive: upload.Owner, ID: upload.Folder}
	current := authz.AccountID(upload.Folder) // if it is the root of a shared folder
	if e, err := drivetree.FindAny(tx, upload.Folder); err == nil {
		current = e.Drive
	}
	if slices.Contains(drivetree.Enclosing(tx, current), upload.Owner) { // a subfolder may have been restricted meanwhile
		destination.Drive = current
	}
	return driveview.Entry{Right: drivetree.ContentRight(tx, upload.Account, destination)}.Require(drivetree.Write)
}

// storePiece reads one piece, stores it durably and advances the upload's offset.
func (u *Uploads) storePiece(ctx context.Context, caller authtypes.Caller, upload *filerecords.Incoming, body *pieceReader) error {
	previousPiece, lastChunk, err := u.lastPieceAndChunk(ctx, upload)
	if err != nil {
		return err
	}
	body.begin(upload.Offset)
	content := io.MultiReader(bytes.NewReader(lastChunk), body)
	uploaded, err := u.Blobs.StorePiece(ctx, upload.Owner, content, body, upload.Partition)
	if err != nil {
		return drivetx.QuotaError(u.Cluster.Ledger, caller.Account, upload.Owner, err)
	}

	advanced := *upload
	advanced.Offset = upload.Offset + body.pieceBytes
	advanced.Held = upload.Held + body.pieceBytes
	advanced.Changed = u.Cluster.Now()
	advanced.Followable = (upload.Offset == 0 || upload.Followable) && body.delta == nil && u.Blobs.Scanner == nil
	err = u.Blobs.RecordContent(ctx, &uploaded, func(tx *replication.Tx) error {
		if err := caller.Check(tx); err != nil {
			return err
		}
		if err := checkUploadUnchanged(tx, upload); err != nil {
			return err
		}
		if err := blobs.EnforceQuota(tx, upload.Owner); err != nil {
			return err
		}

		current, err := filerecords.LoadIncoming(tx, upload.Account, upload.ID)
		if err != nil {
			return err
		}
		advanced.Followed = current.Followed
		advanced.Partition = int(uploaded.Placed.Partition)
		filerecords.AddSpace(tx, upload.Owner, body.pieceBytes) // charge the quota
		if caller.IsOutsider() {
			authz.CountUploadedBytes(tx, caller.Link, body.pieceBytes)
		}
		filerecords.PutIncoming(tx, advanced)
		if err := filerecords.AddPiece(tx, upload.Owner, upload.ID, uploaded.Content, advanced.Changed); err != nil {
			return err
		}

		// If this piece contains all of the previous one, drop that. However small the requests are, an upload then
		// has no more pieces than chunks.
		if len(lastChunk) > 0 && int64(len(lastChunk)) >= previousPiece.Size {
			return u.Blobs.DropVersions(tx, upload.ID, filerecords.DropPlan{Number: previousPiece.Number})
		}
		return nil
	})
	if err != nil {
		return drivetx.QuotaError(u.Cluster.Ledger, caller.Account, upload.Owner, err)
	}

	*upload = advanced
	u.Blobs.CountUnrecorded(upload.Owner, -uploaded.Content.Size) // these bytes are now part of the recorded usage
	return nil
}

// lastPieceAndChunk returns the latest piece and its last chunk. That chunk did not end at a content-defined boundary, so the next
// piece starts with it again.
func (u *Uploads) lastPieceAndChunk(ctx context.Context, upload *filerecords.Incoming) (piece filerecords.Version, chunk []byte, err error) {
	if upload.Offset == 0 {
		return piece, nil, nil
	}
	var key [32]byte
	err = u.Cluster.Ledger.View(func(tx *replication.Tx) (err error) {
		piece, err = filerecords.LastPiece(tx, upload.ID)
		if err != nil {
			return err
		}
		key, err = piece.RootKey(u.Cluster.Keys)
		return err
	})
	if err != nil {
		return piece, nil, err
	}
	chunk, err = u.Blobs.LastChunk(ctx, piece.Root, key)
	return piece, chunk, err
}

// checkLinkLimit refuses an upload whose declared size exceeds what is left of its link's limit, if it has a link.
func checkLinkLimit(tx authz.Reader, upload filerecords.Incoming) error {
	if upload.Link == (authz.GrantID{}) {
		return nil
	}
	g, err := authz.LoadGrant(tx, upload.Link)
	if err == nil && upload.Size-upload.Held > g.MaxUploadBytes-authz.LoadUploadUsage(tx, g.ID).Bytes {
		err = api.ErrTooLarge
	}
	return err
}
