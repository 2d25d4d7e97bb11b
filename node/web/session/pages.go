package session

import (
	"embed"
	"errors"
	"html/template"
	"net/http"
	"net/url"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/authz/login"
	"github.com/valise-mail/valise/internal/format/timescript"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/web"
)

//go:embed *.html passkey.js
var files embed.FS

// Pages serves the login and account pages on the app server. Only passkeys need JavaScript.
type Pages struct {
	// Home is the default destination after a login. It is "/account" unless changed before Mount.
	Home         string
	auth         *Authenticator
	theme        *web.Theme
	lang         i18n.Lang // fallback language
	organisation string
	script       template.HTML
	csrf         *http.CrossOriginProtection

	login, account, invitation, newSecret, claim, link, welcome, consent, forgot, secondStep *web.Page
}

// NewPages parses the templates and returns the pages. The organisation's name counts as a weak word in passwords.
func NewPages(auth *Authenticator, theme *web.Theme, organisation string, lang i18n.Lang) (*Pages, error) {
	pages := &Pages{
		Home:         "/account",
		auth:         auth,
		theme:        theme,
		lang:         lang,
		organisation: organisation,
		csrf:         http.NewCrossOriginProtection(),
	}
	templates := map[string]**web.Page{
		"login.html":      &pages.login,
		"account.html":    &pages.account,
		"invitation.html": &pages.invitation,
		"once.html":       &pages.newSecret,
		"claim.html":      &pages.claim,
		"link.html":       &pages.link,
		"welcome.html":    &pages.welcome,
		"program.html":    &pages.consent,
		"forgot.html":     &pages.forgot,

		"secondfactor.html": &pages.secondStep,
	}
	for name, page := range templates {
		var err error
		*page, err = theme.Page(files, name)
		if err != nil {
			return nil, err
		}
	}

	script, err := files.ReadFile("passkey.js")
	pages.script = web.InlineScript(string(script))
	return pages, err
}

// Mount registers the pages' routes.
func (pages *Pages) Mount(mux *http.ServeMux) {
	mux.HandleFunc("GET /login", pages.showLogin)
	mux.HandleFunc("POST /login", pages.form(pages.logIn))
	mux.HandleFunc("POST /login/passkey", pages.form(pages.logInWithPasskey))
	mux.HandleFunc("POST /login/second-factor", pages.form(pages.finishSecondStep))
	mux.HandleFunc("POST /logout", pages.form(pages.logOut))
	mux.HandleFunc("POST /login/code", pages.form(pages.sendConfirmationCode))
	mux.HandleFunc("POST /login/confirm", pages.form(pages.confirm))
	mux.HandleFunc("GET /invitation/{account}/{secret}", pages.showInvitation)
	mux.HandleFunc("POST /invitation/{account}/{secret}", pages.form(pages.acceptInvitation))

	mux.HandleFunc("GET /account", pages.showAccount)
	mux.HandleFunc("GET /account/second-factor", pages.beginSecondFactor)
	accountActions := map[string]formAction{
		"password":          pages.changePassword,
		"logins/end":        pages.revokeLogIn,
		"app-passwords":     pages.newAppPassword,
		"app-passwords/end": pages.revokeAppPassword,
		"devices":           pages.newDeviceToken,
		"passkeys":          pages.newPasskey,
		"passkeys/end":      pages.removePasskey,
		"identities":        pages.addIdentity,
		"identities/end":    pages.removeIdentity,
		"second-factor/end": pages.removeSecondFactor,
		"recovery-codes":    pages.replaceRecoveryCodes,
	}
	for path, action := range accountActions {
		mux.HandleFunc("POST /account/"+path, pages.form(pages.accountForm(path, action)))
	}
	mux.HandleFunc("POST /account/name", pages.form(pages.accountForm("", pages.saveName)))
	mux.HandleFunc("POST /account/language", pages.form(pages.accountForm("", pages.saveLanguage)))
	mux.HandleFunc("POST /account/attachments", pages.formUpTo(maxAttachListForm, pages.accountForm("", pages.saveAttachList)))

	mux.HandleFunc("GET /welcome", pages.showWelcome)
	pages.mountOAuth(mux)
	if pages.auth.config.RequestPasswordReset != nil {
		mux.HandleFunc("GET /login/forgot", pages.ifSystemSender(pages.showForgotPassword))
		mux.HandleFunc("POST /login/forgot", pages.ifSystemSender(pages.form(pages.requestPasswordReset)))
	}
	if pages.auth.config.Provider != nil {
		mux.HandleFunc("GET /login/with/{provider}", pages.startProviderLogin)
		mux.HandleFunc("GET /login/from/{provider}", pages.providerCallback)
	}
	if pages.auth.config.Mailboxes == nil {
		return
	}
	mailboxActions := map[string]formAction{
		"":        pages.requestClaimCode,
		"/claim":  pages.claimMailbox,
		"/login":  pages.saveMailboxCredentials,
		"/remove": pages.removeMailbox,
	}
	for path, action := range mailboxActions {
		// The empty path skips Config.Changed, because Mailboxes records its own audit events.
		mux.HandleFunc("POST /account/mailboxes"+path, pages.form(pages.accountForm("", action)))
	}
}

