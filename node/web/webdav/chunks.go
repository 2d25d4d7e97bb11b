package webdav

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/folders"
	"github.com/valise-mail/valise/node/drive/uploads"
	"github.com/valise-mail/valise/node/web"
)

// This file implements ownCloud's chunked uploads. A client creates an upload folder, puts the chunks into it in order,
// and then moves the folder's ".file" to the destination.

var errChunkPath = httpError(http.StatusNotFound, "no such upload or chunk")

// The number of components in the paths of a chunked upload.
const (
	uploadFolderDepth = 1
	uploadEntryDepth  = 2 // a chunk, or ".file"
)

// MaxChunkSize is the largest chunk that the apps are asked to send, in bytes.
const MaxChunkSize = 100 << 20

// unknownSize stands for a size that the client has not declared.
const unknownSize = -1

// uploadID returns the id of the upload in the request's path, which must have the given number of components.
// Package folders calls such an upload unplaced, because it has no destination yet.
func (r *request) uploadID(components int) (string, error) {
	if len(r.loc.names) != components {
		return "", errChunkPath
	}
	return uploads.UnplacedID(r.caller, r.loc.names[0]), nil
}

// beginChunks handles MKCOL of the upload folder by starting an upload.
func (r *request) beginChunks() error {
	id, err := r.uploadID(uploadFolderDepth)
	if err != nil {
		return err
	}
	if err := r.checkFileSize(); err != nil {
		return err
	}
	// The Android app sends MKCOL before it resumes. Other clients send it to start again.
	if state, err := r.Folders.Uploads.UploadState(r.ctx, r.caller, id); err == nil {
		if state.Size == unknownSize && progressOf(state).numbered {
			return httpError(http.StatusMethodNotAllowed, "the upload already exists")
		}
		if err := r.Folders.Uploads.CancelUpload(r.ctx, r.caller, id); err != nil {
			return err
		}
	}
	if err := r.checkTotalLength(); err != nil {
		return err
	}
	return r.writeStatus(http.StatusCreated, r.Folders.Uploads.BeginUnplaced(r.ctx, r.caller, id))
}

// totalLength returns the declared size of the whole file, or 0.
func (r *request) totalLength() int64 {
	total, _ := strconv.ParseInt(r.Header.Get("OC-Total-Length"), 10, 64)
	return total
}

// checkTotalLength rejects an upload that will not fit into the uploader's quota, or that of its destination.
func (r *request) checkTotalLength() error {
	return r.Folders.View(r.ctx, r.caller, func(tx *folders.Tx) error {
		drive := r.caller.Account
		if to, err := r.destination(); err == nil {
			if chain, err := tx.Lookup(to.names); err == nil {
				drive = chain[len(chain)-1].Resource.Drive
			}
		}
		if err := checkFreeSpace(tx, r.caller.Account, r.totalLength()); err != nil {
			return err
		}
		return checkFreeSpace(tx, drive, r.totalLength())
	})
}

// dropChunks handles DELETE. Deleting the folder cancels the upload, and deleting its one listed chunk empties it.
func (r *request) dropChunks() error {
	if id, err := r.uploadID(uploadEntryDepth); err == nil {
		state, err := r.Folders.Uploads.UploadState(r.ctx, r.caller, id)
		if err != nil || r.loc.name() != progressOf(state).listedName {
			return cmp.Or(err, errChunkPath)
		}
		return r.writeStatus(http.StatusNoContent, r.Folders.Uploads.BeginUnplaced(r.ctx, r.caller, id))
	}
	id, err := r.uploadID(uploadFolderDepth)
	if err != nil {
		return err
	}
	return r.writeStatus(http.StatusNoContent, r.Folders.Uploads.CancelUpload(r.ctx, r.caller, id))
}

// listChunks reports all received data as a single chunk. Clients resume after it.
func (r *request) listChunks() error {
	id, err := r.uploadID(uploadFolderDepth)
	if err != nil {
		return err
	}
	state, err := r.Folders.Uploads.UploadState(r.ctx, r.caller, id)
	if err != nil {
		return err
	}
	if state.Entry != nil { // the upload has already become a file
		return errChunkPath
	}

	responses := []Response{{Href: r.loc.href(true /* folder */), Properties: FolderXML}}
	if state.Offset > 0 {
		chunk := r.loc.child(progressOf(state).listedName)
		responses = append(responses, Response{Href: chunk.href(false /* folder */), Properties: FileXML(state.Offset)})
	}
	WriteProperties(r.w, responses...)
	return nil
}

