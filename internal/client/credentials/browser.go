package credentials

import (
	"context"
	"crypto/hmac"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"golang.org/x/oauth2"
)

const browserLoginTimeout = 15 * time.Minute

// LoginInBrowser obtains a token through a local browser and a loopback redirect (RFC 8252).
func (s Site) LoginInBrowser(ctx context.Context, device string, out io.Writer) (token string, err error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, browserLoginTimeout)
	defer cancel()

	login := s.BeginLogin("http://"+listener.Addr().String()+"/", device)
	results := make(chan loginResult, 1)
	server := &http.Server{ReadHeaderTimeout: requestTimeout, Handler: login.redirectHandler(ctx, results)}

	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	defer func() {
		shutdownCtx, stop := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer stop()
		_ = server.Shutdown(shutdownCtx) // let the redirect reach the browser
		<-served
	}()

	opened := openBrowser(login.Page)
	fmt.Fprintf(out,
		"%s\n\n  %s\n\nWaiting for you to log in ... (No browser on this machine? \"valise login "+
			"--no-browser\" shows a code.)\n", browserInstructions(opened), login.Page)

	select {
	case r := <-results:
		return r.token, r.err
	case err := <-served:
		served <- err // the deferred shutdown waits for this value too
		return "", err
	case <-ctx.Done():
		return "", errors.New("the login was not completed in time")
	}
}

// A BrowserLogin is a login that waits for the user.
type BrowserLogin struct {
	Site Site
	Page string // where the user logs in

	conf            *oauth2.Config
	state, verifier string
}

// BeginLogin prepares a login, after which the browser returns to a loopback URL.
func (s Site) BeginLogin(returnURL, device string) *BrowserLogin {
	l := &BrowserLogin{Site: s, conf: s.oauth(), state: oauth2.GenerateVerifier(), verifier: oauth2.GenerateVerifier()}
	l.conf.RedirectURL = returnURL
	l.Page = l.conf.AuthCodeURL(l.state, oauth2.S256ChallengeOption(l.verifier), oauth2.SetAuthURLParam("device", device))
	return l
}

// IsAnsweredBy reports whether the query of a request belongs to this login.
func (l *BrowserLogin) IsAnsweredBy(q url.Values) bool {
	return hmac.Equal([]byte(q.Get("state")), []byte(l.state))
}

type loginResult struct {
	token string
	err   error
}

// redirectHandler serves the URL to which the browser returns after the login. It exchanges the authorization code
// for a token, and sends the outcome to results.
func (l *BrowserLogin) redirectHandler(ctx context.Context, results chan<- loginResult) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		if r.URL.Path != "/" || !l.IsAnsweredBy(query) {
			http.NotFound(w, r)
			return
		}

		token, err := l.Finish(ctx, query)
		donePage := strings.TrimSuffix(l.Site.Issuer, "/") + "/authorize/done"
		if err != nil {
			donePage += "?error=1"
		}
		http.Redirect(w, r, donePage, http.StatusSeeOther)

		select {
		case results <- loginResult{token, err}:
		default: // the page was opened twice
		}
	}
}

func browserInstructions(opened bool) string {
	if opened {
		return "Opening this page in your browser. If it does not appear, open it yourself:"
	}
	return "Open this page in a browser on this machine:"
}

// Finish validates the query of the browser's redirect, and exchanges its authorization code for a token.
func (l *BrowserLogin) Finish(ctx context.Context, q url.Values) (token string, err error) {
	switch {
	case q.Get("iss") != l.Site.Issuer: // RFC 9207
		return "", errors.New("the response came from a different server")
	case q.Get("error") == "access_denied":
		return "", errors.New("access was denied in the browser")
	case q.Get("error") != "":
		return "", fmt.Errorf("the server returned the error %q", q.Get("error"))
	}

	t, err := l.conf.Exchange(context.WithValue(ctx, oauth2.HTTPClient, siteClient), q.Get("code"),
		oauth2.VerifierOption(l.verifier))
	if err != nil {
		return "", describeOAuthError(err)
	}
	return t.AccessToken, nil
}

// openBrowser reports whether it could start a browser for the page.
func openBrowser(page string) bool {
	command := []string{"xdg-open", page}
	switch runtime.GOOS {
	case "darwin":
		command = []string{"open", page}
	case "windows":
		command = []string{"rundll32", "url.dll,FileProtocolHandler", page}
	default:
		if os.Getenv("DISPLAY") == "" && os.Getenv("WAYLAND_DISPLAY") == "" {
			return false
		}
	}

	cmd := exec.Command(command[0], command[1:]...)
	if cmd.Start() != nil {
		return false
	}
	go cmd.Wait() // the browser may run indefinitely
	return true
}