const maxFormSize = 8 << 10 // bytes; a passkey response has about 2,000

// form rejects cross-site requests and parses the form before calling next.
func (pages *Pages) form(next http.HandlerFunc) http.HandlerFunc {
	return pages.formUpTo(maxFormSize, next)
}

// formUpTo is like form, with another size limit.
func (pages *Pages) formUpTo(maxBytes int64, next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := pages.csrf.Check(r); err != nil {
			pages.reject(w, r, http.StatusForbidden, "cross-site request", i18n.Key("error.cross_site"))
			return
		}
		r.Body = http.MaxBytesReader(w, r.Body, maxBytes)
		if err := r.ParseForm(); err != nil {
			pages.reject(w, r, http.StatusBadRequest, "bad request", i18n.Key("error.bad_form"))
			return
		}
		next(w, r)
	}
}

// A formAction changes the caller's own account. It returns a key of doneMessages, or "" if it has written the response
// itself.
type formAction func(w http.ResponseWriter, r *http.Request, caller authtypes.Caller) (done string, err error)

// accountForm runs action for a logged-in browser, and then passes path to Config.Changed. path is empty for actions
// that record their own audit event, or need none.
func (pages *Pages) accountForm(path string, action formAction) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		caller, err := pages.auth.callerFromForm(r)
		if err != nil {
			pages.AskToLogIn(w, r, err)
			return
		}
		// Do not process a form twice when its result page is reloaded.
		if web.WasDone(r) {
			http.Redirect(w, r, "/account?done=before", http.StatusSeeOther)
			return
		}

		done, err := action(w, r, caller)
		if err == nil && path != "" {
			pages.auth.config.Changed(caller.Account, path)
		}
		switch {
		case errors.Is(err, authtypes.ErrUnauthenticated): // the login has just been revoked
			pages.AskToLogIn(w, r, err)
		case errors.Is(err, authtypes.ErrReauthRequired):
			http.Redirect(w, r, "/login?again=1&next="+url.QueryEscape("/account"), http.StatusSeeOther)
		case err != nil:
			pages.accountError(w, r, caller, err)
		case done != "":
			http.Redirect(w, r, "/account?done="+done, http.StatusSeeOther)
		}
	}
}

