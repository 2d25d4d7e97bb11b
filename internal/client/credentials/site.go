package credentials

import (
	"cmp"
	"context"
	"encoding/json"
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

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/unheard"
	"github.com/valise-mail/valise/internal/client/connection"
)

// A Site holds a server's OAuth metadata (RFC 8414).
type Site struct {
	Issuer    string `json:"issuer"`
	Authorize string `json:"authorization_endpoint"`
	Token     string `json:"token_endpoint"`
	Device    string `json:"device_authorization_endpoint"`
	Revoke    string `json:"revocation_endpoint"`
	UserInfo  string `json:"userinfo_endpoint"`
}

// User is the owner of a token.
type User struct {
	Account string `json:"sub"`
	Name    string `json:"name"`
	Email   string `json:"email"`
}

// String returns the user's name and address, or the account ID if both are empty.
func (user User) String() string {
	switch {
	case user.Email != "" && user.Name != "":
		return user.Name + " <" + user.Email + ">"
	case user.Email != "":
		return user.Email
	case user.Name != "":
		return user.Name
	}
	return "account " + user.Account
}

const requestTimeout = 30 * time.Second

// siteClient does not follow redirects, because a token must be sent to only one host.
var siteClient = &http.Client{
	Timeout:       requestTimeout,
	Transport:     connection.NewTransport(connection.Timeout),
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// Discover fetches a server's OAuth metadata, and checks that all endpoints are on that server.
func Discover(ctx context.Context, address string) (Site, error) {
	invalidAddress := func(err error) error {
		return errhint.Add(fmt.Errorf("%s: %w", address, err), cmp.Or(errhint.Of(err), "use the URL at which you log in with a browser"))
	}
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || !isSecure(u) {
		return Site{}, invalidAddress(errors.New("expected a full URL, such as https://drive.example.org"))
	}

	var s Site
	if err := getJSON(ctx, u.Scheme+"://"+u.Host+"/.well-known/oauth-authorization-server", "", &s); err != nil {
		return Site{}, invalidAddress(err)
	}

	for _, endpoint := range []string{s.Issuer, s.Authorize, s.Token, s.Device, s.Revoke, s.UserInfo} {
		endpointURL, err := url.Parse(endpoint)
		if err != nil || !sameServer(endpointURL, u) {
			return Site{}, invalidAddress(fmt.Errorf("the server advertises a different address, %q", endpoint))
		}
	}
	return s, nil
}

// isSecure reports whether u uses HTTPS, or plain HTTP that stays on this machine.
func isSecure(u *url.URL) bool {
	if u.Scheme == "http" {
		return isLoopback(u.Hostname())
	}
	return u.Scheme == "https"
}

// sameServer reports whether two URLs have the same scheme and host. Loopback hosts count as the same server,
// whatever their name or port.
func sameServer(a, b *url.URL) bool {
	bothLoopback := isLoopback(a.Hostname()) && isLoopback(b.Hostname())
	return a.Scheme == b.Scheme && (a.Host == b.Host || bothLoopback)
}

func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

func getJSON(ctx context.Context, address, token string, v any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}

	resp, err := siteClient.Do(req)
	if err != nil {
		return cmp.Or(connection.Intercepted(err), err)
	}
	defer resp.Body.Close()
	isJSON := strings.Contains(resp.Header.Get("Content-Type"), "json")
	switch {
	case !isJSON && resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusNotFound && resp.StatusCode != http.StatusServiceUnavailable:
		return connection.Foreign(resp)
	case resp.StatusCode == http.StatusUnauthorized:
		return errhint.Add(errors.New("this device is no longer logged in"), `run "valise login" again`)
	case resp.StatusCode != http.StatusOK:
		return fmt.Errorf("unexpected response: %s", resp.Status)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(v); err != nil {
		return errors.New("no Valise server found at that address, or a captive portal answered instead")
	}
	return nil
}

// WhoAmI returns the owner of a token.
func (s Site) WhoAmI(ctx context.Context, token string) (user User, err error) {
	err = getJSON(ctx, s.UserInfo, token, &user)
	return user, err
}

// RevokeToken revokes a token on the server.
func (s Site) RevokeToken(ctx context.Context, token string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.Revoke,
		strings.NewReader(url.Values{"token": {token}}.Encode()))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	resp, err := unheard.Do(siteClient, req)
	if err != nil {
		return err
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("revoke token: %s", resp.Status)
	}
	return nil
}

func (s Site) oauth() *oauth2.Config {
	return &oauth2.Config{
		ClientID: "valise",
		Endpoint: oauth2.Endpoint{
			AuthURL:       s.Authorize,
			TokenURL:      s.Token,
			DeviceAuthURL: s.Device,
			AuthStyle:     oauth2.AuthStyleInParams,
		},
	}
}

