// Package quotepage serves the page behind a notice about quoted links or a request for access. On it, a user passes files
// on, or revokes a link. Only its forms change anything, because scanners follow the links in mail. The user must
// log in, or enter a code if they have no login.
package quotepage

import (
	"embed"
	"errors"
	"net/http"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/cluster/operator"
	"github.com/valise-mail/valise/node/links/linknotices"
	"github.com/valise-mail/valise/node/mailbox"
	"github.com/valise-mail/valise/node/web"
)

//go:embed quote.html
var templates embed.FS

const maxForm = 64 << 10 // bytes

type handler struct {
	web.App
	linkNotices *linknotices.Notifier
	page        *web.Page
}

// Mount registers the page's routes.
func Mount(app web.App, linkNotices *linknotices.Notifier) error {
	page, err := app.Theme.Page(templates, "quote.html")
	if err != nil {
		return err
	}
	h := http.NewCrossOriginProtection().Handler(&handler{app, linkNotices, page})
	app.Mux.Handle("GET "+linknotices.QuestionPath+"{quote}", h)
	app.Mux.Handle("POST "+linknotices.QuestionPath+"{quote}", h)
	return nil
}

type view struct {
	linknotices.Decision // empty unless the request is authorised
	Action               string
	Done, Problem        string
	Code                 *codeForm // set while the user has yet to enter a code
}

// Notes returns what the user should know before passing a link on.
func (view) Notes(lang i18n.Lang, c linknotices.Choice) (notes []string) {
	if c.Subject != "" {
		notes = append(notes, lang.T("quoted.forward.subject", "subject", c.Subject))
	}
	if c.Owner != "" {
		notes = append(notes, lang.T("quoted.forward.owner", "email", c.Owner))
	}
	if c.WasRecipient {
		notes = append(notes, lang.T("quoted.request.was_recipient"))
	}
	if c.ExtendedFor != "" {
		notes = append(notes, lang.T("quoted.forward.extended", "email", c.ExtendedFor, "date", lang.Time(c.Until)))
	}
	if c.Expired && (c.ExtendedFor == "" || len(c.People) > 1) {
		notes = append(notes, lang.T("quoted.forward.expired", "date", lang.Time(c.Until)))
	}
	if c.HasPassword {
		notes = append(notes, lang.T("quoted.forward.password"))
	}
	return notes
}

var errOtherAccount = errors.New("the notice was sent to another user")

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	lang := h.LangOf(r)
	v := view{Action: r.URL.EscapedPath()}
	d, err := h.linkNotices.Decision(r.Context(), r.PathValue("quote"))
	if err == nil {
		err = h.handle(r, lang, d, &v)
	}
	if errors.Is(err, errNeedsCode) {
		var verification string
		verification, err = h.verify(r, lang, d, &v)
		if verification != "" {
			h.setVerification(w, verification)
			http.Redirect(w, r, v.Action, http.StatusSeeOther)
			return
		}
	}
	if errors.Is(err, authtypes.ErrUnauthenticated) {
		h.AskToLogIn(w, r, err)
		return
	}

	status := http.StatusOK
	if err != nil {
		status, v.Problem = explain(lang, err)
	}
	if status >= http.StatusInternalServerError {
		h.Log.WarnContext(r.Context(), "the page of a quoted link failed", "err", err)
	}
	title := lang.T("quoted.forward.title")
	switch {
	case v.Code != nil:
		title = lang.T("recipient.verify.title")
	case d.IsRequest:
		title = lang.T("quoted.request.title")
	case len(d.Exposed) > 0 && len(d.Closed) == 0:
		title = lang.T("sent.revoke.button")
	}
	body, err := h.page.Render(web.View{Lang: lang, Title: title, Data: v})
	if err != nil {
		h.AskToLogIn(w, r, err) // it shows an error page for anything but a missing login
		return
	}
	web.Headers(w.Header(), lang)
	web.AllowForms(w.Header(), "")
	web.Send(w, r, status, body)
}

