package office

import (
	"context"
	"net/http"

	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/node/web"
)

// This file adapts the handlers that do not take a request yet.

type legacyPages struct{ people, person, invited, health string }

type legacyKey struct{}

func legacy(serve func(http.ResponseWriter, *http.Request, session.Caller, web.Lang)) func(*request) error {
	return func(r *request) error {
		serve(r.w, r.WithContext(context.WithValue(r.Context(), legacyKey{}, r)), r.caller, r.lang)
		return nil
	}
}

func (p *Pages) send(_ http.ResponseWriter, hr *http.Request, status int, _ session.Caller, name string, _ web.Lang, title string, data any) {
	r := hr.Context().Value(legacyKey{}).(*request)
	r.status = status
	if err := r.send(p.templates[name], web.View{Lang: r.lang, Title: title, Data: data, Account: string(r.caller.Account)}); err != nil {
		r.fail(err)
	}
}

func (p *Pages) fail(_ http.ResponseWriter, hr *http.Request, _ web.Lang, err error) {
	hr.Context().Value(legacyKey{}).(*request).fail(err)
}
