package node

import (
	"context"
	"net/url"

	"github.com/valise-mail/valise/internal/netio/connlimit"
	"github.com/valise-mail/valise/node/internal/cluster"
	"github.com/valise-mail/valise/node/internal/drive/folders"
	"github.com/valise-mail/valise/node/internal/drive/nextcloud"
	"github.com/valise-mail/valise/node/internal/drive/officeedit"
	"github.com/valise-mail/valise/node/internal/drive/preview"
	"github.com/valise-mail/valise/node/internal/drive/webdav"
	"github.com/valise-mail/valise/node/internal/drive/webui"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/replication"
)

// newPreviews creates the service that generates thumbnails and previews of drive files.
func newPreviews(c *cluster.Cluster, f *folders.Folders, origin *url.URL, b budget) *preview.Previews {
	// checkLogin verifies that the caller's login is still valid.
	checkLogin := func(ctx context.Context, caller session.Caller) error {
		err := c.ViewFresh(ctx, session.ErrUnauthenticated, func(tx *replication.Tx) error { return caller.Check(tx) })
		if err != nil {
			return err
		}
		// Count the connection against the login, or thumbnails would exhaust the limit of a shared IP address.
		if !connlimit.AssignToUser(ctx, string(caller.LogIn[:])) {
			return errTooManyConnections
		}
		return nil
	}
	return preview.New(preview.Config{
		Open:     f.Version,
		Sealer:   c.Sealer(),
		Now:      c.Clock,
		Origin:   origin,
		Memory:   b.previewMemory,
		Log:      c.Log,
		LoggedIn: checkLogin,
	})
}

// mountDrive registers the drive's web UI, WebDAV and document editing, and makes the drive the page shown after login.
func (a *appServer) mountDrive(backend userAPI, previews *preview.Previews, hasPartners func() bool) error {
	edits := officeedit.Handler{Cluster: a.cluster, Drive: backend.Drive}
	a.mux.Handle("/edit/", edits)

	davServer := &webdav.Server{
		Folders:      backend.folders,
		Authenticate: a.authenticate,
		IsOwnHost:    a.isCurrentHost,
		Log:          a.cluster.Log,
	}
	apps := &nextcloud.Server{
		Folders:  backend.folders,
		DAV:      davServer,
		Links:    backend,
		Previews: previews,
		Origin:   a.origin,
		LogOut:   a.authenticator.RevokeToken,
	}
	apps.Mount(a.mux)
	davServer.Mount(a.mux)

	page, err := webui.New(webui.Config{
		TrashDays:    backend.folders.TrashDays,
		HasPartners:  hasPartners,
		Drive:        backend.Drive,
		Shared:       backend.SharedFolders,
		Senders:      backend.Senders,
		Previews:     previews,
		Workspace:    backend,
		Links:        backend,
		Edit:         edits.Begin,
		Authenticate: a.authenticate,
		RequireLogin: a.loginPages.AskToLogIn,
		Theme:        a.theme,
		Language:     a.lang,
		Scheme:       a.origin.Scheme,
		Now:          a.cluster.Now,
		Log:          a.cluster.Log,
	})
	if err != nil {
		return err
	}
	a.loginPages.Home = "/drive"
	page.Mount(a.mux)
	return nil
}
