package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"golang.org/x/oauth2"

	"github.com/valise-mail/valise/cmd/valise/internal/cli"
	"github.com/valise-mail/valise/cmd/valise/internal/mailoauth"
	"github.com/valise-mail/valise/cmd/valise/internal/output"
)

// startOAuthProvider starts a fake OpenID provider that approves every request immediately. It issues the access token
// "access" to the client "valise". If deviceFlow is set, it also advertises the device flow (RFC 8628).
func startOAuthProvider(deviceFlow bool) *httptest.Server {
	var mu sync.Mutex
	challenges := map[string]string{} // PKCE challenges, by authorization code
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	writeJSON := func(w http.ResponseWriter, status int, v map[string]any) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(v)
	}

	mux.HandleFunc("GET /.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		metadata := map[string]any{"authorization_endpoint": server.URL + "/allow", "token_endpoint": server.URL + "/token"}
		if deviceFlow {
			metadata["device_authorization_endpoint"] = server.URL + "/device"
		}
		writeJSON(w, http.StatusOK, metadata)
	})

	mux.HandleFunc("POST /device", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, map[string]any{
			"device_code":      "d",
			"user_code":        "ABCD-EFGH",
			"verification_uri": server.URL + "/enter",
			"expires_in":       60,
			"interval":         1,
		})
	})

	mux.HandleFunc("GET /allow", func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		mu.Lock()
		defer mu.Unlock()
		code := fmt.Sprintf("code-%d", len(challenges))
		challenges[code] = q.Get("code_challenge")
		http.Redirect(w, r, q.Get("redirect_uri")+"?code="+code+"&state="+q.Get("state"), http.StatusFound)
	})

	mux.HandleFunc("POST /token", func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		valid := false
		switch r.FormValue("grant_type") {
		case "urn:ietf:params:oauth:grant-type:device_code":
			valid = r.FormValue("device_code") == "d"
		case "authorization_code":
			challenge, known := challenges[r.FormValue("code")]
			valid = known && challenge == oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier"))
		case "refresh_token":
			valid = r.FormValue("refresh_token") == "refresh"
		}

		if !valid || r.FormValue("client_id") != "valise" {
			writeJSON(w, http.StatusBadRequest, map[string]any{"error": "invalid_grant"})
			return
		}
		writeJSON(w, http.StatusOK, map[string]any{
			"access_token":  "access",
			"refresh_token": "refresh",
			"token_type":    "Bearer",
			"expires_in":    3600,
		})
	})
	return server
}

// Without the device flow, the user opens a URL in a browser on another machine and pastes the redirect URL.
func TestOAuthWithPastedRedirectURL(t *testing.T) {
	t.Parallel()
	const deviceFlow = false
	provider := startOAuthProvider(deviceFlow)
	t.Cleanup(provider.Close)
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("hush\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	tests := map[string]struct {
		edit func(address string) string // alters the redirect URL before the user pastes it
		want string                      // a substring of the error; empty for success
	}{
		"copied":          {func(a string) string { return a }, ""},
		"with blanks":     {func(a string) string { return a + "  " }, ""},
		"another attempt": {func(a string) string { return a + "x" }, "a different attempt"},
		"another page":    {func(string) string { return "https://example.org/" }, "must start with"},
		"refused":         {func(string) string { return "http://127.0.0.1:47475/?error=access_denied" }, "access_denied"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			user := &fakeUser{t: t, edit: tt.edit}
			c := &cli.Call{Stdin: user, Stderr: output.Terminal{Writer: user}}
			readInput := func(ctx context.Context, prompt string) (string, error) { return c.ReadSecret(ctx, "", prompt) }
			request := mailoauth.Request{Provider: provider.URL, Client: "valise", SecretFile: secret}
			auth, err := request.Authorize(t.Context(), mailoauth.Prompter{Out: c.Stderr, ReadLine: readInput})

			if tt.want != "" {
				if err == nil || !strings.Contains(err.Error(), tt.want) {
					t.Errorf("got %v, want %q", err, tt.want)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if auth.URL != provider.URL+"/token" || auth.RefreshToken != "refresh" {
				t.Errorf("got %+v, want the provider's token endpoint and refresh token", auth)
			}
			if auth.ClientID != "valise" || auth.ClientSecret != "hush" {
				t.Errorf("got %+v, want the client ID and secret of the request", auth)
			}
		})
	}
}

// fakeUser opens the URL that the command prints, and enters the URL to which it is redirected.
type fakeUser struct {
	t       *testing.T
	edit    func(string) string
	printed strings.Builder
	input   *strings.Reader
}

// Write records the command's output.
func (u *fakeUser) Write(b []byte) (int, error) { return u.printed.Write(b) }

// Read supplies the command's input. The first call opens the printed URL to obtain it.
func (u *fakeUser) Read(b []byte) (int, error) {
	if u.input == nil {
		page := regexp.MustCompile(`http://\S+/allow\S+`).FindString(u.printed.String())
		browser := &http.Client{
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}
		resp, err := browser.Get(page)
		if err != nil {
			return 0, err
		}
		resp.Body.Close()
		u.input = strings.NewReader(u.edit(resp.Header.Get("Location")) + "\n")
	}
	return u.input.Read(b)
}
