// Package quotepage serves the page behind a notice about a quoted link. On it, a sender passes the files on, or an owner
// revokes the link. Only its form changes anything, because scanners follow the links in mail.
package quotepage

import (
	"embed"
	"errors"
	"net/http"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/internal/cluster/operator"
	"github.com/valise-mail/valise/node/internal/links/linknotices"
	"github.com/valise-mail/valise/node/internal/mail/mailbox"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/node/web"
)

//go:embed quote.html
var templates embed.FS

const maxForm = 64 << 10 // bytes

// Config holds the dependencies of the page.
type Config struct {
	LinkNotices  *linknotices.Notifier
	Authenticate func(*http.Request) (session.Caller, error)
	AskToLogIn   func(w http.ResponseWriter, r *http.Request, err error)
	Theme        *web.Theme
}

type handler struct {
	Config
	page *web.Page
}

// Mount registers the page's routes.
func Mount(mux *http.ServeMux, c Config) error {
	page, err := c.Theme.Page(templates, "quote.html")
	if err != nil {
		return err
	}
	h := http.NewCrossOriginProtection().Handler(&handler{c, page})
	mux.Handle("GET "+linknotices.QuotePath+"{quote}", h)
	mux.Handle("POST "+linknotices.QuotePath+"{quote}", h)
	return nil
}

type view struct {
	Link          *linknotices.QuotedLink // nil if there is no form
	Action        string
	Done, Problem string
}

var errOtherAccount = errors.New("the notice was sent to another user")

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	lang := web.ChooseLang(r.Header.Get("Accept-Language"), h.LinkNotices.Core.Config.Language)
	v := view{Action: r.URL.EscapedPath()}
	link, err := h.LinkNotices.QuotedLink(r.Context(), r.PathValue("quote"))
	if err == nil {
		err = h.handle(r, lang, link, &v)
	}
	if errors.Is(err, session.ErrUnauthenticated) {
		h.AskToLogIn(w, r, err)
		return
	}

	status := http.StatusOK
	if err != nil {
		status, v.Problem = explain(lang, err)
	}
	if status >= http.StatusInternalServerError {
		h.LinkNotices.Core.Cluster.Log.WarnContext(r.Context(), "the page of a quoted link failed", "err", err)
	}
	title := lang.T("quoted.forward.title")
	if link.Exposed {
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
func (h *handler) handle(r *http.Request, lang web.Lang, link linknotices.QuotedLink, v *view) error {
	check, err := h.authorize(r, link)
	switch {
	case err != nil:
		return err
	case !link.Exposed && len(link.To) == 0:
		v.Done = lang.T("quoted.forward.already")
		return nil
	case r.Method != http.MethodPost:
		v.Link = &link
		return nil
	}

	v.Done, err = h.submit(r, lang, link, check)
	if err != nil {
		v.Link = &link
	}
	return err
}

func (h *handler) authorize(r *http.Request, link linknotices.QuotedLink) (operator.SessionCheck, error) {
	caller, err := h.Authenticate(r)
	switch {
	case err == nil && caller.Account != link.Account:
		return nil, errOtherAccount
	case !link.NeedsLogin:
		return nil, nil
	case err != nil:
		return nil, err
	case !caller.May(authz.Share, authz.Drive) || !caller.May(authz.Revoke, authz.Grants):
		return nil, session.ErrUnauthenticated
	}
	return caller.Check, nil
}

// submit returns the confirmation to show.
func (h *handler) submit(r *http.Request, lang web.Lang, link linknotices.QuotedLink, check operator.SessionCheck) (string, error) {
	if !link.Exposed {
		_ = r.ParseForm() // unparsable fields are treated as missing
		to, err := h.LinkNotices.Forward(r.Context(), link, r.PostForm["to"], check)
		if err != nil {
			return "", err
		}
		return lang.T("quoted.forward.done", "emails", strings.Join(operator.AddressStrings(to), ", ")), nil
	}

	unconfirmed, err := h.LinkNotices.RevokeQuoted(r.Context(), link, check)
	switch {
	case err != nil:
		return "", err
	case len(unconfirmed) > 0:
		return lang.T("sent.revoke.pending", "nodes", strings.Join(unconfirmed, ", ")), nil
	}
	return lang.T("sent.revoke.done"), nil
}

func explain(lang web.Lang, err error) (status int, text string) {
	switch {
	case errors.Is(err, linknotices.ErrQuoteExpired):
		return http.StatusNotFound, lang.T("quoted.error.expired")
	case errors.Is(err, linknotices.ErrLinkEnded):
		return http.StatusGone, lang.T("quoted.error.ended")
	case errors.Is(err, errOtherAccount):
		return http.StatusForbidden, lang.T("quoted.error.other_account")
	case errors.Is(err, linknotices.ErrCannotForward), errors.Is(err, apitypes.ErrPolicy):
		return http.StatusForbidden, lang.T("quoted.error.denied")
	case errors.Is(err, linknotices.ErrNoneChosen):
		return http.StatusBadRequest, lang.T("quoted.error.none_chosen")
	case errors.Is(err, mailbox.ErrNoSystemRoute), errors.Is(err, mailbox.ErrCannotSend):
		return http.StatusServiceUnavailable, lang.T("sent.codes_failing")
	}
	return http.StatusServiceUnavailable, lang.T("quoted.error.try_again")
}
