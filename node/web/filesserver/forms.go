package filesserver

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/valise-mail/valise/authz"
	"github.com/valise-mail/valise/internal/types/linktypes"
	"github.com/valise-mail/valise/node/web"
)

// This file handles the forms on a link's pages: downloading, and verifying the recipient's email address. It uses
// these terms:
//   - A claim is a URL parameter that allows one download of a file.
//   - A code is emailed to a recipient, who enters it to verify their address.
//   - A verification is a sealed cookie value that lists the addresses that a browser has verified.
//   - The original message is the email that the link was sent with. The query "v=message" requests it.

// Values of the form field "do". Everything that changes state requires a POST, because link scanners follow links but
// do not submit forms.
const (
	actionGet         = "get"  // download the file
	actionAll         = "all"  // download all files of the message as an archive
	actionRequestCode = "ask"  // email a verification code
	actionSubmitCode  = "code" // check a verification code

	actionRequest = "request" // ask the owner for access
	actionUnlock  = "unlock"  // check the link's password
	actionReshare = "narrow"  // create a restricted link for someone else

	actionMessage = "message" // download the original message

	actionForget = "forget" // clear this browser's verified addresses

	actionSave  = "save"  // save a partner's file or folder to the user's drive
	actionLogIn = "login" // verify an address for a partner by logging in
)

const (
	maxFormSize = 4 << 10          // bytes
	formTimeout = 15 * time.Second // for reading the whole form

	codeCookieTTL         = 24 * time.Hour
	verificationCookieTTL = 30 * 24 * time.Hour // if the recipient chooses to be remembered
)

// codeCookie identifies the last requested code. verificationCookie holds the browser's verified addresses.
const (
	codeCookie         = "valise-code"
	verificationCookie = "valise-proof"
)

// cookieName adds the __Host- prefix, which stops other hosts and unencrypted responses from setting the cookie (RFC
// 6265bis, section 4.1.3.2). It is omitted for plain HTTP on loopback, where some browsers would reject the cookie.
func (g *Gateway) cookieName(name string) string {
	if g.config.Partner != nil { // each issuer has its own cookies
		name += "-" + g.config.Partner.Name
	}
	if g.config.Origin.Scheme == "https" {
		return "__Host-" + name
	}
	return name
}

// cookieFor returns the name of a cookie of which a browser has one for each subject.
func cookieFor(name, subject string) string {
	sum := sha256.Sum256([]byte(subject))
	return name + "-" + hex.EncodeToString(sum[:8])
}

func (g *Gateway) cookie(r *http.Request, name string) string {
	c, err := r.Cookie(g.cookieName(name))
	if err != nil {
		return ""
	}
	return c.Value
}

// setCookie sets a cookie. A zero ttl makes it a session cookie, and a negative one deletes it.
func (g *Gateway) setCookie(w http.ResponseWriter, name, value string, ttl time.Duration) {
	http.SetCookie(w, &http.Cookie{
		Name:     g.cookieName(name),
		Value:    value,
		Path:     "/",
		MaxAge:   int(ttl / time.Second),
		Secure:   g.config.Origin.Scheme == "https",
		HttpOnly: true,
		SameSite: http.SameSiteLaxMode, // links in webmail are cross-site navigations
	})
}

func (g *Gateway) deleteCookie(w http.ResponseWriter, name string) {
	g.setCookie(w, name, "", -time.Second)
}

// handlePost dispatches a form submission.
func (g *Gateway) handlePost(w http.ResponseWriter, r *http.Request, l link) {
	r = web.WithBodyTimeout(w, r, formTimeout)
	r.Body = http.MaxBytesReader(w, r.Body, maxFormSize)
	if err := g.sameSite.Check(r); err != nil {
		g.reject(w, r, crossSite)
		return
	}
	if err := r.ParseForm(); err != nil {
		g.reject(w, r, badForm)
		return
	}

	req := g.libraryRequest(r, l)
	action := r.PostForm.Get("do")
	switch {
	case action == actionGet && l.kind == fileLink:
		g.handleDownload(w, r, req)
	case action == actionSave && l.kind == fileLink && g.canSave():
		g.handleSave(w, r, req)
	case action == actionLogIn && g.config.Partner != nil && g.config.LogIn != nil:
		g.setCookie(w, consentCookie, "1", consentCookieTTL)
		g.startLogin(w, r, l)
	case action == actionAll && l.kind == landingLink:
		const recordDownloads = true
		g.serveMessageArchive(w, r, req, recordDownloads)
	case action == actionUnlock:
		g.handlePassword(w, r, l)
	case action == actionRequestCode:
		g.handleRequestCode(w, r, l, req)
	case action == actionSubmitCode:
		g.handleSubmitCode(w, r, l, req)
	case action == actionRequest:
		g.handleRequestForm(w, r, l, req)
	case action == actionReshare && l.kind == fileLink:
		g.handleReshare(w, r, l, req)
	case action == actionMessage:
		g.redirect(w, l.path()+"?v=message")
	case action == actionForget:
		g.deleteCookie(w, verificationCookie)
		if req.Unlock != "" {
			g.deleteCookie(w, unlockCookie)
		}
		g.redirect(w, l.path())
	default:
		g.reject(w, r, badForm)
	}
}

