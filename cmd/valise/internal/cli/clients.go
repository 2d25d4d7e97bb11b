package cli

import (
	"github.com/valise-mail/valise/cmd/valise/internal/progress"
	"github.com/valise-mail/valise/internal/client/credentials"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/node/api"
)

// Client returns a client of the admin socket of the node in c.Dir.
func (c *Call) Client() *api.Admin { return api.Dial(c.Dir) }

var _ api.CountedFile = progress.File{}

// DriveClient returns a client of the drive that uses the credentials saved by "valise login".
func DriveClient() (*driveapi.Client, error) {
	login, err := credentials.Load()
	if err != nil {
		return nil, err
	}
	return foldersync.NewClient(login.Site, login.Secret), nil
}
