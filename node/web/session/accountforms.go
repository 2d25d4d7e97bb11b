package session

import (
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/web"
)

// This file handles the forms of the account page. Each handler returns the key in doneMessages of the confirmation to
// show, or "" if it has sent a page itself.
//
// An authz.LogIn is a browser session or a device token, and caller.LogIn is the hash that identifies the current one.
// Password.PHC is a password's hash.

// maxLabel is the length in bytes at which a credential's label is truncated.
const maxLabel = 100

// labelOf returns the form's label, sanitised and truncated at a character boundary.
func labelOf(r *http.Request) string {
	label := strings.TrimSpace(i18n.Printable(r.PostFormValue("label")))
	for i := range label {
		if i > maxLabel {
			return label[:i]
		}
	}
	return label
}

// idOf returns the id in a form. A malformed one matches nothing.
func idOf(r *http.Request) []byte {
	id, err := hex.DecodeString(r.PostFormValue("id"))
	if err != nil {
		return nil
	}
	return id
}

// hashOf returns the id in a form as the hash that identifies a session, token or app password.
func hashOf(r *http.Request) (hash [32]byte) {
	copy(hash[:], idOf(r))
	return hash
}

// updateAs runs fn in a transaction that first checks that the caller's login is still valid. A request can take
// seconds, during which the owner may revoke an intruder's session.
func (pages *Pages) updateAs(r *http.Request, caller authtypes.Caller, fn func(authz.ReadWriter) error) error {
	return pages.auth.config.Ledger.Update(r.Context(), func(tx authz.ReadWriter) error {
		if err := caller.Check(tx); err != nil {
			return err
		}
		return pages.auth.updateAccount(tx, caller.Account, fn)
	})
}

// changePassword sets a new password and logs out other browsers. It requires the current password, if there is one, so
// that someone at an unattended browser cannot lock the owner out.
func (pages *Pages) changePassword(w http.ResponseWriter, r *http.Request, caller authtypes.Caller) (string, error) {
	var address string
	var stored authz.Password
	err := pages.auth.config.Ledger.View(func(tx authz.Reader) (err error) {
		address, err = firstAddress(tx, caller.Account)
		if err != nil {
			return err
		}
		if pages.auth.hasDirectoryPassword(tx, caller.Account) {
			return errDirectoryPassword
		}
		stored, err = authz.LoadPassword(tx, caller.Account)
		if errors.Is(err, authz.ErrNotFound) {
			return nil
		}
		return err
	})
	if err != nil {
		return "", err
	}
	if address == "" {
		return "", errAddressRequired
	}

	if err := pages.authorizePasswordChange(r, caller, stored.PHC); err != nil {
		return "", err
	}

	newHash, err := pages.auth.hashNewPassword(r.Context(), r.PostFormValue("new"), pages.contextWords(address)...)
	if err != nil {
		return "", err
	}
	now := pages.auth.config.Clock()
	return "password", pages.updateAs(r, caller, func(tx authz.ReadWriter) error {
		current, err := authz.LoadPassword(tx, caller.Account)
		if err != nil && !errors.Is(err, authz.ErrNotFound) {
			return err
		}
		if current.PHC != stored.PHC { // changed concurrently
			return errOldPassword
		}
		if err := revokeSessions(tx, caller.Account, caller.LogIn, now); err != nil {
			return err
		}
		return authz.SetPassword(tx, authz.Password{Account: caller.Account, PHC: newHash, Changed: now})
	})
}

// authorizePasswordChange checks the form's current password against storedHash, which is in PHC string format.
// If the account has no password, it requires a recent login instead.
func (pages *Pages) authorizePasswordChange(r *http.Request, caller authtypes.Caller, storedHash string) error {
	if storedHash == "" {
		if !pages.auth.AuthenticatedRecently(caller) {
			return authtypes.ErrReauthRequired
		}
		return nil
	}

	// Wrong passwords are throttled per session.
	counters := []counter{{browserRule, string(caller.LogIn[:])}}
	const knownBrowser = true
	var rehash bool // ignored, because the hash is about to be replaced
	password := r.PostFormValue("old")
	correct, err := pages.auth.tryPassword(r.Context(), counters, storedHash, password, knownBrowser, &rehash)
	if err != nil {
		return err
	}
	if !correct {
		return errOldPassword
	}
	return nil
}

var errOldPassword = fmt.Errorf("%w: incorrect current password", authz.ErrBadCredentials)

var errAddressRequired = errors.New("the account has no address, which is the user name for a password")

// revokeLogIn revokes one session or token, or all other sessions if the ID is "others".
func (pages *Pages) revokeLogIn(w http.ResponseWriter, r *http.Request, caller authtypes.Caller) (string, error) {
	hash := hashOf(r)
	return "ended", pages.updateAs(r, caller, func(tx authz.ReadWriter) error {
		if r.PostFormValue("id") == "others" {
			return revokeSessions(tx, caller.Account, caller.LogIn, pages.auth.config.Clock())
		}
		if err := authz.RevokeLogIn(tx, caller.Account, hash); !errors.Is(err, authz.ErrNotFound) {
			return err
		}
		return nil
	})
}

