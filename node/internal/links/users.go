package links

import (
	"context"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/internal/cluster/operator"
)

// UserService offers the operations of Admin, restricted to the caller's own account.
type UserService struct {
	Admin
	AuthenticatedRecently func(authtypes.Caller) bool // reports whether the user authenticated recently
}

// adminFor returns an Admin that acts for the caller. Its transactions fail once the caller's login or account is no
// longer valid.
func (s UserService) adminFor(caller authtypes.Caller) Admin {
	return Admin{
		Operator: operator.ForCaller(s.Core.Cluster, caller),
		Core:     s.Core,
		mailOnly: caller.Role == authz.Sender,
	}
}

// Share creates links to a file or folder for the caller.
func (s UserService) Share(
	ctx context.Context, caller authtypes.Caller, r apitypes.ShareRequest,
) (apitypes.ShareResponse, error) {
	return s.adminFor(caller).Share(ctx, r)
}

// Revoke revokes one of the caller's links.
func (s UserService) Revoke(
	ctx context.Context, caller authtypes.Caller, r apitypes.RevokeRequest,
) (apitypes.RevokeResponse, error) {
	return s.adminFor(caller).Revoke(ctx, r)
}
