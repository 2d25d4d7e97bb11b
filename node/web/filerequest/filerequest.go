// Package filerequest receives the files that outsiders upload through a link, for a file request, as a reply, or to
// a linked folder.
//
// An outsider uses the drive's resumable uploads on behalf of the link's owner, so files are scanned and count against the
// quota. This package makes sure that the outsider learns nothing about the drive. It chooses the
// destination, hides the name that a file ends up with, and replaces the text of every error.
package filerequest

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/drive/folders"
	"github.com/valise-mail/valise/node/links/linkaccess"
	"github.com/valise-mail/valise/node/web/userapi"
)

// A Receiver implements filesserver.Uploads. It is safe for concurrent use.
type Receiver struct {
	folders   *folders.Folders
	library   *linkaccess.Library
	limits    *limits
	resumable http.Handler
}

// New returns a Receiver that stores files with f, if l authorises them.
func New(f *folders.Folders, l *linkaccess.Library) *Receiver {
	r := &Receiver{folders: f, library: l, limits: newLimits()}
	r.resumable = userapi.LinkUploadHandler("/u/{token}/files", r, r.authenticate)
	return r
}

// A visitor is what an outsider has presented. It travels in the context, since api.Uploads has no place for it.
type visitor struct {
	request linktypes.Request
	name    string
	folder  string // the path of the uploaded folder that contains the file, if any
	note    string // marks an upload that cannot be resumed
}

type visitorKey struct{}

func (r *Receiver) authorise(ctx context.Context) (linkaccess.UploadAccess, error) {
	v, _ := ctx.Value(visitorKey{}).(visitor)
	return r.library.AuthoriseUpload(ctx, v.request)
}

func (r *Receiver) authenticate(req *http.Request) (authtypes.Caller, error) {
	access, err := r.authorise(req.Context())
	return access.Caller, r.publicError(req.Context(), err)
}

// Describe authorises a request for the upload page.
func (r *Receiver) Describe(ctx context.Context, request linktypes.Request) (linktypes.UploadLink, error) {
	access, err := r.library.AuthoriseUpload(ctx, request)
	access.MaxFileBytes = r.folders.Blobs.LinkUploadLimit()
	return access.UploadLink, err
}

// ServeResumable handles a request of a resumable upload. The query parameter "from" is the uploader's name, and
// "folder" is the path of the file's folder.
func (r *Receiver) ServeResumable(w http.ResponseWriter, req *http.Request, request linktypes.Request) {
	query := req.URL.Query()
	ctx := context.WithValue(req.Context(), visitorKey{}, visitor{request: request, name: query.Get("from"), folder: query.Get("folder")})
	r.resumable.ServeHTTP(w, req.WithContext(ctx))
}

// Store receives a file of unknown size in one request.
func (r *Receiver) Store(ctx context.Context, request linktypes.Request, from, name string, content io.Reader) (err error) {
	note, end := r.folders.Uploads.TrackFormUpload()
	defer func() { end(err) }()
	ctx = context.WithValue(ctx, visitorKey{}, visitor{request: request, name: from, note: note})
	access, err := r.authorise(ctx)
	if err != nil {
		return r.publicError(ctx, err)
	}
	state, err := r.BeginUpload(ctx, access.Caller, api.UploadRequest{StoreRequest: api.StoreRequest{Path: name}, Size: -1})
	if err != nil {
		return err
	}

	body := api.UploadBody{Reader: content, Stop: func() {}}
	_, err = r.Append(ctx, access.Caller, api.UploadPart{ID: state.ID, Size: -1, Last: true}, body)
	if err != nil {
		r.discard(ctx, access.Caller, state.ID) // nobody can resume it
	}
	return err
}

