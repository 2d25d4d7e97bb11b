package mailoauth

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/oauth2"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/testutil/must"
	"github.com/valise-mail/valise/node/api"
)

// A fakeEntra stands in for Microsoft's login service. It has the app "valise" of the tenant example.org, which is
// registered as the manual describes. An administrator has consented, and users may not.
type fakeEntra struct {
	multiTenant, allowDeviceFlow, webPlatform, noConsent bool

	authorized url.Values // the request whose code can be redeemed
}

func (e *fakeEntra) RoundTrip(r *http.Request) (*http.Response, error) {
	tenant, endpoint, ok := strings.Cut(r.URL.Path, "/oauth2/v2.0/")
	if !ok || r.URL.Scheme != "https" || r.URL.Host != "login.microsoftonline.com" || r.ParseForm() != nil {
		return nil, errors.New("unknown endpoint")
	}
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	reply := map[string]any{"access_token": "access", "refresh_token": "refresh"}
	code := e.check(tenant, endpoint, r.Form)
	description := code + ": Denied.\r\nTrace ID: 1"
	switch {
	case endpoint == "authorize":
		query := url.Values{"error": {"invalid_request"}, "error_description": {description}}
		if code == "" {
			e.authorized = r.Form
			query = url.Values{"code": {"granted"}}
		}
		query.Set("state", r.Form.Get("state"))
		http.Redirect(w, r, r.Form.Get("redirect_uri")+"/?"+query.Encode()+"#", http.StatusFound)
		return w.Result(), nil
	case code != "":
		w.WriteHeader(http.StatusBadRequest)
		reply = map[string]any{"error": "invalid_request", "error_description": description}
	case endpoint == "devicecode":
		reply = map[string]any{"device_code": "device", "user_code": "ABCD", "expires_in": 900}
	}
	err := json.NewEncoder(w).Encode(reply)
	return w.Result(), err
}

// check returns the code with which a request is denied, or "".
func (e *fakeEntra) check(tenant, endpoint string, form url.Values) string {
	switch {
	case tenant == "/common" && !e.multiTenant:
		return "AADSTS50194"
	case tenant != "/common" && tenant != "/example.org":
		return "AADSTS90002"
	case form.Get("client_id") != "valise":
		return "AADSTS700016"
	case form.Has("client_secret"):
		return "AADSTS700025"
	case endpoint == "token":
		return e.checkGrant(form)
	case form.Get("scope") != "https://outlook.office.com/SMTP.Send offline_access":
		return "AADSTS70011"
	case endpoint == "devicecode":
		return ""
	case !regexp.MustCompile(`^http://localhost(:\d+)?$`).MatchString(form.Get("redirect_uri")):
		return "AADSTS50011"
	case form.Get("response_type") != "code" || form.Get("code_challenge_method") != "S256":
		return "AADSTS90100"
	case e.noConsent || form.Get("prompt") == "consent":
		return "AADSTS90094"
	}
	return ""
}

func (e *fakeEntra) checkGrant(form url.Values) string {
	authorized := e.authorized
	e.authorized = nil
	switch {
	case e.webPlatform:
		return "AADSTS7000218"
	case form.Get("device_code") == "device" && !e.allowDeviceFlow:
		return "AADSTS53003"
	case form.Get("device_code") == "device" || form.Get("refresh_token") == "refresh":
		return ""
	case form.Get("code") != "granted" || form.Get("redirect_uri") != authorized.Get("redirect_uri"):
		return "AADSTS70000"
	case oauth2.S256ChallengeFromVerifier(form.Get("code_verifier")) != authorized.Get("code_challenge"):
		return "AADSTS501481"
	}
	return ""
}

// logIn opens the page in the printed instructions, and returns the URL to which the browser is redirected.
func (e *fakeEntra) logIn(t *testing.T, printed string) string {
	page := regexp.MustCompile(`https://\S+`).FindString(printed)
	resp := must.Value[*http.Response](t)(e.RoundTrip(httptest.NewRequest(http.MethodGet, page, nil)))
	return resp.Header.Get("Location")
}

func (e *fakeEntra) request(flow, tenant string) Request {
	return Request{Provider: "microsoft", Client: "valise", Flow: flow, Tenant: tenant, transport: e}
}

