package node

import (
	"context"

	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/session"
)

var _ api.AccessReporter = members{}

// AccessBeyond implements api.AccessReporter.
func (m members) AccessBeyond(ctx context.Context, by session.Caller, folder string, all []api.FolderMember) ([]api.RemainingAccess, error) {
	return m.folders.AccessBeyond(ctx, by, folder, all)
}
