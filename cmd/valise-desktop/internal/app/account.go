package app

import (
	"context"
	"errors"
	"net/url"
	"slices"

	"github.com/valise-mail/valise/internal/client/credentials"
	"github.com/valise-mail/valise/internal/client/driveapi"
	"github.com/valise-mail/valise/internal/client/foldersync"
	"github.com/valise-mail/valise/internal/i18n"
)

// loadLogin reads the login that the app shares with the command line. That may make the keyring ask for its password, so
// it must not be repeated on a timer.
func (a *App) loadLogin() {
	login, err := credentials.Load()
	a.update(func() {
		switch {
		case err != nil:
			a.client = nil
		case a.client == nil || login != a.login:
			a.client = foldersync.NewClient(login.Site, login.Secret)
		}
		if login.Site != "" { // after a logout, the server is suggested again
			a.login = login
		}
	})
}

func (a *App) driveClient() (*driveapi.Client, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.client == nil {
		return nil, driveapi.ErrLoggedOut
	}
	return a.client, nil
}

// BeginLogin returns the login page for what the user has typed: an email address, or the address of a server.
func (a *App) BeginLogin(ctx context.Context, address string) (page string, err error) {
	site, err := findServer(ctx, address)
	if err != nil {
		return "", err
	}
	returnURL, _ := url.Parse(a.PageURL)
	returnURL.Path = "/" // the server must not learn the secret
	login := site.BeginLogin(returnURL.String(), a.Host)
	a.update(func() { a.pending = prepend(a.pending, login) })
	return login.Page, nil
}

// ErrUnknownLogin means that a request is not the answer to BeginLogin.
var ErrUnknownLogin = errors.New("no such login is in progress")

// FinishLogin takes the query with which the server has sent the browser back.
func (a *App) FinishLogin(ctx context.Context, query url.Values) error {
	var login *credentials.BrowserLogin
	a.mu.Lock()
	if i := slices.IndexFunc(a.pending, func(l *credentials.BrowserLogin) bool { return l.IsAnsweredBy(query) }); i >= 0 {
		login = a.pending[i]
		a.pending = slices.Delete(a.pending, i, i+1)
	}
	a.mu.Unlock()
	if login == nil {
		return ErrUnknownLogin
	}

	var user credentials.User
	token, err := login.Finish(ctx, query)
	if err == nil {
		user, _, err = login.Site.SaveLogin(ctx, token)
	}
	if err != nil {
		return explain(err, i18n.Key("desktop.error.login"))
	}
	a.rememberUser(user)
	a.loadLogin()
	a.restartFolders()
	return nil
}

// LogOut revokes this computer's token. The files stay. If the server cannot be reached, the token is kept, so that a
// valid one is not left behind unnoticed.
func (a *App) LogOut(ctx context.Context) error {
	login, err := credentials.Load()
	if err == nil {
		err = explain(login.Revoke(ctx), i18n.Key("desktop.error.offline"))
	}
	if err == nil {
		err = credentials.Delete()
	}
	if err != nil {
		return err
	}
	a.loadLogin()
	a.restartFolders()
	return nil
}

// fetchLanguage keeps the last known language if the server does not answer.
func (a *App) fetchLanguage() {
	client, err := a.driveClient()
	if err != nil {
		return
	}
	site, err := credentials.Discover(a.ctx, client.Site)
	if err != nil {
		return
	}
	if user, err := site.WhoAmI(a.ctx, client.Token); err == nil {
		a.rememberUser(user)
	}
}

func (a *App) rememberUser(user credentials.User) {
	a.updateCache(func(c *cache) {
		c.Language = user.Locale
		c.User = user.String()
	})
}