// authorize plays a user who pastes the redirect URL, on a machine where the redirect port is taken.
func (e *fakeEntra) authorize(t *testing.T, r Request) (*api.TokenAccess, error) {
	var printed strings.Builder
	return r.Authorize(t.Context(), Prompter{
		Out:      &printed,
		ReadLine: func(context.Context, string) (string, error) { return " " + e.logIn(t, printed.String()), nil },
		Listen:   func(string, string) (net.Listener, error) { return nil, errors.New("address in use") },
	})
}

// withFakeClock skips the polling interval of the device flow.
func withFakeClock(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(2 * providerTimeout) // DeviceAuth leaves its response open until the request times out
		test(t)
	})
}

func TestMicrosoftIssuesATokenThatRefreshes(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		entra        fakeEntra
		flow, tenant string
	}{
		"code flow":          {fakeEntra{}, "code", "example.org"},
		"several tenants":    {fakeEntra{multiTenant: true}, "code", "common"},
		"device flow":        {fakeEntra{allowDeviceFlow: true}, "device", "example.org"},
		"no flow, no tenant": {fakeEntra{allowDeviceFlow: true, multiTenant: true}, "", ""},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				access, err := tt.entra.authorize(t, tt.entra.request(tt.flow, tt.tenant))
				must.OK(t, err)
				conf := oauth2.Config{ClientID: access.ClientID, Endpoint: oauth2.Endpoint{TokenURL: access.URL}}
				ctx := context.WithValue(t.Context(), oauth2.HTTPClient, &http.Client{Transport: &tt.entra})
				_, err = conf.TokenSource(ctx, &oauth2.Token{RefreshToken: access.RefreshToken}).Token()
				must.OK(t, err)
			})
		})
	}
}

func TestMicrosoftErrorsHaveHints(t *testing.T) {
	t.Parallel()
	tests := []struct {
		entra                    fakeEntra
		flow, tenant, want, hint string
	}{
		{fakeEntra{}, "browser", "example.org", "unknown flow", `"code"`},
		{fakeEntra{}, "code", "", "requires --tenant", "Directory (tenant) ID"},
		{fakeEntra{}, "code", "https://example.org/", "invalid tenant", "--tenant"},
		{fakeEntra{}, "code", "common", "AADSTS50194", "--tenant"},
		{fakeEntra{}, "", "example.com", "AADSTS90002", "--tenant"},
		{fakeEntra{}, "", "example.org", "AADSTS53003", "--flow code"},
		{fakeEntra{webPlatform: true}, "code", "example.org", "AADSTS7000218", "Mobile and desktop"},
		{fakeEntra{noConsent: true}, "code", "example.org", "AADSTS90094", "grant consent"},
	}
	for _, tt := range tests {
		withFakeClock(t, func(t *testing.T) {
			_, err := tt.entra.authorize(t, tt.entra.request(tt.flow, tt.tenant))
			if err == nil || !strings.Contains(err.Error(), tt.want) || !strings.Contains(errhint.Of(err), tt.hint) {
				t.Errorf("got %v with hint %q, want %q with %q", err, errhint.Of(err), tt.want, tt.hint)
			}
		})
	}
}

func TestDeviceFlowNeedsAProviderThatOffersIt(t *testing.T) {
	t.Parallel()
	var e fakeEntra
	r := e.request("device", "")
	r.Provider = "google"
	if _, err := e.authorize(t, r); err == nil || !strings.Contains(err.Error(), "does not offer") {
		t.Errorf("got %v, want an error about the flow", err)
	}
}

func TestBrowserDeliversTheRedirect(t *testing.T) {
	t.Parallel()
	listener := must.Value[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	load := func(query string, want int) {
		resp := must.Value[*http.Response](t)(http.Get("http://" + listener.Addr().String() + "/?" + query))
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Fatalf("%s: got status %d, want %d", query, resp.StatusCode, want)
		}
	}
	var e fakeEntra
	var printed strings.Builder
	_, err := e.request("code", "example.org").Authorize(t.Context(), Prompter{
		Out:    &printed,
		Listen: func(string, string) (net.Listener, error) { return listener, nil },
		ReadLine: func(ctx context.Context, _ string) (string, error) {
			_, query, _ := strings.Cut(e.logIn(t, printed.String()), "?")
			load("state=earlier&code=stale", http.StatusBadRequest)
			load(query, http.StatusOK)
			load(query, http.StatusOK)
			<-ctx.Done()
			return "", ctx.Err()
		},
	})
	must.OK(t, err)
	if !errors.Is(listener.Close(), net.ErrClosed) {
		t.Error("the redirect port is still open")
	}
}
