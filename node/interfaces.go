package node

import (
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/gateway"
	"github.com/valise-mail/valise/node/internal/accounts"
	"github.com/valise-mail/valise/node/internal/drive/folders"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/internal/mail/compose"
	"github.com/valise-mail/valise/node/internal/mail/mailbox"
	"github.com/valise-mail/valise/node/session"
)

// The HTTP packages declare the interfaces that they need, and find the optional ones by type assertion. The domain
// packages do not import them, so this is where the compiler checks that the two sides match.
var (
	_ api.OffboardingAdmin = accounts.Admin{}

	_ api.Drive           = (*folders.Folders)(nil)
	_ api.AccessReporter  = (*folders.Folders)(nil)
	_ api.Activity        = (*folders.Folders)(nil)
	_ api.SharedFolders   = (*folders.Folders)(nil)
	_ api.Uploads         = (*folders.Folders)(nil)
	_ api.DriveAdmin      = folders.Admin{}
	_ api.DriveFilesAdmin = folders.Admin{}
	_ api.RollbackAdmin   = folders.Admin{}

	_ api.Composer      = (*compose.Composer)(nil)
	_ api.UserService   = userAPI{}
	_ gateway.Library   = links.Library{}
	_ session.Mailboxes = mailbox.SelfService{}
)
