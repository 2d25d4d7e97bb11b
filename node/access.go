package node

import (
	"context"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/session"
)

var (
	_ apitypes.Audiences    = userAPI{}
	_ apitypes.MailedFiles  = userAPI{}
	_ apitypes.SentMessages = userAPI{}
)

// Access reports who has access to a file or folder.
func (u userAPI) Access(ctx context.Context, caller session.Caller, id, path string) (apitypes.Access, error) {
	return u.folders.Access(ctx, caller, id, path)
}

// PreviewAccess reports who would gain or lose access through an action.
func (u userAPI) PreviewAccess(ctx context.Context, caller session.Caller, a apitypes.AccessAction) (apitypes.AccessChange, error) {
	return u.folders.PreviewAccess(ctx, caller, a)
}

// Share creates links, and adds warnings about them.
func (u userAPI) Share(ctx context.Context, caller session.Caller, r apitypes.ShareRequest) (apitypes.ShareResponse, error) {
	shared, err := u.UserService.Share(ctx, caller, r)
	if err == nil && caller.May(authz.Share, authz.Drive) {
		shared.Warnings = u.folders.LinkWarnings(ctx, caller, shared.File, r.Terms)
	}
	return shared, err
}

// Share creates links for an account, and adds warnings about them.
func (a admin) Share(ctx context.Context, r apitypes.ShareRequest) (apitypes.ShareResponse, error) {
	shared, err := a.linksAdmin.Share(ctx, r)
	if err != nil {
		return shared, err
	}
	if account, err := a.Account(ctx, r.Account); err == nil { // the links exist in any case
		owner := session.Caller{Account: account}
		shared.Warnings = a.foldersAdmin.Folders.LinkWarnings(ctx, owner, shared.File, r.Terms)
	}
	return shared, nil
}
