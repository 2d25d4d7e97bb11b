// Package sent serves the pages on which users review and revoke their links, and post files to chats.
//
// This package is a part of the server, and is not meant for import. Its released names keep working.
//
// The list shows 100 links per page, with their recipients, expiry, downloads and original message. It needs no
// JavaScript. The package makes no access decisions: package session identifies the caller, authz checks the
// permission, and the data comes from api.UserService, as for the HTTP API. App passwords are not accepted, and cross-site
// forms are rejected.
//
// A file that is posted to a chat gets its own link, which can be revoked without affecting mail recipients. That link
// is deleted if the chat rejects the message. It is kept if the chat does not respond, because the message may have
// been posted. Users can only add webhooks of public services; otherwise they could make a node connect to internal
// hosts.
package sent

import (
	"embed"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/unheard"
	"github.com/valise-mail/valise/internal/types/losttext"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/node/web"
)

//go:embed links.html chats.html
var templates embed.FS

// Config holds the dependencies of the pages.
type Config struct {
	Links api.UserService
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
	config       Config
	links, chats *web.Page
}

// New parses the templates and returns the pages.
func New(c Config) (*Pages, error) {
	p := &Pages{config: c}
	var err error
	p.links, err = c.Look.Page(templates, "links.html")
	if err != nil {
		return nil, err
	}
	p.chats, err = c.Look.Page(templates, "chats.html")
	return p, err
}

// Mount registers the pages' routes.
func (p *Pages) Mount(mux *http.ServeMux) {
	csrf := http.NewCrossOriginProtection()
	mux.Handle("GET /links", p.requireUser(authz.List, p.showLinks))
	// The Revoke permission covers every change that these pages make, including those to chats.
	mux.Handle("POST /links", csrf.Handler(p.requireUser(authz.Revoke, p.revoke)))
	mux.Handle("POST /links/withdraw", csrf.Handler(p.requireUser(authz.Revoke, p.withdraw)))
	mux.Handle("POST /links/pass", csrf.Handler(p.requireUser(authz.Revoke, p.postToChat)))
	mux.Handle("GET /chats", p.requireUser(authz.List, p.showChats))
	mux.Handle("POST /chats", csrf.Handler(p.requireUser(authz.Revoke, p.changeChats)))
}

const maxForm = 8 << 10 // bytes

// requireUser calls next if the caller may perform op on their own links.
func (p *Pages) requireUser(
	op authz.Op, next func(w http.ResponseWriter, r *http.Request, caller session.Caller),
) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
		_ = r.ParseForm() // unparsable fields are treated as missing
		caller, err := p.authorize(r, op)
		if err != nil {
			p.config.AskLogIn(w, r, err)
			return
		}
		next(w, r, caller)
	})
}

// authorize identifies the caller, and checks their permission and the submitted form.
func (p *Pages) authorize(r *http.Request, op authz.Op) (session.Caller, error) {
	caller, err := p.config.Who(r)
	if err != nil {
		return caller, err
	}
	if !caller.May(op, authz.Grants) { // grants are the access records behind links
		return caller, session.ErrUnauthenticated // for example, the caller used an app password
	}
	return caller, caller.CheckForm(r)
}

// linksView is the data of the links page. All means that revoked and expired links are included, and Done confirms the
// previous action.
type linksView struct {
	Links    []link
	Lost     []string         // the messages to send again after a restore
	Chats    []api.ChatStatus // where files can be posted
	Older    string           // URL of the next page
	All      bool
	Done     string
	Find     string // the filter
	Headings []web.Heading
}

// A link is formatted for display.
type link struct {
	api.LinkStatus
	CreatedText, ExpiresText, RevokedText string
	// Open means that the link is neither revoked nor expired.
	Open               bool
	Rows               []linkRow
	Recipients, Status string
}

// CanResend reports whether to offer sending the link's files as attachments. That page makes the actual decision.
func (l link) CanResend() bool {
	wasMailed := l.Writer == "" && l.ForwardedBy == "" && len(l.To) > 0 && (l.MessageID != "" || l.Subject != "" || l.Original)
	cannotAttach := func(f api.LinkFile) bool { return f.Folder || f.Revoked || f.Unavailable != "" }
	return wasMailed && l.Revoked == nil && !slices.ContainsFunc(l.Files, cannotAttach)
}

// linkRow is a file or, if Recipient is set, one recipient's activity on the preceding file.
type linkRow struct {
	Downloads                 string // downloads used, if they are limited
	Name, Recipient, Activity string
	File                      string
	OtherSenders              []string // other mailboxes from which the file was sent
	Withdrawn, Unavailable    bool
	Replaced                  bool // the version that was sent can be withdrawn alone
	VersionWithdrawn          bool
}

