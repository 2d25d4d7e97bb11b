package session

import (
	"cmp"
	"errors"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/authtypes"
)

// A loginView is the data of the login page.
type loginView struct {
	Next    string // the path to open after the login
	Again   bool   // a logged-in user is reauthenticating
	Address string
	Problem string
	Passkey *ceremonyView // nil if passkeys are unavailable

	Providers   []providerButton
	MailTo      string // the address to which a reauthentication code can be sent, if any
	CanReset    bool   // "Forgot password" is available
	AcceptsName bool   // a logon name works in place of the address
}

// showLogin shows the login form, or redirects a user who is already logged in. Its query parameters are:
//
//	next     the path to open afterwards
//	again    the user must reauthenticate
//	undone   a form was not processed because the session had expired
//	unasked  the named provider did not make the user reauthenticate
func (pages *Pages) showLogin(w http.ResponseWriter, r *http.Request) {
	v := loginView{Next: r.FormValue("next"), Again: r.FormValue("again") != ""}
	if r.FormValue("undone") != "" {
		v.Problem = pages.langOf(r).T("login.error.session_expired")
	}
	if provider := r.FormValue("unasked"); provider != "" {
		v.Problem = pages.langOf(r).T("login.error.not_reauthenticated", "provider", pages.providerLabel(provider))
	}

	if _, err := pages.auth.callerFromCookie(r); err == nil && !v.Again {
		http.Redirect(w, r, safeRedirectPath(cmp.Or(v.Next, pages.Home)), http.StatusSeeOther)
		return
	}
	pages.sendLogin(w, r, http.StatusOK, v)
}

// sendLogin adds the available login methods to v and renders the login page.
func (pages *Pages) sendLogin(w http.ResponseWriter, r *http.Request, status int, v loginView) {
	v.Next = safeRedirectPath(cmp.Or(v.Next, pages.Home))
	v.AcceptsName = pages.auth.acceptsLogonNames()
	v.CanReset = pages.auth.config.RequestPasswordReset != nil && pages.auth.hasSystemSender()
	if c, err := pages.auth.callerFromCookie(r); err == nil && v.Again {
		v.MailTo = pages.auth.confirmationAddress(c.Account)
	}

	var err error
	v.Passkey, err = pages.auth.beginPasskeyLogin(r)
	if err != nil {
		pages.fail(w, r, err)
		return
	}
	if v.Passkey != nil {
		v.Passkey.Script = pages.script
	}

	err = pages.auth.config.Ledger.View(func(tx authz.Reader) (err error) {
		v.Providers, err = pages.auth.providerButtons(tx)
		return err
	})
	if errors.Is(err, authtypes.ErrRestoring) {
		v.Problem = pages.langOf(r).T("error.restoring.reason")
	} else if err != nil {
		pages.auth.config.Logger.WarnContext(r.Context(), "cannot load identity providers for the login page", "err", err)
	}

	pages.send(w, r, status, pages.login, pages.langOf(r).T("login.title"), v)
}

func (pages *Pages) logIn(w http.ResponseWriter, r *http.Request) {
	err := pages.auth.logInWithPassword(w, r, r.PostFormValue("address"), r.PostFormValue("password"))
	pages.finishLogin(w, r, err)
}

func (pages *Pages) logInWithPasskey(w http.ResponseWriter, r *http.Request) {
	err := pages.auth.logInWithPasskey(w, r, r.PostFormValue("state"), r.PostFormValue("answer"))
	pages.finishLogin(w, r, err)
}

// finishLogin redirects to the requested page, asks for the second factor, or shows the form again with the error.
func (pages *Pages) finishLogin(w http.ResponseWriter, r *http.Request, err error) {
	next := safeRedirectPath(cmp.Or(r.FormValue("next"), pages.Home))
	if err == nil {
		http.Redirect(w, r, next, http.StatusSeeOther)
		return
	}
	if step, ok := errors.AsType[*secondStep](err); ok {
		pages.askForCode(w, r, http.StatusOK, step, secondStepView{Next: next})
		return
	}

	problem := pages.userMessage(pages.langOf(r), err)
	if problem == "" {
		pages.fail(w, r, err)
		return
	}

	level := slog.LevelDebug // unauthenticated clients can cause any number of these
	if errors.Is(err, authz.ErrWrongSecret) || errors.Is(err, authz.ErrDisabled) {
		level = slog.LevelInfo // these are throttled
	}
	pages.auth.config.Logger.Log(r.Context(), level, "login rejected", "from", pages.auth.config.Source(r), "err", err)
	pages.sendLogin(w, r, rejectionStatus(w, err), loginView{
		Next:    r.PostFormValue("next"),
		Address: r.PostFormValue("address"),
		Problem: problem,
	})
}

// rejectionStatus returns the status for an error that userMessage can explain. It sets Retry-After if the client is
// throttled.
func rejectionStatus(w http.ResponseWriter, err error) int {
	if throttled, ok := errors.AsType[*waitError](err); ok {
		seconds := (throttled.wait + time.Second - 1) / time.Second // rounded up
		w.Header().Set("Retry-After", strconv.Itoa(int(seconds)))
		return http.StatusTooManyRequests
	}
	if errors.Is(err, authtypes.ErrDirectoryUnavailable) {
		return http.StatusServiceUnavailable
	}
	return http.StatusForbidden
}

func (pages *Pages) logOut(w http.ResponseWriter, r *http.Request) {
	// The browser holds thumbnails, and copies of unfinished uploads. Cookies stay, because one marks it as a known browser.
	w.Header().Set("Clear-Site-Data", `"cache", "storage"`)
	if err := pages.auth.endSession(w, r); err != nil {
		pages.fail(w, r, err)
		return
	}
	http.Redirect(w, r, "/login", http.StatusSeeOther)
}
