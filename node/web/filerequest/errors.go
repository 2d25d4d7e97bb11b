package filerequest

import (
	"context"
	"errors"
	"slices"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/format/httpdigest"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/replication/replicas"
)

var (
	errNoSpace = errkind.Errorf(api.ErrTooLarge, "there is not enough space left for this file")
	errBusy    = errkind.Errorf(api.ErrUnavailable, "too many uploads are in progress; try again later")
	errFailed  = errkind.Errorf(api.ErrUnavailable, "the file could not be stored; try again later")
	errDenied  = errhint.As(authz.ErrAccessDenied, api.ErrForbidden)

	errUnscannable = api.WithCode(api.CodeUnscannable, linktypes.ErrUploadUnscannable)
)

// publicError replaces err with one whose text names no file, folder, user or quota.
func (r *Receiver) publicError(ctx context.Context, err error) error {
	isAny := func(targets ...error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
	}
	_, rejectedByScan := errors.AsType[*errkind.FileError](err)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, linktypes.ErrUploadUnscannable):
		return errUnscannable
	case rejectedByScan:
		return linktypes.ErrUploadRejected
	case errors.Is(err, replicas.ErrNoSpace): // unlike a limit, a full disk is temporary, so the upload is kept
		return errFailed
	case isAny(api.ErrTooLarge, api.ErrFull, replication.ErrBound):
		return errNoSpace
	case isAny(authz.ErrAccessDenied, api.ErrForbidden, authtypes.ErrUnauthenticated):
		return errDenied
	}
	for _, harmless := range []error{errBusy, api.ErrOffset, api.ErrLength, api.ErrNotFound, httpdigest.ErrMismatch} {
		if errors.Is(err, harmless) {
			return harmless
		}
	}
	r.folders.Cluster.Log.InfoContext(ctx, "an upload through a link failed", "err", err)
	return errFailed
}