// AskToLogIn responds to a failure to identify the caller. It redirects browsers to the login page, which leads back
// afterwards, and sends other clients status 401. If this node cannot authenticate anyone at present, it sends status
// 503.
func (pages *Pages) AskToLogIn(w http.ResponseWriter, r *http.Request, err error) {
	switch {
	case !errors.Is(err, authtypes.ErrUnauthenticated):
		pages.fail(w, r, err)
	case errors.Is(err, authtypes.ErrOtherAccount):
		pages.reject(w, r, http.StatusConflict, "another account", i18n.Key("error.other_account"))
	case web.WantsPage(r):
		// A POST cannot be repeated after the login, so return to the form's page and report that it was not processed.
		next, undone := r.URL.RequestURI(), ""
		if r.Method == http.MethodPost {
			next, undone = web.ReferringPage(r), "&undone=1"
		}
		http.Redirect(w, r, "/login?next="+url.QueryEscape(next)+undone, http.StatusSeeOther)
	default:
		w.Header().Set("WWW-Authenticate", `Bearer realm="valise", Basic realm="valise", charset="UTF-8"`)
		pages.reject(w, r, http.StatusUnauthorized, "not logged in", i18n.Key("error.not_logged_in"))
	}
}

// maxRedirectLength limits the length of the post-login path. It is stored in a sealed cookie, and browsers drop
// cookies above 4,096 bytes.
const maxRedirectLength = 2000

// safeRedirectPath returns next if it is a path on this origin, and "/" otherwise. This prevents open redirects.
func safeRedirectPath(next string) string {
	u, err := url.Parse(next)
	if err != nil || len(u.RequestURI()) > maxRedirectLength {
		return "/"
	}
	hasOrigin := u.Scheme != "" || u.Host != "" || u.User != nil
	isRooted := strings.HasPrefix(u.Path, "/") && !strings.HasPrefix(u.Path, "//")
	// Browsers treat a backslash as a slash, and strip control characters.
	ambiguous := strings.ContainsFunc(next, func(char rune) bool { return char <= ' ' || char == '\\' || char == 0x7f })
	if hasOrigin || !isRooted || ambiguous {
		return "/"
	}
	return u.RequestURI()
}

func (pages *Pages) langOf(r *http.Request) i18n.Lang {
	return web.ChooseLang(r.Header.Get("Accept-Language"), pages.lang)
}

// send renders a page. Its content security policy allows the passkey script, and forms that lead to this origin or to
// formTargets.
func (pages *Pages) send(
	w http.ResponseWriter, r *http.Request, status int, p *web.Page, title string, data any, formTargets ...string,
) {
	lang := pages.langOf(r)
	render := p.Render
	if strings.HasPrefix(r.URL.Path, "/account") {
		render = func(v web.View) ([]byte, error) { return p.RenderFramed(r, v) }
	}

	caller, _ := pages.auth.callerFromCookie(r) // the visitor may not be logged in
	view := web.View{Lang: lang, Title: title, Data: data, Account: string(caller.Account)}
	body, err := render(view.ForRequest(r))
	if err != nil {
		pages.fail(w, r, err)
		return
	}

	web.Headers(w.Header(), lang)
	scriptBody := strings.TrimSuffix(strings.TrimPrefix(string(pages.script), "<script>"), "</script>")
	web.AllowForms(w.Header(), scriptBody, formTargets...)
	if p == pages.login || p == pages.invitation {
		body = timescript.Remember(w.Header(), body)
	}
	web.Send(w, r, status, body)
}

// reject responds with an error page.
func (pages *Pages) reject(w http.ResponseWriter, r *http.Request, status int, title string, text i18n.Key) {
	lang := pages.langOf(r)
	retry := 0 // seconds
	if status == http.StatusServiceUnavailable {
		retry = 10
	}
	// Drop the form so that the error page offers no retry, whose redirect to the client would be blocked.
	if r.URL.Path == "/authorize" {
		r.PostForm = nil
	}

	refusal := web.Refusal{Lang: lang, Status: status, Title: title, Retry: retry, Home: true}.WithText(text)
	if err := pages.theme.Refuse(w, r, refusal); err != nil {
		pages.auth.config.Logger.ErrorContext(r.Context(), "render error page", "err", err)
	}
}

// fail logs a server-side error and responds with status 503.
func (pages *Pages) fail(w http.ResponseWriter, r *http.Request, err error) {
	if errors.Is(err, authtypes.ErrRestoring) {
		pages.reject(w, r, http.StatusServiceUnavailable, "the organisation is restoring", i18n.Key("error.restoring"))
		return
	}
	pages.auth.config.Logger.WarnContext(r.Context(), "account page failed", "err", err)
	pages.reject(w, r, http.StatusServiceUnavailable, "not available", i18n.Key("error.no_quorum"))
}