// handle authorises the request, submits any form, and fills in v.
func (h *handler) handle(r *http.Request, lang i18n.Lang, d linknotices.Decision, v *view) error {
	check, err := h.authorize(r, d)
	switch {
	case err != nil:
		return err
	case d.IsSettled():
		v.Done = lang.T("quoted.forward.already")
		return nil
	case len(d.Exposed)+len(d.Closed) == 0:
		return linknotices.ErrCannotForward
	case r.Method != http.MethodPost || r.PostFormValue("do") != "": // a form for a code may be submitted twice
		v.Decision = d
		return nil
	}

	v.Done, err = h.submit(r, lang, d, check)
	if remaining, err := h.linkNotices.Decision(r.Context(), r.PathValue("quote")); err == nil {
		v.Decision = remaining
	}
	return err
}

func (h *handler) authorize(r *http.Request, d linknotices.Decision) (operator.SessionCheck, error) {
	caller, err := h.Authenticate(r)
	switch {
	case err == nil && caller.Account != d.Account:
		return nil, errOtherAccount
	case !d.NeedsLogin:
		return nil, h.checkVerification(r, d)
	case err != nil:
		return nil, err
	case !caller.May(authz.Share, authz.Drive) || !caller.May(authz.Revoke, authz.Grants):
		return nil, authtypes.ErrUnauthenticated
	}
	return caller.Check, nil
}

// submit returns the confirmation to show.
func (h *handler) submit(r *http.Request, lang i18n.Lang, d linknotices.Decision, check operator.SessionCheck) (string, error) {
	_ = r.ParseForm() // unparsable fields are treated as missing
	revoke := r.PostForm.Get("revoke")
	if revoke == "" {
		to, err := h.linkNotices.Forward(r.Context(), d, r.PostForm["link"], r.PostForm["to"], check)
		if len(to) == 0 {
			return "", err
		}
		return lang.T("quoted.forward.done", "emails", strings.Join(operator.AddressStrings(to), ", ")), err
	}

	unconfirmed, err := h.linkNotices.RevokeExposed(r.Context(), d, revoke, check)
	switch {
	case err != nil:
		return "", err
	case len(unconfirmed) > 0:
		return lang.T("sent.revoke.pending", "nodes", strings.Join(unconfirmed, ", ")), nil
	}
	return lang.T("sent.revoke.done"), nil
}

func explain(lang i18n.Lang, err error) (status int, text string) {
	if file, ok := errors.AsType[*errkind.FileError](err); ok && file.DLPReason != "" {
		return http.StatusForbidden, lang.T("drive.links.blocked", "name", i18n.Printable(file.File), "reason", file.DLPReason)
	}
	switch {
	case errors.Is(err, linknotices.ErrNoticeExpired):
		return http.StatusNotFound, lang.T("quoted.error.expired")
	case errors.Is(err, linknotices.ErrLinkEnded):
		return http.StatusGone, lang.T("quoted.error.ended")
	case errors.Is(err, authz.ErrNoSuchCode):
		return http.StatusForbidden, lang.T("recipient.verify.code_wrong")
	case errors.Is(err, errOtherAccount):
		return http.StatusForbidden, lang.T("quoted.error.other_account")
	case errors.Is(err, linknotices.ErrCannotForward), errors.Is(err, api.ErrPolicy):
		return http.StatusForbidden, lang.T("quoted.error.denied")
	case errors.Is(err, linknotices.ErrNoneChosen):
		return http.StatusBadRequest, lang.T("quoted.error.none_chosen")
	case errors.Is(err, mailbox.ErrNoSystemRoute), errors.Is(err, mailbox.ErrCannotSend):
		return http.StatusServiceUnavailable, lang.T("sent.codes_failing")
	}
	return http.StatusServiceUnavailable, lang.T("quoted.error.try_again")
}
