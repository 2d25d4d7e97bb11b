package node

import (
	"cmp"
	"embed"
	"errors"
	"net"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/netio/connlimit"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/api"
	"github.com/valise-mail/valise/node/internal/cluster"
	"github.com/valise-mail/valise/node/internal/directory"
	"github.com/valise-mail/valise/node/internal/directory/scimserver"
	"github.com/valise-mail/valise/node/internal/federation/partnerweb"
	"github.com/valise-mail/valise/node/internal/httpserver"
	"github.com/valise-mail/valise/node/internal/links"
	"github.com/valise-mail/valise/node/internal/mail/autoconfig"
	"github.com/valise-mail/valise/node/internal/mail/mailbox"
	"github.com/valise-mail/valise/node/internal/state/orgsettings"
	"github.com/valise-mail/valise/node/office"
	"github.com/valise-mail/valise/node/sent"
	"github.com/valise-mail/valise/node/session"
	"github.com/valise-mail/valise/node/web"
)

//go:embed home.html proven.html
var appTemplates embed.FS

// An appServer is the web server where users log in and manage their accounts and files. Requests for unknown host names get status 421.
//
// A node's other public web server is the files server, from which recipients download the files that links point to.
// The two have different origins, but may share a port.
type appServer struct {
	organisation       string
	lang               web.Lang // used if the browser requests no supported language
	submissionAddr     string   // SMTP submission address, host:port
	submissionHost     string   // public host name for submission
	submissionSecurity string   // encryption of the submission port; "" for none
	filesOrigin        *url.URL // origin of the files server

	cluster       *cluster.Cluster
	authenticator *session.Authenticator
	passThrough   mailbox.PassThrough // lets mail clients log in with the password for their own mail server

	theme            *web.Theme
	homePage         *web.Page
	returnToLinkPage *web.Page // sends a logged-in recipient back to a link
	origin           *url.URL
	currentHosts     map[string]bool // accepted host names, normalised
	mux              *http.ServeMux  // all routes except the home page and static assets
	loginPages       *session.Pages

	misdirected web.Misdirected // logs requests for unknown host names
}

// serveApp starts the app server on l. If l is nil, the app server shares the files server's port.
func (n *Node) serveApp(l net.Listener) error {
	a := &appServer{
		organisation:   n.cfg.Organisation,
		lang:           n.cfg.pageLanguage(),
		submissionAddr: n.servers.smtp,
		submissionHost: n.cfg.SubmissionHost(),
		filesOrigin:    n.filesOrigin(),
		cluster:        n.cluster,
		authenticator:  n.authenticator,
		passThrough:    mailbox.PassThrough{Mailboxes: n.mailboxes},
		origin:         n.appOrigin(),
		currentHosts:   make(map[string]bool),
		mux:            http.NewServeMux(),
	}
	if n.servers.tls != nil {
		a.submissionSecurity = "STARTTLS"
	}
	if n.servers.smtps != "" { // prefer implicit TLS (RFC 8314, section 3.3)
		a.submissionAddr = n.servers.smtps
		a.submissionSecurity = "SSL/TLS"
	}

	if err := a.parseTemplates(); err != nil {
		return err
	}
	if err := n.mountAppRoutes(a); err != nil {
		return err
	}
	for _, host := range append(loopbackHosts(n.servers.app), a.origin.Host) {
		a.currentHosts[web.CanonicalHost(a.origin.Scheme, host)] = true
	}

	if l == nil {
		n.servers.sharedApp = a
		return nil
	}
	n.servers.web.Serve("app", l, n.metrics().WithFreshness(httpserver.WithPublicHeaders(a.origin, a)), func(s *http.Server) {
		s.ConnContext = connlimit.ConnContext
	})
	return nil
}

// parseTemplates loads the theme, the app server's own pages and the login pages.
func (a *appServer) parseTemplates() (err error) {
	a.theme, err = web.New(a.organisation)
	if err != nil {
		return err
	}
	a.theme.SetBranding(orgsettings.Source{Ledger: a.cluster.Ledger})
	a.homePage, err = a.theme.Page(appTemplates, "home.html")
	if err != nil {
		return err
	}
	a.returnToLinkPage, err = a.theme.Page(appTemplates, "proven.html")
	if err != nil {
		return err
	}
	a.loginPages, err = session.NewPages(a.authenticator, a.theme, a.organisation, a.lang)
	return err
}