// showLinks renders one page of the caller's links.
func (p *Pages) showLinks(w http.ResponseWriter, r *http.Request, caller session.Caller) {
	lang := web.ChooseLang(r.Header.Get("Accept-Language"), p.config.Language)
	includeInactive := r.URL.Query().Get("all") != ""
	find := strings.TrimSpace(r.URL.Query().Get("find"))
	limit := 0
	if find != "" || r.URL.Query().Has("sort") {
		limit = maxSearched
	}
	response, err := p.config.Links.Links(r.Context(), api.LinksRequest{
		Limit:   limit,
		Account: string(caller.Account),
		All:     includeInactive,
		Before:  r.URL.Query().Get("before"),
	})
	if err != nil {
		p.fail(w, r, lang, err)
		return
	}

	view := linksView{All: includeInactive, Find: find}
	if response.More {
		next := r.URL.Query()
		next.Del("done")
		next.Set("before", response.Next)
		view.Older = "/links?" + next.Encode()
	}

	unconfirmed := response.Unheard
	done := r.URL.Query().Get("done")
	report := unheard.From(r.Context())
	if names, _ := report.Get(); len(names) > 0 && done != "" {
		unconfirmed = names
		report.Set(nil) // the confirmation replaces the layout's general warning
	}
	view.Done = confirmation(lang, done, unconfirmed)

	// An error is ignored, because the page also works without chats.
	if chats, err := p.config.Links.Chats(r.Context(), api.ChatsRequest{Account: string(caller.Account)}); err == nil {
		view.Chats = chats.Chats
	}
	zone := web.TimeZone(r)
	for _, message := range response.Lost {
		view.Lost = append(view.Lost, losttext.Describe(lang, zone, message))
	}
	for _, status := range response.Links {
		if l := linkOf(lang, zone, status); l.matches(find) {
			view.Links = append(view.Links, l)
		}
	}
	view.Headings = sortLinks(r, lang, view.Links)

	title := lang.T("sent.title")
	body, err := p.links.RenderFramed(r, web.View{Lang: lang, Title: title, Data: view, Account: string(caller.Account)})
	if err != nil {
		p.fail(w, r, lang, err)
		return
	}
	web.Headers(w.Header(), lang)
	web.AllowForms(w.Header(), "")
	web.Send(w, r, http.StatusOK, body)
}

// confirmation returns the message for the "done" query parameter, which names the user's previous action.
// offlineNodes may not know of a revocation yet.
func confirmation(lang web.Lang, done string, offlineNodes []string) string {
	switch done {
	case "":
		return ""
	case "passed": // a link was posted to a chat
		return lang.T("sent.chat.done")
	case "withdrawn":
		if len(offlineNodes) > 0 {
			return lang.T("sent.withdraw.pending", "nodes", strings.Join(offlineNodes, ", "))
		}
		return lang.T("sent.withdraw.done")
	}
	if nodes := strings.Join(offlineNodes, ", "); nodes != "" {
		return lang.T("sent.revoke.pending", "nodes", nodes)
	}
	return lang.T("sent.revoke.done")
}

// linkOf formats a link, with a row for each file and for each recipient's activity on it.
func linkOf(lang web.Lang, zone *time.Location, status api.LinkStatus) link {
	result := link{
		LinkStatus:  status,
		CreatedText: lang.TimeIn(status.Created, zone),
		Open:        status.State == "open" || status.State == "unavailable",
	}
	if status.Expires != nil {
		result.ExpiresText = lang.TimeIn(*status.Expires, zone)
	}
	if status.Revoked != nil {
		result.RevokedText = lang.TimeIn(*status.Revoked, zone)
	}
	for _, file := range status.Files {
		result.Rows = append(result.Rows, fileRows(lang, zone, file)...)
	}
	result.summarise(lang)
	return result
}

