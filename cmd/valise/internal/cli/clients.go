package cli

import (
	"net/http"

	"github.com/valise-mail/valise/cmd/valise/internal/progress"
	"github.com/valise-mail/valise/internal/adminapi"
	"github.com/valise-mail/valise/internal/client/connection"
	"github.com/valise-mail/valise/internal/client/credentials"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
)

// Client returns a client of the admin socket of the node in c.Dir.
func (c *Call) Client() *adminapi.Client { return adminapi.Dial(c.Dir) }

var _ adminapi.CountedFile = progress.File{}

// DriveClient returns a client of the drive that uses the credentials saved by "valise login".
func DriveClient() (*driveapi.Client, error) {
	login, err := credentials.Load()
	if err != nil {
		return nil, err
	}

	transport := connection.NewTransport(connection.Timeout)
	transport.MaxIdleConnsPerHost = foldersync.MaxConnections
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &driveapi.Client{
		Site:        login.Site,
		Token:       login.Secret,
		Compression: new(driveapi.Compression),
		HTTP:        &http.Client{Transport: transport, CheckRedirect: noRedirect},
	}, nil
}
