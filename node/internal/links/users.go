package links

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/mailgw"
	"github.com/valise-mail/valise/node/drive"
	"github.com/valise-mail/valise/node/internal/cluster/operator"
	"github.com/valise-mail/valise/node/internal/storage/blobs"
	"github.com/valise-mail/valise/replication"
	"github.com/valise-mail/valise/replication/copies"
)

// UserService implements api.UserService. It offers the operations of Admin, restricted to the caller's own account.
type UserService struct {
	Admin
	AuthenticatedRecently func(authtypes.Caller) bool // reports whether the user authenticated recently
}

// adminFor returns an Admin that acts for the caller. Its transactions fail once the caller's login or account is no
// longer valid.
func (s UserService) adminFor(caller authtypes.Caller) Admin {
	return Admin{
		Operator: operator.Operator{Cluster: s.Core.Cluster, By: caller.Account, Session: caller.Check},
		Core:     s.Core,
		mailOnly: caller.Role == authz.Sender,
	}
}

// APIError maps missing and inaccessible objects alike to apitypes.ErrNotFound, and transient failures to
// apitypes.ErrUnavailable.
func APIError(err error) error {
	if errors.Is(err, drive.ErrNoFile) || errors.Is(err, authz.ErrNotFound) || errors.Is(err, errNotStored) ||
		errors.Is(err, operator.ErrNoAccount) {
		return fmt.Errorf("%w (%w)", apitypes.ErrNotFound, err)
	}
	transientErrors := []error{
		replication.ErrNoQuorum, replication.ErrUnknown, replication.ErrClosed, copies.ErrNotDurable,
		errkind.ErrUnavailable, linktypes.ErrBusy,
	}
	for _, transient := range transientErrors {
		if errors.Is(err, transient) {
			return errhint.As(err, apitypes.ErrUnavailable)
		}
	}
	return err
}

// WithAPIError applies APIError to the error of a two-value call.
func WithAPIError[A any](result A, err error) (A, error) { return result, APIError(err) }

// Put stores a new file or a new version for the caller.
func (s UserService) Put(
	ctx context.Context, caller authtypes.Caller, r apitypes.PutRequest, content io.Reader,
) (apitypes.PutDone, error) {
	done, err := s.adminFor(caller).Put(ctx, r, content)
	kinds := []struct{ internal, public error }{
		{blobs.ErrBeyondQuota, apitypes.ErrTooLarge},
		{mailgw.ErrQuota, apitypes.ErrFull},
		{copies.ErrNoSpace, apitypes.ErrFull},
		{mailgw.ErrNotScanned, apitypes.ErrUnavailable},
	}
	for _, k := range kinds {
		if errors.Is(err, k.internal) {
			return done, errhint.As(err, k.public)
		}
	}
	return WithAPIError(done, err)
}

// Delete permanently deletes one of the caller's files.
func (s UserService) Delete(
	ctx context.Context, caller authtypes.Caller, r apitypes.DeleteRequest,
) (apitypes.ReceiptResponse, error) {
	return WithAPIError(s.adminFor(caller).Delete(ctx, r))
}

// Share creates links to a file or folder for the caller.
func (s UserService) Share(
	ctx context.Context, caller authtypes.Caller, r apitypes.ShareRequest,
) (apitypes.ShareResponse, error) {
	return WithAPIError(s.adminFor(caller).Share(ctx, r))
}

// Revoke revokes one of the caller's links.
func (s UserService) Revoke(
	ctx context.Context, caller authtypes.Caller, r apitypes.RevokeRequest,
) (apitypes.RevokeResponse, error) {
	return WithAPIError(s.adminFor(caller).Revoke(ctx, r))
}

// Content opens the newest version of one of the account's files.
func (s UserService) Content(ctx context.Context, account, file string) (apitypes.Content, error) {
	var f drive.File
	var v drive.Version
	var key [32]byte
	err := s.Core.Cluster.ViewFresh(ctx, drive.ErrNoFile, func(tx *replication.Tx) (err error) {
		f, v, err = drive.Newest(tx, authz.FileID(file))
		if err != nil {
			return err
		}
		if f.Account != authz.AccountID(account) {
			return drive.ErrNoFile
		}
		key, err = v.RootKey(s.Core.Cluster.Keys)
		return err
	})
	if err != nil {
		return apitypes.Content{}, APIError(err)
	}

	content, err := s.Core.Blobs.Download(ctx, v, key)
	return apitypes.Content{ReadSeekCloser: content, Name: f.Name, CID: v.Root.String(), Modified: v.Created}, APIError(err)
}