// fileRows returns the row of a file, followed by those of its recipients' activity. Each item of file.Uses describes
// one recipient: OpenedAt is when they opened the link, At is when they downloaded the file, and FetchedAt is when it
// was fetched directly.
func fileRows(lang web.Lang, zone *time.Location, file api.LinkFile) []linkRow {
	name := web.Printable(file.Name)
	fileRow := linkRow{
		Name: name, File: file.File, OtherSenders: file.Also,
		Withdrawn: file.Revoked, Unavailable: file.Unavailable != "", Replaced: file.Replaced, VersionWithdrawn: file.Withdrawn,
	}
	if file.Limit > 0 {
		fileRow.Downloads = lang.T("sent.downloads", "count", file.Taken, "limit", file.Limit)
	}
	rows := []linkRow{fileRow}

	for _, use := range file.Uses {
		recipient := use.Who
		if recipient == "" {
			recipient = lang.T("sent.activity.anonymous")
		}
		if use.Through != "" {
			recipient = lang.T("sent.activity.through", "recipient", recipient, "partner", use.Through)
		}
		if use.FetchedAt != nil {
			activity := lang.T("sent.activity.fetched", "date", lang.TimeIn(*use.FetchedAt, zone))
			rows = append(rows, linkRow{Name: name, Recipient: recipient, Activity: activity})
		}
		if use.Opened == 0 && use.Downloaded == 0 && use.Viewed == 0 {
			continue
		}
		activity := lang.T("sent.activity.opened", "date", lang.TimeIn(use.OpenedAt, zone))
		if use.Opened == 0 {
			activity = lang.T("drive.links.viewed", "date", lang.TimeIn(use.ViewedAt, zone))
		}
		if use.At != nil {
			activity = lang.T("sent.activity.downloaded", "date", lang.TimeIn(*use.At, zone))
		}
		rows = append(rows, linkRow{Name: name, Recipient: recipient, Activity: activity})
	}
	return rows
}

// revoke revokes a link, or one recipient's access to it.
func (p *Pages) revoke(w http.ResponseWriter, r *http.Request, caller session.Caller) {
	lang := web.ChooseLang(r.Header.Get("Accept-Language"), p.config.Language)
	_, err := p.config.Links.Revoke(r.Context(), caller, api.RevokeRequest{
		Account:   string(caller.Account),
		Link:      strings.TrimSpace(r.PostFormValue("link")),
		Recipient: r.PostFormValue("recipient"),
	})
	if err != nil {
		p.fail(w, r, lang, err)
		return
	}
	http.Redirect(w, r, "/links?done=1", http.StatusSeeOther)
}

// withdraw withdraws a file, or its sent version, from a link's message.
func (p *Pages) withdraw(w http.ResponseWriter, r *http.Request, caller session.Caller) {
	lang := web.ChooseLang(r.Header.Get("Accept-Language"), p.config.Language)
	request := api.RevokeRequest{
		Account: string(caller.Account),
		Link:    r.PostFormValue("from"),
		File:    r.PostFormValue("file"),
		AsSent:  r.PostFormValue("as_sent") != "",
	}
	if request.Link == "" || request.File == "" { // either alone would revoke more
		p.fail(w, r, lang, api.ErrNotFound)
		return
	}
	_, err := p.config.Links.Revoke(r.Context(), caller, request)
	switch {
	case err == nil:
		http.Redirect(w, r, "/links?done=withdrawn", http.StatusSeeOther)
	case errkind.Of(err) == errkind.Invalid:
		refusal := web.Refusal{Lang: lang, Status: http.StatusConflict, Title: "file has changed", Home: true}
		p.reject(w, r, refusal.WithText("sent.error.not_withdrawn"))
	default:
		p.fail(w, r, lang, err)
	}
}

// fail responds to an error with the login page or an error page.
func (p *Pages) fail(w http.ResponseWriter, r *http.Request, lang web.Lang, err error) {
	if errors.Is(err, session.ErrUnauthenticated) { // the login has just been revoked
		p.config.AskLogIn(w, r, err)
		return
	}

	formLacksLink := r.Method == http.MethodPost && r.PostFormValue("link") == "" && r.PostFormValue("from") == ""
	if errors.Is(err, api.ErrNotFound) || formLacksLink {
		refusal := web.Refusal{Lang: lang, Status: http.StatusNotFound, Title: "not found", Home: true}
		p.reject(w, r, refusal.WithText("sent.error.link_not_found"))
		return
	}

	p.config.Logger.WarnContext(r.Context(), "sent links page failed", "err", err)
	refusal := web.Refusal{Lang: lang, Status: http.StatusServiceUnavailable, Title: "not available", Retry: 10}
	p.reject(w, r, refusal.WithText("error.unavailable"))
}

// reject renders an error page.
func (p *Pages) reject(w http.ResponseWriter, r *http.Request, refusal web.Refusal) {
	if err := p.config.Look.Refuse(w, r, refusal); err != nil {
		p.config.Logger.ErrorContext(r.Context(), "render error page", "err", err)
	}
}