// mountAppRoutes registers the routes for the drive, login, sent links, administration and the API.
func (n *Node) mountAppRoutes(a *appServer) error {
	if err := a.mountDrive(n.userAPI(), n.servers.previews, n.federation.registry.HasActive); err != nil {
		return err
	}
	a.loginPages.Mount(a.mux)

	sentPages, err := sent.New(sent.Config{
		Links:    n.userAPI(),
		Who:      a.authenticator.Who, // identifies the caller of a request
		AskLogIn: a.loginPages.AskToLogIn,
		Look:     a.theme,
		Language: a.lang,
		Logger:   n.cluster.Log,
	})
	if err != nil {
		return err
	}
	sentPages.Mount(a.mux)

	// Package office serves the pages for administrators and auditors. It calls these roles "offices".
	adminPages, err := office.New(office.Config{
		Offices:  n.roleAPI(),
		Site:     n.roleAPI(),
		Partners: n.roleAPI(),
		Settings: n.roleAPI(),
		Who:      a.authenticator.Who,
		AskLogIn: a.loginPages.AskToLogIn,
		Look:     a.theme,
		Language: a.lang,
		Logger:   n.cluster.Log,
	})
	if err != nil {
		return err
	}
	adminPages.Mount(a.mux)

	scimHandler, err := scimserver.New(n.directoryService(), n.cluster.Log)
	if err != nil {
		return err
	}
	a.mux.Handle(directory.SCIMPath+"/", scimHandler)

	a.mux.HandleFunc("GET /prove", a.verifyByLogin)
	a.mux.Handle("/api/", api.UserHandler(n.userAPI(), n.roleAPI(), a.authenticate, n.cluster.Explain, n.cluster.Log))
	return partnerweb.MountPages(a.mux, partnerweb.PagesConfig{
		Registry:     n.federation.registry,
		Relay:        n.federation.relay,
		Drive:        n.folders,
		Authenticate: a.authenticator.Who,
		AskToLogIn:   a.loginPages.AskToLogIn,
		Theme:        a.theme,
		Language:     a.lang,
		Logger:       n.cluster.Log,
	})
}

// sharePort returns a handler that serves the app's host names and passes all other requests to files. If a is nil, it
// returns files.
func (a *appServer) sharePort(files http.Handler) http.Handler {
	if a == nil {
		return files
	}
	app := httpserver.WithPublicHeaders(a.origin, a)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if a.isAppHost(r.Host) || autoconfig.Matches(r) {
			app.ServeHTTP(w, r)
		} else {
			files.ServeHTTP(w, r)
		}
	})
}

// isAppHost reports whether a host name on a shared port belongs to the app server. A name that has ever been used for
// links does not, because uploaded content would then share an origin with the app's cookies.
func (a *appServer) isAppHost(host string) bool {
	switch {
	case matchesOrigin([]*url.URL{a.filesOrigin}, host):
		return false
	case matchesOrigin([]*url.URL{a.origin}, host):
		return true
	}
	filesOrigins, appOrigins := a.cluster.PublicNames()
	return matchesOrigin(appOrigins, host) && !matchesOrigin(filesOrigins, host)
}

var errTooManyConnections = errhint.Add(errors.New("this login has too many connections open"),
	"reuse the open connections, or close some")

// authenticate identifies the caller and counts the connection against that login's limit.
func (a *appServer) authenticate(r *http.Request) (session.Caller, error) {
	caller, err := a.authenticator.Who(r)
	if err != nil {
		return caller, err
	}
	if expected := r.Header.Get("Valise-Account"); expected != "" && expected != string(caller.Account) {
		return session.Caller{}, session.ErrUnauthenticated // the page stayed open while another user logged in
	}
	// caller.LogIn is the ID of the login session.
	if !connlimit.AssignToUser(r.Context(), string(caller.LogIn[:])) {
		return caller, errTooManyConnections
	}
	return caller, nil
}

