package uploads

import (
	"context"
	"errors"
	"io"
	"mime"
	"path"
	"sync"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/format/httpdigest"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/drivetx"
	"github.com/valise-mail/valise/node/drive/driveview"
	"github.com/valise-mail/valise/node/drive/filerecords"
	"github.com/valise-mail/valise/node/storage/blobs"
	"github.com/valise-mail/valise/replication"
)

// A Destination is the place of a finished upload in a drive.
type Destination interface {
	// Check resolves the destination against the current state.
	Check(ctx context.Context) (driveview.Target, error)
	// NewFile prepares a file, or a new version of one, with content that was encrypted for a drive.
	NewFile(drive authz.AccountID, content *blobs.PlacedContent) NewFile
}

// A NewFile is a file or version that is ready to be recorded.
type NewFile interface {
	// Commit records it. It may run several times.
	Commit(tx *replication.Tx) (api.DriveEntry, error)
	// Audit logs it, once the transaction has committed.
	Audit()
}

// verifyChecksum checks an upload's pieces against the declared checksum of the file. On a mismatch it discards the upload,
// because no later request could fix it.
func (u *Uploads) verifyChecksum(ctx context.Context, upload filerecords.Incoming, pieces []filerecords.Version) error {
	if upload.Checksum == "" {
		return nil
	}

	r, w := io.Pipe()
	var wg sync.WaitGroup
	wg.Go(func() { w.CloseWithError(u.Blobs.CopyPieces(ctx, w, pieces)) })
	_, err := io.Copy(io.Discard, httpdigest.Sum(upload.Checksum).Check(r))
	r.Close()
	wg.Wait()
	if errors.Is(err, httpdigest.ErrMismatch) {
		return errors.Join(err, blobs.DropUpload(ctx, u.Cluster.Ledger, u.Cluster.Ledger, upload.Account, upload.ID))
	}
	return err
}

func (u *Uploads) loadPieces(id authz.FileID) (pieces []filerecords.Version, err error) {
	err = u.Cluster.Ledger.View(func(tx *replication.Tx) error {
		for v, err := range filerecords.Versions(tx, id) {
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
func (u *Uploads) finish(ctx context.Context, caller authtypes.Caller, upload filerecords.Incoming) (api.UploadState, error) {
	t := driveview.Target{DriveID: upload.Owner, Name: path.Base(upload.Path)}
	return u.finishAs(ctx, caller, upload, t, u.DestinationOf(caller, storeRequestOf(upload)))
}

func storeRequestOf(upload filerecords.Incoming) api.StoreRequest {
	r := api.StoreRequest{
		In:         string(upload.Folder),
		Path:       upload.Path,
		Beside:     true, // without a precondition, use the next free name if this one has been taken
		Attributes: driveview.APIAttributes(upload.Attributes),
	}
	if len(upload.Is) > 0 || len(upload.IsNot) > 0 {
		r.If = &api.Condition{Is: upload.Is, IsNot: upload.IsNot}
	}
	return r
}

// finishAs verifies the pieces, joins them, and commits the result as a file at its destination.
func (u *Uploads) finishAs(
	ctx context.Context, caller authtypes.Caller, upload filerecords.Incoming, t driveview.Target, to Destination,
) (api.UploadState, error) {
	state := uploadState(upload)
	pieces, err := u.loadPieces(upload.ID)
	if err != nil {
		return state, err
	}
	if err := u.verifyChecksum(ctx, upload, pieces); err != nil {
		return state, err
	}

	uploaded, err := u.Blobs.Join(ctx, upload.Owner, mime.TypeByExtension(path.Ext(t.Name)), pieces, upload.Partition)
	if err != nil {
		return state, err
	}
	if err := u.Blobs.AwaitUploadScan(ctx, caller, t.Name, &uploaded); err != nil {
		return state, err
	}

	file, now := to.NewFile(t.DriveID, &uploaded), u.Cluster.Now()
	var entry api.DriveEntry
	err = u.Blobs.RecordContent(ctx, &uploaded, func(tx *replication.Tx) (err error) {
		if err := checkUploadUnchanged(tx, &upload); err != nil {
			return err
		}
		finished := upload
		filerecords.AddSpace(tx, upload.Owner, -finished.Held) // Commit charges the file instead of the pieces
		entry, err = file.Commit(tx)
		if err != nil {
			return err
		}
		finished.Held = 0
		finished.Size = upload.Size
		finished.Done = authz.FileID(entry.ID)
		finished.Changed = now
		filerecords.PutIncoming(tx, finished)
		return nil
	})
	if err != nil {
		return state, drivetx.QuotaError(u.Cluster.Ledger, caller.Account, upload.Owner, err)
	}

	file.Audit()
	if err := blobs.DropPieces(ctx, u.Cluster.Ledger, upload.ID); err != nil {
		u.Cluster.Log.InfoContext(ctx, "deleting the pieces of a finished upload failed", "err", err)
	}
	state.Entry = &entry
	return state, nil
}
