package mailoauth

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/node/api"
)

// codeFlow runs the authorization code flow against a local provider that requires PKCE and issues refreshToken.
// edit changes the query of the redirect address before the user pastes it.
func codeFlow(t *testing.T, refreshToken string, edit func(url.Values)) (*api.TokenAccess, error) {
	t.Helper()
	challenges := make(chan string, 1)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /.well-known/openid-configuration", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"authorization_endpoint":"http://%s/auth","token_endpoint":"http://%[1]s/token"}`, r.Host)
	})
	mux.HandleFunc("POST /token", func(w http.ResponseWriter, r *http.Request) {
		sum := sha256.Sum256([]byte(r.FormValue("code_verifier")))
		if base64.RawURLEncoding.EncodeToString(sum[:]) != <-challenges || r.FormValue("code") != "granted" {
			http.Error(w, "invalid_grant", http.StatusBadRequest)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token":"access","refresh_token":%q}`, refreshToken)
	})
	provider := httptest.NewServer(mux)
	defer provider.Close()

	var printed strings.Builder
	// paste plays the user and the provider's login page: it finds the authorization URL in the printed instructions,
	// and returns the URL to which the browser would be redirected.
	paste := func(context.Context, string) (string, error) {
		_, rest, _ := strings.Cut(printed.String(), provider.URL+"/auth?")
		query, _, _ := strings.Cut(rest, "\n")
		authQuery, err := url.ParseQuery(query)
		challenges <- authQuery.Get("code_challenge")
		redirectQuery := url.Values{"state": {authQuery.Get("state")}, "code": {"granted"}}
		edit(redirectQuery)
		return authQuery.Get("redirect_uri") + "?" + redirectQuery.Encode(), err
	}
	request := Request{Provider: provider.URL + "/", Client: "valise"}
	return request.Authorize(t.Context(), Prompter{Out: &printed, ReadLine: paste})
}

func TestCodeFlowReturnsTheRefreshToken(t *testing.T) {
	access, err := codeFlow(t, "refresh", func(url.Values) {})
	if err != nil {
		t.Fatal(err)
	}
	if access.RefreshToken != "refresh" || access.ClientID != "valise" || !strings.HasSuffix(access.URL, "/token") {
		t.Errorf("got %+v, want the refresh token, the client ID and the token endpoint", access)
	}
}

func TestCodeFlowRejectsTheRedirectOfAnotherAttempt(t *testing.T) {
	if _, err := codeFlow(t, "refresh", func(q url.Values) { q.Set("state", "other") }); err == nil {
		t.Error("a redirect with another state was accepted")
	}
}

func TestCodeFlowReportsTheProvidersRefusal(t *testing.T) {
	_, err := codeFlow(t, "refresh", func(q url.Values) { q.Set("error", "access_denied") })
	if err == nil || !strings.Contains(err.Error(), "access_denied") {
		t.Errorf("error %v, want the provider's reason", err)
	}
}

func TestMissingRefreshTokenSuggestsTheOfflineScope(t *testing.T) {
	_, err := codeFlow(t, "", func(url.Values) {})
	if !strings.Contains(errhint.Of(err), "offline_access") {
		t.Errorf("got error %v with hint %q, want a hint that mentions offline_access", err, errhint.Of(err))
	}
}