// maxAppPasswords is the number of app passwords beyond which the page creates no more.
const maxAppPasswords = 100

func (pages *Pages) newAppPassword(w http.ResponseWriter, r *http.Request, caller authtypes.Caller) (string, error) {
	return pages.newCredential(w, r, caller, func(tx authz.ReadWriter, secret authz.Secret, now time.Time) error {
		n := 0
		for _, err := range authz.AppPasswords(tx, caller.Account) {
			if err != nil {
				return err
			}
			n++
			if n >= maxAppPasswords {
				return errkind.Errorf(authz.ErrTooMany, "the limit of %d app passwords has been reached", n)
			}
		}

		return authz.PutAppPassword(tx, authz.AppPassword{
			Hash:    secret.Hash(),
			Account: caller.Account,
			Label:   labelOf(r),
			Created: now,
		})
	})
}

func (pages *Pages) revokeAppPassword(w http.ResponseWriter, r *http.Request, caller authtypes.Caller) (string, error) {
	hash := hashOf(r)
	return "revoked", pages.updateAs(r, caller, func(tx authz.ReadWriter) error {
		for p, err := range authz.AppPasswords(tx, caller.Account) { // of this account only
			if err != nil {
				return err
			}
			if p.Hash == hash {
				return authz.RemoveAppPassword(tx, hash)
			}
		}
		return nil
	})
}

// newDeviceToken creates a token. The form gives its scope (the field "may"), its folder and its lifetime in days.
func (pages *Pages) newDeviceToken(w http.ResponseWriter, r *http.Request, caller authtypes.Caller) (string, error) {
	scope := authz.Everything
	if scopeName := r.PostFormValue("may"); scopeName != "" {
		var err error
		scope, err = authz.ParseScope(scopeName)
		if err != nil {
			return "", err
		}
	}
	folder := strings.TrimSpace(r.PostFormValue("folder"))
	if scope == authz.Everything && folder != "" {
		return "", errFolderNeedsScope
	}
	days, _ := strconv.Atoi(r.PostFormValue("days")) // anything but a positive number means no expiry

	return pages.newCredential(w, r, caller, func(tx authz.ReadWriter, secret authz.Secret, now time.Time) error {
		token := authz.LogIn{
			Hash:    secret.Hash(),
			Account: caller.Account,
			Kind:    authz.Device,
			Label:   labelOf(r),
			Created: now,
			Scope:   scope,
		}
		if days > 0 {
			token.Expires = now.AddDate(0, 0, min(days, maxTokenDays))
		}
		if scope != authz.Everything {
			if pages.auth.config.Folders == nil {
				return authtypes.ErrNoFolder
			}
			var err error
			token.Folder, err = pages.auth.config.Folders.FolderAt(tx, caller.Account, folder)
			if err != nil {
				return err
			}
		}
		return authz.PutLogIn(tx, token)
	})
}

// maxTokenDays is the longest lifetime of a token that expires.
const maxTokenDays = 3650

var errFolderNeedsScope = errors.New("a full-access token cannot be restricted to a folder")

// A secretView is the data of the page that shows a new token or app password.
type secretView struct {
	Device          bool // the secret is a device token, not an app password
	Address, Secret string
	API, WebDAV     string // base URLs; API is only set for full-access tokens
}

// newCredential generates a secret, stores it with put, and shows it once.
func (pages *Pages) newCredential(
	w http.ResponseWriter, r *http.Request, caller authtypes.Caller, put func(authz.ReadWriter, authz.Secret, time.Time) error,
) (string, error) {
	if !pages.auth.AuthenticatedRecently(caller) {
		return "", authtypes.ErrReauthRequired
	}

	secret, now := authz.NewSecret(), pages.auth.config.Clock()
	v := secretView{
		Device: strings.HasSuffix(r.URL.Path, "/devices"),
		Secret: secret.Reveal(),
		WebDAV: pages.auth.config.Origin.JoinPath("/dav/").String(),
	}
	if scopeName := r.FormValue("may"); scopeName == "" || scopeName == authz.Everything.String() {
		v.API = pages.auth.config.Origin.JoinPath("/api/v1/").String()
	}

	err := pages.updateAs(r, caller, func(tx authz.ReadWriter) (err error) {
		v.Address, err = firstAddress(tx, caller.Account)
		if err != nil {
			return err
		}
		if v.Address == "" && !v.Device {
			return errAddressRequired
		}
		return put(tx, secret, now)
	})
	if err != nil {
		return "", err
	}

	web.MarkDone(w, r)
	pages.send(w, r, http.StatusOK, pages.newSecret, pages.langOf(r).T("secret.title"), v)
	return "", nil
}