// libraryRequest builds a Library request from the link, the query and the verification cookie.
func (g *Gateway) libraryRequest(r *http.Request, l link) linktypes.Request {
	req := l.request(r.URL.Query())
	req.Verification = g.cookie(r, verificationCookie)
	req.Unlock = g.unlockOf(r)
	req.CanWait = !web.WantsPage(r)
	return req
}

// ParseRequest builds a Library request from the escaped path and the query of a link. It returns false if the path is
// not that of a link.
func ParseRequest(escapedPath string, query url.Values) (linktypes.Request, bool) {
	l := parseLink(escapedPath)
	return l.request(query), l.kind != noLink
}

func (l link) request(q url.Values) linktypes.Request {
	req := linktypes.Request{
		Token: l.token,
		CID:   l.cid,
		Name:  l.name,
		Claim: q.Get("c"),
		After: q.Get("after"),
	}
	switch q.Get("v") {
	case "sent":
		req.Version = linktypes.AsSent
	case "message":
		req.Version = linktypes.Message
	}
	return req
}

// handleDownload obtains a claim and redirects to the content. Requests with that claim, including retries and ranges,
// use up no further downloads.
func (g *Gateway) handleDownload(w http.ResponseWriter, r *http.Request, req linktypes.Request) {
	if !g.scanBeforeClaim(w, r, req) {
		return
	}
	var err error
	req.Claim, err = g.claimDownload(w, r, req)
	if err != nil {
		g.fail(w, r, err)
		return
	}
	g.redirect(w, claimedPath(req))
}

// claimedPath returns the download path for req's claim. It works without cookies.
func claimedPath(req linktypes.Request) string {
	q := url.Values{"dl": {"1"}, "c": {req.Claim}}
	if req.Version == linktypes.AsSent {
		q.Set("v", "sent")
	}
	return innerPath(req.CID, req.Token, req.Name) + "?" + q.Encode()
}

// redirect redirects to the path of a link on this server.
func (g *Gateway) redirect(w http.ResponseWriter, path string) { redirectToURL(w, g.prefix+path) }

// redirectToURL responds with 303 See Other (RFC 9110, section 15.4.4). To prevent open redirects, target must never come
// from a form field.
func redirectToURL(w http.ResponseWriter, target string) {
	h := w.Header()
	h.Set("Location", target)
	h.Set("Cache-Control", "no-store")
	h.Set("Referrer-Policy", "no-referrer")
	w.WriteHeader(http.StatusSeeOther)
}

func (l link) path() string {
	if l.kind == uploadLink {
		return linktypes.UploadPath(l.token)
	}
	if l.kind == landingLink {
		return "/m/" + linktypes.Escape(string(l.token))
	}
	return innerPath(l.cid, l.token, l.name)
}

// handleRequestCode responds immediately and identically for every address, so it does not reveal who the link is for.
func (g *Gateway) handleRequestCode(w http.ResponseWriter, r *http.Request, l link, req linktypes.Request) {
	address := strings.TrimSpace(r.PostForm.Get("address"))
	challenge, err := g.config.Library.AskCode(r.Context(), req, address, g.language(r))
	if err != nil {
		g.fail(w, r, err)
		return
	}
	g.setCookie(w, codeCookie, challenge, codeCookieTTL)
	g.addChallenge(w, r, pendingCookie(req.Token), challenge)
	g.redirect(w, l.path()+codeQuery(r, ""))
}

// messageQuery returns "?v=message" if r is for the original message, so that redirects preserve that.
func messageQuery(r *http.Request) string {
	if r.URL.Query().Get("v") == "message" {
		return "?v=message"
	}
	return ""
}

// verifiedQuery returns the query to redirect to after verification. Redirecting a browser straight to a download would
// leave the verification form on screen, so it goes to the link's page, which starts the download.
func verifiedQuery(r *http.Request) string {
	if q := messageQuery(r); q == "" || !web.WantsPage(r) {
		return q
	}
	return "?then=message"
}

// startMessageDownloadIfRequested makes a page start downloading the original message, if verifiedQuery requested that.
func startMessageDownloadIfRequested(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Get("then") == "message" {
		w.Header().Set("Refresh", "0; url=?v=message")
	}
}

// pageQuery returns messageQuery with another parameter appended.
func pageQuery(r *http.Request, param string) string {
	if q := messageQuery(r); q != "" {
		return q + "&" + param
	}
	return "?" + param
}

// codeQuery returns the query of the code entry page. result describes the previous attempt, if any.
func codeQuery(r *http.Request, result string) string { return pageQuery(r, "code="+result) }