// userMessage translates an error that the user can act on. It returns "" for any other.
func (pages *Pages) userMessage(lang i18n.Lang, err error) string {
	if wait, ok := errors.AsType[*waitError](err); ok {
		return lang.T("login.error.rate_limited", "duration", lang.Wait(wait.wait))
	}
	if errors.Is(err, errShortPassword) {
		return lang.T("account.error.password_too_short", "count", minPasswordLength)
	}

	for _, known := range errorMessages {
		if errors.Is(err, known.err) {
			return lang.T(known.key)
		}
	}
	return ""
}

// errorMessages maps errors to their translations. The first match applies, so specific errors come first.
var errorMessages = []struct {
	err error
	key i18n.Key
}{
	{authz.ErrDisabled, "login.error.disabled"},
	{authtypes.ErrPasswordExpired, "login.error.password_expired"},
	{authtypes.ErrLoginRestricted, "login.error.restricted"},
	{authtypes.ErrDirectoryUnavailable, "login.error.directory_unavailable"},
	{errDirectoryPassword, "account.password.managed"},
	{authz.ErrProviderRequired, "login.error.requires_provider"},
	{authz.ErrPasskeyRequired, "login.error.requires_passkey"},
	{authz.ErrProviderOrPasskeyRequired, "login.error.requires_provider_or_passkey"},
	{authz.ErrSecondFactorRequired, "second_factor.setup.required"},
	{authz.ErrWrongCode, "second_factor.error.wrong"},
	{authz.ErrCodeUsed, "second_factor.error.used"},
	{errCodesUnavailable, "second_factor.error.unavailable"},
	{errOldPassword, "account.error.wrong_password"},
	{authz.ErrBadCredentials, "login.error.bad_credentials"},
	{errLongPassword, "account.error.password_too_long"},
	{errWeakPassword, "account.error.password_too_weak"},
	{errPasskey, "login.error.passkey"},
	{errNoDevice, "authorize.error.unknown_code"},
	{errNoLoginFlow, "login.error.expired"},
	{errNoProvider, "login.error.unknown_provider"},
	{login.ErrDeclined, "login.error.declined"},
	{login.ErrVerification, "login.error.invalid_response"},
	{login.ErrUnavailable, "login.error.provider_unavailable"},
	{authz.ErrSuspended, "login.error.suspended"},
	{authz.ErrNotAdmitted, "login.error.no_account"},
	{authz.ErrAddressHasAccount, "login.error.email_in_use"},
	{errLastLoginMethod, "account.error.last_login_method"},
	{authz.ErrExists, "account.error.credential_in_use"},
	{errAddressRequired, "account.email_required"},
	{errInvalidAddress, "account.error.invalid_email"},
	{errTagged, "account.error.tagged_email"},
	{errAlreadyAdded, "account.error.email_already_added"},
	{authz.ErrAddressTaken, "account.error.email_taken"},
	{authz.ErrNoSuchCode, "account.error.wrong_code"},
	{authz.ErrNotYours, "account.error.unknown_mailbox"},
	{authtypes.ErrNoCodes, "account.error.codes_disabled"},
	{authtypes.ErrCodesUsedUp, "account.error.code_limit"},
	{authtypes.ErrNotMailed, "account.error.code_not_sent"},
	{authtypes.ErrNoServer, "account.error.no_mail_server"},
	{authtypes.ErrServerUnreachable, "account.error.mail_server_unreachable"},
	{authtypes.ErrLogInRefused, "account.error.mail_server_rejected"},
	{authtypes.ErrLastMailbox, "account.error.last_mailbox"},
	{errFolderNeedsScope, "account.error.token_scope_required"},
	{authtypes.ErrNoFolder, "account.error.folder_not_found"},
	{authz.ErrTooMany, "account.error.limit_reached"},
}
