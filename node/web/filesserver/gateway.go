// Package filesserver implements the files server, which serves the pages and downloads behind links.
//
// It makes no access decisions. It parses each request, passes it to a Library, which consults authz, and renders the
// result as a page for browsers or as file content for other clients.
package filesserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/base/errkind"
	"github.com/valise-mail/valise/internal/base/fdpool"
	"github.com/valise-mail/valise/internal/format/brand"
	"github.com/valise-mail/valise/internal/i18n"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/web"
	"github.com/valise-mail/valise/node/web/preview"
)

// A Config configures a Gateway.
type Config struct {
	Library Library
	// Requests lets visitors ask for access. It is nil for a partner's links, whose issuer takes the requests.
	Requests       linktypes.AccessRequests
	Origin         *url.URL               // public URL of the files server: scheme and host, nothing else
	Hosts          []string               // further Host values served, such as a listen address; URLs still carry Origin
	Former         func(host string) bool // optional; reports whether host is a previous name that old links use
	Organisation   string                 // shown on every page; defaults to the host of Origin
	Language       string                 // fallback language: "en" (default), "de" or "zh-CN"
	TrustedProxies []netip.Prefix         // networks whose X-Forwarded-For is trusted

	Stall time.Duration // timeout for each write; default 60 s
	Still time.Duration // interval between access checks during a transfer; default 250 ms

	// LogIn is an optional page at which users can log in instead of verifying their address. It redirects to the path
	// in its "back" parameter on this server, adding a "proof" parameter. LoggedIn exchanges that value for the
	// browser's verification cookie, or returns ErrVerificationRequired if the link is not for that user.
	LogIn    *url.URL
	LoggedIn func(r linktypes.Request, sent string) (verification string, err error)

	Reading int           // maximum open files, which use a few megabytes each; default 256
	Files   *fdpool.Limit // overrides Reading with a limit shared with other servers

	// Lost, if set, reports whether no node has a complete replica of a root (Opened.Root). Such a file is rejected
	// before its page is shown or a download is used up.
	Lost func(root string) bool

	// Served, if set, is called after each transfer with the number of bytes sent and whether that was the whole file.
	// It must not block.
	Served func(ctx context.Context, r linktypes.Request, opened *linktypes.Opened, sent int64, whole bool, client netip.Addr)

	// These are optional.
	Previews *preview.Previews
	Uploads  Uploads
	Branding brand.Source

	// Partner is set if Library opens the links of another organisation.
	Partner *Partner

	Logger *slog.Logger // nil discards
}

// A Gateway is the HTTP handler of the files server. It is safe for concurrent use.
type Gateway struct {
	config          Config
	log             *slog.Logger
	prefix          string // precedes the path of every link; empty except for a partner's links
	mounts          []mount
	hosts           map[string]bool
	lang            i18n.Lang // fallback language
	proxies         proxies
	theme           *web.Theme
	pages           pages
	buffers         sync.Pool // of *[]byte, largeBufferSize long
	activeDownloads atomic.Int32
	downloads       *web.Downloads
	files           *fdpool.Limit
	clicks          sync.Map // clickKey to a memoised func() (claim string, err error)

	sameSite    *http.CrossOriginProtection
	misdirected web.Misdirected
}

// New returns a Gateway. It must be the server's root handler, because a ServeMux would clean paths and so alter file
// names.
func New(c Config) (*Gateway, error) {
	if c.Library == nil {
		return nil, errors.New("gateway: no library")
	}
	if err := checkOrigin(c.Origin); err != nil {
		return nil, err
	}

	if c.Organisation == "" {
		c.Organisation = c.Origin.Hostname()
	}
	lang, err := i18n.ParseLang(c.Language)
	if err != nil {
		return nil, fmt.Errorf("gateway: %w", err)
	}
	if c.Stall <= 0 {
		c.Stall = time.Minute
	}
	if c.Still <= 0 {
		c.Still = 250 * time.Millisecond
	}
	if c.Reading <= 0 {
		c.Reading = 256
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}

	g := &Gateway{
		config:    c,
		downloads: web.NewDownloads(),
		log:       c.Logger,
		hosts:     make(map[string]bool),
		lang:      lang,
		proxies:   c.TrustedProxies,
		files:     cmp.Or(c.Files, fdpool.NewLimit(c.Reading)),
		sameSite:  http.NewCrossOriginProtection(),
	}
	if c.Partner != nil {
		g.prefix = linktypes.PartnerPath(c.Partner.Name)
	}
	for _, h := range append([]string{c.Origin.Host}, c.Hosts...) {
		g.hosts[web.CanonicalHost(c.Origin.Scheme, h)] = true
	}

	// Trust the public origin explicitly, because a reverse proxy may rewrite the Host header.
	if err := g.sameSite.AddTrustedOrigin(linktypes.BaseURL(c.Origin)); err != nil {
		return nil, fmt.Errorf("gateway: %w", err)
	}

	g.buffers.New = func() any {
		buf := make([]byte, largeBufferSize)
		return &buf
	}
	g.theme, err = web.New(c.Organisation)
	if err != nil {
		return nil, fmt.Errorf("gateway: %w", err)
	}
	g.theme.SetBranding(c.Branding)
	g.pages, err = parsePages(g.theme)
	if err != nil {
		return nil, fmt.Errorf("gateway: %w", err)
	}
	return g, nil
}