func (a *appServer) isCurrentHost(host string) bool {
	return a.currentHosts[web.CanonicalHost(a.origin.Scheme, host)]
}

// ServeHTTP checks the host name and routes the request. Mail autoconfiguration is served under any host name.
func (a *appServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// The error is ignored because test recorders do not support deadlines.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(httpserver.ResponseTimeout))
	r = web.WithBodyTimeout(w, r, httpserver.BodyTimeout)
	if autoconfig.Matches(r) {
		autoconfig.Handler(a.mailServers).ServeHTTP(w, r)
		return
	}

	knownHost := a.isCurrentHost(r.Host)
	if !knownHost {
		_, formerOrigins := a.cluster.PublicNames()
		// Redirect browsers from a former host name, because cookies and passkeys are tied to one name.
		knownHost = matchesOrigin(formerOrigins, r.Host)
		if knownHost && web.WantsPage(r) && r.Header.Get("Authorization") == "" {
			http.Redirect(w, r, a.origin.Scheme+"://"+a.origin.Host+"/"+strings.TrimLeft(r.URL.RequestURI(), "/"),
				http.StatusSeeOther)
			return
		}
	}

	if knownHost && r.Header.Get("Origin") == a.origin.Scheme+"://"+a.origin.Host {
		r.Host = a.origin.Host // a proxy may have rewritten Host, and the CSRF check compares it with Origin
	}
	if _, pattern := a.mux.Handler(r); knownHost && pattern != "" {
		httpserver.WithConfirmations(a.cluster, a.mux).ServeHTTP(w, r)
		return
	}
	a.serveUnrouted(w, r, knownHost)
}

// serveUnrouted handles a request that matches no route. It serves a static asset, the home page or an error.
func (a *appServer) serveUnrouted(w http.ResponseWriter, r *http.Request, knownHost bool) {
	web.NoBody(w, r, httpserver.BodyTimeout)
	lang := web.ChooseLang(r.Header.Get("Accept-Language"), a.lang)
	switch {
	case !knownHost:
		a.misdirected.Log(a.cluster.Log, r, a.origin.Host)
		a.reject(w, r, web.Refusal{
			Lang: lang, Status: http.StatusMisdirectedRequest, Title: "misdirected request",
		}.WithText("error.wrong_host"))
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		w.Header().Set("Allow", "GET, HEAD")
		a.reject(w, r, web.Refusal{
			Lang: lang, Status: http.StatusMethodNotAllowed, Title: "method not allowed",
		}.WithText("error.method_not_allowed"))
	case a.theme.Asset(w, r):
		// The request was for a static asset, which has now been served.
	case a.hasRoute(http.MethodPost, r.URL.Path): // a GET of a form's target URL: redirect to the nearest page
		page := r.URL.Path
		for page != "/" && !a.hasRoute(http.MethodGet, page) {
			page = path.Dir(page)
		}
		http.Redirect(w, r, (&url.URL{Path: page}).EscapedPath(), http.StatusSeeOther)
	case r.URL.Path == "/" && web.WantsPage(r):
		http.Redirect(w, r, a.loginPages.Home, http.StatusSeeOther)
	case r.URL.Path != "/" && r.URL.Path != "/mail-settings": // monitors may expect status 200 from the root
		a.reject(w, r, web.Refusal{
			Lang: lang, Status: http.StatusNotFound, Title: "not found",
		}.WithText("error.not_found"))
	default:
		a.serveHome(w, r, lang)
	}
}

func (a *appServer) hasRoute(method, path string) bool {
	_, pattern := a.mux.Handler(&http.Request{Method: method, URL: &url.URL{Path: path}})
	return strings.HasPrefix(pattern, method)
}

func (a *appServer) reject(w http.ResponseWriter, r *http.Request, refusal web.Refusal) {
	// Link to the home page, unless it is not served under the requested host name either.
	refusal.Home = refusal.Status != http.StatusMisdirectedRequest
	if err := a.theme.Refuse(w, r, refusal); err != nil {
		a.cluster.Log.ErrorContext(r.Context(), "failed to render the error page", "err", err)
	}
}

