// Package office serves the pages for administrators and auditors: /audit, /people, /health, /partners and /settings.
// The API calls each of these two roles an "office" (authz.Office).
//
// The package makes no access decisions. Package session identifies the caller, authz checks the role, and the backends
// in Config perform all actions, as they do for the HTTP API. Users without the role get status 404, and app passwords
// are not accepted. The backends enforce these rules:
//
//   - Every action is audited with the name of its requester, so nobody can become an auditor unnoticed.
//   - Users cannot disable, invite or change the roles of their own account, so the last administrator cannot be
//     removed by accident.
//   - An auditor can read a sent message with its files. This is audited before the first byte is sent. No role gives
//     access to any other file.
//   - Reading a message and changing accounts or the cluster require a login within the last hour, or a token, so that
//     an unattended browser does not give lasting access.
//   - Accounts can only be deleted with a command on a node, because that deletes their files.
//
// The audit page shows 100 events, newest first. The next page starts at the timestamp at which the previous one
// stopped, so events within one microsecond may be repeated but are never skipped. The export streams JSON lines, and
// is incomplete unless it ends with a "done" line. The page and the export both name any unreachable nodes, whose
// recent events are missing.
//
// The health page works without other nodes. Removing a node shows the plan first, and is only forced if the node is
// unreachable.
package office

import (
	"embed"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"strings"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/node/web"
)

//go:embed audit.html people.html person.html invited.html health.html partners.html settings.html
var templates embed.FS

// Config holds the dependencies of the pages.
type Config struct {
	// Offices performs the operations of administrators and auditors.
	Offices api.RoleService
	Site    Site // the backend of the health page; nil disables that page
	// Partners is the backend of the page for partner organisations; nil disables that page.
	Partners PartnerService
	// Settings is the backend of the page for the sharing policy and the branding; nil disables that page.
	Settings api.SettingsService
	// Who authenticates a request.
	Who      func(*http.Request) (session.Caller, error)
	AskLogIn func(w http.ResponseWriter, r *http.Request, err error) // responds to unauthenticated requests
	// Look is the theme in which pages are rendered.
	Look     *web.Theme
	Language web.Lang // fallback language
	Logger   *slog.Logger
}

// Pages are mounted on the app server.
type Pages struct {
	config                                                     Config
	audit, people, person, invited, health, partners, settings *web.Page
}

// New parses the templates and returns the pages.
func New(c Config) (*Pages, error) {
	p := &Pages{config: c}
	pages := map[string]**web.Page{
		"audit.html":    &p.audit,
		"people.html":   &p.people,
		"person.html":   &p.person,
		"invited.html":  &p.invited,
		"health.html":   &p.health,
		"partners.html": &p.partners,
		"settings.html": &p.settings,
	}
	for name, page := range pages {
		var err error
		*page, err = c.Look.Page(templates, name)
		if err != nil {
			return nil, err
		}
	}
	return p, nil
}

// Mount registers the pages' routes.
func (p *Pages) Mount(mux *http.ServeMux) {
	csrf := http.NewCrossOriginProtection()
	page := func(pattern string, op authz.Op, object authz.Object, serve handler) {
		mux.Handle(pattern, p.requirePermission(op, object, serve))
	}
	form := func(pattern string, op authz.Op, object authz.Object, serve handler) {
		mux.Handle(pattern, csrf.Handler(p.requirePermission(op, object, p.withForm(serve))))
	}

	page("GET /audit", authz.Get, authz.AuditLog, p.showAudit)
	form("POST /audit/message", authz.Get, authz.Messages, p.serveMessage)
	page("GET /people", authz.List, authz.AllAccounts, p.showPeople)
	page("GET /people/{id}", authz.List, authz.AllAccounts, p.showPerson)
	form("POST /people", authz.Put, authz.AllAccounts, p.handleAddUser)
	form("POST /people/{id}", authz.Change, authz.AllAccounts, p.handleChangeUser)
	form("POST /people/{id}/invitation", authz.Change, authz.AllAccounts, p.handleInvite)
	if p.config.Site != nil {
		page("GET /health", authz.List, authz.Nodes, p.showHealth)
		form("POST /health/{what}", authz.Change, authz.Nodes, p.handleClusterAction)
	}
	if p.config.Settings != nil {
		page("GET "+settingsPath, authz.List, authz.Nodes, p.showSettings)
		form("POST "+settingsPath+"/policy", authz.Change, authz.Nodes, p.handlePolicy)
		mux.Handle("POST "+settingsPath+"/branding", csrf.Handler(p.requirePermission(authz.Change, authz.Nodes, p.handleBranding)))
	}
	if p.config.Partners != nil {
		page("GET "+partnersPath, authz.List, authz.Nodes, p.showPartners)
		form("POST "+partnersPath, authz.Change, authz.Nodes, p.handlePartnerAction)
	}
}

