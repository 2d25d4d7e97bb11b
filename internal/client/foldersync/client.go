package foldersync

import (
	"net/http"

	"github.com/valise-mail/valise/internal/client/connection"
	"github.com/valise-mail/valise/internal/client/driveapi"
)

// NewClient returns a client that keeps enough connections open for syncing. It follows no redirects, because the token
// must be sent to only one host.
func NewClient(site, token string) *driveapi.Client {
	transport := connection.NewTransport(connection.Timeout)
	transport.MaxIdleConnsPerHost = MaxConnections
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &driveapi.Client{
		Site:        site,
		Token:       token,
		Compression: new(driveapi.Compression),
		HTTP:        &http.Client{Transport: transport, CheckRedirect: noRedirect},
	}
}
