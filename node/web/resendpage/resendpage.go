// Package resendpage serves the page on which users send the files of a mailed link again, as attachments. It needs no
// JavaScript.
package resendpage

import (
	"embed"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/netio/smtpclient"
	"github.com/valise-mail/valise/internal/types/authtypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/links"
	"github.com/valise-mail/valise/node/mail/compose"
	"github.com/valise-mail/valise/node/web"
	"github.com/valise-mail/valise/node/web/httpserver"
)

//go:embed resend.html
var templates embed.FS

const maxForm = 1 << 20 // bytes; enough for 1,000 recipients

type handler struct {
	web.App
	composer *compose.Composer
	page     *web.Page
}

// Mount registers the page's routes.
func Mount(app web.App, composer *compose.Composer) error {
	page, err := app.Theme.Page(templates, "resend.html")
	if err != nil {
		return err
	}
	h := http.NewCrossOriginProtection().Handler(&handler{app, composer, page})
	app.Mux.Handle("GET /links/{link}/resend", h)
	app.Mux.Handle("POST /links/{link}/resend", h)
	return nil
}

type view struct {
	Link    *compose.Resendable // nil if there is no form
	Chosen  map[string]bool
	SentTo  []string
	Refused []api.RejectedRecipient
	Problem string
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	caller, err := h.authorize(w, r)
	if err != nil {
		h.AskToLogIn(w, r, err)
		return
	}
	var v view
	v.Link, err = h.composer.Resendable(r.Context(), caller.Account, r.PathValue("link"), r.FormValue("from"))
	if err == nil && r.Method == http.MethodPost {
		err = h.send(w, r, caller, &v)
	}
	if errors.Is(err, authtypes.ErrUnauthenticated) { // the login has just been revoked
		h.AskToLogIn(w, r, err)
		return
	}

	lang := h.LangOf(r)
	status := http.StatusOK
	if err != nil {
		status, v.Problem = explain(lang, err, v.Refused)
	}
	if status >= http.StatusInternalServerError {
		h.Log.WarnContext(r.Context(), "sending files again as attachments failed", "err", err)
	}
	body, err := h.page.RenderFramed(r, web.View{Lang: lang, Title: lang.T("resend.title"), Data: v, Account: string(caller.Account)})
	if err != nil {
		h.AskToLogIn(w, r, err) // it shows an error page for anything but a missing login
		return
	}
	web.Headers(w.Header(), lang)
	web.AllowForms(w.Header(), "")
	web.Send(w, r, status, body)
}

// authorize requires the same permission as for composing a message.
func (h *handler) authorize(w http.ResponseWriter, r *http.Request) (authtypes.Caller, error) {
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	caller, err := h.Authenticate(r)
	if err != nil {
		return caller, err
	}
	if !caller.May(authz.Share, authz.Drive) || !caller.May(authz.List, authz.Grants) {
		return caller, authtypes.ErrUnauthenticated
	}
	_ = r.ParseForm() // unparsable fields are treated as missing
	return caller, caller.CheckForm(r)
}

// send submits the form and adds the outcome to v. The form is shown again only if nothing was sent.
func (h *handler) send(w http.ResponseWriter, r *http.Request, caller authtypes.Caller, v *view) error {
	to := r.PostForm["to"]
	v.Chosen = map[string]bool{}
	for _, address := range to {
		v.Chosen[address] = true
	}

	// Sending has its own timeout, which is longer. The calls fail only if the connection has no deadlines.
	response := http.NewResponseController(w)
	_ = response.SetWriteDeadline(time.Time{})
	result, err := h.composer.Resend(r.Context(), caller, compose.ResendRequest{
		Link:     r.PathValue("link"),
		From:     r.FormValue("from"),
		To:       to,
		Password: r.PostFormValue("password"),
		Nonce:    r.PostFormValue("once"),
	})
	_ = response.SetWriteDeadline(time.Now().Add(httpserver.ResponseTimeout))

	v.Refused = result.Refused
	if err == nil {
		v.SentTo = slices.DeleteFunc(to, func(address string) bool { return compose.IsRefused(result, address) })
	}
	if err == nil || errors.Is(err, compose.ErrOutcomeUnknown) {
		v.Link = nil
	}
	return err
}

var problems = []struct {
	err    error
	status int
	key    i18n.Key
}{
	{compose.ErrInProgress, http.StatusAccepted, "resend.in_progress"},
	{compose.ErrOutcomeUnknown, http.StatusServiceUnavailable, "resend.error.unknown"},
	{compose.ErrUnreadable, http.StatusServiceUnavailable, "resend.error.unreadable"},
	{compose.ErrLinksRequired, http.StatusForbidden, "resend.error.policy"},
	{compose.ErrRecipients, http.StatusBadRequest, "resend.error.recipients"},
	{compose.ErrPassword, http.StatusBadRequest, "drive.compose.mailbox_password.hint"},
	{compose.ErrNoRoute, http.StatusConflict, "resend.error.no_route"},
	{links.ErrFolder, http.StatusConflict, "resend.error.folder"},
	{links.ErrFileUnavailable, http.StatusConflict, "resend.error.unavailable"},
	{errkind.ErrNotScanned, http.StatusServiceUnavailable, "resend.error.not_scanned"},
	{errkind.ErrNotChecked, http.StatusServiceUnavailable, "resend.error.try_later"},
	{authz.ErrNotFound, http.StatusNotFound, "sent.error.link_not_found.reason"},
}

// explain returns the status and the text for an error.
func explain(lang i18n.Lang, err error, refused []api.RejectedRecipient) (status int, text string) {
	for _, p := range problems {
		if errors.Is(err, p.err) {
			return p.status, lang.T(p.key)
		}
	}
	if errors.Is(err, compose.ErrTooLarge) {
		return http.StatusConflict, lang.T("resend.error.too_large", "size", lang.Size(compose.MaxAttachedBytes))
	}
	if rejection, ok := errors.AsType[*errkind.FileError](err); ok {
		if rejection.DLPReason != "" {
			return http.StatusConflict, lang.T("resend.error.blocked", "name", i18n.Printable(rejection.File), "reason", rejection.DLPReason)
		}
		return http.StatusConflict, lang.T("resend.error.virus", "name", i18n.Printable(rejection.File))
	}
	if stage, ok := errors.AsType[*smtpclient.StageError](err); ok && stage.Err == nil {
		return http.StatusConflict, lang.T("resend.error.rejected", "reply", i18n.Printable(stage.Reply.Text()))
	}
	if len(refused) > 0 {
		return http.StatusConflict, lang.T("resend.error.not_sent")
	}
	return http.StatusServiceUnavailable, lang.T("resend.error.try_later")
}