// BeginUpload implements userapi.Uploads. It ignores the request's folder, preconditions and attributes.
func (r *Receiver) BeginUpload(
	ctx context.Context, caller authtypes.Caller, request api.UploadRequest,
) (state api.UploadState, err error) {
	defer func() {
		err = r.publicError(ctx, err)
		if errors.Is(err, errNoSpace) {
			r.library.Notices.QueueLimitNotice(ctx, caller.Link)
		}
	}()
	access, err := r.authorise(ctx)
	if err != nil {
		return state, err
	}
	if access.Full {
		return state, errNoSpace
	}
	if err := r.checkFileSize(request.Size); err != nil {
		return state, err
	}
	if err := r.limits.start(ctx, caller.Link); err != nil {
		return state, err
	}
	if access.Folder == "" {
		access.Folder, err = r.folders.RepliesFolder(ctx, caller)
		if err != nil {
			return state, err
		}
	}
	v, _ := ctx.Value(visitorKey{}).(visitor)
	request.StoreRequest = api.StoreRequest{In: string(access.Folder), Path: storedPath(access.Uploader, v, request.Path)}
	request.Note = v.note
	return r.folders.Uploads.BeginUpload(ctx, caller, request)
}

// checkFileSize saves the transfer of a file that would be refused after its virus scan.
func (r *Receiver) checkFileSize(size int64) error {
	if limit := r.folders.Blobs.LinkUploadLimit(); limit > 0 && size > limit {
		return linktypes.ErrUploadUnscannable
	}
	return nil
}

// UploadState implements userapi.Uploads. It needs a slot, because it finishes an upload that has all its bytes.
func (r *Receiver) UploadState(ctx context.Context, caller authtypes.Caller, id string) (api.UploadState, error) {
	return r.transfer(ctx, caller, id, func() (api.UploadState, error) { return r.folders.Uploads.UploadState(ctx, caller, id) })
}

// Append implements userapi.Uploads.
func (r *Receiver) Append(
	ctx context.Context, caller authtypes.Caller, part api.UploadPart, content api.UploadBody,
) (api.UploadState, error) {
	return r.transfer(ctx, caller, part.ID, func() (api.UploadState, error) {
		access, err := r.authorise(ctx)
		if err != nil {
			return api.UploadState{}, err
		}
		size := part.Offset
		content.Reader = &guardedBody{
			body:      content.Reader,
			remaining: access.MaxBytes,
			charge: func(bytes int) error {
				size += int64(bytes)
				if err := r.limits.charge(caller.Link, access.MaxBytes, bytes); err != nil {
					return err
				}
				return r.checkFileSize(size)
			},
			authorise: func() error {
				_, err := r.authorise(context.WithoutCancel(ctx))
				return err
			},
		}
		return r.folders.Uploads.Append(ctx, caller, part, content)
	})
}

// transfer runs one step of an upload within the limits, and removes what the outsider must not see from its result.
func (r *Receiver) transfer(
	ctx context.Context, caller authtypes.Caller, id string, step func() (api.UploadState, error),
) (api.UploadState, error) {
	if !r.limits.transfers.TryAcquire(caller.Link) {
		return api.UploadState{}, errBusy
	}
	defer r.limits.transfers.Release(caller.Link)

	state, err := step()
	if err == nil && state.Offset == state.Size {
		state.Entry = &api.DriveEntry{Size: state.Size}
	} else {
		state.Entry = nil
	}
	err = r.publicError(ctx, err)
	if errors.Is(err, linktypes.ErrUploadRejected) || errors.Is(err, errUnscannable) || errors.Is(err, errNoSpace) {
		r.discard(ctx, caller, id)
	}
	if errors.Is(err, errNoSpace) || state.Entry != nil && r.isFull(ctx) {
		r.library.Notices.QueueLimitNotice(ctx, caller.Link)
	}
	return state, err
}

func (r *Receiver) isFull(ctx context.Context) bool {
	access, err := r.authorise(ctx)
	return err == nil && access.Full
}

// CancelUpload implements userapi.Uploads.
func (r *Receiver) CancelUpload(ctx context.Context, caller authtypes.Caller, id string) error {
	return r.publicError(ctx, r.folders.Uploads.CancelUpload(ctx, caller, id))
}

// discard frees the space of a failed upload. If that fails, the upload expires later.
func (r *Receiver) discard(ctx context.Context, caller authtypes.Caller, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	_ = r.folders.Uploads.CancelUpload(ctx, caller, id)
}
