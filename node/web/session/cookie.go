package session

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/web"
)

// A browser session consists of a login record in the ledger (the replicated metadata database) and a cookie that holds
// the record's secret. This file creates, checks and ends sessions.

const (
	// sessionTTL is how long a browser stays logged in.
	sessionTTL = 30 * 24 * time.Hour

	sessionCookie    = "valise"  // gets hostCookiePrefix over TLS
	sessionPurpose   = "session" // the Sealer purpose
	hostCookiePrefix = "__Host-" // binds a cookie to this host and to TLS (RFC 6265bis, 4.1.3.2)
	lax              = http.SameSiteLaxMode
)

// A sessionPayload is the content of the session cookie. It is sealed (encrypted and authenticated), so a forged cookie
// is rejected without a lookup. The cookie is only valid for the key's epoch, that is, until the key is rotated.
// Removing a node rotates the key, which invalidates the cookies that the node has seen.
type sessionPayload struct {
	Secret  string    `cbor:"1,keyasint"`
	Created time.Time `cbor:"2,keyasint"`
}

// callerFromCookie identifies the caller by the session cookie.
func (auth *Authenticator) callerFromCookie(r *http.Request) (authtypes.Caller, error) {
	cookie, err := r.Cookie(auth.cookieName(r, sessionCookie))
	if err != nil {
		return authtypes.Caller{}, fmt.Errorf("%w: no cookie", authtypes.ErrUnauthenticated)
	}
	var payload sessionPayload
	if err := auth.config.Sealer.Read(sessionPurpose, cookie.Value, &payload); err != nil {
		// A node without a ledger has no keys either. Report that as an outage instead of a bad cookie.
		if ledgerErr := auth.config.Ledger.View(func(authz.Reader) error { return nil }); ledgerErr != nil {
			return authtypes.Caller{}, ledgerErr
		}
		return authtypes.Caller{}, fmt.Errorf("%w: cookie: %w", authtypes.ErrUnauthenticated, err)
	}

	now := auth.config.Clock()
	var caller authtypes.Caller
	lookup := func(tx authz.Reader) error {
		l, a, err := authz.CheckLogIn(tx, authz.ParseSecret(payload.Secret), authz.Browser, now)
		caller = userCaller(l, a)
		return err
	}
	lookupErr := auth.viewOrCatchUp(r.Context(), lookup)
	return callerOrError(caller, lookupErr)
}

// startSession logs an authenticated browser in to an account. method names the authentication method. extra, if not
// nil, runs in the same transaction.
//
// Challenge-based methods choose the secret when they issue the challenge, so that a replayed response fails with
// authz.ErrExists.
func (auth *Authenticator) startSession(
	w http.ResponseWriter,
	r *http.Request,
	secret authz.Secret,
	id authz.AccountID,
	method string,
	extra func(authz.ReadWriter) error,
) error {
	return auth.startSessionWith(w, r, secret, method, func(tx authz.ReadWriter, l *authz.LogIn) error {
		l.Account = id
		if extra == nil {
			return nil
		}
		return auth.updateAccount(tx, id, extra)
	})
}

// updateAccount runs an update that a user makes to their own account. Every change of their login methods passes it.
func (auth *Authenticator) updateAccount(tx authz.ReadWriter, id authz.AccountID, update func(authz.ReadWriter) error) error {
	if auth.config.WatchLogins == nil {
		return update(tx)
	}
	return auth.config.WatchLogins(tx, id, auth.config.Clock(), func() error { return update(tx) })
}

// startSessionWith is like startSession, but calls resolve in the transaction to fill in the login's account.
func (auth *Authenticator) startSessionWith(
	w http.ResponseWriter,
	r *http.Request,
	secret authz.Secret,
	method string,
	resolve func(authz.ReadWriter, *authz.LogIn) error,
) error {
	now := auth.config.Clock()
	until := now.Add(sessionTTL)
	value, err := auth.config.Sealer.Write(sessionPurpose, until, sessionPayload{Secret: secret.Reveal(), Created: now})
	if err != nil {
		return err
	}

	login := authz.LogIn{
		Hash:    secret.Hash(),
		Kind:    authz.Browser,
		Label:   browserName(r.UserAgent()),
		How:     method,
		Created: now,
		Expires: until,
	}
	// Read the epoch after sealing. If the key rotates in between, the account page lists a dead session, which is
	// better than hiding a live one.
	login.Epoch = auth.config.Sealer.Epoch()

	err = auth.config.Ledger.Update(r.Context(), func(tx authz.ReadWriter) (err error) {
		if err = resolve(tx, &login); err != nil {
			return err
		}
		if err = authz.PutLogIn(tx, login); err != nil {
			return err
		}
		if lang, ok := browserLanguage(r); ok {
			return recordBrowserLanguage(tx, login.Account, lang, now)
		}
		return nil
	})
	if err != nil {
		return err
	}

	auth.config.LoggedIn(login.Account, method)
	auth.setCookie(w, r, sessionCookie, value, sessionTTL)
	return auth.rememberBrowser(w, r, login.Account)
}

// endSession deletes the session cookie and revokes its login, if any.
func (auth *Authenticator) endSession(w http.ResponseWriter, r *http.Request) error {
	auth.setCookie(w, r, sessionCookie, "", -time.Second)
	caller, err := auth.callerFromCookie(r)
	if errors.Is(err, authtypes.ErrUnauthenticated) {
		return nil
	}
	if err != nil {
		return err
	}

	err = auth.config.Ledger.Update(r.Context(), func(tx authz.ReadWriter) error {
		return authz.RevokeLogIn(tx, caller.Account, caller.LogIn)
	})
	if errors.Is(err, authz.ErrNotFound) {
		return nil
	}
	return err
}

func (auth *Authenticator) setCookie(w http.ResponseWriter, r *http.Request, name, value string, ttl time.Duration) {
	http.SetCookie(w, &http.Cookie{
		Name:     auth.cookieName(r, name),
		Value:    value,
		Path:     "/",
		MaxAge:   int(ttl / time.Second),
		Secure:   auth.usesTLS(r),
		HttpOnly: true,
		SameSite: lax,
	})
}

// usesTLS reports whether the browser uses TLS, either to this node or to a reverse proxy. Plain HTTP is allowed on
// loopback, where some browsers reject Secure cookies.
func (auth *Authenticator) usesTLS(r *http.Request) bool {
	if r.TLS != nil {
		return true
	}
	origin := auth.config.Origin
	if origin.Scheme != "https" {
		return false
	}
	return web.CanonicalHost(origin.Scheme, r.Host) == web.CanonicalHost(origin.Scheme, origin.Host)
}

func (auth *Authenticator) cookieName(r *http.Request, name string) string {
	if auth.usesTLS(r) {
		return hostCookiePrefix + name
	}
	return name
}