// handleSubmitCode checks a verification code and, if it is correct, sets the verification cookie.
func (g *Gateway) handleSubmitCode(w http.ResponseWriter, r *http.Request, l link, req linktypes.Request) {
	req.Remember = r.PostForm.Get("remember") != ""
	verification, err := g.tryCode(r, req, r.PostForm.Get("code"))
	switch {
	case errors.Is(err, linktypes.ErrWrongCode):
		g.redirect(w, l.path()+codeQuery(r, "wrong"))
	case errors.Is(err, authz.ErrNoSuchCode):
		g.redirect(w, l.path()+codeQuery(r, "ended"))
	case err != nil:
		g.fail(w, r, err)
	default:
		ttl := time.Duration(0)
		if req.Remember {
			ttl = verificationCookieTTL
		}
		g.setCookie(w, verificationCookie, verification, ttl)
		g.deleteCookie(w, codeCookie)
		g.deleteCookie(w, pendingCookie(req.Token))
		g.redirect(w, l.path()+verifiedQuery(r))
	}
}

// verifyView is the data of the email verification page.
type verifyView struct {
	Heading, Text string
	Error         string // from the previous attempt
	AskAddress    bool   // prompt for the address instead of the code
	Field, Button string // labels
	Other         string // label of the link that starts over
	StartOver     string // its URL
	Action        string // form target
	LogIn         string // login URL for the organisation's users
	LogInButton   string // if set, logging in is offered first, with this label
	RequestURL    string // where the visitor can ask for access, if anywhere
}

// startLogin redirects to Config.LogIn.
func (g *Gateway) startLogin(w http.ResponseWriter, r *http.Request, l link) {
	page := *g.config.LogIn
	page.RawQuery = url.Values{"back": {g.prefix + l.path() + messageQuery(r)}}.Encode()
	redirectToURL(w, page.String())
}

// finishLogin handles the redirect back from Config.LogIn.
func (g *Gateway) finishLogin(w http.ResponseWriter, r *http.Request, l link) {
	if g.config.Partner != nil && !g.takeConsent(w, r) {
		g.redirect(w, l.path()+messageQuery(r))
		return
	}
	verification, err := g.config.LoggedIn(g.libraryRequest(r, l), r.URL.Query().Get("proof"))
	switch {
	case err == nil:
		g.setCookie(w, verificationCookie, verification, 0)
		g.redirect(w, l.path()+verifiedQuery(r))
	case errors.Is(err, linktypes.ErrVerificationRequired): // the link is for a different account
		g.redirect(w, l.path()+pageQuery(r, "for=other"))
	default:
		g.fail(w, r, err)
	}
}

// verifyPage handles a link that requires email verification. It prompts for the address, and then for the emailed
// code. Clients other than browsers get an error.
func (g *Gateway) verifyPage(w http.ResponseWriter, r *http.Request, restriction linktypes.Restriction) {
	if !web.WantsPage(r) {
		g.reject(w, r, verificationRequired)
		return
	}

	lang := g.language(r)
	view := verifyView{
		Heading:    lang.T("recipient.verify.title"),
		Text:       lang.T("recipient.verify.intro"),
		AskAddress: true,
		Field:      lang.T("recipient.verify.email"),
		Button:     lang.T("recipient.verify.send_code"),
	}
	if restriction.Internal {
		view.Text = lang.T("recipient.verify.intro_internal")
	}
	if messageQuery(r) != "" {
		view.Text = lang.T("recipient.verify.intro_message")
	}
	if r.URL.Query().Get("for") == "other" {
		view.Error = lang.T("recipient.verify.other_account")
	}

	// Once a code has been requested, prompt for it instead.
	if g.awaitsCode(r) {
		view = verifyView{
			Heading:   lang.T("recipient.verify.code_title"),
			Text:      lang.T("recipient.verify.code_intro"),
			Field:     lang.T("recipient.verify.code"),
			Button:    lang.T("recipient.verify.submit"),
			Other:     lang.T("recipient.verify.start_over"),
			StartOver: pageQuery(r, "ask=1"),
		}
		switch r.URL.Query().Get("code") {
		case "wrong":
			view.Error = lang.T("recipient.verify.code_wrong")
		case "ended":
			view.Error = lang.T("recipient.verify.code_expired")
		}
	}

	view.RequestURL = g.requestURL(r)
	view.Action = cmp.Or(messageQuery(r), "?")
	if g.config.LogIn != nil {
		view.LogIn = pageQuery(r, "login=1") // relative, so the page reveals nothing about the file
		if p := g.config.Partner; p != nil && view.AskAddress {
			view.LogInButton = lang.T("recipient.partner.log_in", "organisation", p.OwnOrganisation)
			view.Text = lang.T("recipient.partner.verify_intro", "partner", p.Name)
		}
	}
	g.renderPage(w, r, g.pages.verify, web.View{Lang: lang, Title: view.Heading, Data: view})
}