type homeView struct {
	Server, Port, Security, Password string
	After                            string // a note below the settings
}

// serveHome serves the page with the settings for mail clients.
func (a *appServer) serveHome(w http.ResponseWriter, r *http.Request, lang web.Lang) {
	host, port, err := net.SplitHostPort(a.submissionAddr)
	if err != nil {
		port = "-"
	}
	server := a.origin.Hostname()
	note := lang.T("home.incoming_unchanged")
	// If SMTP listens only on loopback but the app has a public name, that name belongs to a web proxy. The proxy does
	// not forward SMTP, so show the loopback address instead.
	if net.ParseIP(host).IsLoopback() && server != "localhost" && !net.ParseIP(server).IsLoopback() {
		server, note = host, lang.T("home.local_only")
	}

	password := lang.T("home.password.app")
	if a.passThrough.IsEnabled() {
		password = lang.T("home.password.own_or_app")
	}

	body, err := a.homePage.RenderFramed(r, web.View{Lang: lang, Title: "Valise", Data: homeView{
		Server: server, Port: port, Security: cmp.Or(a.submissionSecurity, lang.T("home.encryption_none")),
		Password: password, After: note,
	}})
	if err != nil {
		a.cluster.Log.ErrorContext(r.Context(), "failed to render the home page", "err", err)
		a.reject(w, r, web.Refusal{
			Lang: lang, Status: http.StatusInternalServerError, Title: "internal error",
		}.WithText("error.internal"))
		return
	}
	web.Headers(w.Header(), lang)
	web.Send(w, r, http.StatusOK, body)
}

// verifyByLogin sends a logged-in user back to a link, with a short-lived token that proves their identity to the files
// server.
func (a *appServer) verifyByLogin(w http.ResponseWriter, r *http.Request) {
	caller, err := a.authenticator.Who(r)
	// The login must be one that is allowed to list the account's links, which package authz calls grants.
	if err != nil || !caller.May(authz.List, authz.Grants) {
		a.loginPages.AskToLogIn(w, r, err)
		return
	}

	linkURL, err := url.Parse(r.URL.Query().Get("back"))
	if err != nil || !isLinkPath(linkURL) {
		http.Redirect(w, r, "/", http.StatusSeeOther)
		return
	}

	token, err := a.cluster.Sealer().Write(links.LogInPurpose, a.cluster.Clock().Add(links.LoginTokenTTL),
		links.LoginPayload{Account: string(caller.Account), Session: caller.LogIn})
	if err != nil {
		a.cluster.Log.WarnContext(r.Context(), "failed to issue a login verification token", "err", err)
		http.Error(w, http.StatusText(http.StatusServiceUnavailable), http.StatusServiceUnavailable)
		return
	}
	q := linkURL.Query()
	q.Set("proof", token)
	linkURL.RawQuery = q.Encode()

	// Respond with a page instead of a redirect. Browsers do not let a form, such as the login form, lead to another
	// site through any number of redirects (CSP 3, form-action).
	lang := web.ChooseLang(r.Header.Get("Accept-Language"), a.lang)
	target := a.filesOrigin.ResolveReference(linkURL).String()
	body, err := a.returnToLinkPage.Render(web.View{Lang: lang, Title: lang.T("recipient.logged_in.title"), Data: target})
	if err != nil {
		a.cluster.Log.ErrorContext(r.Context(), "failed to render the login verification page", "err", err)
		http.Error(w, http.StatusText(http.StatusInternalServerError), http.StatusInternalServerError)
		return
	}
	web.Headers(w.Header(), lang)
	w.Header().Set("Refresh", "0; url="+target)
	web.Send(w, r, http.StatusOK, body)
}

// isLinkPath reports whether u is the bare path of one of our links, or of a partner's.
func isLinkPath(u *url.URL) bool {
	if u.Host != "" || u.Scheme != "" {
		return false
	}
	_, linkPath := linktypes.CutPartner(u.Path)
	return linktypes.IsLinkPath(linkPath)
}