// checkOrigin checks that origin consists of only an HTTP(S) scheme and a host.
func checkOrigin(origin *url.URL) error {
	isHTTP := origin != nil && (origin.Scheme == "http" || origin.Scheme == "https")
	if !isHTTP || origin.Host == "" {
		return fmt.Errorf("gateway: origin %v: expected scheme and host, such as https://files.example.org", origin)
	}
	if bare := linktypes.BaseURL(origin); bare != strings.TrimSuffix(origin.String(), "/") {
		return fmt.Errorf("gateway: origin %s: expected only a scheme and a host, such as %s", origin.Redacted(), bare)
	}
	return nil
}

// A mount is another handler on the files server.
type mount struct {
	prefix  string
	handler http.Handler
}

// Mount passes the requests whose path starts with prefix to another handler, after checking their host name. It must be
// called before the gateway serves requests.
func (g *Gateway) Mount(prefix string, handler http.Handler) {
	g.mounts = append(g.mounts, mount{prefix, handler})
}

// linkURL returns the URL on this server of a link's path.
func (g *Gateway) linkURL(path string) string {
	return linktypes.BaseURL(g.config.Origin) + g.prefix + path
}

// ServeHTTP serves the page, download or form behind a link. GET and HEAD requests are counted, but never use up a
// download or invalidate a link.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	g.extendWriteDeadline(http.NewResponseController(w))
	for _, m := range g.mounts {
		if strings.HasPrefix(r.URL.Path, m.prefix) && g.servesHost(r) {
			m.handler.ServeHTTP(w, r)
			return
		}
	}

	l := parseLink(strings.TrimPrefix(r.URL.EscapedPath(), g.prefix))
	r, err := g.withBasicPassword(r, l)
	if err != nil {
		g.ServeError(w, r, err)
		return
	}
	if isUpload(r, l) && g.servesHost(r) {
		g.handleUpload(w, r, l)
		return
	}
	if r.Method == http.MethodPost && l.kind != noLink && g.servesHost(r) {
		g.handlePost(w, r, l)
		return
	}
	web.NoBody(w, r, g.config.Stall)
	g.route(w, r, l)
}

// servesHost reports whether the request is for a current or former host name of this server.
func (g *Gateway) servesHost(r *http.Request) bool {
	if g.hosts[web.CanonicalHost(g.config.Origin.Scheme, r.Host)] {
		return true
	}
	return g.config.Former != nil && g.config.Former(r.Host)
}

// extendWriteDeadline allows Config.Stall for the following writes. net/http clears the deadline after the response.
// The error is ignored because some writers, such as test recorders, do not support deadlines.
func (g *Gateway) extendWriteDeadline(rc *http.ResponseController) {
	_ = rc.SetWriteDeadline(time.Now().Add(g.config.Stall))
}

// route dispatches every request that is not a form submission.
func (g *Gateway) route(w http.ResponseWriter, r *http.Request, l link) {
	query := r.URL.Query()
	canLogIn := g.config.LogIn != nil && l.kind != noLink
	switch {
	case !g.servesHost(r):
		g.misdirected.Log(g.log, r, g.config.Origin.Host)
		g.reject(w, r, misdirected)
	case canLogIn && query.Get("proof") != "":
		g.finishLogin(w, r, l)
	case canLogIn && query.Get("login") != "" && g.config.Partner == nil:
		g.startLogin(w, r, l)
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		w.Header().Set("Allow", "GET, HEAD")
		g.reject(w, r, wrongMethod)
	case l.kind == uploadLink:
		received, _ := strconv.ParseUint(query.Get("received"), 10, 16)
		g.serveUploadPage(w, r, l, uploadView{Received: int(received)})
	case l.kind != noLink && query.Get("v") == "message":
		g.serveMessage(w, r, l)
	case l.kind == fileLink && g.isWaitingClick(r):
		g.resumeClick(w, r, l)
	case l.kind == fileLink:
		g.serveFile(w, r, l)
	case l.kind == landingLink && query.Get("dl") == "1":
		recordDownloads := query.Get("do") == actionAll // otherwise the client may be a link scanner
		g.serveMessageArchive(w, r, g.libraryRequest(r, l), recordDownloads)
	case l.kind == landingLink: // the list of a message's files
		g.serveLanding(w, r, l)
	case r.URL.Path == "/robots.txt":
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		_, _ = io.WriteString(w, "User-agent: *\nDisallow: /\n")
	default:
		if served := g.theme.Asset(w, r); !served {
			g.reject(w, r, notFound)
		}
	}
}