// putChunk handles PUT of a chunk by appending it to the upload.
func (r *request) putChunk() error {
	id, err := r.uploadID(uploadEntryDepth)
	if err != nil {
		return err
	}
	if err := r.checkFileSize(); err != nil {
		return err
	}

	state, err := r.Folders.Uploads.UploadState(r.ctx, r.caller, id)
	if err == nil && state.Offset == 0 {
		err = r.checkTotalLength()
	}
	if err != nil {
		return err
	}
	progress, err := placeChunk(r.loc.name(), r.Header.Get("OC-Chunk-Offset"), state)
	if err != nil {
		return err
	}
	offset := progress.lastOffset
	progress.began = progressOf(state).began
	if offset == 0 {
		progress.began = r.Folders.Cluster.Now().Unix()
	}
	if offset == 0 && state.Offset > 0 && state.Entry == nil { // the client is starting again, and the file may have changed
		if err := r.Folders.Uploads.BeginUnplaced(r.ctx, r.caller, id); err != nil {
			return err
		}
	}

	stopper := web.NewStopper(r.w, r.Request)
	body := api.UploadBody{
		Reader:  &sizedReader{r.Body, r.ContentLength},
		Closer:  stopper,
		Checked: true, // store all of the chunk or none of it
		Stop:    stopper.Stop,
	}
	state, err = r.Folders.Uploads.Append(r.ctx, r.caller, api.UploadPart{ID: id, Offset: offset, Size: unknownSize, Note: progress.String()}, body)
	stopper.Close()
	// If the upload ends exactly with this chunk, the client is retrying after a lost response.
	if errors.Is(err, api.ErrOffset) && r.ContentLength > 0 && offset+r.ContentLength == state.Offset {
		_, err = io.Copy(io.Discard, body)
	}
	// Entry is set if the upload has already become a file, and so accepts no more chunks.
	if err == nil && state.Entry != nil {
		err = errChunkPath
	}
	return r.writeStatus(http.StatusCreated, err)
}

// joinChunks handles MOVE of ".file" by creating the file at the destination.
func (r *request) joinChunks() error {
	id, err := r.uploadID(uploadEntryDepth)
	if err != nil || r.loc.name() != ".file" {
		return errChunkPath
	}

	to, err := r.destination()
	if err != nil {
		return err
	}
	if err := r.createParents(to); err != nil {
		return err
	}
	size, err := strconv.ParseInt(r.Header.Get("OC-Total-Length"), 10, 64)
	if err != nil {
		size = unknownSize
	}
	guard, err := r.newPutGuard(to, unknownSize) // checks the preconditions and locks, as for a PUT
	if err != nil {
		return err
	}
	r.began, err = r.startOfUpload(id)
	if err != nil {
		return err
	}
	header := r.Header.Get("OC-Checksum")
	sum, err := ownCloudSum(header)
	if err != nil {
		return err
	}

	if sum != "" {
		algorithm, digits, _ := strings.Cut(strings.Fields(header)[0], ":")
		guard.checksums = func() string { return strings.ToUpper(algorithm) + ":" + strings.ToLower(digits) }
	}
	if strings.EqualFold(r.Header.Get("Overwrite"), "F") {
		r.Header.Set("If-None-Match", "*")
	}
	file, err := r.Folders.Uploads.FinishUnplaced(r.ctx, r.caller, id, size, sum, r.Folders.GuardedDestination(r.caller, guard))
	if isRetry := !guard.quotaChecked; err == nil && isRetry {
		err = r.checkStoredAt(to, file)
	}
	return guard.respond(file, err)
}

// startOfUpload returns when the first chunk started to arrive, or the present time if that is unknown.
func (r *request) startOfUpload(id string) (time.Time, error) {
	state, err := r.Folders.Uploads.UploadState(r.ctx, r.caller, id)
	if began := progressOf(state).began; began != 0 {
		return time.Unix(began, 0), err
	}
	return r.Folders.Cluster.Now(), err
}

// checkStoredAt fails if a repeated MOVE names another destination than the one that finished the upload.
func (r *request) checkStoredAt(to location, file api.DriveEntry) error {
	return r.Folders.View(r.ctx, r.caller, func(tx *folders.Tx) error {
		found, err := find(tx, to)
		if err == nil && found.ID != file.ID {
			return errChunkPath
		}
		return err
	})
}