// isHealthForm reports whether r submits a form of the health page. Only those have the path parameter "what".
func isHealthForm(r *http.Request) bool { return r.PathValue("what") != "" }

// A handler serves an authorised request.
type handler func(w http.ResponseWriter, r *http.Request, caller session.Caller, lang web.Lang)

// requirePermission calls next if the caller may perform op on object. Other users get status 404.
func (p *Pages) requirePermission(op authz.Op, object authz.Object, next handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller, err := p.config.Who(r)
		// caller.Role is the kind of login, not the office. Member is a full login.
		if err == nil && caller.Role != authz.Member {
			err = session.ErrUnauthenticated // app passwords are not valid for pages
		}
		lang := web.ChooseLang(r.Header.Get("Accept-Language"), p.config.Language)
		switch {
		case err != nil:
			p.config.AskLogIn(w, r, err)
		case !caller.May(op, object):
			p.fail(w, r, lang, api.ErrNotFound)
		default:
			web.RelaxDeadlines(w, r) // searching the audit log can be slow
			next(w, r, caller, lang)
		}
	})
}

const maxForm = 16 << 10

// withForm parses and checks the form before calling next. A form that has already been processed is redirected
// instead.
func (p *Pages) withForm(next handler) handler {
	return func(w http.ResponseWriter, r *http.Request, caller session.Caller, lang web.Lang) {
		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
		if err := r.ParseForm(); err != nil {
			p.reject(w, r, web.Refusal{
				Lang: lang, Status: http.StatusBadRequest, Title: "bad request",
			}.WithText("error.bad_form"))
			return
		}

		err := caller.CheckForm(r)
		switch {
		case err != nil:
			p.config.AskLogIn(w, r, err)
		case web.WasDone(r) && isHealthForm(r):
			http.Redirect(w, r, "/health", http.StatusSeeOther)
		case web.WasDone(r):
			http.Redirect(w, r, "/people?done=before", http.StatusSeeOther)
		default:
			next(w, r, caller, lang)
		}
	}
}

// send renders a page inside the app's navigation frame.
func (p *Pages) send(
	w http.ResponseWriter,
	r *http.Request,
	status int,
	caller session.Caller,
	page *web.Page,
	lang web.Lang,
	title string,
	data any,
) {
	body, err := page.RenderFramed(r, web.View{Lang: lang, Title: title, Data: data, Account: string(caller.Account)})
	if err != nil {
		p.fail(w, r, lang, err)
		return
	}
	web.Headers(w.Header(), lang)
	web.AllowForms(w.Header(), "")
	web.Send(w, r, status, body)
}

// fail handles errors that the user cannot fix on the current page.
func (p *Pages) fail(w http.ResponseWriter, r *http.Request, lang web.Lang, err error) {
	switch {
	case errors.Is(err, session.ErrUnauthenticated): // the login has just been revoked
		p.config.AskLogIn(w, r, err)
	case errors.Is(err, session.ErrReauthRequired):
		http.Redirect(w, r, "/login?again=1&next="+url.QueryEscape(pageOfForm(r)), http.StatusSeeOther)
	case errors.Is(err, api.ErrNotFound):
		p.reject(w, r, web.Refusal{
			Lang: lang, Status: http.StatusNotFound, Title: "not found",
		}.WithText("error.not_found"))
	default:
		p.config.Logger.WarnContext(r.Context(), "admin page failed", "err", err)
		p.reject(w, r, web.Refusal{
			Lang: lang, Status: http.StatusServiceUnavailable, Title: "not available", Retry: 10,
		}.WithText("error.unavailable"))
	}
}

// pageOfForm returns the URL of the page whose form r submits, to which the user returns after logging in again.
func pageOfForm(r *http.Request) string {
	switch {
	case r.URL.Path == "/audit/message":
		return "/audit?message-id=" + url.QueryEscape(r.PostForm.Get("message-id"))
	case strings.HasPrefix(r.URL.Path, settingsPath):
		return settingsPath
	case r.URL.Path == partnersPath:
		return partnersPath
	case isHealthForm(r):
		return "/health"
	case r.PathValue("id") != "":
		return "/people/" + url.PathEscape(r.PathValue("id"))
	default:
		return "/people"
	}
}

// reject renders an error page.
func (p *Pages) reject(w http.ResponseWriter, r *http.Request, refusal web.Refusal) {
	refusal.Home = true
	if err := p.config.Look.Refuse(w, r, refusal); err != nil {
		p.config.Logger.ErrorContext(r.Context(), "render error page", "err", err)
	}
}