// open is Library.Open, and returns ErrDamaged for a file that is known to be lost.
func (g *Gateway) open(ctx context.Context, req linktypes.Request) (*linktypes.Opened, error) {
	opened, err := g.config.Library.Open(ctx, req)
	if err == nil && opened.Folder == nil && g.config.Lost != nil && g.config.Lost(opened.Root) {
		return nil, errkind.ErrDamaged
	}
	return opened, err
}

// versionParameter names the version that a request expects, by its CID. It is only compared, and gives no access.
const versionParameter = "cid"

// serveFile handles /a/{cid}/{token}/{name}.
func (g *Gateway) serveFile(w http.ResponseWriter, r *http.Request, l link) {
	wantsDownload := r.URL.Query().Get("dl") == "1" || !web.WantsPage(r)
	req := g.libraryRequest(r, l)
	previewForm := r.URL.Query().Get("preview")
	req.ForPreview = previewForm != ""
	req.ForPage = !wantsDownload && !req.ForPreview
	req.ByUser = isUserNavigation(r)
	req.ForDownload = g.config.Partner != nil && wantsDownload && r.Method == http.MethodGet
	named := r.URL.Query().Get(versionParameter)
	req.Resumes = named == "" && web.ResumesBlindly(r)
	opened, err := g.open(r.Context(), req)

	// The version that was sent stays available beside a newer one.
	if err == nil && named == req.CID && named != opened.Root {
		req.Version = linktypes.AsSent
		opened, err = g.open(r.Context(), req)
	}

	// A client such as curl follows no redirect, so it gets a replacement under the old URL. A claim is for the old content.
	replaced := false
	if errors.Is(err, linktypes.ErrWithdrawn) && !web.WantsPage(r) && req.Version == linktypes.Newest && req.Claim == "" {
		if right := forwardOf(err); right.kind == fileLink {
			replaced = true
			req.CID = right.cid
			req.Name = right.name
			opened, err = g.open(r.Context(), req)
		}
	}

	// Punctuation may have been copied along with the link. Retry without it.
	if trimmedPath := l.trimmedPath(); trimmedPath != "" && errors.Is(err, authz.ErrInvalidAccess) {
		if r.URL.RawQuery != "" {
			trimmedPath += "?" + r.URL.RawQuery
		}
		g.redirect(w, trimmedPath)
		return
	}
	if err != nil {
		g.fail(w, r, err)
		return
	}

	if named != "" && named != opened.Root {
		g.reject(w, r, versionChanged)
		return
	}
	opened.Changed = opened.Changed || req.Resumes && replaced

	if req.ForPreview {
		g.servePreview(w, r, req, opened, previewForm)
		return
	}
	if opened.Folder != nil {
		g.serveFolder(w, r, l, req, opened)
		return
	}

	// If downloads are limited, the content needs a claim, which the button on the file's page obtains. Left is the
	// number of downloads that remain.
	needsClaim := opened.Limited && !opened.Claimed
	switch {
	case web.WantsPage(r) && (needsClaim || !wantsDownload):
		req.ForPage = false // the view has been counted
		g.filePage(w, r, l, req, opened)
	case needsClaim && opened.Left == 0:
		g.reject(w, r, limitReached)
	case needsClaim:
		g.reject(w, r, claimRequired)
	default:
		g.serveBytes(w, r, req, opened)
	}
}

// serveMessage serves the original message that a link was sent with.
func (g *Gateway) serveMessage(w http.ResponseWriter, r *http.Request, l link) {
	req := g.libraryRequest(r, l)
	opened, err := g.open(r.Context(), req)
	if err != nil {
		g.fail(w, r, err)
		return
	}
	g.serveBytes(w, r, req, opened)
}
