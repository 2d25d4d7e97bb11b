// Package page serves the app's local web pages: the login, the choice of folders, and the status. Package instance decides
// who may open them.
package page

import (
	"bytes"
	"cmp"
	"embed"
	"errors"
	"html/template"
	"log"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"

	"github.com/valise-mail/valise/cmd/valise-desktop/internal/app"
	"github.com/valise-mail/valise/cmd/valise-desktop/internal/icon"
	"github.com/valise-mail/valise/internal/base/release"
	"github.com/valise-mail/valise/internal/i18n"
)

//go:embed *.html style.css live.js
var files embed.FS

// Pages implements instance.Pages. All pages are in one directory, and link to each other by relative URLs.
type Pages struct {
	http.ServeMux
	app       *app.App
	quit      func()
	templates *template.Template
	failure   atomic.Pointer[error] // of the last action, until the next page has shown it
}

// New returns the pages of an app. quit must not block.
func New(a *app.App, quit func()) *Pages {
	p := &Pages{app: a, quit: quit, templates: template.Must(template.ParseFS(files, "*.html"))}
	p.Handle("GET /style.css", cached(http.FileServerFS(files)))
	p.Handle("GET /live.js", cached(http.FileServerFS(files)))
	p.Handle("GET /icon/{badge}", cached(http.HandlerFunc(serveIcon)))

	p.HandleFunc("GET /{$}", p.showStatus)
	p.HandleFunc("GET /login", p.showLogin)
	p.HandleFunc("POST /login", p.beginLogin)
	p.HandleFunc("GET /browse", p.showDirectories)
	p.HandleFunc("GET /folders", p.showSelection)
	p.HandleFunc("POST /folders", p.saveSelection)
	p.HandleFunc("GET /stop", p.confirmStop)
	p.HandleFunc("POST /act", p.act)
	p.HandleFunc("POST /quit", p.quitApp)
	return p
}

// cached lets the browser keep a file, which the page after "Quit" could not load. The URLs change with each start.
func cached(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "private, max-age=86400")
		next.ServeHTTP(w, r)
	})
}

func serveIcon(w http.ResponseWriter, r *http.Request) {
	badge, _ := strconv.Atoi(r.PathValue("badge")) // an unknown badge is not drawn
	w.Header().Set("Content-Type", "image/png")
	_, _ = w.Write(icon.PNG(icon.Badge(badge), 96))
}

// A view is what every template receives.
type view struct {
	app.State
	Title   string
	IsLive  bool // the script keeps the elements with the attribute data-live up to date
	Failure *problem
	Content any
}

// A problem is an explanation for the user, with a detail for the help desk.
type problem struct {
	Lang         i18n.Lang
	Text, Detail string
}

func problemOf(err error, lang i18n.Lang) *problem {
	if err == nil {
		return nil
	}
	return &problem{Lang: lang, Text: app.Explain(err, lang), Detail: err.Error()}
}

// Release returns the app's version.
func (view) Release() string { return release.Version }

// begin returns the view for a GET request. If the script has sent that, it first waits for a change.
func (p *Pages) begin(r *http.Request) view {
	if version, err := strconv.Atoi(r.FormValue("after")); err == nil {
		return view{State: p.app.Await(r.Context(), version)}
	}
	p.app.Refresh()
	v := view{State: p.app.State()}
	if err := p.failure.Swap(nil); err != nil {
		v.Failure = problemOf(*err, v.Lang)
	}
	return v
}

func (p *Pages) render(w http.ResponseWriter, name string, v view) {
	var page bytes.Buffer
	if err := p.templates.ExecuteTemplate(&page, name, v); err != nil {
		log.Printf("render %s: %v", name, err)
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_, _ = page.WriteTo(w)
}

// redirect sends the browser to a page, which shows err unless that is nil.
func (p *Pages) redirect(w http.ResponseWriter, r *http.Request, page string, err error) {
	if err != nil {
		p.failure.Store(&err)
	}
	http.Redirect(w, r, p.app.PageURL+page, http.StatusSeeOther)
}

func (p *Pages) showLogin(w http.ResponseWriter, r *http.Request) {
	v := p.begin(r)
	v.Title = v.Lang.T("desktop.login.title")
	v.Content = cmp.Or(r.FormValue("address"), v.Site, p.app.Server)
	p.render(w, "login.html", v)
}

func (p *Pages) beginLogin(w http.ResponseWriter, r *http.Request) {
	address := r.PostFormValue("address")
	loginPage, err := p.app.BeginLogin(r.Context(), address)
	if err != nil {
		p.redirect(w, r, "login?"+url.Values{"address": {address}}.Encode(), err)
		return
	}
	http.Redirect(w, r, loginPage, http.StatusSeeOther)
}

// FinishLogin implements instance.Pages. It reveals the pages' URL only to a browser that BeginLogin has sent away.
func (p *Pages) FinishLogin(w http.ResponseWriter, r *http.Request) {
	switch err := p.app.FinishLogin(r.Context(), r.URL.Query()); {
	case errors.Is(err, app.ErrUnknownLogin):
		http.Error(w, p.app.State().Lang.T("desktop.login.unknown"), http.StatusNotFound)
	case err != nil:
		p.redirect(w, r, "login", err)
	default:
		p.redirect(w, r, "", nil)
	}
}

func (p *Pages) quitApp(w http.ResponseWriter, _ *http.Request) {
	v := view{State: p.app.State()}
	v.Title = v.Lang.T("desktop.stopped.title")
	p.render(w, "stopped.html", v)
	p.quit()
}
