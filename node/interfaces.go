package node

import (
	"github.com/valise-mail/valise/internal/base/bufpool"
	"github.com/valise-mail/valise/internal/format/delta"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/internal/types/storetypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/gateway"
	"github.com/valise-mail/valise/node/internal/directory/ldapsync"
	"github.com/valise-mail/valise/node/internal/federation/relay"
	"github.com/valise-mail/valise/node/internal/links/library"
	"github.com/valise-mail/valise/node/store"
)

// Released interfaces cannot gain methods, so their users find later features by type assertion. These declarations
// name the types that the node passes to them, so that a changed signature fails the build instead of turning a feature
// off.
var (
	_ api.Activity        = userAPI{}
	_ api.BatchUploads    = userAPI{}
	_ api.Composer        = userAPI{}
	_ api.Drive           = userAPI{}
	_ api.LinkEditor      = userAPI{}
	_ api.SharedFolders   = userAPI{}
	_ api.Uploads         = userAPI{}
	_ api.UserService     = userAPI{}
	_ api.Workspace       = userAPI{}
	_ api.SettingsService = roleAPI{}

	_ apitypes.ForcePurger     = userAPI{}
	_ apitypes.ContentSearcher = userAPI{}
	_ apitypes.UploadFollower  = userAPI{}

	_ apitypes.TransferOptimiser = userAPI{}

	_ gateway.Unlocker = (*library.Library)(nil)
	_ gateway.Unlocker = (*relay.Library)(nil)

	_ linktypes.AccessRequests = (*library.Library)(nil)
	_ authtypes.LogonNames     = ldapsync.Service{}

	_ delta.Skipper         = (*delta.Reader)(nil)
	_ store.Scratch         = bufpool.ScratchBlock{}
	_ storetypes.BucketDisk = (*store.Store)(nil)
)