// LoginWithCode obtains a token with the device flow (RFC 8628): the user enters a code in a browser on any device.
func (s Site) LoginWithCode(ctx context.Context, device string, out io.Writer) (token string, err error) {
	ctx = context.WithValue(ctx, oauth2.HTTPClient, siteClient)
	deviceAuth, err := s.oauth().DeviceAuth(ctx, oauth2.SetAuthURLParam("device", device))
	if err != nil {
		return "", describeOAuthError(err)
	}
	fmt.Fprintf(out,
		"Open this page on any device, log in, and type the code:\n\n  %s\n  %s\n\nWaiting for approval until %s ...\n",
		deviceAuth.VerificationURI, deviceAuth.UserCode, deviceAuth.Expiry.Format("15:04"))

	for {
		t, err := s.oauth().DeviceAccessToken(ctx, deviceAuth) // waits deviceAuth.Interval seconds before each poll
		if err == nil {
			return t.AccessToken, nil
		}
		oauthErr, responded := errors.AsType[*oauth2.RetrieveError](err)
		rejected := responded && oauthErr.Response.StatusCode < http.StatusInternalServerError
		switch {
		case ctx.Err() != nil || rejected:
			return "", describeOAuthError(err)
		case time.Now().After(deviceAuth.Expiry):
			return "", errors.New("the code expired before it was entered")
		}
		// Back off after a network or server error (RFC 8628, section 3.5).
		deviceAuth.Interval = min(deviceAuth.Interval+1, 15)
	}
}

// describeOAuthError turns an OAuth error response into a message for the user.
func describeOAuthError(err error) error {
	oauthErr, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok || oauthErr.ErrorCode == "" {
		return err
	}
	switch oauthErr.ErrorCode {
	case "access_denied":
		return errors.New("access was denied in the browser")
	case "expired_token":
		return errors.New("the code expired before it was entered")
	}
	return fmt.Errorf("%s (%s)", oauthErr.ErrorDescription, oauthErr.ErrorCode)
}

const browserLoginTimeout = 15 * time.Minute

// LoginInBrowser obtains a token through a local browser and a loopback redirect (RFC 8252).
func (s Site) LoginInBrowser(ctx context.Context, device string, out io.Writer) (token string, err error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, browserLoginTimeout)
	defer cancel()

	conf := s.oauth()
	state := oauth2.GenerateVerifier()
	verifier := oauth2.GenerateVerifier()
	conf.RedirectURL = "http://" + listener.Addr().String() + "/"

	results := make(chan loginResult, 1)
	server := &http.Server{
		ReadHeaderTimeout: requestTimeout,
		Handler:           s.redirectHandler(ctx, conf, state, verifier, results),
	}

	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	defer func() {
		shutdownCtx, stop := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer stop()
		_ = server.Shutdown(shutdownCtx) // let the redirect reach the browser
		<-served
	}()

	page := conf.AuthCodeURL(state, oauth2.S256ChallengeOption(verifier), oauth2.SetAuthURLParam("device", device))
	opened := openBrowser(page)
	fmt.Fprintf(out,
		"%s\n\n  %s\n\nWaiting for you to log in ... (No browser on this machine? \"valise login "+
			"--no-browser\" shows a code.)\n", browserInstructions(opened), page)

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

type loginResult struct {
	token string
	err   error
}

// redirectHandler serves the URL to which the browser returns after the login. It exchanges the authorization code
// for a token, and sends the outcome to results.
func (s Site) redirectHandler(
	ctx context.Context, conf *oauth2.Config, state, verifier string, results chan<- loginResult,
) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		if r.URL.Path != "/" || query.Get("state") != state { // not a response to our request
			http.NotFound(w, r)
			return
		}

		token, err := exchange(ctx, conf, s, query, verifier)
		donePage := strings.TrimSuffix(s.Issuer, "/") + "/authorize/done"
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

// exchange validates the query of the browser's redirect, and exchanges its authorization code for a token.
func exchange(ctx context.Context, conf *oauth2.Config, s Site, q url.Values, verifier string) (string, error) {
	switch {
	case q.Get("iss") != s.Issuer: // RFC 9207
		return "", errors.New("the response came from a different server")
	case q.Get("error") == "access_denied":
		return "", errors.New("access was denied in the browser")
	case q.Get("error") != "":
		return "", fmt.Errorf("the server returned the error %q", q.Get("error"))
	}

	t, err := conf.Exchange(context.WithValue(ctx, oauth2.HTTPClient, siteClient), q.Get("code"),
		oauth2.VerifierOption(verifier))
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
